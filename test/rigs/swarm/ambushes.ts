/** Lets time pass between the steps of an episode, and takes the steps that are waiting for a planned stop. */
import { type Ambush, type Deed, TICK_MS } from '../../../sim/swarm/episode.ts'
import type { Site } from './site.ts'

/** An ambush is dropped if no planned stop begins within this time. */
const PATIENCE_MS = 180_000

interface Waiting extends Ambush {
  readonly deed: Deed
  readonly sinceMs: number
  /** The first planned stop since then. */
  taking?: { node: number; atMs: number }
}

export class Ambushes {
  readonly #site: Site
  readonly #take: (deed: Deed) => void
  readonly #waiting = new Set<Waiting>()

  constructor(site: Site, take: (deed: Deed) => void) {
    this.#site = site
    this.#take = take
  }

  add(ambush: Ambush, deed: Deed): void {
    this.#waiting.add({ ...ambush, deed, sinceMs: this.#site.now })
  }

  waitUntil(atMs: number): void {
    while (this.#waiting.size > 0 && this.#site.now + TICK_MS <= atMs) this.#tick()
    this.#site.wait(Math.max(0, atMs - this.#site.now))
  }

  /** Waits until every ambush has been taken or dropped. */
  finish(): void {
    while (this.#waiting.size > 0) this.#tick()
  }

  #tick(): void {
    this.#site.wait(TICK_MS)
    const { now, cluster } = this.#site
    const { lastTaking } = cluster
    for (const one of this.#waiting) {
      if (lastTaking !== undefined && lastTaking.atMs >= one.sinceMs) one.taking ??= lastTaking
      const { taking, sinceMs, afterMs } = one
      if (now < (taking === undefined ? sinceMs + PATIENCE_MS : taking.atMs + afterMs)) continue
      this.#waiting.delete(one)
      if (taking !== undefined) this.#take(this.#aim(one, taking.node))
    }
  }

  #aim({ deed, isSameMember }: Waiting, taken: number): Deed {
    if (!('node' in deed) || deed.node === null) return deed
    const others = this.#site.cluster.listed.filter(({ node }) => node !== taken)
    const other = others[deed.node % others.length]
    return { ...deed, node: isSameMember || other === undefined ? taken : other.node }
  }
}
