/**
 * Maintains this peer's annex, the signed document that it publishes in addition to its record. The annex holds the
 * peer's name, the restart counts of its objects, and the faults of its host. Every change is sent to all peers. To limit that
 * traffic, counts are rounded to steps.
 */
import { hostname } from 'node:os'
import type { Logger } from 'pino'
import { attempt as attempted, Refusal } from '../../../../src/errors.ts'
import { peerNameSchema } from '../../../../src/names.ts'
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import {
  type AnnexFields,
  type CrashCause,
  type DriverFields,
  type Fault,
  MAX_FAULTS,
  MAX_LISTENERS,
  type ObjectHealth
} from '../../../../src/overlay/protocol/annex.ts'
import type { Event } from '../../../../src/overlay/protocol/events.ts'
import { isPlannedExit } from '../../../../src/overlay/rollout/outages/outage-record.ts'
import { failureRate, isConclusive } from '../../../../src/schedule/traffic-comparison.ts'
import { shortened } from '../../../../src/waiting-times.ts'
import { repeat } from '../../../base/os/repeating.ts'
import { truncateText } from '../../status/problems/published-faults.ts'
import type { Store } from '../../store/store.ts'

/** Store keys. */
const NAME = 'name'
export const RESTARTS = 'restarts'

const HOUR_MS = 3_600_000
const DAY_HOURS = 24
/** An object counts as recovered once it has been up for this many times as long as the longest gap between its restarts. */
const RECOVERY_FACTOR = 3
const LEAST_RECOVERY_MS = 60_000

type Names = Pick<AnnexFields, 'name' | 'formerName'>

/** Converts the host name to a valid peer name. Returns undefined if that is impossible, or if the name is just `localhost`. */
function hostName(): string | undefined {
  const name = hostname()
    .replaceAll(/[^A-Za-z0-9_.-]+/g, '-')
    .replace(/^[^A-Za-z0-9]+/, '')
    .slice(0, 64)
  return name === 'localhost' || !peerNameSchema.safeParse(name).success ? undefined : name
}

/**
 * Returns the peer's current and previous names.
 * @param configured the configured name, or null to use the host name
 * @param snapshot the contents of the store at startup
 */
export function resolveNames(configured: string | null, snapshot: ReadonlyMap<string, unknown>): Names {
  const name = configured ?? hostName()
  const last = snapshot.get(NAME) as Names | undefined
  const formerName = last === undefined || last.name === name ? last?.formerName : last.name
  return { ...(name === undefined ? {} : { name }), ...(formerName === undefined ? {} : { formerName }) }
}

/** Restarts of one object at one version. */
interface Restarts {
  version: number
  /** The number of restarts in each hour, keyed by hours since the Unix epoch. */
  hours: Record<number, number>
  reason: string
  cause?: CrashCause
  /** The Unix time of the last restart and the longest gap between two restarts, in milliseconds. Earlier releases stored neither. */
  lastAt?: number
  longestGapMs?: number
}

/** Rounds a count down to the series 1, 2, 3, 5, 10, 20, 30, 50, 100 and so on. */
export function roundToStep(count: number): number {
  if (count < 1) return 0
  const unit = 10 ** Math.floor(Math.log10(count))
  return unit * [5, 3, 2, 1].find((digit) => digit * unit <= count)!
}

export interface OwnAnnexInit {
  core: PeerQueries
  store: Pick<Store, 'commit'>
  /** The contents of the store at startup. */
  snapshot: ReadonlyMap<string, unknown>
  log: Logger
  post(event: Event): void
  /** Returns this peer's problems in the form in which they are published, worst first. */
  faults(): Fault[]
  /** Returns the wall-clock time in milliseconds. */
  now(): number
}

/** Polls its sources for faults and other fields, and posts them to the core only when they have changed. */
export class OwnAnnex {
  readonly #init: OwnAnnexInit
  readonly #restarts: Map<string, Restarts>
  readonly #fieldSources: (() => DriverFields)[] = []
  /** The last stored value of each key, as JSON. */
  readonly #remembered = new Map<string, string>()
  #published: AnnexFields
  #posted = ''
  readonly #closers: (() => void)[] = []
  /** The name that each peer had at the last poll. */
  readonly #names = new Map<string, string | undefined>()

  constructor(init: OwnAnnexInit) {
    this.#init = init
    this.#published = init.core.annexOf(init.core.id)
    this.#restarts = new Map(Object.entries((init.snapshot.get(RESTARTS) ?? {}) as Record<string, Restarts>))
  }

  /** The store entry to write at each start, so that the next start can tell whether the peer was renamed. */
  get record(): [key: string, value: Names] {
    const { name, formerName } = this.#published
    return [NAME, { ...(name === undefined ? {} : { name }), ...(formerName === undefined ? {} : { formerName }) }]
  }

  /** Adds a source of additional annex fields, which is polled together with the faults. */
  addFields(source: () => DriverFields): void {
    this.#fieldSources.push(source)
  }

