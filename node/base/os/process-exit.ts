/** Waits for a child process that sends its results over Node's IPC channel. */
import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'

/**
 * Resolves when `child` has exited and all of its messages have arrived. The exit can be reported before the last message.
 * @returns the signal that killed it, or its exit code
 * @throws the spawn error if it could not be started
 */
export async function ended(child: ChildProcess): Promise<string> {
  const [[code, signal]] = await Promise.all([once(child, 'exit'), once(child, 'disconnect')])
  return String(signal ?? code)
}
