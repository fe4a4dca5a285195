/** A compact table of peers, which stores the view (`view.ts`) and the passive view (`passive-view.ts`). */

const NONE: never[] = []
/** Peer ids share a prefix, so only their last characters are hashed. */
const LAST_CHARACTERS = 8
const HASHES = 2 ** 21

/** A hash of a peer's id, below `HASHES`. */
export function hashOf(peer: string): number {
  let hash = 0
  for (let at = Math.max(0, peer.length - LAST_CHARACTERS); at < peer.length; at++)
    hash = Math.imul(hash ^ peer.charCodeAt(at), 0x9e3779b1)
  return (hash ^ (hash >>> 15)) >>> 11
}

/**
 * A map from peers to values, with the time of each peer's last sign of life. It takes much less memory than a `Map` of objects, which
 * matters in a simulated fleet of a million peers.
 *
 * A row is one index into four arrays, which are sorted by the hash of the peer's id. The order therefore does not depend on when a peer
 * was added. The arrays are replaced when a peer is added or deleted, so callers may change the table while they iterate over it.
 */
export class PeerTable<Known> {
  #hashes: readonly number[] = NONE
  #peers: readonly string[] = NONE
  #known: Known[] = NONE
  /** The times are in seconds, because small integers need no allocation. */
  #lastSeen: number[] = NONE

  get size(): number {
    return this.#peers.length
  }
  get peers(): readonly string[] {
    return this.#peers
  }
  /** The values, in the same order as `peers`. */
  get values(): readonly Known[] {
    return this.#known
  }

  has(peer: string): boolean {
    return this.#find(peer) >= 0
  }
  get(peer: string): Known | undefined {
    const at = this.#find(peer)
    return at < 0 ? undefined : this.#known[at]
  }
  /** Returns milliseconds, rounded down to a whole second, or 0 for an unknown peer. */
  lastSeenAt(peer: string): number {
    const at = this.#find(peer)
    return at < 0 ? 0 : this.#lastSeen[at]! * 1000
  }

  /**
   * Returns the value with the highest score. `boundOf` gives an upper bound for the score from `hashOf(peer)` alone, so that most values
   * are never read. `scoreOf` returns undefined for a value that does not qualify. Scores are not negative.
   */
  findHighest(
    boundOf: (hash: number) => number,
    scoreOf: (peer: string, known: Known, bound: number) => number | undefined
  ): Known | undefined {
    let found: Known | undefined
    let highest = -1
    for (let at = 0; at < this.#hashes.length; at++) {
      const bound = boundOf(this.#hashes[at]!)
      if (bound <= highest) continue
      const score = scoreOf(this.#peers[at]!, this.#known[at]!, bound)
      if (score === undefined || score <= highest) continue
      found = this.#known[at]
      highest = score
    }
    return found
  }

  /** @param seenAt the time of a sign of life, in milliseconds. It is ignored if a later time is known. */
  set(peer: string, known: Known, seenAt: number): void {
    const at = this.#find(peer)
    if (at < 0) return this.#insert(peer, known, seenAt)
    this.#known[at] = known
    this.#lastSeen[at] = Math.max(this.#lastSeen[at]!, secondsOf(seenAt))
  }

  /** Records a sign of life like `set`, and returns the peer's value. */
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

  /**
   * Returns the index of the first hash that is at least `hash`. Hashes are evenly distributed, so the search starts at an
   * interpolated index.
   */
  #firstFrom(hash: number): number {
    const hashes = this.#hashes
    let at = Math.floor((hash / HASHES) * hashes.length)
    while (at > 0 && hashes[at - 1]! >= hash) at -= 1
    while (at < hashes.length && hashes[at]! < hash) at += 1
    return at
  }
}

const secondsOf = (ms: number): number => Math.max(0, Math.floor(ms / 1000))
