/**
 * A bounded, persistent history of this peer. It records when the peer received each entry and statement, and the
 * outcome of each upgrade of its objects.
 */
import { SmallMap } from '../../small-map.ts'
import { type ObjectState, targetOf } from '../protocol/lifecycle.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import { entriesUnder } from '../protocol/snapshot.ts'
import type { PhaseName } from '../protocol/version-vector.ts'

const MAX_RECEIVED = 64
const MAX_UPGRADES = 32
const RECEIVED_KEY = 'heard/'
const NONE: readonly UpgradeNote[] = []

/** One finished upgrade of one object. */
export interface UpgradeNote {
  object: string
  from: number
  version: number
  /** The hash of the upgrade's entry. */
  entry: string
  result: 'upgraded' | 'failed' | 'went back'
  reason: string
  /** The time in Unix milliseconds. */
  endedAt: number
  /** The milliseconds spent in each phase. Time before a restart is not included. */
  phases: Partial<Record<PhaseName, number>>
}

export class PeerHistory {
  readonly #context: PeerContext
  /** The time at which each hash was received, in fractional Unix seconds, oldest first. */
  readonly #receivedAt: SmallMap<string, number>
  #upgrades: readonly UpgradeNote[]
  /** For each object that is upgrading, the start of its current phase and the durations of its earlier phases. */
  #running: SmallMap<string, { since: number; phases: UpgradeNote['phases'] }> | undefined

  constructor(context: PeerContext, snapshot: ReadonlyMap<string, unknown>) {
    this.#context = context
    const times = entriesUnder(snapshot, RECEIVED_KEY).map(([key, at]): [string, number] => [
      key.slice(RECEIVED_KEY.length),
      at as number
    ])
    this.#receivedAt = new SmallMap(times.sort(([, a], [, b]) => a - b))
    this.#upgrades = (snapshot.get('upgrades') as UpgradeNote[] | undefined) ?? NONE
  }

  /** Returns the time in Unix milliseconds, or undefined if the history no longer contains the hash. */
  receivedAt(hash: string): number | undefined {
    const seconds = this.#receivedAt.get(hash)
    return seconds === undefined ? undefined : Math.round(seconds * 1000)
  }
  get upgrades(): readonly UpgradeNote[] {
    return this.#upgrades
  }

  /** Records that an entry, a statement or a root was received. Calls before the first step come from a restore, and are ignored. */
  addReceived(hash: string): void {
    if (this.#context.time === 0 || this.#receivedAt.has(hash)) return
    const seconds = this.#context.unixTime() / 1000
    this.#receivedAt.set(hash, seconds)
    this.#context.outbox.persist(`${RECEIVED_KEY}${hash}`, seconds)
    if (this.#receivedAt.size <= MAX_RECEIVED) return
    const oldest = this.#receivedAt.keys().next().value!
    this.#receivedAt.delete(oldest)
    this.#context.outbox.forget(`${RECEIVED_KEY}${oldest}`)
  }

  onTransition(before: ObjectState, after: ObjectState): void {
    if (before.phase.name === after.phase.name) return
    const now = this.#context.time
    const known = this.#running?.get(before.object)
    const isNew = targetOf(before.phase) === 0
    const phases = isNew ? {} : { ...known?.phases }
    if (!isNew && known !== undefined)
      phases[before.phase.name] = (phases[before.phase.name] ?? 0) + Math.round(now - known.since)
    const { phase } = after
    this.#running ??= new SmallMap()
    if (phase.name === 'idle') this.#running.delete(before.object)
    else this.#running.set(before.object, { since: now, phases })
    if (this.#running.size === 0) this.#running = undefined
    if (phase.name !== 'activating' && phase.name !== 'returning') return
    const failed = after.failures.some((one) => one.entry === phase.entry)
    const note: UpgradeNote = {
      object: after.object,
      from: before.current?.version ?? 0,
      version: phase.target,
      entry: phase.entry,
      result: phase.name === 'activating' ? 'upgraded' : failed ? 'failed' : 'went back',
      reason: phase.name === 'returning' ? phase.reason : '',
      endedAt: Math.round(this.#context.unixTime()),
      phases
    }
    this.#upgrades = [...this.#upgrades, note].slice(-MAX_UPGRADES)
    this.#context.outbox.persist('upgrades', this.#upgrades)
  }
}
