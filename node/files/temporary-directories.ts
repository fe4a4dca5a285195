/**
 * Temporary directories of a command, and the processes that use them (SPEC C33). Both go when the command has ended, however it does:
 * they may hold copies of users' data. Only SIGKILL leaves them.
 */
import { mkdtempSync } from 'node:fs'
import { constants } from 'node:os'
import { removeTree, removeTreeSync } from './removed-trees.ts'

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const
/** And files that are being written. */
const directories = new Set<string>()
const processes = new Set<() => void>()

function removeAll(): void {
  for (const kill of processes) kill()
  for (const directory of directories) removeTreeSync(directory)
}

/** Set by a command that ends by itself when it is interrupted. */
let onFirstSignal: (() => void) | undefined

function interrupted(signal: NodeJS.Signals): void {
  // A test runner, for example, ends this process by itself.
  if (onFirstSignal === undefined && process.listenerCount(signal) > 1) return
  const end = onFirstSignal ?? (() => process.exit(128 + constants.signals[signal]))
  onFirstSignal = undefined
  end()
}

/** Resolves at the first signal, which then does not end this process. Call it while a temporary directory is in use. */
export function interruption(): Promise<void> {
  return new Promise((resolve) => {
    onFirstSignal = resolve
  })
}

function keep<One>(set: Set<One>, one: One): void {
  if (directories.size + processes.size === 0) {
    process.on('exit', removeAll)
    for (const signal of SIGNALS) process.on(signal, interrupted)
  }
  set.add(one)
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

/** @param prefix path of the directory, to which a random ending is added */
export function makeTemporaryDirectory(prefix: string): TemporaryDirectory {
  const path = mkdtempSync(prefix)
  keep(directories, path)
  const remove = (): void => {
    removeTreeSync(path)
    release(directories, path)
  }
  return { path, remove }
}

/** Removes it when `use` has ended. */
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

/** Removes an incomplete file or directory if this process exits before `write` has finished. */
export async function withUnfinishedFile<Result>(path: string, write: () => Promise<Result>): Promise<Result> {
  keep(directories, path)
  try {
    return await write()
  } finally {
    release(directories, path)
  }
}

/** @param kill called without effect if the processes have ended */
export async function withProcesses<Result>(kill: () => void, use: () => Promise<Result>): Promise<Result> {
  keep(processes, kill)
  try {
    return await use()
  } finally {
    release(processes, kill)
  }
}
