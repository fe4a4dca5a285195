/**
 * Publishes when this peer last served a call at a version that is too old for the census (SPEC R7). The census has a line only for the
 * newest versions of an object, and peers of earlier releases accept no others, so these hours are in the annex.
 */
import { HOUR_MS } from '../../src/overlay/gossip/census-line.ts'
import type { Peer } from '../../src/overlay/peer.ts'
import { MAX_OLD_CALLS, type OldCall } from '../../src/overlay/protocol/annex.ts'
import type { Event } from '../../src/overlay/protocol/events.ts'
import type { OwnAnnex } from './own-annex.ts'

/** The key in the store. */
const LAST_CALLS = 'lastCalls'

export interface OldCallsInit {
  core: Pick<Peer, 'census' | 'log' | 'now'>
  annex: Pick<OwnAnnex, 'remember'>
  /** The store at the start. */
  snapshot: ReadonlyMap<string, unknown>
  post(event: Event): void
}

export class OldCalls {
  readonly #init: OldCallsInit
  /** The last call at each version, the newest call first. A version that the census still counts becomes too old with later upgrades. */
  #calls: readonly OldCall[]
  #published = '[]'
  #logSize = -1

  constructor(init: OldCallsInit) {
    this.#init = init
    this.#calls = (init.snapshot.get(LAST_CALLS) ?? []) as OldCall[]
  }

  /** Called at most once an hour for each version. */
  onCalled(object: string, version: number): void {
    const hour = Math.floor(this.#init.core.now / HOUR_MS)
    // Readers ask for the last call at a version or at any older one, so this call makes those at later versions irrelevant.
    const isOwn = (one: OldCall): boolean => one.object === object
    if (this.#calls.some((one) => isOwn(one) && one.version <= version && one.hour >= hour)) return
    this.#calls = [{ object, version, hour }, ...this.#calls.filter((one) => !isOwn(one) || one.version < version)]
    this.#init.annex.remember(LAST_CALLS, this.#calls, [])
    this.#publish()
  }

  /** Called after each step of the core. */
  onSettled(): void {
    const { size } = this.#init.core.log
    if (size === this.#logSize) return
    this.#logSize = size
    this.#publish()
  }

  #publish(): void {
    const { core, post } = this.#init
    const old = this.#calls.filter(({ object, version }) => version < core.census.oldestVersion(object))
    const oldCalls = old.slice(0, MAX_OLD_CALLS)
    if (JSON.stringify(oldCalls) === this.#published) return
    this.#published = JSON.stringify(oldCalls)
    post({ type: 'annex', fields: { oldCalls: oldCalls.length === 0 ? undefined : oldCalls } })
  }
}
