/**
 * Brings a peer that has left its fleet back into it (SPEC O12). If the peer is stopped, its store is changed directly. If
 * it is running, a request file asks the daemon to rejoin.
 */
import { existsSync } from 'node:fs'
import { Refusal } from '../../../src/errors.ts'
import { AWAY } from '../../../src/overlay/rollout/permits/departure.ts'
import { writeAtomically } from '../../base/files/whole-file.ts'
import { pollUntil } from '../../base/os/polling.ts'
import { dropReturnRequest, POLL_MS } from '../../peer/daemon/joining/return-request.ts'
import { checkPeerExists, returnRequestFile } from '../../peer/store/data-directory.ts'
import { checkUnchanged, removeMark } from './export-files.ts'
import { changeStopped } from './stopped-peer.ts'

/** The timeout for the daemon's response, which normally takes one poll and one commit. */
const ANSWER_MS = 15_000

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
