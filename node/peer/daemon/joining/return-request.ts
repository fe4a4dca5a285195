/**
 * Brings a peer that has left its fleet back into it (SPEC O12). If the peer is stopped, its store is changed directly. If
 * it is running, a request file asks the daemon to rejoin.
 */
import { existsSync } from 'node:fs'
import { Refusal } from '../../../../src/errors.ts'
import { AWAY } from '../../../../src/overlay/rollout/permits/departure.ts'
import { syncNow } from '../../../base/files/file-sync.ts'
import { removeFile } from '../../../base/files/removed-trees.ts'
import { writeAtomically } from '../../../base/files/whole-file.ts'
import { pollUntil } from '../../../base/os/polling.ts'
import { checkUnchanged, removeMark } from '../../../platform/export/export-files.ts'
import { changeStopped } from '../../../platform/export/stopped-peer.ts'
import { checkPeerExists, returnRequestFile } from '../../store/data-directory.ts'

const POLL_MS = 500
/** The timeout for the daemon's response, which normally takes one poll and one commit. */
const ANSWER_MS = 15_000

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

/**
 * Returns a peer to its fleet. A running daemon owns the store, so it is asked through a request file, which it removes once it
 * has joined.
 * @param isChecked whether to refuse if services may have changed the peer's data elsewhere since it left
 * @throws Refusal Usage if the peer has not left
 */
export async function returnPeer(data: string, isChecked = true): Promise<'joined' | 'stopped'> {
  checkPeerExists(data)
  if (isChecked) checkUnchanged(data)
  const isStopped = changeStopped(data, ({ isAway }) => {
    if (!isAway) throw notAway(data)
    return { put: [], delete: [AWAY] }
  })
  if (!isStopped) await requestReturn(data)
  removeMark(data)
  return isStopped ? 'stopped' : 'joined'
}

async function requestReturn(data: string): Promise<void> {
  writeAtomically(returnRequestFile(data), '', { mode: 0o600 })
  if (await pollUntil(() => !existsSync(returnRequestFile(data)), POLL_MS / 5, ANSWER_MS)) return
  dropReturnRequest(data)
  throw notAway(data)
}

const notAway = (data: string): Refusal =>
  new Refusal('Usage', `the peer of ${data} has not left its fleet`, {
    fix: '"upstart return" applies only to a peer that was removed with "upstart leave"'
  })
