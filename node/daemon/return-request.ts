/**
 * How an operator returns a peer that has left its fleet (SPEC O12, C30): in its store while it is stopped, else by a file that asks
 * the running daemon.
 */
import { existsSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'
import { Refusal } from '../../src/errors.ts'
import { AWAY } from '../../src/overlay/rollout/departure.ts'
import { syncNow } from '../files/file-sync.ts'
import { removeFile } from '../files/removed-trees.ts'
import { writeAtomically } from '../files/whole-file.ts'
import { checkUnchanged, removeMark } from '../relocation/export/export-files.ts'
import { changeStopped } from '../relocation/export/stopped-peer.ts'
import { checkPeerExists, returnRequestFile } from '../store/data-directory.ts'

const POLL_MS = 500
/** The daemon answers within one poll and one commit. */
const ANSWER_MS = 15_000

/**
 * Calls `join` once a return is requested. The request is removed at the next poll, when the return is durable.
 * @returns how to stop watching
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

/** Removes a request that was carried out, or that reached a peer which had not left. */
export function dropReturnRequest(data: string): void {
  if (!existsSync(returnRequestFile(data))) return
  removeFile(returnRequestFile(data))
  syncNow(data)
}

/**
 * Returns a peer to its fleet. A stopped peer is changed in its store. A running daemon owns the store, so it is asked by a file
 * in the data directory, which it removes when it has joined.
 * @param isChecked refuse if services may have changed its data elsewhere since it left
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
  const deadline = performance.now() + ANSWER_MS
  while (performance.now() < deadline) {
    if (!existsSync(returnRequestFile(data))) return
    await pause(POLL_MS / 5)
  }
  dropReturnRequest(data)
  throw notAway(data)
}

const notAway = (data: string): Refusal =>
  new Refusal('Usage', `the peer of ${data} has not left its fleet`, { fix: '"upstart leave" takes it out' })
