/** Notifies a peer's objects that a backup is running, so that they stop checkpointing into their stores' main files (SPEC D34). */

import { closeSync, openSync } from 'node:fs'
import { join } from 'node:path'
import { errorCode } from '../../../src/error-codes.ts'
import { bytePath } from '../../base/files/byte-paths.ts'
import { HeldDirectory, NEW_FILE } from '../../base/files/held-directory.ts'
import { removeFile } from '../../base/files/removed-trees.ts'
import { BACKUP_NOTICE, NOTICE_MS } from '../../base/sqlite/object-state.ts'
import { WORK_PREFIX } from '../../peer/processes/process-mark.ts'

/**
 * The notice is rewritten at this interval. Rewriting delivers the notice to newly started processes, and restores the notice
 * if another backup has removed it.
 */
const REPEAT_MS = NOTICE_MS / 10

/** Starts announcing a backup. @param data the data directory of a running or stopped peer @returns a function that withdraws the notice */
export function giveNotice(data: string): () => void {
  const write = (): void =>
    inEachProcess(data, (directory) => {
      // Hosted code can write to this directory, so always create a new file rather than follow a symlink or open an existing
      // file.
      removeFile(directory.at(BACKUP_NOTICE))
      closeSync(openSync(directory.at(BACKUP_NOTICE), NEW_FILE, 0o600))
    })
  write()
  const timer = setInterval(write, REPEAT_MS).unref()
  return () => {
    clearInterval(timer)
    inEachProcess(data, (directory) => removeFile(directory.at(BACKUP_NOTICE)))
  }
}

function inEachProcess(data: string, use: (workDirectory: HeldDirectory) => void): void {
  tryIn(
    () => HeldDirectory.open(bytePath(join(data, 'host'))),
    (host) => {
      for (const name of host.names()) if (name.startsWith(WORK_PREFIX)) tryIn(() => host.openChild(name), use)
    }
  )
}

/**
 * Runs `use` on a directory and ignores system errors, which may come from an exited process or from a full or read-only disk.
 * A missing notice only makes the pause longer, and the length of the pause is reported.
 */
function tryIn(open: () => HeldDirectory, use: (directory: HeldDirectory) => void): void {
  try {
    using directory = open()
    use(directory)
  } catch (error) {
    if (errorCode(error) === undefined) throw error
  }
}
