/**
 * The wall time and the CPU time of each file when `scripts/test --record` last ran it. The figures decide the order, the shards
 * and the displayed progress, but never whether a suite runs a file.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { FileResult } from './reporter.ts'

/** The quick and the long suite use fixed seeds. The search uses new seeds, and sizes that are too large for the long suite. */
export type Suite = 'quick' | 'long' | 'search'

/** The file that records each measurement of a result, in seconds. */
export const RECORDS = {
  wallMs: join(import.meta.dirname, 'durations.json'),
  cpuMs: join(import.meta.dirname, 'cpu-times.json')
}

const read = (path: string): Partial<Record<Suite, Record<string, number>>> => JSON.parse(readFileSync(path, 'utf8'))

/** @returns the duration of each file in seconds, by path */
export const durationsOf = (suite: Suite): Record<string, number> => read(RECORDS.wallMs)[suite] ?? {}

/** A file that has failed or did not run keeps its earlier figures. */
export function recordTimes(suite: Suite, results: readonly FileResult[]): void {
  for (const measurement of ['wallMs', 'cpuMs'] as const) {
    const record = read(RECORDS[measurement])
    const seconds = { ...record[suite] }
    for (const one of results) if (one.failed === 0) seconds[one.file] = Math.round(one[measurement] / 100) / 10
    const entries = Object.entries(seconds).filter(([file]) => existsSync(file))
    record[suite] = Object.fromEntries(entries.sort(([a], [b]) => a.localeCompare(b)))
    writeFileSync(RECORDS[measurement], `${JSON.stringify(record, null, 2)}\n`)
  }
}
