/** Remembers what failed in the last run of a suite, for `scripts/test --failed`. */
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'
import type { Suite } from './durations.ts'

export interface LastRun {
  suite: Suite
  /** The first seed, if the suite was the search. */
  seed?: number | undefined
  /** The test files that failed. */
  files: string[]
  /** Whether the type checker or the linter failed. */
  hasSourceErrors: boolean
}

/** The path is relative to the root of the repository, and git ignores it. */
const FILE = '.tmp/last-test-run.json'

export const readLastRun = (): LastRun | undefined =>
  existsSync(FILE) ? JSON.parse(readFileSync(FILE, 'utf8')) : undefined

export function storeLastRun(run: LastRun): void {
  mkdirSync(dirname(FILE), { recursive: true })
  writeFileSync(`${FILE}.${process.pid}`, `${JSON.stringify(run, null, 2)}\n`)
  renameSync(`${FILE}.${process.pid}`, FILE)
}
