/**
 * The entry point of `scripts/test` and `scripts/search`. It runs the type checker, the linter and the tests. Type and style
 * errors count as failed tests, so that the last line of output covers all three. A run with no tests fails. If the user selects
 * tests, the type checker and the linter are skipped.
 */
import { existsSync } from 'node:fs'
import { relative, resolve } from 'node:path'
import { freshSeed } from '../../../sim/random/scenario.ts'
import { batchesOf, searchExclusion } from './batches.ts'
import { describeChangedSources } from './changed-sources.ts'
import { durationsOf, recordDurations, type Suite } from './durations.ts'
import { type LastRun, readLastRun, storeLastRun } from './last-run.ts'
import { type Phase, phasesOf } from './phases.ts'
import { Pool } from './pool.ts'
import type { FileResult } from './reporter.ts'
import { findUntestedSandbox } from './required-sandbox.ts'
import { checkSources, UNCHECKED } from './source-checks.ts'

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

function refuse(message: string): never {
  console.error(message)
  process.exit(2)
}

let pool: Pool | undefined
const results: FileResult[] = []
let loadingCpuMs = 0

/** Stores what `--failed` will repeat. A repeated file stays on the list until it has passed. */
function rememberFailures(hasSourceErrors: boolean): string[] {
  // A failure that no single file caused names the whole command line of its process.
  const failedNow = results.filter((one) => one.failed > 0).flatMap((one) => one.file.split(' ').filter(existsSync))
  const notRun = repeated?.files.filter((file) => existsSync(file) && !results.some((one) => one.file === file)) ?? []
  const files = [...new Set([...failedNow, ...notRun])]
  storeLastRun({ suite, seed, files, hasSourceErrors })
  return files
}

/** Prints one line per file, or the titles of the tests if the user has selected them. */
async function runPhase({ batches, ...concurrency }: Phase): Promise<void> {
  const onFile = (result: FileResult): void => {
    results.push(result)
    // The long suite and the search take many minutes, so their failures are shown at once, and again at the end.
    if (!isSelected) console.log(lineOf(result) + (suite === 'quick' ? '' : result.failures))
  }
  pool = new Pool({ ...concurrency, onFile, print: isSelected ? (text) => process.stdout.write(text) : undefined })
  try {
    await pool.run(batches)
    loadingCpuMs += pool.loadingCpuMs
  } finally {
    pool.close()
  }
}

function findRepeatedRun(): LastRun {
  if (isSelected || has('--long') || has('--search') || has('--record'))
    refuse('--failed repeats the failures of the last suite that ran. Leave out the paths and the other options.')
  const last =
    readLastRun() ?? refuse('No suite has run in this checkout yet. Run scripts/test without --failed first.')
  if (last.files.length === 0 && !last.hasSourceErrors)
    refuse(`Nothing failed in the last run of the ${last.suite} suite.`)
  return last
}

function chooseSearchSeed(): number {
  const seed = process.env[SEED] ?? String(freshSeed(Date.now()))
  if (!/^\d{1,15}$/.test(seed)) refuse(`${SEED} is "${seed}". Set it to the whole number that a search has printed.`)
  return Number(seed)
}

const SEED = 'UPSTART_SEARCH_SEED'
const OWN = ['--times', '--long', '--search', '--record', '--failed', '--require-sandbox'] as const
const [given = process.cwd(), ...words] = process.argv.slice(2)
const has = (option: (typeof OWN)[number]): boolean => words.includes(option)
const chosen = fromRoot(
  given,
  words.filter((word) => !OWN.some((option) => option === word))
)
const isSelected = chosen.length > 0
if (has('--record') && isSelected)
  refuse('--record stores the durations of a whole suite. Leave out the paths and the options of mocha.')
if (has('--long') && has('--search')) refuse('The search is not part of the long suite. Leave out --long.')
const repeated = has('--failed') ? findRepeatedRun() : undefined
const suite: Suite = repeated?.suite ?? (has('--search') ? 'search' : has('--long') ? 'long' : 'quick')
const seed = suite === 'search' ? (repeated?.seed ?? chooseSearchSeed()) : undefined
// A variable that is left over from a search must not change the seeds of the other suites.
if (seed === undefined) delete process.env[SEED]
else process.env[SEED] = String(seed)
const seedLine = `To repeat this search: ${SEED}=${seed} scripts/search`
if (seed !== undefined) console.log(seedLine)

for (const [signal, number] of [
  ['SIGINT', 2],
  ['SIGTERM', 15]
] as const)
  process.once(signal, () => {
    pool?.close()
    if (!isSelected && results.some((one) => one.failed > 0)) rememberFailures(repeated?.hasSourceErrors ?? false)
    process.exit(128 + number)
  })

const selection = {
  files: [],
  options: [...(suite === 'search' ? [] : searchExclusion(chosen)), ...chosen],
  computes: false
}
const [first, ...later] = isSelected
  ? [{ lanes: 1, batches: [selection] }]
  : phasesOf(suite, batchesOf(suite, durationsOf(suite), repeated?.files))
const checksSources = repeated?.hasSourceErrors ?? (!isSelected && suite !== 'search')
const [{ types, style }] = await Promise.all([checksSources ? checkSources() : UNCHECKED, runPhase(first!)])
for (const phase of later) await runPhase(phase)

const typeErrors = types.reduce((total, one) => total + one.count, 0)
const sourceErrors = typeErrors + style.count
const untested = has('--require-sandbox') ? await findUntestedSandbox(results) : undefined
const passed = results.reduce((total, one) => total + one.passed, 0)
const failed = results.reduce((total, one) => total + one.failed, sourceErrors + (untested === undefined ? 0 : 1))
const skipped = results.flatMap((one) => one.skipped)
const failedFiles = isSelected ? [] : rememberFailures(sourceErrors > 0)
if (has('--times')) console.log(timesOf(results, loadingCpuMs))
if (has('--record'))
  recordDurations(
    suite,
    results.filter((one) => one.failed === 0)
  )
if (!isSelected && skipped.length > 0) console.log(`\nSkipped:\n  ${skipped.join('\n  ')}`)
for (const { file, failures } of results) if (failures !== '') console.log(`\nFailed: ${file}\n${failures}`)
for (const { text } of [...types, style]) process.stdout.write(text)
if (sourceErrors > 0) console.log(`${typeErrors} type errors, ${style.count} style errors`)
if (untested !== undefined) console.log(untested)
const changed = failed > 0 ? describeChangedSources(performance.timeOrigin) : undefined
if (changed !== undefined) console.log(changed)
if (seed !== undefined && failed > 0) console.log(seedLine)
if (failedFiles.length > 0) console.log('To repeat the files that failed: scripts/test --failed')
// After a run in which only the type checker or the linter failed, `--failed` has no tests to run.
const isEmpty = passed + failed === 0 && repeated?.files.length !== 0
if (isEmpty) console.log('no test ran')
console.log(`${passed} passed, ${failed} failed, ${skipped.length} skipped`)
process.exitCode = failed > 0 || isEmpty ? 1 : 0
