/** A sighting is what another peer has signed about itself at one moment. Peers store sightings, and verify them again when they start. */
import type { SignedAnnex } from '../protocol/annex.ts'
import type { Authority } from '../protocol/events.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import { isNewer, isWrittenOff, type SignedRecord } from '../protocol/record.ts'
import type { Annexes } from './annexes.ts'

export interface Sighting {
  readonly signed: SignedRecord
  /** It has the same peer and incarnation as the record. */
  readonly annex: SignedAnnex | undefined
}

export interface EncodedSighting {
  readonly record: Uint8Array
  readonly annex?: Uint8Array | undefined
}

interface SightedPeers {
  signed(peer: string): SignedRecord | undefined
  readonly annexes: Pick<Annexes, 'get'>
}

export function findSighting(view: SightedPeers, peer: string): Sighting | undefined {
  const signed = view.signed(peer)
  return signed && { signed, annex: view.annexes.get(peer) }
}

export const encodeSighting = ({ signed, annex }: Sighting): EncodedSighting => ({
  record: signed.bytes,
  ...(annex && { annex: annex.bytes })
})

/**
 * Verifies both signatures. An annex that does not belong to the record is ignored, as it is by the view.
 * @throws Refusal if either document is malformed or forged
 */
export function openSighting(authority: Authority, encoded: EncodedSighting): Sighting {
  const signed = authority.openRecord(encoded.record)
  const annex = encoded.annex && authority.openAnnex(encoded.annex)
  const { peer, incarnation } = signed.record
  const belongs = annex?.annex.peer === peer && annex.annex.incarnation === incarnation
  return { signed, annex: belongs ? annex : undefined }
}

/** Records and annexes arrive separately, so a sighting is later only if neither of its parts is older. */
export function isLaterSighting(a: Sighting, b: Sighting): boolean {
  if (isNewer(b.signed.stamp, a.signed.stamp)) return false
  if (a.signed.record.incarnation > b.signed.record.incarnation) return true
  const lead = (a.annex?.annex.counter ?? 0) - (b.annex?.annex.counter ?? 0)
  return lead === 0 ? isNewer(a.signed.stamp, b.signed.stamp) : lead > 0
}

/** Whether the peer has left or was removed. A ticket that has merely expired while its host was off removes nothing. */
export function isOfRemovedPeer({ signed }: Sighting, { statements, admission }: PeerContext): boolean {
  if (isWrittenOff(signed.record, statements)) return true
  return statements.revokedUpTo(signed.record.peer) > 0 && !admission.covers(signed)
}
