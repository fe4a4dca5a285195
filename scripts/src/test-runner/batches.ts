/** Divides the tests of a suite among mocha processes, and puts the longest first. */
import { globSync, readFileSync } from 'node:fs'
import { sep } from 'node:path'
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
  'test/node/client.test.ts',
  'test/node/cli/init-service.test.ts',
  'test/scripts/',
  'test/docs/'
]

/**
 * The long suite consists of all tests in files with this suffix, and all tests that have this tag in their own title or in an
 * enclosing `describe`.
 */
const [LONG_FILE, LONG_TAG] = ['.long.test.ts', '@long']

/**
 * Quick files that test the same area share a process, because startup and JIT warm-up cost more than most files do. The tests
 * of the core are so short that more files fit into one process.
 */
const [FILES_PER_PROCESS, CORE_FILES_PER_PROCESS] = [16, 40]

/** The default timeout of tests that only compute. They run at a low priority, so their duration depends on the other tests. */
const COMPUTING_TIMEOUT_MS: Record<Suite, number> = { quick: 200_000, long: 1_200_000 }

interface TestFile {
  path: string
  computes: boolean
  seconds: number
}

function filesOf(suite: Suite, durations: Record<string, number>): TestFile[] {
  return globSync('test/**/*.test.ts').flatMap((found) => {
    const path = found.replaceAll(sep, '/')
    const text = readFileSync(path, 'utf8')
    const isLong = path.endsWith(LONG_FILE)
    if (suite === 'quick' ? isLong : !isLong && !text.includes(LONG_TAG)) return []
    const computes = !TIMED.some((prefix) => path.startsWith(prefix)) && !text.includes('/harness/')
    return [{ path, computes, seconds: durations[path] ?? (suite === 'long' ? estimatedSeconds(text) : 1) }]
  })
}

/** A long file that has never been recorded is assumed to take half of the largest timeout that it sets. */
function estimatedSeconds(text: string): number {
  const timeouts = [...text.matchAll(/\.timeout\(([\d_]+)\)/g)].map(([, ms]) => Number(ms!.replaceAll('_', '')))
  return Math.max(60_000, ...timeouts) / 2_000
}

const secondsOf = (files: readonly TestFile[]): number => files.reduce((sum, one) => sum + one.seconds, 0)

/** Divides files of one kind into batches of about equal duration. @param files the files, longest first */
function divide(files: readonly TestFile[]): TestFile[][] {
  const size = files[0]!.path.startsWith('test/src/') ? CORE_FILES_PER_PROCESS : FILES_PER_PROCESS
  const groups = Array.from({ length: Math.ceil(files.length / size) }, (): TestFile[] => [])
  for (const file of files) groups.reduce((a, b) => (secondsOf(b) < secondsOf(a) ? b : a)).push(file)
  return groups
}

/** @returns the batches, longest first, because a long batch that started last would run alone at the end */
export function batchesOf(suite: Suite, durations = durationsOf(suite)): Batch[] {
  const files = filesOf(suite, durations).sort((a, b) => b.seconds - a.seconds || a.path.localeCompare(b.path))
  const kindOf = ({ path, computes }: TestFile) => `${/^test\/(node|sim|src)\//.exec(path)?.[1]} ${computes}`
  const groups = suite === 'long' ? files.map((one) => [one]) : [...Map.groupBy(files, kindOf).values()].flatMap(divide)
  return groups
    .sort((a, b) => secondsOf(b) - secondsOf(a))
    .map((group) => {
      const { path, computes } = group[0]!
      const tagged = path.endsWith(LONG_FILE) ? [] : ['--fgrep', LONG_TAG, ...(suite === 'quick' ? ['--invert'] : [])]
      const timeout = computes ? ['--timeout', String(COMPUTING_TIMEOUT_MS[suite])] : []
      return { files: group.map((one) => one.path), options: [...tagged, ...timeout], computes }
    })
}
