/** Decides which test files a run consists of. */

import { globSync, readFileSync } from 'node:fs'
import { join, relative, sep } from 'node:path'
import { durationsOf, type Suite } from './durations.ts'
import { readWithImports } from './imported-modules.ts'

/** Tests at these paths open sockets or start processes without `test/harness`, and have deadlines in real time. */
export const TIMED = [
  'test/harness/',
  'test/node/base/files/',
  'test/node/peer/bundles/',
  'test/node/peer/calls/',
  'test/node/peer/daemon/',
  'test/node/peer/processes/',
  'test/node/peer/process-protocol/',
  'test/node/peer/runtime/',
  'test/node/peer/dashboard/',
  'test/node/peer/gateway/',
  'test/node/peer/network/',
  'test/node/libp2p/',
  'test/node/library/program/',
  'test/node/platform/adoption/',
  'test/node/platform/applications/daemon/',
  'test/node/platform/rehearsal/daemon/',
  'test/node/platform/rescue/',
  'test/node/platform/servers/',
  'test/examples/servers/',
  'test/examples/java/',
  'test/node/cli/deploy/deploy.long.test.ts',
  'test/node/cli/upstart-peer/',
  'test/node/client.test.ts',
  'test/node/cli/authoring/init-service.test.ts',
  'test/rigs/',
  'test/scripts/',
  'test/docs/'
]

/** These tests would count as timed by their path or their imports, but they have no deadlines in real time. */
export const COMPUTING = [
  'test/node/base/files/whole-copies.long.test.ts',
  'test/node/base/files/whole-copies.search.test.ts',
  'test/node/peer/bundles/pending-submissions.test.ts',
  'test/node/platform/hosts/host-archive.long.test.ts',
  'test/node/platform/servers/root-agent/',
  'test/node/platform/servers/units/active-unit-turn.test.ts',
  'test/node/platform/servers/units/unit-authoring.test.ts',
  'test/node/platform/servers/units/unit-packages.test.ts',
  'test/node/platform/servers/units/unit-runner.test.ts',
  'test/scripts/package.long.test.ts',
  'test/scripts/package-file.long.test.ts',
  'test/rigs/mutation/'
]

/**
 * The long suite consists of all tests in files with the first suffix, and all tests that have the tag in their own title or in
 * an enclosing `describe`.
 */
const LONG_FILE = '.long.test.ts'
const LONG_TAG = '@long'
const SEARCH_FILE = '.search.test.ts'

/** The files of the quick suite that run only with `--all`. */
export const COSTLY: readonly string[] = readFileSync(join(import.meta.dirname, 'costly-files.txt'), 'utf8')
  .split('\n')
  .filter((line) => line !== '' && !line.startsWith('#'))

/** Loading a file takes about this long, which its recorded duration does not include. */
const LOADING_SECONDS = 0.2

/** One of `count` parts of a suite. The first part has the number 1. */
export interface Shard {
  number: number
  count: number
}

export interface Scope {
  /** Whether the quick suite includes its costly files. */
  all?: boolean
  /** Only files that are, or are inside, one of these paths are included. */
  under?: readonly string[] | undefined
  shard?: Shard | undefined
}

export interface TestFile {
  path: string
  computes: boolean
  seconds: number
  /** The options of mocha that select the suite's tests in this file. */
  selection: string[]
}

/** @returns undefined if the file has no tests of the suite */
function selectTests(suite: Suite, path: string, text: string): string[] | undefined {
  if (path.endsWith(SEARCH_FILE)) return suite === 'search' ? [] : undefined
  if (path.endsWith(LONG_FILE)) return suite === 'long' ? [] : undefined
  switch (suite) {
    case 'quick':
      return ['--fgrep', LONG_TAG, '--invert']
    case 'long':
      return text.includes(LONG_TAG) ? ['--fgrep', LONG_TAG] : undefined
    case 'search':
      // The search repeats the property tests with its own seed (`test/property-seed.ts`).
      return text.includes("from 'fast-check'") ? [] : undefined
  }
}

const reachesFleet = (path: string): boolean => readWithImports(path).has('test/harness/fleet.ts')

function findFiles(suite: Suite, durations: Record<string, number>): TestFile[] {
  return globSync('test/**/*.test.ts').flatMap((found) => {
    const path = found.replaceAll(sep, '/')
    const text = readFileSync(path, 'utf8')
    const selection = selectTests(suite, path, text)
    if (selection === undefined) return []
    const isUnder = (prefixes: readonly string[]): boolean => prefixes.some((prefix) => path.startsWith(prefix))
    // The quick suite mixes both kinds anyway, so only the other suites have to follow the imports.
    const isTimed = isUnder(TIMED) || text.includes('/harness/') || (suite !== 'quick' && reachesFleet(found))
    const computes = isUnder(COMPUTING) || !isTimed
    const seconds = durations[path] ?? (suite === 'quick' ? 1 : estimatedSeconds(text))
    return [{ path, computes, selection, seconds: seconds + LOADING_SECONDS }]
  })
}

/** A long file that has never been recorded is assumed to take half of the largest timeout that it sets. */
function estimatedSeconds(text: string): number {
  const timeouts = [...text.matchAll(/\.timeout\(([\d_]+)\)/g)].map(([, ms]) => Number(ms!.replaceAll('_', '')))
  return Math.max(60_000, ...timeouts) / 2_000
}

export const secondsOf = (files: readonly TestFile[]): number => files.reduce((sum, one) => sum + one.seconds, 0)

/** Divides files into groups of about equal duration. @param files the files, longest first */
export function divide(files: readonly TestFile[], count: number): TestFile[][] {
  const groups = Array.from({ length: count }, (): TestFile[] => [])
  for (const file of files) groups.reduce((a, b) => (secondsOf(b) < secondsOf(a) ? b : a)).push(file)
  return groups
}

/** @returns the files, longest first. The order does not depend on the locale, so all machines compute the same shards. */
export function filesOf(suite: Suite, { all, under, shard }: Scope = {}, durations = durationsOf(suite)): TestFile[] {
  const leftOut = suite === 'quick' && !all ? COSTLY.filter((path) => !under?.includes(path)) : []
  const files = findFiles(suite, durations)
    .filter(({ path }) => !leftOut.includes(path))
    .filter(({ path }) => under?.some((one) => !relative(one, path).startsWith('..')) ?? true)
    .sort((a, b) => b.seconds - a.seconds || (a.path < b.path ? -1 : 1))
  return shard === undefined ? files : divide(files, shard.count)[shard.number - 1]!
}

/** Returns the options of mocha that keep the search out of selected folders. A search file that is named itself still runs. */
export const searchExclusion = (chosen: readonly string[]): string[] =>
  chosen.some((one) => one.endsWith(SEARCH_FILE)) ? [] : ['--ignore', `**/*${SEARCH_FILE}`]
