/** Divides the tests of a suite among mocha processes, and puts the longest first. */
import type { Suite } from './durations.ts'
import type { Batch } from './pool.ts'
import { divide, secondsOf, type TestFile } from './suites.ts'

/** Quick files that test the same area share a process, because startup and JIT warm-up cost more than most files do. */
const FILES_PER_PROCESS = 40
/** A process that took longer would leave the other CPUs idle at the end of the run. */
const SECONDS_PER_PROCESS = 75
/** In the other suites, only files that take less than this time share a process. */
const SHORT_SECONDS = 20
const SHORT_FILES_PER_PROCESS = 5

/** The default timeout of tests that only compute. They run at a low priority, so their duration depends on the other tests. */
const COMPUTING_TIMEOUT_MS: Record<Suite, number> = { quick: 200_000, long: 1_200_000, search: 1_200_000 }

/** @param files files of one kind */
function countProcesses(files: readonly TestFile[], suite: Suite): number {
  if (suite !== 'quick') return Math.ceil(files.length / SHORT_FILES_PER_PROCESS)
  const needed = Math.max(files.length / FILES_PER_PROCESS, secondsOf(files) / SECONDS_PER_PROCESS)
  return Math.min(files.length, Math.ceil(needed))
}

/**
 * @param files the files, longest first
 * @returns the batches, longest first, because a long batch that started last would run alone at the end
 */
export function batchesOf(suite: Suite, files: readonly TestFile[]): Batch[] {
  const kindOf = ({ path, computes, selection, seconds }: TestFile): string =>
    suite !== 'quick' && seconds >= SHORT_SECONDS
      ? path
      : `${/^test\/(node|sim|src)\//.exec(path)?.[1]} ${computes} ${selection}`
  return [...Map.groupBy(files, kindOf).values()]
    .flatMap((kind) => divide(kind, countProcesses(kind, suite)))
    .sort((a, b) => secondsOf(b) - secondsOf(a))
    .map((group) => {
      const { computes, selection } = group[0]!
      const timeout = computes ? ['--timeout', String(COMPUTING_TIMEOUT_MS[suite])] : []
      return { files: group.map((one) => one.path), options: [...selection, ...timeout], computes }
    })
}
