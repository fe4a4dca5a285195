/** A compact table of peers, which stores the view (`view.ts`) and the passive view (`passive-view.ts`). */

const NONE: never[] = []
/** Peer ids share a prefix, so only their last characters are hashed. */
const LAST_CHARACTERS = 8
const HASHES = 2 ** 21
/** The cells of a row. The time is in seconds, because small integers need no allocation. */
const HASH = 0
const PEER = 1
const SEEN = 2
const CELLS = 3
/** From this size on, the arrays change in place. Smaller ones are replaced, which leaves them no spare capacity. */
const MANY_ROWS = 64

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
 * The rows are sorted by the hash of the peer's id, so their order does not depend on when a peer was added. They share one array,
 * because each further array would cost a lookup two cache misses. The values have their own, which callers read as a whole. That
 * array is replaced before a peer is added or deleted, so callers may change the table while they iterate over it. A row may also
 * have an attachment, which is deleted with it.
 */
export class PeerTable<Known, Attached = never> {
  #cells: (number | string)[] = NONE
  #known: Known[] = NONE
  /** Whether a caller may still be iterating over `#known`. */
  #isKnownShared = false
  #attached: (Attached | undefined)[] | undefined
  /** The result of the last search, because several components look up the same peer in a row. */
  #lastPeer: string | undefined
  #lastAt = -1

  get size(): number {
    return this.#known.length
  }
  get peers(): readonly string[] {
    const peers = new Array<string>(this.size)
    for (let at = 0; at < peers.length; at++) peers[at] = this.#peerAt(at)
    return peers
  }
  /** The values, in the same order as `peers`. */
  get values(): readonly Known[] {
    this.#isKnownShared = true
    return this.#known
  }

  has(peer: string): boolean {
    return this.#find(peer) >= 0
  }
  get(peer: string): Known | undefined {
    const at = this.#find(peer)
    return at < 0 ? undefined : this.#known[at]
  }
  /** Unlike `values`, this does not make the next change copy the array. */
  some(test: (known: Known) => boolean): boolean {
    return this.#known.some(test)
  }
  attachmentOf(peer: string): Attached | undefined {
    if (this.#attached === undefined) return undefined
    const at = this.#find(peer)
    return at < 0 ? undefined : this.#attached[at]
  }
  /** @param index the index of a peer in `values` */
  attachmentAt(index: number): Attached | undefined {
    return this.#attached?.[index]
  }
  /** The peer must be in the table. */
  attach(peer: string, attachment: Attached | undefined): void {
    this.#attached ??= this.#known.map(() => undefined)
    this.#attached[this.#find(peer)] = attachment
  }
  /** Returns milliseconds, rounded down to a whole second, or 0 for an unknown peer. */
  lastSeenAt(peer: string): number {
    const at = this.#find(peer)
    return at < 0 ? 0 : this.#seenAt(at) * 1000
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
    const cells = this.#cells
    for (let at = 0; at * CELLS < cells.length; at++) {
      const bound = boundOf(cells[at * CELLS + HASH] as number)
      if (bound <= highest) continue
      const score = scoreOf(this.#peerAt(at), this.#known[at]!, bound)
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
    this.#cells[at * CELLS + SEEN] = Math.max(this.#seenAt(at), secondsOf(seenAt))
  }

  /** Records a sign of life like `set`, and returns the peer's value. */
  markSeen(peer: string, seenAt: number): Known | undefined {
    const at = this.#find(peer)
    if (at < 0) return undefined
    this.#cells[at * CELLS + SEEN] = Math.max(this.#seenAt(at), secondsOf(seenAt))
    return this.#known[at]
  }

  delete(peer: string): void {
    const at = this.#find(peer)
    if (at < 0) return
    this.#lastPeer = undefined
    if (this.size < MANY_ROWS) {
      this.#cells = this.#cells.toSpliced(at * CELLS, CELLS)
      this.#known = this.#known.toSpliced(at, 1)
      this.#attached = this.#attached?.toSpliced(at, 1)
      return
    }
    this.#cells.splice(at * CELLS, CELLS)
    this.#ownKnown().splice(at, 1)
    this.#attached?.splice(at, 1)
  }

  /** Deletes the peers whose last sign of life is earlier than `before`, in milliseconds. */
  expire(before: number): void {
    for (let at = this.size - 1; at >= 0; at--) if (this.#seenAt(at) * 1000 < before) this.delete(this.#peerAt(at))
  }

  #insert(peer: string, known: Known, seenAt: number): void {
    const hash = hashOf(peer)
    const at = this.#firstFrom(hash)
    this.#lastPeer = peer
    this.#lastAt = at
    if (this.size < MANY_ROWS) {
      this.#cells = this.#cells.toSpliced(at * CELLS, 0, hash, peer, secondsOf(seenAt))
      this.#known = this.#known.toSpliced(at, 0, known)
      this.#attached = this.#attached?.toSpliced(at, 0, undefined)
      return
    }
    if (at === this.size) {
      this.#cells.push(hash, peer, secondsOf(seenAt))
      this.#ownKnown().push(known)
      this.#attached?.push(undefined)
      return
    }
    this.#cells.splice(at * CELLS, 0, hash, peer, secondsOf(seenAt))
    // A copy has no spare capacity, so a later `splice` would copy the values again.
    if (this.#isKnownShared) this.#known = this.#known.toSpliced(at, 0, known)
    else this.#known.splice(at, 0, known)
    this.#isKnownShared = false
    this.#attached?.splice(at, 0, undefined)
  }

  #ownKnown(): Known[] {
    if (this.#isKnownShared) this.#known = this.#known.slice()
    this.#isKnownShared = false
    return this.#known
  }

  #find(peer: string): number {
    if (peer === this.#lastPeer) return this.#lastAt
    this.#lastPeer = peer
    this.#lastAt = this.#search(peer)
    return this.#lastAt
  }

  #search(peer: string): number {
    const cells = this.#cells
    const hash = hashOf(peer)
    for (let at = this.#firstFrom(hash); at * CELLS < cells.length && this.#hashAt(at) === hash; at++)
      if (this.#peerAt(at) === peer) return at
    return -1
  }

  /**
   * Returns the index of the first hash that is at least `hash`. Hashes are evenly distributed, so the search starts at an
   * interpolated index.
   */
  #firstFrom(hash: number): number {
    const cells = this.#cells
    const size = this.#known.length
    let at = Math.floor((hash / HASHES) * size)
    // In a large table, the first guess is several cache lines off, and the hash at that index tells by how much.
    if (size >= MANY_ROWS) {
      const rows = Math.trunc(((hash - (cells[at * CELLS + HASH] as number)) / HASHES) * size)
      at = Math.min(size, Math.max(0, at + rows))
    }
    while (at > 0 && (cells[(at - 1) * CELLS + HASH] as number) >= hash) at -= 1
    while (at < size && (cells[at * CELLS + HASH] as number) < hash) at += 1
    return at
  }

  #hashAt(at: number): number {
    return this.#cells[at * CELLS + HASH] as number
  }
  #peerAt(at: number): string {
    return this.#cells[at * CELLS + PEER] as string
  }
  #seenAt(at: number): number {
    return this.#cells[at * CELLS + SEEN] as number
  }
}

const secondsOf = (ms: number): number => Math.max(0, Math.floor(ms / 1000))
