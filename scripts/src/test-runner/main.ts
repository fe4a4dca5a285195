/**
 * What `scripts/test` runs: the compiler's types, the linter's style, mocha's tests. Type and style errors count as failed tests, so
 * that the last line covers all three; a run without any test has failed. Chosen tests run without the other checks.
 */
import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { relative, resolve } from 'node:path'
import { promisify } from 'node:util'
import { allBatches } from './batches.ts'
import { Pool } from './pool.ts'
import type { Outcome, Time, Totals } from './reporter.ts'

/** Several times what the longest file of quick tests needs on a busy machine. */
const BATCH_MS = 480_000
/** For a long file, and for what a user chose. */
const LONG_MS = 3_600_000

interface Sources {
  types: Errors[]
  style: Errors
}

interface Errors {
  count: number
  /** What the tool printed of them. */
  text: string
}

/** Runs a tool; its errors are counted by a pattern, and a bad exit is at least one. */
async function errorsOf(tool: string, args: string[], error: RegExp): Promise<Errors> {
  try {
    await promisify(execFile)(tool, args, { maxBuffer: 64 * 1024 * 1024 })
    return { count: 0, text: '' }
  } catch (cause) {
    const { stdout, stderr, message } = cause as Error & { stdout?: string; stderr?: string }
    const text = `${stdout ?? ''}${stderr ?? ''}` || `${message}\n`
    return { count: Math.max(1, text.match(error)?.length ?? 0), text }
  }
}

/**
 * Beside the tests, one after the other. The page runs in browsers, which have other types. Several threads would check the
 * same types several times.
 */
async function checkSources(): Promise<Sources> {
  const types: Errors[] = []
  for (const project of ['.', 'node/http/page', 'examples/box-office/page'])
    types.push(
      await errorsOf('tsc', ['--noEmit', '--singleThreaded', '--pretty', 'false', '-p', project], /error TS\d+/g)
    )
  const pattern = /^\S+:\d+:\d+ .*━|^\S+ (?:format|assist\S*) ━/gm
  return { types, style: await errorsOf('biome', ['check', '--colors=off', '.'], pattern) }
}

const UNCHECKED: Sources = { types: [], style: { count: 0, text: '' } }

/** Paths are meant from where the user stands; mocha runs in the repository's root. Other words are values of options. */
const fromRoot = (given: string, args: string[]): string[] =>
  args.map((arg) => {
    const isPath = !arg.startsWith('-') && (arg.includes('*') || existsSync(resolve(given, arg)))
    return isPath ? relative('', resolve(given, arg)) || '.' : arg
  })

/** All tests in batches, more of them at a time than there are cores, for most of them wait; or what the user chose, by itself. */
async function runTests(chosen: string[], isLong: boolean): Promise<Outcome[]> {
  const all = chosen.length === 0
  const pool = new Pool({
    lanes: all ? availableParallelism() + 2 : 1,
    boundMs: all && !isLong ? BATCH_MS : LONG_MS,
    print: (text) => process.stdout.write(text)
  })
  for (const [signal, number] of [
    ['SIGINT', 2],
    ['SIGTERM', 15]
  ] as const) {
    process.once(signal, () => {
      pool.close()
      process.exit(128 + number)
    })
  }
  try {
    return await pool.run(all ? allBatches(isLong) : [{ args: chosen, computes: false }])
  } finally {
    pool.close()
  }
}

/** Files of tests by what they took of the processor, the costliest first. */
function timesOf(outcomes: readonly Outcome[]): string {
  const times = outcomes.flatMap((one) => one.times)
  const loading = times.filter(({ file }) => file === 'loading')
  const sum = (of: keyof Omit<Time, 'file'>, all: readonly Time[]) => all.reduce((total, one) => total + one[of], 0)
  const line = (wallMs: number, cpuMs: number, name: string) =>
    `${(wallMs / 1000).toFixed(1).padStart(8)} s ${(cpuMs / 1000).toFixed(1).padStart(8)} s  ${name}\n`
  const files = times.filter(({ file }) => file !== 'loading').sort((a, b) => b.cpuMs - a.cpuMs)
  return [
    '\n    wall  processor\n',
    ...files.map(({ file, wallMs, cpuMs }) => line(wallMs, cpuMs, file)),
    line(sum('wallMs', loading), sum('cpuMs', loading), `loading, ${loading.length} processes`),
    line(sum('wallMs', times), sum('cpuMs', times), 'all')
  ].join('')
}

const [given = process.cwd(), ...words] = process.argv.slice(2)
const OWN = ['--times', '--long']
const args = words.filter((word) => !OWN.includes(word))
const chosen = fromRoot(given, args)
const [{ types, style }, outcomes] = await Promise.all([
  chosen.length === 0 ? checkSources() : UNCHECKED,
  runTests(chosen, words.includes('--long'))
])
const typeErrors = types.reduce((total, one) => total + one.count, 0)
const sum = (of: keyof Totals) => outcomes.reduce((total, one) => total + one[of], 0)
const failed = sum('failed') + typeErrors + style.count
const failures = outcomes.map((one) => one.failures).filter((text) => text !== '')
// Again, for they are far above, between the outputs of others.
if (failures.length > 0) console.log(`\nFailed:\n${failures.join('')}`)
for (const { text } of [...types, style]) process.stdout.write(text)
if (words.includes('--times')) process.stdout.write(timesOf(outcomes))
if (typeErrors + style.count > 0) console.log(`${typeErrors} type errors, ${style.count} style errors`)
if (sum('passed') + failed === 0) console.log('no test ran')
console.log(`${sum('passed')} passed, ${failed} failed, ${sum('skipped')} skipped`)
process.exitCode = failed > 0 || sum('passed') === 0 ? 1 : 0
