/**
 * Derives the dashboard's rows from the status and the history. The row of an object on a peer shows what the object is doing, why
 * it is waiting, and what the operator can do.
 */

import { formatCount } from '../../../../src/format.ts'
import type { Remedy } from '../../../../src/remedy.ts'
import { remediesOf } from '../../status/remedies/remedies.ts'
import { isOffAsAllowed } from '../../status/report/absent-hosts.ts'
import type { History } from '../../status/report/history.ts'
import { isGone } from '../../status/report/peer-status.ts'
import type { PeerStatus, Status } from '../../status/report/status.ts'
import { Activities, type Activity } from '../../status/rollout/rollout-activity.ts'

export type Standing = 'trouble' | 'moving' | 'waiting' | 'through' | 'offline' | 'left'

/** The row for one object on one peer. */
export interface Row {
  key: string
  peer: PeerStatus
  object: string
  version: number
  target: number
  served: [lowest: number, highest: number]
  phase: string
  standing: Standing
  activity: Activity
  /** The peer's complete reason, which is shown on request. */
  reason: string
  sinceMs: number | null
  remedy: Remedy
}

const STANDINGS = { failed: 'trouble', active: 'moving', waiting: 'waiting', done: 'through' } as const
const ORDER: readonly Standing[] = ['trouble', 'moving', 'waiting', 'through', 'offline', 'left']

const NO_OBJECT: PeerStatus['objects'][string] = {
  version: 0,
  entry: '',
  lowest: 0,
  highest: 0,
  phase: 'idle',
  target: 0,
  serving: false,
  reason: '',
  failed: []
}

export const shortHash = (hash: string): string => hash.slice(0, 8)
export const peers = (count: number): string => formatCount(count, 'peer')

function standingOf(peer: PeerStatus, { state }: Activity): Standing {
  if (isGone(peer)) return 'left'
  return isOffAsAllowed(peer) ? 'offline' : STANDINGS[state]
}

export function buildPeerRows(status: Status): Row[] {
  // Failures of aborted versions no longer matter.
  const aborted = new Set(status.log.filter((one) => one.aborted).map((one) => one.version))
  const activities = new Activities(status)
  const rows = status.peers.flatMap((peer) =>
    // A peer without objects still gets a row.
    (Object.keys(peer.objects).length === 0 ? [['', NO_OBJECT] as const] : Object.entries(peer.objects)).map(
      ([object, record]): Row => {
        const { version, target, phase, reason, since, lowest, highest } = record
        const failed = record.failed.filter((one) => one.version > version && !aborted.has(one.version))
        const activity = activities.inFleet(peer, object)
        return {
          key: `${peer.peer}/${object}`,
          peer,
          object,
          version,
          target,
          served: [lowest, highest],
          phase,
          standing: standingOf(peer, activity),
          activity,
          reason: peer.missed ? (peer.unreached?.text ?? '') : reason || (failed.at(-1)?.reason ?? ''),
          sinceMs: since === undefined || peer.missed ? null : since * 1000,
          remedy: isGone(peer) ? [] : remediesOf(status, peer, object, record)
        }
      }
    )
  )
  return rows.sort((a, b) => ORDER.indexOf(a.standing) - ORDER.indexOf(b.standing) || byName(a, b))
}

const byName = (a: Row, b: Row): number =>
  (a.peer.name ?? '').localeCompare(b.peer.name ?? '', 'en', { numeric: true }) || (a.key < b.key ? -1 : 1)

/** Puts the problems between the upgrades and the commands, newest first. Items whose time is unknown are the oldest. */
export function mergeHistory(history: Omit<History, 'peer'>) {
  const { items, acceptances = [], directives = [], events = [] } = history
  return [...items, ...acceptances, ...directives, ...events]
    .sort((a, b) => (a.at ?? '').localeCompare(b.at ?? ''))
    .reverse()
}
