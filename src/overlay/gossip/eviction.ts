/**
 * Which record a full view drops (SPEC O3): that of the stranger that it prefers least. Where no stranger is left a pinned one goes first,
 * then a neighbour's, then one of the own group, without whose records no permit can be obtained. The own record stays.
 */
import type { PeerRecord, SignedRecord } from '../protocol/record.ts'
import { hashOf, type PeerTable } from './peer-table.ts'

/**
 * What a peer is to this one: itself, a member of its group, a neighbour, pinned because schedules judge by it (`judged-peers.ts`), or none of
 * these.
 */
export type Role = 'self' | 'member' | 'neighbour' | 'pinned' | 'stranger'

type Records = PeerTable<SignedRecord>

/** A pseudorandom rank of a peer, another one for each salt. */
export const rankOf = (peer: string, salt: number): number => rankOfHash(hashOf(peer), salt)

function rankOfHash(hash: number, salt: number): number {
  let mixed = Math.imul(hash ^ salt, 0x85ebca6b)
  mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35)
  return (mixed ^ (mixed >>> 16)) >>> 1
}

/**
 * Of strangers a view stores those with the lowest numbers: a random sample, which differs from peer to peer by the salt. Peers on which a
 * version failed come sooner, since guards of schedules look for them.
 */
export const preferenceOf = ({ record, hasFailed }: SignedRecord, salt: number): number =>
  rankOf(record.peer, salt) / (hasFailed ? 4 : 1)

/** Undefined if the view has only the own record. */
export function victimOf(
  records: Records,
  salt: number,
  roleOf: (record: PeerRecord) => Role
): SignedRecord | undefined {
  // Always the last in the table, so that a record that was refused is not accepted later in place of another one.
  const last = (role: Role): SignedRecord | undefined =>
    records.values.findLast(({ record }) => roleOf(record) === role)
  const stranger = leastPreferred(records, salt, ({ record }) => roleOf(record) === 'stranger')
  return stranger ?? last('pinned') ?? last('neighbour') ?? last('member')
}

/** Of the records that fit. */
export function leastPreferred(
  { hashes, values }: Records,
  salt: number,
  fits: (signed: SignedRecord) => boolean
): SignedRecord | undefined {
  let last: SignedRecord | undefined
  let most = -1
  for (let at = 0; at < hashes.length; at++) {
    // No preference is above the rank, so most records need not be read.
    if (rankOfHash(hashes[at]!, salt) <= most) continue
    const one = values[at]!
    const preference = preferenceOf(one, salt)
    if (preference <= most || !fits(one)) continue
    last = one
    most = preference
  }
  return last
}
