/**
 * Publishes when this peer last served a call to a version that is too old for the census. The census covers only the
 * newest versions of an object, and peers reject any other version in the census. The times of calls to
 * older versions are therefore published in the annex.
 */
import { HOUR_MS } from '../../../../src/overlay/gossip/census-line.ts'
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import { MAX_OLD_CALLS, type OldCall } from '../../../../src/overlay/protocol/annex.ts'
import type { Event } from '../../../../src/overlay/protocol/events.ts'
import type { OwnAnnex } from './own-annex.ts'

/** The store key for the recorded calls. */
const LAST_CALLS = 'lastCalls'

export interface OldCallsInit {
  core: Pick<PeerQueries, 'census' | 'log' | 'now'>
  annex: Pick<OwnAnnex, 'remember'>
  /** The contents of the store at startup. */
  snapshot: ReadonlyMap<string, unknown>
  post(event: Event): void
}

export class OldCalls {
  readonly #init: OldCallsInit
  /**
   * The last call to each version, newest first. The list includes versions that the census still covers, since later upgrades
   * will make those versions too old for the census.
   */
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
    // Readers only ask when a given version or any older version was last called. This call therefore makes the records of
    // earlier calls to newer versions redundant.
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
