/**
 * The entry point of `scripts/test`. It runs the type checker, the linter and the tests. Type and style errors count as failed
 * tests, so that the last line of output covers all three. A run with no tests fails. If the user selects tests, the type
 * checker and the linter are skipped.
 */
import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { relative, resolve } from 'node:path'
import { promisify } from 'node:util'
import { batchesOf } from './batches.ts'
import { recordDurations, type Suite } from './durations.ts'
import { Pool, type PoolInit, WAITING_LANES } from './pool.ts'
import type { FileResult } from './reporter.ts'
import { idleTimes, Spare } from './spare.ts'

interface Sources {
  types: Errors[]
  style: Errors
}

interface Errors {
  count: number
  /** The tool's output. */
  text: string
}

/** Runs a tool and counts its errors with a pattern. A non-zero exit code counts as at least one error. */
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
 * Runs the type checker and then the linter, concurrently with the tests. Browser code has different types, so it is checked as
 * separate projects. The checker uses one thread, because several threads would check the same types repeatedly.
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

/** Converts paths from the user's working directory to the repository root, where mocha runs. Other arguments are unchanged. */
const fromRoot = (given: string, args: string[]): string[] =>
  args.map((arg) => {
    const isPath = !arg.startsWith('-') && (arg.includes('*') || existsSync(resolve(given, arg)))
    return isPath ? relative('', resolve(given, arg)) || '.' : arg
  })

const seconds = (ms: number): string => `${(ms / 1000).toFixed(1).padStart(7)} s`

function lineOf({ file, passed, failed, skipped, wallMs }: FileResult): string {
  const counts = [`${passed} passed`]
  if (failed > 0) counts.push(`${failed} failed`)
  if (skipped.length > 0) counts.push(`${skipped.length} skipped`)
  return `${failed > 0 ? 'FAIL' : 'ok  '}${seconds(wallMs)}  ${file}: ${counts.join(', ')}`
}

/**
 * A long test often runs a whole fleet, and its load varies widely. The long suite therefore has fewer lanes, and starts another
 * batch only on idle CPUs. Otherwise the fleets would starve each other and miss their deadlines.
 */
const concurrencyOf = (suite: Suite): Pick<PoolInit, 'lanes' | 'spare'> =>
  suite === 'long'
    ? { lanes: WAITING_LANES + Math.ceil(availableParallelism() / 2), spare: new Spare(idleTimes) }
    : { lanes: WAITING_LANES + availableParallelism() }

/** Runs a whole suite and prints one line per file, or runs the selected tests in one process and prints their titles. */
async function runTests(chosen: string[], suite: Suite): Promise<{ results: FileResult[]; loadingCpuMs: number }> {
  const isWhole = chosen.length === 0
  // The long suite runs for hours, so its failures are shown at once, and again at the end.
  const onFile = (result: FileResult) => console.log(lineOf(result) + (suite === 'long' ? result.failures : ''))
  const pool = new Pool(
    isWhole
      ? { ...concurrencyOf(suite), onFile }
      : { lanes: 1, onFile: () => undefined, print: (text) => process.stdout.write(text) }
  )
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
    const results = await pool.run(isWhole ? batchesOf(suite) : [{ files: [], options: chosen, computes: false }])
    return { results, loadingCpuMs: pool.loadingCpuMs }
  } finally {
    pool.close()
  }
}

/** A table of the files by their CPU time, the most expensive first. */
function timesOf(results: readonly FileResult[], loadingCpuMs: number): string {
  const cpuMs = results.reduce((total, one) => total + one.cpuMs, loadingCpuMs)
  return [
    '\n      CPU     wall',
    ...results
      .toSorted((a, b) => b.cpuMs - a.cpuMs)
      .map((one) => `${seconds(one.cpuMs)}${seconds(one.wallMs)}  ${one.file}`),
    `${seconds(loadingCpuMs)}           starting processes and loading files`,
    `${seconds(cpuMs)}           all tests`
  ].join('\n')
}

const [given = process.cwd(), ...words] = process.argv.slice(2)
const OWN = ['--times', '--long', '--record']
const chosen = fromRoot(
  given,
  words.filter((word) => !OWN.includes(word))
)
const suite = words.includes('--long') ? 'long' : 'quick'
if (words.includes('--record') && chosen.length > 0) {
  console.error('--record stores the durations of a whole suite. Leave out the paths and the options of mocha.')
  process.exit(2)
}
const [{ types, style }, { results, loadingCpuMs }] = await Promise.all([
  chosen.length === 0 ? checkSources() : UNCHECKED,
  runTests(chosen, suite)
])
const typeErrors = types.reduce((total, one) => total + one.count, 0)
const passed = results.reduce((total, one) => total + one.passed, 0)
const failed = results.reduce((total, one) => total + one.failed, typeErrors + style.count)
const skipped = results.flatMap((one) => one.skipped)
if (words.includes('--times')) console.log(timesOf(results, loadingCpuMs))
if (words.includes('--record'))
  recordDurations(
    suite,
    results.filter((one) => one.failed === 0)
  )
if (chosen.length === 0 && skipped.length > 0) console.log(`\nSkipped:\n  ${skipped.join('\n  ')}`)
for (const { file, failures } of results) if (failures !== '') console.log(`\nFailed: ${file}\n${failures}`)
for (const { text } of [...types, style]) process.stdout.write(text)
if (typeErrors + style.count > 0) console.log(`${typeErrors} type errors, ${style.count} style errors`)
if (passed + failed === 0) console.log('no test ran')
console.log(`${passed} passed, ${failed} failed, ${skipped.length} skipped`)
process.exitCode = failed > 0 || passed === 0 ? 1 : 0
