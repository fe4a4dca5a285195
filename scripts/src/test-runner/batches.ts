/** Divides the tests of a suite among mocha processes, and puts the longest first. */
import { existsSync, globSync, readFileSync } from 'node:fs'
import { dirname, join, sep } from 'node:path'
import { durationsOf, type Suite } from './durations.ts'
import type { Batch } from './pool.ts'

/** Tests at these paths open sockets or start processes without `test/harness`, and have deadlines in real time. */
const TIMED = [
  'test/harness/',
  'test/node/relocation/adoption/',
  'test/node/bundles/',
  'test/node/calls/',
  'test/node/daemon/',
  'test/node/files/',
  'test/node/host/',
  'test/node/host-protocol/',
  'test/node/runtime/',
  'test/node/http/',
  'test/node/network/',
  'test/node/library/program/',
  'test/node/server/',
  'test/examples/servers/',
  'test/examples/java/',
  'test/node/cli/fleet/deploy/deploy.long.test.ts',
  'test/node/client.test.ts',
  'test/node/cli/authoring/init-service.test.ts',
  'test/scripts/',
  'test/docs/'
]

/** These tests would count as timed by their path or their imports, but they have no deadlines and keep a CPU busy. */
const COMPUTING = [
  'test/node/files/whole-copies.long.test.ts',
  'test/node/files/whole-copies.search.test.ts',
  'test/node/fleet/host-archive.long.test.ts',
  'test/scripts/package.long.test.ts',
  'test/scripts/package-file.long.test.ts',
  'test/scripts/src/mutation/'
]

/**
 * The long suite consists of all tests in files with the first suffix, and all tests that have the tag in their own title or in
 * an enclosing `describe`.
 */
const LONG_FILE = '.long.test.ts'
const LONG_TAG = '@long'
const SEARCH_FILE = '.search.test.ts'

/**
 * Quick files that test the same area share a process, because startup and JIT warm-up cost more than most files do. The tests
 * of the core are so short that more files fit into one process.
 */
const FILES_PER_PROCESS = 16
const CORE_FILES_PER_PROCESS = 40
/** In the other suites, only files that take less than this time share a process. */
const SHORT_SECONDS = 20
const SHORT_FILES_PER_PROCESS = 5

/** The default timeout of tests that only compute. They run at a low priority, so their duration depends on the other tests. */
const COMPUTING_TIMEOUT_MS: Record<Suite, number> = { quick: 200_000, long: 1_200_000, search: 1_200_000 }

interface TestFile {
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

/** Whether a test starts real peers through the modules in `test/` that it imports, directly or indirectly. */
function reachesFleet(path: string, seen = new Set<string>()): boolean {
  if (path === join('test', 'harness', 'fleet.ts')) return true
  if (!path.startsWith(`test${sep}`) || seen.has(path) || !existsSync(path)) return false
  seen.add(path)
  const imports = readFileSync(path, 'utf8').matchAll(/^(?:import(?! type)|\}) .*from '(\.[^']+)'$/gm)
  return [...imports].some(([, specifier]) => reachesFleet(join(dirname(path), specifier!), seen))
}

function filesOf(suite: Suite, durations: Record<string, number>): TestFile[] {
  return globSync('test/**/*.test.ts').flatMap((found) => {
    const path = found.replaceAll(sep, '/')
    const text = readFileSync(path, 'utf8')
    const selection = selectTests(suite, path, text)
    if (selection === undefined) return []
    const isUnder = (prefixes: readonly string[]): boolean => prefixes.some((prefix) => path.startsWith(prefix))
    // The quick suite mixes both kinds anyway, so only the other suites have to follow the imports.
    const isTimed = isUnder(TIMED) || text.includes('/harness/') || (suite !== 'quick' && reachesFleet(found))
    const computes = isUnder(COMPUTING) || !isTimed
    return [{ path, computes, selection, seconds: durations[path] ?? (suite === 'quick' ? 1 : estimatedSeconds(text)) }]
  })
}

/** A long file that has never been recorded is assumed to take half of the largest timeout that it sets. */
function estimatedSeconds(text: string): number {
  const timeouts = [...text.matchAll(/\.timeout\(([\d_]+)\)/g)].map(([, ms]) => Number(ms!.replaceAll('_', '')))
  return Math.max(60_000, ...timeouts) / 2_000
}

const secondsOf = (files: readonly TestFile[]): number => files.reduce((sum, one) => sum + one.seconds, 0)

/** Divides files of one kind into batches of about equal duration. @param files the files, longest first */
function divide(files: readonly TestFile[], suite: Suite): TestFile[][] {
  const quickSize = files[0]!.path.startsWith('test/src/') ? CORE_FILES_PER_PROCESS : FILES_PER_PROCESS
  const size = suite === 'quick' ? quickSize : SHORT_FILES_PER_PROCESS
  const groups = Array.from({ length: Math.ceil(files.length / size) }, (): TestFile[] => [])
  for (const file of files) groups.reduce((a, b) => (secondsOf(b) < secondsOf(a) ? b : a)).push(file)
  return groups
}

/**
 * @param only limits the batches to these files
 * @returns the batches, longest first, because a long batch that started last would run alone at the end
 */
export function batchesOf(suite: Suite, durations = durationsOf(suite), only?: readonly string[]): Batch[] {
  const files = filesOf(suite, durations)
    .filter(({ path }) => only?.includes(path) ?? true)
    .sort((a, b) => b.seconds - a.seconds || a.path.localeCompare(b.path))
  const kindOf = ({ path, computes, selection, seconds }: TestFile): string =>
    suite !== 'quick' && seconds >= SHORT_SECONDS
      ? path
      : `${/^test\/(node|sim|src)\//.exec(path)?.[1]} ${computes} ${selection}`
  return [...Map.groupBy(files, kindOf).values()]
    .flatMap((kind) => divide(kind, suite))
    .sort((a, b) => secondsOf(b) - secondsOf(a))
    .map((group) => {
      const { computes, selection } = group[0]!
      const timeout = computes ? ['--timeout', String(COMPUTING_TIMEOUT_MS[suite])] : []
      return { files: group.map((one) => one.path), options: [...selection, ...timeout], computes }
    })
}

/** Returns the options of mocha that keep the search out of selected folders. A search file that is named itself still runs. */
export const searchExclusion = (chosen: readonly string[]): string[] =>
  chosen.some((one) => one.endsWith(SEARCH_FILE)) ? [] : ['--ignore', `**/*${SEARCH_FILE}`]
