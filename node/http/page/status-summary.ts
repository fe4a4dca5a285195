/**
 * Derives the dashboard's peer rows from the status. Each row shows what an object on a peer is doing, why it is waiting, and
 * what the operator can do.
 */
import { formatCount } from '../../../src/format.ts'
import { findCase } from '../../operator/fleet-health.ts'
import { isGone } from '../../operator/peer-status.ts'
import { faultyNext, remediesOf } from '../../operator/remedies.ts'
import type { PeerStatus, Status } from '../../operator/status.ts'

export type Standing = 'trouble' | 'moving' | 'waiting' | 'through' | 'left'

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
  why: string
  sinceMs: number | null
  mends: string[]
}

/** The phases in which an object is actively upgrading rather than waiting. */
const MOVING = new Set(['warming', 'draining', 'transforming', 'proving', 'activating', 'returning'])
const ORDER: readonly Standing[] = ['trouble', 'moving', 'waiting', 'through', 'left']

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

export function buildPeerRows(status: Status): Row[] {
  // Failures of aborted versions no longer matter.
  const aborted = new Set(status.log.filter((one) => one.aborted).map((one) => one.version))
  const rows = status.peers.flatMap((peer) =>
    // A peer without objects still gets a row.
    (Object.keys(peer.objects).length === 0 ? [['', NO_OBJECT] as const] : Object.entries(peer.objects)).map(
      ([object, record]): Row => {
        const { version, target, phase, reason, why, since, lowest, highest } = record
        const failed = record.failed.filter((one) => one.version > version && !aborted.has(one.version))
        const last = failed.at(-1)
        const statement = status.pauses.find((one) => one.hash === why?.statement) ?? null
        const failure = last === undefined ? '' : `failed at version ${last.version}: ${last.reason}`
        const own = findCase(peer, object, record)?.reason ?? (failure || (peer.faults?.[0]?.text ?? ''))
        const share = peer.self && phase === 'transforming' ? (status.objects[object]?.progress ?? 0) : 0
        const done = share === 0 ? '' : `${Math.floor(100 * share)} % done`
        return {
          key: `${peer.peer}/${object}`,
          peer,
          object,
          version,
          target,
          served: [lowest, highest],
          phase,
          standing: isGone(peer) ? 'left' : standingOf(phase, peer.missed || own !== ''),
          why: isGone(peer) ? '' : peer.missed ? unreachedText(peer) : done || own || reason,
          sinceMs: since === undefined ? null : since * 1000,
          mends: isGone(peer)
            ? []
            : listFixes(peer, { ...record, failed, statement, faulty: faultyNext(status, object, record) })
        }
      }
    )
  )
  return rows.sort((a, b) => ORDER.indexOf(a.standing) - ORDER.indexOf(b.standing) || byName(a, b))
}

const byName = (a: Row, b: Row): number =>
  (a.peer.name ?? '').localeCompare(b.peer.name ?? '', 'en', { numeric: true }) || (a.key < b.key ? -1 : 1)

const listFixes = (peer: PeerStatus, about: Parameters<typeof remediesOf>[1]): string[] => [
  ...remediesOf(peer, about),
  ...(peer.faults ?? []).map(({ text, fix }) => `${text}: ${fix}`)
]

const unreachedText = ({ unreached }: PeerStatus): string =>
  `cannot be reached${unreached == null ? '' : `: ${unreached.text}`}`

function standingOf(phase: string, isWrong: boolean): Standing {
  if (isWrong) return 'trouble'
  if (MOVING.has(phase)) return 'moving'
  return phase === 'idle' ? 'through' : 'waiting'
}
