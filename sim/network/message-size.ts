/** Estimates the size that a message would have on the wire between real peers. */
import type { Message } from '../../src/overlay/protocol/messages.ts'

/** The sizes that the simulated bundles and their pieces would have in reality. */
export interface BundleSizes {
  pieceBytes(bundle: string, index?: number): number
  bundleBytes(bundle: string): number
}

/** The approximate sizes of three things: a message's framing and encryption, a hex-encoded hash, and a record's peer id and counters. */
const FRAME_BYTES = 40
const HASH_BYTES = 66
const COUNTERS_BYTES = 64
/** The approximate sizes of the digest of a set, and of the index and counter by which a digest lists an annex. */
const SET_DIGEST_BYTES = 20
const ANNEX_STAMP_BYTES = 4

const lengthOf = (all?: readonly Uint8Array[]): number => all?.reduce((sum, one) => sum + one.byteLength, 0) ?? 0

/** @param bundles Supplies the size of a piece, because simulated pieces have no content. */
export function messageBytes(message: Message, bundles: Pick<BundleSizes, 'pieceBytes'>): number {
  switch (message.kind) {
    case 'summary': {
      const digests = message.annexes === undefined ? 2 : 3
      return FRAME_BYTES + 2 * HASH_BYTES + digests * SET_DIGEST_BYTES + (message.fresh?.length ?? 0) * COUNTERS_BYTES
    }
    case 'request':
      return FRAME_BYTES + message.records.length * COUNTERS_BYTES
    case 'digest': {
      const hashes = message.tips.length + message.statements.length
      const stampBytes = message.records.length * COUNTERS_BYTES + (message.annexes?.length ?? 0) * ANNEX_STAMP_BYTES
      return FRAME_BYTES + hashes * HASH_BYTES + stampBytes
    }
    case 'delta': {
      const { entries, statements, records, annexes } = message
      return FRAME_BYTES + lengthOf(entries) + lengthOf(statements) + lengthOf(records) + lengthOf(annexes)
    }
    case 'halt':
      return FRAME_BYTES + message.record.byteLength + (message.annex?.byteLength ?? 0)
    case 'census': {
      const sketches = [...message.lines, ...message.before].map((one) =>
        Object.values(one).reduce<number>((sum, part) => sum + (part instanceof Uint8Array ? part.byteLength : 0), 0)
      )
      return FRAME_BYTES + HASH_BYTES + sketches.reduce((sum, one) => sum + one + COUNTERS_BYTES, 0)
    }
    case 'have':
      return FRAME_BYTES + HASH_BYTES + message.pieces.byteLength
    case 'piece':
      return FRAME_BYTES + HASH_BYTES + bundles.pieceBytes(message.bundle, message.index)
    case 'shuffle':
      return FRAME_BYTES + message.contacts.length * (COUNTERS_BYTES + 40)
    default:
      return FRAME_BYTES + HASH_BYTES
  }
}
