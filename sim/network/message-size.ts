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

const lengthOf = (all: readonly Uint8Array[]): number => all.reduce((sum, one) => sum + one.byteLength, 0)

/** @param bundles Supplies the size of a piece, because simulated pieces have no content. */
export function messageBytes(message: Message, bundles: Pick<BundleSizes, 'pieceBytes'>): number {
  switch (message.kind) {
    case 'summary':
      return FRAME_BYTES + 2 * HASH_BYTES + 2 * 20 + (message.fresh?.length ?? 0) * COUNTERS_BYTES
    case 'request':
      return FRAME_BYTES + message.records.length * COUNTERS_BYTES
    case 'digest': {
      const hashes = message.tips.length + message.statements.length
      return FRAME_BYTES + hashes * HASH_BYTES + message.records.length * COUNTERS_BYTES
    }
    case 'delta':
      return FRAME_BYTES + lengthOf(message.entries) + lengthOf(message.statements) + lengthOf(message.records)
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
