/**
 * Which record a full view drops (SPEC O3): that of the stranger with the highest rank. Where no stranger is left a pinned one goes first,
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
 * Of strangers a view stores those that rank lowest here: a random sample, which differs from peer to peer by the salt. Peers on which a
 * version failed come sooner, since guards of schedules look for them.
 */
export const evictionRankOf = (signed: SignedRecord, salt: number): number =>
  evictionRank(rankOf(signed.record.peer, salt), signed)

const evictionRank = (rank: number, { hasFailed }: SignedRecord): number => rank / (hasFailed ? 4 : 1)

/** Who is what to a peer. */
export interface Roles {
  /** Half of a view may be pinned: these are passed over without a look at their records. */
  readonly pinned: ReadonlySet<string>
  of(record: PeerRecord): Role
}

/** Undefined if the view has only the own record. */
export function victimOf(records: Records, salt: number, roles: Roles): SignedRecord | undefined {
  // Always the last in the table, so that a record that was refused is not accepted later in place of another one.
  const last = (role: Role): SignedRecord | undefined =>
    records.values.findLast(({ record }) => roles.of(record) === role)
  return worstStranger(records, salt, roles) ?? last('pinned') ?? last('neighbour') ?? last('member')
}

/** The stranger that is dropped first. @param mayHaveFailed false: of those on which no version failed */
export function worstStranger(
  { hashes, peers, values }: Records,
  salt: number,
  roles: Roles,
  mayHaveFailed = true
): SignedRecord | undefined {
  let worst: SignedRecord | undefined
  let most = -1
  for (let at = 0; at < hashes.length; at++) {
    // A failure only lowers the rank, so most records need not be read.
    const rank = rankOfHash(hashes[at]!, salt)
    if (rank <= most || roles.pinned.has(peers[at]!)) continue
    const one = values[at]!
    const effective = evictionRank(rank, one)
    if (effective <= most || (one.hasFailed && !mayHaveFailed) || roles.of(one.record) !== 'stranger') continue
    worst = one
    most = effective
  }
  return worst
}
