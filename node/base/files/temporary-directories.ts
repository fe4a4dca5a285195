/**
 * Tracks a command's temporary directories and the processes that use them. The directories may hold copies of user
 * data, so they are cleaned up no matter how the command exits, unless it is killed with SIGKILL.
 */
import { mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { convertProcessSignalToExitCode } from 'node:util'
import { removeTree, removeTreeSync } from './removed-trees.ts'

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const
/** The paths to delete on exit. They include unfinished files as well as directories. */
const directories = new Set<string>()
const processes = new Set<() => void>()

function removeAll(): void {
  for (const kill of processes) kill()
  for (const directory of directories) removeTreeSync(directory)
}

/** Set by a command that shuts down gracefully on the first signal. */
let onFirstSignal: (() => void) | undefined

function interrupted(signal: NodeJS.Signals): void {
  // If there is another signal handler, such as a test runner's, let that handler exit the process.
  if (onFirstSignal === undefined && process.listenerCount(signal) > 1) return
  const end = onFirstSignal ?? (() => process.exit(convertProcessSignalToExitCode(signal)))
  onFirstSignal = undefined
  end()
}

/** Resolves on the first signal instead of exiting the process. Call this only while a temporary directory is in use. */
export function interruption(): Promise<void> {
  return new Promise((resolve) => {
    onFirstSignal = resolve
  })
}

/** Registers a path or a process for the cleanup on exit, until the result is disposed. */
function track<One>(set: Set<One>, one: One): Disposable {
  if (directories.size + processes.size === 0) {
    process.on('exit', removeAll)
    for (const signal of SIGNALS) process.on(signal, interrupted)
  }
  set.add(one)
  return { [Symbol.dispose]: () => release(set, one) }
}

function release<One>(set: Set<One>, one: One): void {
  set.delete(one)
  if (directories.size + processes.size > 0) return
  process.off('exit', removeAll)
  for (const signal of SIGNALS) process.off(signal, interrupted)
}

export interface TemporaryDirectory {
  path: string
  remove(): void
}

/** @param prefix the path of the directory, to which a random suffix is appended */
export function makeTemporaryDirectory(prefix: string): TemporaryDirectory {
  const path = mkdtempSync(prefix)
  track(directories, path)
  const remove = (): void => {
    removeTreeSync(path)
    release(directories, path)
  }
  return { path, remove }
}

/** Runs `use` with a temporary directory, and deletes the directory afterwards. */
export async function withTemporaryDirectory<Result>(
  prefix: string,
  use: (directory: string) => Promise<Result>
): Promise<Result> {
  const { path } = makeTemporaryDirectory(prefix)
  try {
    return await use(path)
  } finally {
    await removeTree(path)
    release(directories, path)
  }
}

/** Like `withTemporaryDirectory`, in the system's temporary directory. @param purpose a word for the name of the directory */
export function withScratchDirectory<Result>(purpose: string, use: (directory: string) => Promise<Result>) {
  return withTemporaryDirectory(join(tmpdir(), `upstart-${purpose}-`), use)
}

/** Removes an incomplete file or directory if this process exits before `write` has finished. */
export async function withUnfinishedFile<Result>(path: string, write: () => Promise<Result>): Promise<Result> {
  using _tracked = track(directories, path)
  return await write()
}

/** Runs `use`, and calls `kill` if this process exits in the meantime. `kill` must be safe to call after the processes have exited. */
export async function withProcesses<Result>(kill: () => void, use: () => Promise<Result>): Promise<Result> {
  using _tracked = track(processes, kill)
  return await use()
}
