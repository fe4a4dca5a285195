/** Formats what `scripts/test` prints about its progress and its results. */
import type { FileResult } from './reporter.ts'
import { secondsOf, type TestFile } from './suites.ts'

const seconds = (ms: number): string => `${(ms / 1000).toFixed(1).padStart(7)} s`

export function lineOf({ file, passed, failed, skipped, wallMs }: FileResult, progress: string): string {
  const counts = [`${passed} passed`]
  if (failed > 0) counts.push(`${failed} failed`)
  if (skipped.length > 0) counts.push(`${skipped.length} skipped`)
  return `${failed > 0 ? 'FAIL' : 'ok  '} ${progress}${seconds(wallMs)}  ${file}: ${counts.join(', ')}`
}

/** A table of the files by their CPU time, the most expensive first. */
export function timesOf(results: readonly FileResult[], loadingCpuMs: number): string {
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

/** The longest files start first, so the percentage counts their recorded durations instead of their number. */
export function progressOf(files: readonly TestFile[], results: readonly FileResult[]): string {
  const reported = new Set(results.map(({ file }) => file))
  const done = files.filter(({ path }) => reported.has(path))
  const percent = Math.floor(100 * (secondsOf(done) / secondsOf(files)))
  return `[${String(done.length).padStart(3)}/${files.length} ${String(percent).padStart(3)}%]`
}

/** @returns one line for each thing that the machine lacks */
export function describeSkipped(results: readonly FileResult[]): string[] {
  const skipped = results.flatMap(({ file, skipped }) => skipped.map(({ lacks }) => ({ file, lacks })))
  return [...Map.groupBy(skipped, ({ lacks }) => lacks)]
    .sort(([, a], [, b]) => b.length - a.length)
    .map(([lacks, tests]) => {
      const files = new Set(tests.map(({ file }) => file))
      const count = tests.length === 1 ? '1 test' : `${tests.length} tests`
      const place = files.size === 1 ? tests[0]!.file : `${files.size} files`
      const reason = lacks === undefined ? 'without a stated reason' : `because this machine lacks ${lacks}`
      return `Skipped ${count} in ${place} ${reason}.`
    })
}
