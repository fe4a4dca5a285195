/** What an operator and a host do to a `ClusterMember` in the tests of planned stops. */
import assert from 'node:assert/strict'
import type { LocalRequest } from '../../../../src/overlay/protocol/turn.ts'
import { encodeRestartOrder, type RestartOrder } from '../../../../src/statements/restart-order.ts'
import { type LonePeer, OBJECT } from '../lone-peer.ts'
import type { ClusterMember } from './cluster-member.ts'

export const STAY_MS = 5_000
export const DOWN_MS = 10_000
let runs = 0

export function order(member: LonePeer, flags: Partial<RestartOrder> = {}, peer = 'peer-a'): void {
  member.peer.sign()
  const plain = { isReload: false, unlessLeader: false, onlyIfDown: false, isLast: false }
  const target = encodeRestartOrder(OBJECT, {
    run: ++runs,
    incarnation: member.record!.incarnation,
    ...plain,
    ...flags
  })
  member.state({ what: 'retry', target, peer })
}

export function request(member: ClusterMember, said: Partial<LocalRequest> | null = {}): void {
  const plain = { id: 'first', purpose: 'maintenance' as const, note: '', unlessLeader: false, isForced: false }
  member.step({ type: 'turn', request: said && { ...plain, ...said } })
  member.exchange()
}

export const turnOf = ({ peer }: LonePeer) => peer.queries.annexOf(peer.queries.id).turn
export const outcomeOf = ({ peer }: LonePeer) => peer.queries.annexOf(peer.queries.id).restarts?.[0]?.outcome

/** Orders a restart, passes its check, and lets the other members grant the permit. */
export function orderChecked(member: ClusterMember, flags: Partial<RestartOrder> = {}): void {
  order(member, flags)
  member.answer('check')
  member.exchange()
}

/** Lets a ready server stay ready until its turn is over. */
export function stayReady(member: ClusterMember): void {
  member.passes(STAY_MS)
  member.answer('probe')
  assert.deepEqual([turnOf(member), member.holdsPermit, member.pending], [undefined, false, []])
}

export function crash(member: ClusterMember): void {
  member.step({
    type: 'died',
    object: OBJECT,
    attempt: member.peer.queries.objects.get(OBJECT)!.state.current!.attempt,
    reason: 'it exited'
  })
}

export const conditionOf = ({ peer }: LonePeer) => peer.queries.annexOf(peer.queries.id).conditions?.[OBJECT]
export const stageOf = ({ peer }: LonePeer) => peer.queries.outage?.stage ?? 'waiting'

export function force(member: LonePeer, sequence = 1_000_000 + ++runs): void {
  member.peer.sign()
  const order = { object: OBJECT, sequence, run: sequence, isReload: false, isLast: true }
  member.step({ type: 'forced-restart', order, incarnation: member.record!.incarnation, note: '' })
}

/** Crashes the server until its restart is delayed, so that it has no process. */
export function crashRepeatedly(member: ClusterMember): void {
  for (crash(member); member.pending[0] === 'start'; crash(member)) member.answer('start')
}
