/** Tells the author what a health check that gets only a 404 has left unchecked (SPEC Y52). */

import { peerArgument } from '../../../operator/remedies/peer-remedies.ts'
import { findFrontPage, findFrontPageFault } from '../../../operator/status/peer-status.ts'
import type { PeerStatus, Status } from '../../../operator/status/status.ts'
import type { Evidence } from './deploy-summary.ts'

const WEAK = 'note: the health check is weak, because /health gives a 404; set "healthPath"'

/** @param before the status from before the deployment, which shows whether an earlier one has printed the note */
export function summarizeWeakCheck(before: Status, status: Status, version: number): Evidence {
  const object = status.log.find((one) => one.version === version)?.classes[0]?.object
  if (object === undefined) return {}
  const pages = status.peers.flatMap((peer) => {
    const page = findFrontPage(peer, object)
    return page?.version === version ? [{ ...page, host: peerArgument(status, peer.peer) }] : []
  })
  if (pages.length === 0) return {}
  const wasTold = (peer: PeerStatus): boolean =>
    findFrontPage(peer, object) !== undefined && findFrontPageFault(peer, object) === undefined
  const urgent = before.peers.some(wasTold) ? [] : [WEAK]
  const failed = pages.find(({ failure }) => failure !== undefined)
  if (failed !== undefined)
    return { urgent: [`warning: on ${failed.host}, as with the old version, ${failed.failure!.text}`, ...urgent] }
  const unproven = pages.find((one) => one.status === undefined || one.status >= 300)
  if (unproven === undefined) return { urgent }
  const response = unproven.status === undefined ? 'no response in time' : `status ${unproven.status}`
  return { urgent, unchecked: [`a page, because GET / got ${response}`] }
}
