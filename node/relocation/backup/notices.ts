/** Tells the processes of a peer's objects that a backup copies their state, so that each leaves the file of its store as it is (SPEC D34). */

import { closeSync, openSync } from 'node:fs'
import { join } from 'node:path'
import { errorCode } from '../../../src/error-codes.ts'
import { bytePath } from '../../files/byte-paths.ts'
import { HeldDirectory, NEW_FILE } from '../../files/held-directory.ts'
import { removeFile } from '../../files/removed-trees.ts'
import { WORK_PREFIX } from '../../host/process-mark.ts'
import { BACKUP_NOTICE, NOTICE_MS } from '../../sqlite/object-state.ts'

/** Also reaches processes that start meanwhile, and replaces what the end of another backup has removed. */
const REPEAT_MS = NOTICE_MS / 10

/** @param data data directory of a peer, which may run or not @returns a function that ends the notice */
export function giveNotice(data: string): () => void {
  const write = (): void =>
    inEachProcess(data, (directory) => {
      // Hosted code may write to the directory, so root neither follows a link there nor writes to a file that it finds.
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

/** A process may have ended, and the disk may be full or read-only. Without a notice the pause is longer, and its length is reported. */
function tryIn(open: () => HeldDirectory, use: (directory: HeldDirectory) => void): void {
  try {
    using directory = open()
    use(directory)
  } catch (error) {
    if (errorCode(error) === undefined) throw error
  }
}
