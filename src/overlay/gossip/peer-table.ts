/**
 * A map from peers to what is known of them, with the time of each peer's last sign of life. Its order follows from the peers' names alone,
 * whenever they came.
 */

const NONE: never[] = []
/** Names of peers begin alike, and end in random characters. */
const LAST_CHARACTERS = 8
const HASHES = 2 ** 21

/** A hash of a peer's name, below `HASHES`. */
export function hashOf(peer: string): number {
  let hash = 0
  for (let at = Math.max(0, peer.length - LAST_CHARACTERS); at < peer.length; at++)
    hash = Math.imul(hash ^ peer.charCodeAt(at), 0x9e3779b1)
  return (hash ^ (hash >>> 15)) >>> 11
}

export class PeerTable<Known> {
  /** Four lists in the same order, ascending by hash. They are replaced when a peer comes or goes, so callers may iterate meanwhile. */
  #hashes: readonly number[] = NONE
  #peers: readonly string[] = NONE
  #known: Known[] = NONE
  /** s */
  #lastSeen: number[] = NONE

  get size(): number {
    return this.#peers.length
  }
  get peers(): readonly string[] {
    return this.#peers
  }
  /** In the order of `peers`. */
  get values(): readonly Known[] {
    return this.#known
  }
  /** `hashOf` each of `peers`. */
  get hashes(): readonly number[] {
    return this.#hashes
  }

  has(peer: string): boolean {
    return this.#find(peer) >= 0
  }
  get(peer: string): Known | undefined {
    const at = this.#find(peer)
    return at < 0 ? undefined : this.#known[at]
  }
  /** In whole seconds, ms; 0 if the peer is unknown. */
  lastSeenAt(peer: string): number {
    const at = this.#find(peer)
    return at < 0 ? 0 : this.#lastSeen[at]! * 1000
  }

  /** @param seenAt a sign of life, perhaps not the last one, ms */
  set(peer: string, known: Known, seenAt: number): void {
    const at = this.#find(peer)
    if (at < 0) return this.#insert(peer, known, seenAt)
    this.#known[at] = known
    this.#lastSeen[at] = Math.max(this.#lastSeen[at]!, secondsOf(seenAt))
  }

  /** Returns what is known of the peer. @param seenAt as for `set` */
  markSeen(peer: string, seenAt: number): Known | undefined {
    const at = this.#find(peer)
    if (at < 0) return undefined
    this.#lastSeen[at] = Math.max(this.#lastSeen[at]!, secondsOf(seenAt))
    return this.#known[at]
  }

  delete(peer: string): void {
    const at = this.#find(peer)
    if (at < 0) return
    this.#hashes = this.#hashes.toSpliced(at, 1)
    this.#peers = this.#peers.toSpliced(at, 1)
    this.#known = this.#known.toSpliced(at, 1)
    this.#lastSeen = this.#lastSeen.toSpliced(at, 1)
  }

  #insert(peer: string, known: Known, seenAt: number): void {
    const hash = hashOf(peer)
    const at = this.#firstFrom(hash)
    this.#hashes = this.#hashes.toSpliced(at, 0, hash)
    this.#peers = this.#peers.toSpliced(at, 0, peer)
    this.#known = this.#known.toSpliced(at, 0, known)
    this.#lastSeen = this.#lastSeen.toSpliced(at, 0, secondsOf(seenAt))
  }

  #find(peer: string): number {
    const hash = hashOf(peer)
    for (let at = this.#firstFrom(hash); at < this.size && this.#hashes[at] === hash; at++)
      if (this.#peers[at] === peer) return at
    return -1
  }

  /** The first place of a hash that is not lower. Hashes are spread evenly, so it is near this one's share of the list. */
  #firstFrom(hash: number): number {
    const hashes = this.#hashes
    let at = Math.floor((hash / HASHES) * hashes.length)
    while (at > 0 && hashes[at - 1]! >= hash) at -= 1
    while (at < hashes.length && hashes[at]! < hash) at += 1
    return at
  }
}

const secondsOf = (ms: number): number => Math.max(0, Math.floor(ms / 1000))
