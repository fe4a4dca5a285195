/** Tells the author what a health check that gets only a 4xx status has left unchecked (SPEC Y52). */

import { BAD_REQUEST } from '../../../src/http-method.ts'
import { peerArgument } from '../../peer/status/remedies/peer-remedies.ts'
import { findFrontPage, findFrontPageFault } from '../../peer/status/report/peer-status.ts'
import type { PeerStatus, Status } from '../../peer/status/report/status.ts'
import type { Evidence } from './deploy-summary.ts'

const REJECTED = [
  'warning: the health check gets a 400, so it proves little; set "healthHost" to a name that the service accepts',
  'note: until then, the service is checked only if a request hangs, or after 10 minutes without one'
]

/** Rails responds with 403 to a host name that it does not know. */
function describeWeakness(status: number): string {
  const keys = status === 403 || status === 421 ? '"healthHost" or "healthPath"' : '"healthPath"'
  return `note: the health check is weak, because /health gives a ${status}; set ${keys}`
}

/** @param before the status from before the deployment, which shows whether an earlier one has printed the note */
export function summarizeWeakCheck(before: Status, status: Status, version: number): Evidence {
  const object = status.log.find((one) => one.version === version)?.classes[0]?.object
  if (object === undefined) return {}
  const pages = status.peers.flatMap((peer) => {
    const page = findFrontPage(peer, object)
    return page?.version === version ? [{ ...page, host: peerArgument(status, peer.peer) }] : []
  })
  if (pages.length === 0) return {}
  const { healthStatus = 404 } = pages[0]!
  const wasTold = (peer: PeerStatus): boolean => {
    const page = findFrontPage(peer, object)
    if (page === undefined || findFrontPageFault(peer, object) !== undefined) return false
    return (page.healthStatus ?? 404) === healthStatus
  }
  const notes = before.peers.some(wasTold) ? [] : [describeWeakness(healthStatus)]
  const urgent = healthStatus === BAD_REQUEST ? REJECTED : notes
  const failed = pages.find(({ failure }) => failure !== undefined)
  if (failed !== undefined)
    return { urgent: [`warning: on ${failed.host}, as with the old version, ${failed.failure!.text}`, ...urgent] }
  const unproven = pages.find((one) => one.status === undefined || one.status >= 300)
  if (unproven === undefined) return { urgent }
  const response = unproven.status === undefined ? 'no response in time' : `status ${unproven.status}`
  return { urgent, unchecked: [`a page, because GET / got ${response}`] }
}
