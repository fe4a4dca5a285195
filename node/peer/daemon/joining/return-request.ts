/** The daemon's side of `upstart return` (SPEC O12). A request file asks a peer that has left its fleet to rejoin. */
import { existsSync } from 'node:fs'
import { syncNow } from '../../../base/files/file-sync.ts'
import { removeFile } from '../../../base/files/removed-trees.ts'
import { returnRequestFile } from '../../store/data-directory.ts'

export const POLL_MS = 500

/**
 * Calls `join` when a return is requested. The request is removed at the next poll, by which time the return is durable.
 * @returns a function that stops watching
 */
export function watchReturn(data: string, join: () => void): () => void {
  let hasJoined = false
  const timer = setInterval(() => {
    if (!existsSync(returnRequestFile(data))) return
    if (hasJoined) {
      clearInterval(timer)
      dropReturnRequest(data)
      return
    }
    hasJoined = true
    join()
  }, POLL_MS).unref()
  return () => clearInterval(timer)
}

/** Removes a request that has been carried out, or that was sent to a peer which had not left. */
export function dropReturnRequest(data: string): void {
  if (!existsSync(returnRequestFile(data))) return
  removeFile(returnRequestFile(data))
  syncNow(data)
}
