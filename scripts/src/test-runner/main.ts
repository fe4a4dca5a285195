/**
 * The entry point of `scripts/test` and `scripts/search`. It runs the type checker, the linter and the tests. Type and style
 * errors count as failed tests, so that the last line of output covers all three. A run with no tests fails. If the user selects
 * tests, the type checker and the linter are skipped.
 */
import { existsSync } from 'node:fs'
import { freshSeed } from '../../../sim/random/scenario.ts'
import { batchesOf } from './batches.ts'
import { describeChangedSources } from './changed-sources.ts'
import { recordTimes, type Suite } from './durations.ts'
import { type LastRun, readLastRun, storeLastRun } from './last-run.ts'
import { parseOptions, refuse } from './options.ts'
import { describeSkipped, lineOf, progressOf, timesOf } from './output.ts'
import { type Phase, phasesOf } from './phases.ts'
import { Pool } from './pool.ts'
import type { FileResult } from './reporter.ts'
import { findUntestedSandbox } from './required-sandbox.ts'
import { checkSources, UNCHECKED } from './source-checks.ts'
import { forgetPass, StoredPasses } from './stored-passes.ts'
import { COSTLY, filesOf, searchExclusion } from './suites.ts'

let pool: Pool | undefined
const results: FileResult[] = []
let loadingCpuMs = 0

/** A failure that no single file caused names the whole command line of its process. */
const failedFilesOf = ({ file, failed }: FileResult): string[] => (failed > 0 ? file.split(' ').filter(existsSync) : [])

/** Stores what `--failed` will repeat. A run of a part of a suite keeps the failures of the other parts. */
function rememberFailures(hasSourceErrors: boolean): string[] {
  const failedNow = results.flatMap(failedFilesOf)
  const isPart = (repeated ?? shard ?? under) !== undefined
  const last = isPart ? readLastRun() : undefined
  const earlier = last?.suite === suite ? last : undefined
  const notRun = earlier?.files.filter((file) => existsSync(file) && !results.some((one) => one.file === file)) ?? []
  const files = [...new Set([...failedNow, ...notRun])]
  const hadSourceErrors = !checksSources() && earlier?.hasSourceErrors === true
  storeLastRun({ suite, seed, files, hasSourceErrors: hasSourceErrors || hadSourceErrors })
  return files
}

/** Prints one line per file, or the titles of the tests if the user has selected them. */
async function runPhase({ batches, ...concurrency }: Phase): Promise<void> {
  const onFile = (result: FileResult): void => {
    results.push(result)
    for (const file of failedFilesOf(result)) forgetPass(file)
    // The long suite and the search take many minutes, so their failures are shown at once, and again at the end.
    if (!isSelected)
      console.log(lineOf(result, progressOf(files, results)) + (suite === 'quick' ? '' : result.failures))
  }
  pool = new Pool({
    ...concurrency,
    onFile,
    onPass: (result) => passes?.store(result),
    print: isSelected ? (text) => process.stdout.write(text) : undefined
  })
  try {
    await pool.run(batches)
    loadingCpuMs += pool.loadingCpuMs
  } finally {
    pool.close()
  }
}

function findRepeatedRun(): LastRun {
  const last =
    readLastRun() ?? refuse('No suite has run in this checkout yet. Run scripts/test without --failed first.')
  if (last.files.length === 0 && !last.hasSourceErrors)
    refuse(`Nothing failed in the last run of the ${last.suite} suite.`)
  return last
}

/** Of several shards, only the first one runs the type checker and the linter. */
function checksSources(): boolean {
  if (repeated !== undefined) return repeated.hasSourceErrors
  if (isSelected || under !== undefined) return false
  return suite !== 'search' && (shard?.number ?? 1) === 1
}

function announceSuite(): void {
  console.log(`Running ${remaining.length} of the ${suite} suite's files.`)
  if (suite === 'quick' && !all) console.log(`With --all, ${COSTLY.length} costly files run too.`)
  if (has('--resume')) console.log(`The totals include ${results.length} more that passed earlier with the same code.`)
}

function chooseSearchSeed(): number {
  const seed = process.env[SEED] ?? String(freshSeed(Date.now()))
  if (!/^\d{1,15}$/.test(seed)) refuse(`${SEED} is "${seed}". Set it to the whole number that a search has printed.`)
  return Number(seed)
}

const SEED = 'UPSTART_SEARCH_SEED'
const [given = process.cwd(), ...words] = process.argv.slice(2)
const { has, shard, under, chosen } = parseOptions(given, words)
const isSelected = chosen.length > 0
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

const all = has('--all') || repeated !== undefined
const files = isSelected ? [] : filesOf(suite, { all, shard, under: repeated?.files ?? under })
const isLongSuite = suite === 'long' && !isSelected
// Only git can list the inputs of a test, so an exported tree runs every file again.
const passes = isLongSuite && existsSync('.git') ? new StoredPasses() : undefined
if (has('--resume')) results.push(...files.flatMap(({ path }) => passes?.find(path) ?? []))
const remaining = files.filter(({ path }) => !results.some(({ file }) => file === path))
if (!isSelected) announceSuite()

const selection = {
  files: [],
  options: [...(suite === 'search' ? [] : searchExclusion(chosen)), ...chosen],
  computes: false
}
const [first, ...later] = isSelected
  ? [{ lanes: 1, batches: [selection] }]
  : phasesOf(suite, batchesOf(suite, remaining))
const [{ types, style }] = await Promise.all([checksSources() ? checkSources() : UNCHECKED, runPhase(first!)])
for (const phase of later) await runPhase(phase)

const typeErrors = types.reduce((total, one) => total + one.count, 0)
const sourceErrors = typeErrors + style.count
const untested = has('--require-sandbox') ? await findUntestedSandbox(results) : undefined
const passed = results.reduce((total, one) => total + one.passed, 0)
const failed = results.reduce((total, one) => total + one.failed, sourceErrors + (untested === undefined ? 0 : 1))
const skipped = results.flatMap((one) => one.skipped)
const failedFiles = isSelected ? [] : rememberFailures(sourceErrors > 0)
if (has('--times')) console.log(timesOf(results, loadingCpuMs))
if (has('--record')) recordTimes(suite, results)
for (const line of describeSkipped(results)) console.log(line)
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
