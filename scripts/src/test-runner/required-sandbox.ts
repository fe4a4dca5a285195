/** Implements `scripts/test --require-sandbox`, with which continuous integration refuses to pass without the confinement tests. */
import { trySandbox } from '../../../node/peer/processes/sandbox.ts'
import type { FileResult } from './reporter.ts'

export const CONFINEMENT_TESTS = 'test/node/peer/processes/sandbox.test.ts'

/**
 * Tests in many files skip themselves if bubblewrap does not work, and they all ask `trySandbox`. The confinement tests are
 * also checked directly, because their processes could see another environment than the runner does.
 * @returns why the sandbox was not tested, or undefined if it was
 */
export async function findUntestedSandbox(results: readonly FileResult[]): Promise<string | undefined> {
  const sandbox = await trySandbox()
  if (sandbox.bwrap === null)
    return `The confinement tests did not run, because ${sandbox.reason}. To run them, ${sandbox.fix}.`
  const [skipped] = results.find(({ file }) => file === CONFINEMENT_TESTS)?.skipped ?? []
  return skipped === undefined
    ? undefined
    : `The confinement test "${skipped.title}" was skipped. Its condition in ${CONFINEMENT_TESTS} says what this machine lacks.`
}
