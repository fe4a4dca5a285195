/** What neighbours announced of bundles that the log does not name yet: the entries may be on their way (SPEC O7). */
import { SmallMap } from '../../small-map.ts'
import type { Bundle } from './bundle-state.ts'
import { PieceSet } from './piece-set.ts'

/** Bundles of which one neighbour's announcements are stored. */
const MAX_BUNDLES = 16

export class EarlyAnnouncements {
  /** bundle → peer → a bit for each piece. */
  readonly #byBundle = new SmallMap<string, SmallMap<string, Uint8Array>>()

  set(sha256: string, peer: string, pieces: Uint8Array): void {
    let count = 0
    for (const peers of this.#byBundle.values()) if (peers.has(peer)) count += 1
    if (count >= MAX_BUNDLES) return
    const peers = this.#byBundle.get(sha256) ?? new SmallMap()
    this.#byBundle.set(sha256, peers)
    // A copy, since the message is part of a larger buffer.
    peers.set(peer, pieces.slice())
  }

  /** The log names the bundle. */
  moveTo({ table, holders, held }: Bundle): void {
    for (const [peer, bits] of this.#byBundle.get(table.sha256) ?? []) holders.set(peer, PieceSet.of(bits, held.count))
    this.#byBundle.delete(table.sha256)
  }

  forget(peer: string): void {
    for (const [sha256, peers] of this.#byBundle) {
      peers.delete(peer)
      if (peers.size === 0) this.#byBundle.delete(sha256)
    }
  }
}