  /**
   * Stores a value that reports need after a restart, if it has changed. The value is not essential, so a failed write is only
   * logged.
   * @param initial the value to assume if the key is absent
   */
  remember(key: string, value: unknown, initial: unknown): void {
    const { store, snapshot, log } = this.#init
    const text = JSON.stringify(value)
    if (text === (this.#remembered.get(key) ?? JSON.stringify(snapshot.get(key) ?? initial))) return
    this.#remembered.set(key, text)
    const kept = attempted(() => store.commit({ put: [[key, value]], delete: [] }))
    if (kept instanceof Refusal) log.warn({ key, reason: kept.message }, 'could not store a value for status reports')
  }

  /**
   * Called when an object's process has died. Counts a restart unless the cause was a full disk, which is reported separately.
   * A process that was killed by another program also counts, because a memory leak may have provoked the kill, unless maintenance
   * has stopped it.
   */
  onDied(event: Extract<Event, { type: 'died' }>): void {
    const { object, attempt, again, reason, cause } = event
    const { core } = this.#init
    const hosted = core.objects.get(object)
    const current = hosted?.state.current
    if (again === true || current == null || current.attempt !== attempt) return
    if (isPlannedExit(core.outage, event, hosted?.server?.isUnit === true)) return
    const hour = this.#hour()
    const known = this.#restarts.get(object)
    const hours = known?.version === current.version ? known.hours : {}
    const recent = Object.entries(hours).filter(([at]) => Number(at) > hour - DAY_HOURS)
    const counts: Record<number, number> = Object.fromEntries(recent)
    counts[hour] = (counts[hour] ?? 0) + 1
    const lastAt = this.#init.now()
    const gapMs = lastAt - (known?.lastAt ?? lastAt)
    const longestGapMs = recent.length === 0 ? 0 : Math.max(known?.longestGapMs ?? 0, gapMs)
    const { version } = current
    this.#restarts.set(object, {
      version,
      hours: counts,
      reason: truncateText(reason),
      ...(cause && { cause }),
      lastAt,
      longestGapMs
    })
    this.remember(RESTARTS, Object.fromEntries(this.#restarts), {})
    this.publishChanges()
  }

  /** Forgets the exits of objects whose cause has been repaired, so that those exits are not blamed on their versions. */
  forgetRestarts(objects: readonly string[]): void {
    for (const object of objects) this.#restarts.delete(object)
    this.remember(RESTARTS, Object.fromEntries(this.#restarts), {})
  }

  #hour(): number {
    return Math.floor(this.#init.now() / HOUR_MS)
  }

  start(intervalMs: number): void {
    this.onClose(repeat(intervalMs, () => this.publishChanges()))
    this.publishChanges()
  }

  /** Lets a source that has a timer of its own stop together with the annex. */
  onClose(close: () => void): void {
    this.#closers.push(close)
  }

  close(): void {
    for (const close of this.#closers) close()
  }

  /** Posts the fields of the annex if they have changed. */
  publishChanges(): void {
    const further: DriverFields = Object.assign({}, ...this.#fieldSources.map((source) => source()))
    const faults = this.#init.faults()
    const fields: DriverFields = {
      ...further,
      health: this.#health(),
      faults: faults.length === 0 ? undefined : faults.slice(0, MAX_FAULTS),
      listeners: further.listeners?.slice(0, MAX_LISTENERS),
      reportsAll: faults.length <= MAX_FAULTS && (further.listeners?.length ?? 0) <= MAX_LISTENERS
    }
    this.#noteNames()
    const text = JSON.stringify(fields)
    if (text === this.#posted) return
    this.#posted = text
    this.#published = { ...this.#published, ...fields }
    this.#init.post({ type: 'annex', fields })
  }

  #health(): AnnexFields['health'] {
    const found = [...this.#init.core.objects].flatMap(
      ([object, { state, publishedTraffic }]): [string, ObjectHealth][] => {
        const { current } = state
        if (current === null) return []
        const published = this.#published.health?.[object]
        const known = published?.version === current.version ? published : undefined
        const restarts = this.#restartFields(object, current.version, known)
        const recent = publishedTraffic?.recent
        const failing = recent && isConclusive(recent) ? roundToStep(Math.floor(100 * failureRate(recent))) : 0
        if (failing === 0 && !('restarts' in restarts)) return []
        return [[object, { version: current.version, ...restarts, ...(failing > 0 && { failing }) }]]
      }
    )
    return found.length === 0 ? undefined : Object.fromEntries(found)
  }

  /**
   * Returns the restart fields. The published count changes only when the real count reaches a higher step, or falls to half of
   * the published count. An exit with another cause than the last one is published at once.
   */
  #restartFields(
    object: string,
    version: number,
    published: ObjectHealth | undefined
  ): Pick<ObjectHealth, 'restarts' | 'reason' | 'cause' | 'recovered'> {
    const known = this.#restarts.get(object)
    if (known?.version !== version) return {}
    const first = this.#hour() - DAY_HOURS
    const count = Object.entries(known.hours).reduce((sum, [at, some]) => sum + (Number(at) > first ? some : 0), 0)
    if (count === 0) return {}
    const { restarts: last = 0, reason } = published ?? {}
    const isStill = roundToStep(count) <= last && 2 * count > last
    const { lastAt = Number.POSITIVE_INFINITY, longestGapMs = 0 } = known
    const hasRecovered =
      this.#init.now() - lastAt >= Math.max(shortened(LEAST_RECOVERY_MS), RECOVERY_FACTOR * longestGapMs)
    const { cause } = known
    const details = { ...(cause && { cause }), ...(hasRecovered && { recovered: true as const }) }
    if (published !== undefined && published.cause !== cause)
      return { restarts: count, reason: known.reason, ...details }
    if (isStill) return { restarts: last, ...(reason === undefined ? {} : { reason }), ...details }
    return { restarts: roundToStep(count), ...(known.reason === '' ? {} : { reason: known.reason }), ...details }
  }

  /** Logs renamed peers, so that operators who search the log for the old name find the new name. */
  #noteNames(): void {
    const { core, log } = this.#init
    for (const { record } of core.view.all()) {
      const { peer } = record
      const { name } = core.annexOf(peer)
      const before = this.#names.get(peer)
      if (name === before) continue
      this.#names.set(peer, name)
      if (before !== undefined && name !== undefined) log.info({ peer, name, formerName: before }, 'a peer was renamed')
    }
    for (const peer of this.#names.keys()) if (core.view.get(peer) === undefined) this.#names.delete(peer)
  }
}
