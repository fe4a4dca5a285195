/**
 * Searches for members of this peer's group whose address is unknown or outdated. In a small fleet all peers know
 * each other. In a fleet larger than the view, two members may never meet, although each needs the other's grant for a permit.
 */

import { SmallSet } from '../../small-map.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import type { Stamp } from '../protocol/record.ts'
import type { AddressBook } from './address-book.ts'

/** The time between two dials. About a hundred peers store any given record, so few dials are needed. */
const NEXT_MS = 2_000
/** The initial and the maximum back-off after all known peers have been asked. The pause lets this peer learn of more peers. */
const FIRST_REST_MS = 60_000
const MAX_REST_MS = 4 * 60 * 60_000

export class GroupSearch {
  readonly #context: PeerContext
  readonly #book: AddressBook
  /** The peers that were asked in this round. */
  readonly #asked = new SmallSet<string>()
  /** The members that were searched for in any round. */
  readonly #sought = new SmallSet<string>()
  /** The peers that remain to be dialled in this round, or undefined between rounds. */
  #candidates: string[] | undefined
  #dialled = ''
  #nextAt = 0
  #restMs = FIRST_REST_MS

  constructor(context: PeerContext, book: AddressBook) {
    this.#context = context
    this.#book = book
  }

  /**
   * Asks all connected peers and dials one more. Returns the time of the next dial.
   * @param missing the known stamps of the missing members. Newer records are requested.
   */
  tick(missing: readonly Stamp[], now: number): number {
    if (missing.some(([peer]) => !this.#sought.has(peer))) this.#restart(missing, now)
    const isDue = now >= this.#nextAt
    if (isDue && this.#candidates === undefined) {
      this.#asked.clear()
      this.#candidates = [...this.#book.candidates()]
    }
    const wasAsked = this.#asked.has(this.#dialled)
    for (const peer of this.#context.connected) if (!this.#asked.has(peer)) this.#ask(peer, missing)
    if (!isDue) return this.#nextAt
    // In a private fleet, the dialled peer could not be asked until tickets were exchanged. Give it time to respond.
    if (!wasAsked && this.#asked.has(this.#dialled)) {
      this.#nextAt = now + NEXT_MS
      return this.#nextAt
    }
    this.disconnectDialled()
    const next = this.#next()
    this.#nextAt = now + (next === undefined ? this.#restMs : NEXT_MS)
    if (next === undefined) this.#restMs = Math.min(MAX_REST_MS, 2 * this.#restMs)
    else this.#book.connect(next)
    return this.#nextAt
  }

  /**
   * Restarts the search when another member goes missing, because no peer has been asked about that member yet and the back-off
   * may have grown to hours.
   */
  #restart(missing: readonly Stamp[], now: number): void {
    for (const [peer] of missing) this.#sought.add(peer)
    this.#candidates = undefined
    this.#nextAt = now
    this.#restMs = FIRST_REST_MS
  }

  #ask(peer: string, missing: readonly Stamp[]): void {
    const records = missing.map((one): [string, number, number] => [...one])
    // In a private fleet, `send` returns false if the peer has not presented its ticket yet.
    if (this.#context.outbox.sendMessage(peer, { kind: 'request', records })) this.#asked.add(peer)
  }

  /** Closes the connection that was opened only for the search. */
  disconnectDialled(): void {
    const peer = this.#dialled
    if (this.#context.isNeighbour(peer) || !this.#context.isConnected(peer)) return
    this.#context.outbox.send({
      type: 'disconnect',
      peer,
      reason: 'the connection was only needed to search for group members',
      blame: false
    })
  }

  #next(): string | undefined {
    const left = this.#candidates ?? []
    let next = left.pop()
    while (next !== undefined && this.#asked.has(next)) next = left.pop()
    this.#dialled = next ?? ''
    if (next === undefined) this.#candidates = undefined
    return next
  }
}
