/** The entry point of `scripts/mutation`. It plants defects one at a time, and exits with 1 if any defect is not found. */

import { parseArgs } from 'node:util'
import { families } from '../../../examples/sets/variants/index.ts'
import { table } from '../../../node/base/os/text-layout.ts'
import { FIRST_SEED_WITH_OWN_TURNS } from '../../../sim/random/custom-functions.ts'
import { authorMutants, namesMethod, type Reported, reportOf } from './authors.ts'
import { coreMutants, findBySwarm } from './core.ts'
import { exhaustShipped, judgeDesign, type Row } from './designs.ts'
import { exampleMutants, isMissed, rowOf, type Tried, tryMutant } from './examples.ts'
import { findStandingDefect, standingMutants } from './standing.ts'

const USAGE = `scripts/mutation core|standing|examples|authors|check

  core [SEEDS] [WORDS]  defects of the core whose description has these words; the swarm tries so many seeds (default 1000)
  standing [SEEDS] [WORDS]
                        defects in the choice of a version; the exhaustive tests or so many seeds (default 60) must find each
  examples              the shipped SOs and TFs of the sets, each broken in one place; \`upstart check\` must find each
  authors               defects that authors make, in the other examples; the check of \`pack\` must name the method of each
  check                 designs of upgrades, right and wrong, whose verdict is known; \`upstart check\` must agree.
                        --full: the longest histories on every right design, about ten minutes of CPU time

Each command prints a Markdown table, or one JSON object with --json.
`
const print = (text: string): void => void process.stdout.write(`${text}\n`)
const markdown = (heads: string[], rows: string[][]): string =>
  [heads, heads.map(() => '---'), ...rows].map((row) => `| ${row.join(' | ')} |`).join('\n')

/** @returns how many defects were missed */
async function core(json: boolean, given: string[]): Promise<number> {
  const [count, words = ''] = /^\d+$/.test(given[0] ?? '') ? given : ['1000', ...given]
  const tried = []
  for (const mutant of coreMutants.filter(({ what }) => what.includes(words)))
    tried.push({ ...mutant, found: await findBySwarm(mutant, FIRST_SEED_WITH_OWN_TURNS, Number(count)) })
  const rows = tried.map(({ what, found }) => {
    const by = found === null ? '**nothing**' : `${found.rule}: ${found.text.split('\n')[0]!.slice(0, 110)}`
    return [what, by.replaceAll('|', '/'), String(found?.seeds ?? `> ${count}`)]
  })
  print(json ? JSON.stringify(tried) : markdown(['defect', 'found by', 'seeds until then'], rows))
  return tried.filter(({ found }) => found === null).length
}

async function standing(json: boolean, given: string[]): Promise<number> {
  const [count, words = ''] = /^\d+$/.test(given[0] ?? '') ? given : ['60', ...given]
  const tried = []
  for (const mutant of standingMutants.filter(({ what }) => what.includes(words)))
    tried.push({ ...mutant, found: (await findStandingDefect(mutant, Number(count))) ?? null })
  const rows = tried.map(({ what, found }) => [what, found ?? '**nothing**'])
  print(json ? JSON.stringify(tried) : markdown(['defect', 'found by'], rows))
  return tried.filter(({ found }) => found === null).length
}

async function examples(json: boolean): Promise<number> {
  const tried: Tried[] = []
  for (const mutant of exampleMutants) tried.push(await tryMutant(mutant))
  print(json ? JSON.stringify(tried) : markdown(['file', 'broken', 'found by'], tried.map(rowOf)))
  return tried.filter(isMissed).length
}

async function authors(json: boolean): Promise<number> {
  const tried: Reported[] = []
  for (const mutant of authorMutants) tried.push(await reportOf(mutant))
  const rows = tried.map(({ mutant, report }) => [mutant.within, mutant.what, report ?? '**nothing**'])
  print(json ? JSON.stringify(tried) : markdown(['file', 'defect', 'report'], rows))
  return tried.filter((one) => !namesMethod(one)).length
}

function linesOf({ design, expected, found, droppable, needless, disagreements }: Row): string[] {
  const known = expected.is === 'correct' ? 'correct' : `violates ${expected.rule}: ${expected.history.join('; ')}`
  const named = (what: string, refusals: readonly string[]) =>
    refusals.length === 0 ? '' : `, ${what}: ${refusals.join(', ')}`
  const refusals = `${named('droppable', droppable)}${named('not needed if it intercepted everything', needless)}`
  const verdict =
    found === null
      ? `correct${refusals}`
      : `violates ${found.rule}: ${found.history.join('; ')} answers ${found.answers}, must be ${found.must}`
  const wrong = disagreements.map((one) => `    ${one}`)
  return [
    `${wrong.length === 0 ? 'agree' : 'DISAGREE'}  ${design}`,
    `    known: ${known}`,
    `    check: ${verdict}`,
    ...wrong
  ]
}

async function check(json: boolean, _: string[], full: boolean): Promise<number> {
  const rows: Row[] = []
  for (const family of families)
    for (const variant of family.variants)
      rows.push(await judgeDesign(family, variant, full && variant.expected.is === 'correct' ? 'full' : 'short'))
  const speed = await exhaustShipped()
  const { histories, calls, processorSeconds, seconds } = speed
  if (json) print(JSON.stringify({ rows, speed }))
  else {
    print(rows.flatMap(linesOf).join('\n'))
    print(`\nIntSet → ColorSet, exhaustively: ${histories} histories, ${calls} calls`)
    print(
      table([
        ['CPU time', `${processorSeconds.toFixed(1)} s`],
        ['clock', `${seconds.toFixed(1)} s`]
      ])
    )
  }
  return rows.filter(({ disagreements }) => disagreements.length > 0).length
}

const catalogues: Record<string, (json: boolean, args: string[], full: boolean) => Promise<number>> = {
  core,
  standing,
  examples,
  authors,
  check
}
const options = { json: { type: 'boolean', default: false }, full: { type: 'boolean', default: false } } as const
const { values, positionals } = parseArgs({ allowPositionals: true, options })
const [name = '', ...args] = positionals
if (catalogues[name] === undefined) {
  process.stderr.write(USAGE)
  process.exit(2)
}
const missed = await catalogues[name](values.json, args, values.full)
process.stderr.write(`${missed} missed\n`)
process.exitCode = missed === 0 ? 0 : 1
