/**
 * The service of an object at its current version (SPEC L4, L16, R6): starts its process, restarts it with back-off, and removes
 * retired past SOs from it.
 */
import type { StatementSet } from '../../statements/statement-set.ts'
import type { Schema } from '../../upgrade/version-schema.ts'
import type { Event } from '../protocol/events.ts'
import type { FutureSos, FutureSosOwner } from './future-sos.ts'
import { RestartBackoff } from './restart-backoff.ts'

/** Whether the current object answers calls. `stopped`: for an upgrade, or since a service has its data. */
export type Service = 'none' | 'starting' | 'serving' | 'stopped' | 'failing'

type ServiceState =
  | { readonly name: 'none' | 'starting' | 'serving' | 'stopped' }
  /** It serves while past SOs are removed from it. */
  | { readonly name: 'retiring' }
  | { readonly name: 'failing'; readonly restartAt: number }

const NONE: ServiceState = { name: 'none' }
const STARTING: ServiceState = { name: 'starting' }
const SERVING: ServiceState = { name: 'serving' }
const RETIRING: ServiceState = { name: 'retiring' }
const STOPPED: ServiceState = { name: 'stopped' }

export const NO_VERSIONS: readonly number[] = []

type Done = Extract<Event, { type: 'done' }>

export class CurrentObject {
  readonly #owner: FutureSosOwner
  readonly #futures: FutureSos
  #deaths = new RestartBackoff()
  #state = NONE
  /** Versions of the past that its process hosts. */
  #hostedPast = NO_VERSIONS

  constructor(owner: FutureSosOwner, futures: FutureSos) {
    this.#owner = owner
    this.#futures = futures
  }

  get service(): Service {
    const { name } = this.#state
    return name === 'retiring' ? 'serving' : name
  }
  get isRetiring(): boolean {
    return this.#state.name === 'retiring'
  }
  /** The SOs in its process, as a text to compare. Each has a part in the state. */
  get hosted(): string {
    return `${this.#hostedPast} ${this.#futures.loaded()}`
  }
  get crashes(): number {
    return this.#deaths.crashes
  }
  /** When it is started again, ms. */
  get restartAt(): number {
    return this.#state.name === 'failing' ? this.#state.restartAt : Number.POSITIVE_INFINITY
  }

  /** Restarts it if that is due. Returns when it will count as steady, ms. */
  tick(now: number): number {
    if (this.restartAt <= now) this.start()
    return this.#deaths.tick(this.service === 'serving', now)
  }

  start(): void {
    const { current, object } = this.#owner.state
    if (current === null) return this.stop()
    this.#state = STARTING
    const { version, attempt } = current
    const past = pastOf(this.#owner, version)
    this.#hostedPast = past
    this.#owner.run({ command: 'start', object, attempt, version, past, future: this.#futures.loaded() })
  }

  /** It does not serve, and is not restarted, until `start` or `onServing`. The owner drains its process, if it has one. */
  stop(): void {
    this.#state = this.#owner.state.current === null ? NONE : STOPPED
  }

  /** The next version has become the current one. @param hostedPast past SOs of its process, those retired since included */
  onCommitted(hostedPast: readonly number[]): void {
    this.#hostedPast = hostedPast
    // The crashes of a faulty version must not count against the rollback, whose guard would then halt at every peer.
    this.#deaths = new RestartBackoff()
  }

  onServing(now: number): void {
    this.#state = SERVING
    this.#deaths.served(now)
  }

  /** Restarts with back-off: after the commit there is no rollback (L4). */
  onFailed({ reason, interrupted, again }: Pick<Done, 'reason' | 'interrupted' | 'again'>, now: number): void {
    const cause = again === true ? 'space' : interrupted === true ? 'kill' : 'own'
    this.#state = { name: 'failing', restartAt: now + this.#deaths.add(this.service === 'serving', cause, now) }
    this.#futures.onDied(cause !== 'own')
    this.#owner.reason = reason
    if (this.#deaths.blameFutures) this.#futures.withhold(this.#deaths.count)
    const { state, host } = this.#owner
    const text = `${state.object} version ${state.current?.version}: ${reason}`
    host.outbox.send({ type: 'alarm', name: 'ObjectFailing', text })
  }

  /** Removes past SOs from the running object that a statement has retired, with all below them (R6). */
  considerRetirement(): void {
    const { current, object } = this.#owner.state
    if (current === null || this.#hostedPast.length === 0 || this.#state.name !== 'serving') return
    if (this.#futures.obstacle !== undefined) return
    const past = pastOf(this.#owner, current.version)
    const retired = this.#hostedPast.filter((version) => !past.includes(version))
    if (retired.length === 0) return
    this.#state = RETIRING
    this.#hostedPast = past
    this.#owner.run({ command: 'remove', object, versions: retired })
  }

  onRetired({ ok, reason }: Done): void {
    this.#state = SERVING
    if (!ok) this.#owner.host.outbox.send({ type: 'alarm', name: 'RetireFailed', text: reason })
  }
}

/** Versions of the past that an object at `version` serves: what the schema can, less what is retired (R6). */
export function pastOf({ state, host }: Pick<FutureSosOwner, 'state' | 'host'>, version: number): readonly number[] {
  const { log, statements } = host
  const { current, object } = state
  // Its current version may be on a fork that is not on the chain any more.
  const schema = current?.version === version ? log.schemaOf(current.entry) : log.schema
  return servedPast(schema, statements, object, version)
}

/** Peers that share a schema share these lists: by object, and its version. */
const PAST_BY = new WeakMap<Schema, Map<string, Map<number, readonly number[]>>>()

/** What the schema can serve below a version, less what is retired, ascending. */
function servedPast(schema: Schema, statements: StatementSet, object: string, version: number): readonly number[] {
  const past = pastBy(schema, object, version)
  if (past.length === 0 || !statements.mayHave('retire')) return past
  let retired = 0
  for (const one of schema.versions(object))
    if (one.version <= version && statements.retired(one.entry.hash)) retired = one.version
  // Kept for long: a copy has no room for more, which a filtered list has.
  return retired === 0 ? past : past.filter((one) => one > retired).slice()
}

function pastBy(schema: Schema, object: string, version: number): readonly number[] {
  const known = PAST_BY.get(schema)?.get(object)?.get(version)
  if (known !== undefined) return known
  const objects = PAST_BY.get(schema) ?? new Map<string, Map<number, readonly number[]>>()
  const versions = objects.get(object) ?? new Map<number, readonly number[]>()
  const past = schema.past(object, version)
  PAST_BY.set(schema, objects.set(object, versions.set(version, past)))
  return past
}
