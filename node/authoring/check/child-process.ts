/** Supervises the child process in which a check runs the author's code. Both kinds of check use this module. */
import type { ChildProcess } from 'node:child_process'
import { withProcesses } from '../../base/files/temporary-directories.ts'
import { ended } from '../../base/os/process-exit.ts'

/** Receives the progress of a check. @param share the completed fraction, from 0 to 1 */
export type Progress = (text: string, share: number) => void

/** A message in which the child reports its progress. Any other message is the outcome of the check. */
export type ProgressMessage = { progress: string; share: number }

/** The flags that disable the optimizing compiler. This saves about 20% of the time of a short check. */
export const SHORT_CHECK_FLAGS = ['--no-turbofan', '--no-maglev-inlining']

/**
 * Sends the work to the child, waits for the outcome, and then kills the child.
 * @returns the outcome, or the exit code or signal if the child exits without sending an outcome
 */
export async function awaitOutcome<Outcome extends object>(child: ChildProcess, work: object, progress: Progress) {
  const kill = () => child.kill('SIGKILL')
  const { promise, resolve, reject } = Promise.withResolvers<Outcome | { exit: string }>()
  child.on('message', (message: Outcome | ProgressMessage) =>
    'share' in message ? progress(message.progress, message.share) : resolve(message)
  )
  const end = ended(child).then((exit) => resolve({ exit }), reject)
  // Sending fails only if the process has exited, which is reported above.
  child.send(work, () => undefined)
  try {
    return await withProcesses(kill, () => promise)
  } finally {
    kill()
    await end
  }
}
