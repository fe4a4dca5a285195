/** The entry point of `scripts/chaos`. It exits with 1 if a law is broken, a write is lost or runs twice, or a peer does not reach a version. */
import { randomInt } from 'node:crypto'
import { existsSync, readFileSync } from 'node:fs'
import { getPriority, setPriority } from 'node:os'
import { join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { PACKAGE_DIRECTORY } from '../../../node/base/startup/package.ts'
import { NICENESS } from '../../../node/platform/rehearsal/daemon/rehearsal-priority.ts'
import { errorMessage } from '../../../src/error-codes.ts'
import { drawApplicationEpisode } from './applications/episode.ts'
import { drawEpisode } from './episode.ts'
import { type Episode, search } from './search.ts'

const USAGE = `usage: scripts/chaos [ROUNDS] [--versions N] [--peers N] [--seed N]
       scripts/chaos --operator|--applications [--seed N] [--seeds N] [--jobs N] [--shrink RUNS] [--out DIR] [--checkout DIR]
       scripts/chaos --replay FILE [--shrink RUNS] [--out DIR] [--checkout DIR]`
const TEXT = { type: 'string' } as const

function refuse(problem: string): never {
  console.error(`${problem}\n${USAGE}`)
  process.exit(2)
}

function readInput<Value>(read: () => Value): Value {
  try {
    return read()
  } catch (error) {
    return refuse(errorMessage(error))
  }
}

function readNumber(text: string | undefined, otherwise: number, least = 1): number {
  const value = Number(text ?? otherwise)
  return Number.isInteger(value) && value >= least ? value : refuse(`${text} is not a whole number from ${least} on`)
}

function readEpisode(path: string): Episode {
  const episode = readInput(() => JSON.parse(readFileSync(path, 'utf8')))
  const isEpisode = Array.isArray(episode?.steps) && episode.steps.every((one: object) => 'isAwaited' in Object(one))
  return isEpisode ? episode : refuse(`${path} is not an episode that scripts/chaos has saved`)
}

function readCheckout(path = PACKAGE_DIRECTORY): string {
  const isInstalled = ['node/cli/command-line.ts', 'node_modules'].every((name) => existsSync(join(path, name)))
  return isInstalled ? resolve(path) : refuse(`${path} is not a checkout in which "npm ci" has run`)
}

async function runEpisodes(): Promise<boolean> {
  const options = {
    operator: { type: 'boolean' },
    applications: { type: 'boolean' },
    checkout: TEXT,
    replay: TEXT,
    seed: TEXT,
    seeds: TEXT,
    jobs: TEXT,
    shrink: TEXT,
    out: TEXT
  } as const
  const { replay, ...values } = readInput(() => parseArgs({ options })).values
  if (values.operator && values.applications) refuse('--operator and --applications cannot be combined')
  const draw = values.applications ? drawApplicationEpisode : drawEpisode
  const checkout = readCheckout(values.checkout)
  const first = readNumber(values.seed, randomInt(1, 1e9))
  const episodes =
    replay === undefined
      ? Array.from({ length: readNumber(values.seeds, 10) }, (_, index) => draw(first + index))
      : [readEpisode(replay)]
  // Rehearsals lower their priority to this value. They would otherwise starve next to other episodes, and start over.
  setPriority(Math.max(getPriority(), NICENESS))
  const failed = await search(episodes, {
    jobs: readNumber(values.jobs, 1),
    shrinkRuns: readNumber(values.shrink, replay === undefined ? 12 : 0, 0),
    out: values.out ?? (replay === undefined ? '.tmp/chaos' : '.tmp/chaos/replayed'),
    checkout,
    say: console.log
  })
  console.log(`${episodes.length - failed.length} passed, ${failed.length} failed ${failed.join(' ')}`.trim())
  return failed.length === 0
}

async function runRounds(): Promise<boolean> {
  const options = { versions: TEXT, peers: TEXT, seed: TEXT }
  const { values, positionals } = readInput(() => parseArgs({ options, allowPositionals: true }))
  if (positionals.length > 1) refuse('there is more than one number of rounds')
  const rounds = readNumber(positionals[0], 40)
  const versions = readNumber(values.versions, Math.max(2, Math.ceil(rounds / 10)))
  const init = { rounds, versions, peers: readNumber(values.peers, 3), seed: readNumber(values.seed, 1) }
  const { chaos } = await import('./chaos.ts')
  const begunMs = performance.now()
  const report = await chaos(init, (line) => console.log(line))
  const { faults, lost, failures, acknowledged, inDoubt, repeated, reads, retries, hasDisks } = report
  for (const text of lost) console.log(`LOST  ${text}`)
  for (const token of report.twice) console.log(`TWICE  the call ${token} has run more than once`)
  const cut = Object.entries(report.cut).map(([entrance, count]) => `${entrance} ${count}`)
  console.log(`mutators that a fault has cut off, and that must not run again: ${cut.join(', ')}`)
  for (const [text, count] of failures) console.log(`${count} calls failed: ${text}`)
  if (!hasDisks) console.log('no disk was full: mounting small ones needs root')
  const kinds = Map.groupBy(faults, ({ fault }) => fault)
  console.log([...kinds].map(([fault, all]) => `${fault} ${all.length}`).join(', '))
  const seconds = Math.round((performance.now() - begunMs) / 1000)
  console.log(
    `${faults.length} faults, v1 to v${versions}: ${acknowledged} writes acknowledged, ${inDoubt} in doubt, ${repeated} calls repeated, ${reads} reads, ${retries} times "retry", ${lost.length} lost; ${seconds} s`
  )
  return lost.length === 0 && report.twice.length === 0
}

const hasEpisodes = process.argv.some((one) => /^--(operator|applications|replay)\b/.test(one))
process.exitCode = (await (hasEpisodes ? runEpisodes() : runRounds())) ? 0 : 1
