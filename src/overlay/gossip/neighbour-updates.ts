/**
 * Keeps this peer's record current on its neighbours (SPEC O30). Anti-entropy alone does not: in a large fleet it compares
 * ordinary records only every few hours, and in a small fleet a round reaches only one neighbour.
 */
import type { PeerContext } from '../protocol/peer-context.ts'
import type { ObjectRecord, VersionVector } from '../protocol/version-vector.ts'
import type { AntiEntropy } from './anti-entropy.ts'
import type { SelfRecord } from './self-record.ts'
import type { View } from './view.ts'
import { hasCustomCondition } from './watched-upgrades.ts'

/** `version` means that an upgrade has succeeded or failed. `state` is any other change that a custom schedule can read. */
type News = 'none' | 'state' | 'version'

/** How long changes are collected if a custom schedule may read them. An upgrade passes through several phases in this time. */
export const CUSTOM_DELAY_MS = 2_000
/** How long a new version waits in a large fleet if no schedule reads it. */
export const VERSION_DELAY_MS = 60_000
/** An upper bound on the time between a request to become neighbours and its acceptance. */
const HANDSHAKE_MS = 10_000
const NEVER = Number.POSITIVE_INFINITY

/**
 * Pushes this peer's record to all neighbours after its version vector has changed. A peer whose vector does not change sends nothing.
 *
 * A change stays pending until it is pushed, even if it is reverted, because a round may have told a neighbour of it. It also
 * stays pending while nobody needs it, because a custom schedule may arrive later, or the fleet may turn out to be large.
 */
export class NeighbourUpdates {
  readonly #context: PeerContext
  readonly #view: View
  readonly #ownRecord: SelfRecord
  readonly #antiEntropy: AntiEntropy
  /** The version vector at the last `tick`. A neighbour gets the first state with the handshake, so that state is not news. */
  #seen: VersionVector | undefined
  #news: News = 'none'
  #dueAt: number | undefined
  #pushedAt: number | undefined

  constructor(context: PeerContext, parts: { view: View; ownRecord: SelfRecord; antiEntropy: AntiEntropy }) {
    this.#context = context
    this.#view = parts.view
    this.#ownRecord = parts.ownRecord
    this.#antiEntropy = parts.antiEntropy
  }

  /** Whether a change of the view can make a push necessary, by showing that the fleet is large. */
  get watchesView(): boolean {
    return this.#news === 'version' && this.#dueAt === undefined
  }

  /** Pushes the record if that is due, and returns the time of the next push. */
  tick(now: number): number {
    this.#collectNews()
    const delayMs = this.#chooseDelay()
    if (delayMs !== undefined) this.#dueAt = Math.min(this.#dueAt ?? NEVER, now + delayMs)
    if (this.#dueAt === undefined || now < this.#dueAt) return this.#dueAt ?? NEVER
    this.#news = 'none'
    this.#dueAt = undefined
    this.#pushedAt = now
    this.#push(this.#context.neighbours)
    return NEVER
  }

  /** Handles a peer that has accepted this peer's request. It has the record from the request, and has missed any push since. */
  onAccepted(peer: string, now: number): void {
    if (this.#pushedAt !== undefined && now < this.#pushedAt + HANDSHAKE_MS) this.#push([peer])
  }

  #collectNews(): void {
    const { versionVector } = this.#ownRecord
    const before = this.#seen ?? versionVector
    this.#seen = versionVector
    if (versionVector === before || this.#news === 'version') return
    if (differ(before, versionVector, isSameVersion)) this.#news = 'version'
    else if (differ(before, versionVector, isSameState)) this.#news = 'state'
  }

  /** Returns undefined if anti-entropy is fast enough for the pending change. */
  #chooseDelay(): number | undefined {
    const { log, fleet } = this.#context
    if (this.#news === 'none') return undefined
    if (hasCustomCondition(log.schema)) return CUSTOM_DELAY_MS
    return this.#news === 'version' && !fleet.awaitsEveryChange ? VERSION_DELAY_MS : undefined
  }

  #push(peers: readonly string[]): void {
    this.#ownRecord.seal()
    this.#antiEntropy.push(peers, this.#view.signed(this.#context.self))
  }
}

function differ(
  before: VersionVector,
  after: VersionVector,
  isSame: (a: ObjectRecord, b: ObjectRecord) => boolean
): boolean {
  for (const name in before) if (after[name] === undefined) return true
  for (const name in after) if (before[name] === undefined || !isSame(before[name], after[name]!)) return true
  return false
}

const isSameVersion = (a: ObjectRecord, b: ObjectRecord): boolean =>
  a.version === b.version && a.entry === b.entry && listFailed(a) === listFailed(b)

const listFailed = ({ failed }: ObjectRecord): string => failed.map(({ version }) => version).join()

const isSameState = (a: ObjectRecord, b: ObjectRecord): boolean =>
  a.phase === b.phase && a.serving === b.serving && a.lowest === b.lowest && a.highest === b.highest
