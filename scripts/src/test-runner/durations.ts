/** How long the slow files of each suite took when `scripts/test --record` last ran. The figures only decide the order. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { FileResult } from './reporter.ts'

/** The quick and the long suite use fixed seeds. The search uses new seeds, and sizes that are too large for the long suite. */
export type Suite = 'quick' | 'long' | 'search'

const FILE = join(import.meta.dirname, 'durations.json')
/** In the quick suite, files that take less time are not recorded. A file without a record is assumed to be fast. */
const LEAST_QUICK_SECONDS = 5

const read = (): Partial<Record<Suite, Record<string, number>>> => JSON.parse(readFileSync(FILE, 'utf8'))

/** @returns the duration of each file in seconds, by path */
export const durationsOf = (suite: Suite): Record<string, number> => read()[suite] ?? {}

export function recordDurations(suite: Suite, results: readonly FileResult[]): void {
  const seconds = results
    .map(({ file, wallMs }) => [file, Math.round(wallMs / 1000)] as const)
    .filter(([, one]) => suite !== 'quick' || one >= LEAST_QUICK_SECONDS)
    .sort(([a], [b]) => a.localeCompare(b))
  writeFileSync(FILE, `${JSON.stringify({ ...read(), [suite]: Object.fromEntries(seconds) }, null, 2)}\n`)
}
