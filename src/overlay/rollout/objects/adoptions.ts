/**
 * Tracks the classes whose initial state on this peer is the data of an existing service on the host (SPEC Z2, Z3). The
 * object is installed once `upstart adopt` has copied that data, and stops permanently if the service takes its data back.
 */
import { Refusal } from '../../../errors.ts'
import type { UpgradeLog } from '../../../upgrade/log.ts'
import { decodeVersion } from '../../../upgrade/version-facts.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import type { EventOf } from '../../protocol/events.ts'
import type { ObjectState } from '../../protocol/lifecycle.ts'
import type { Outbox } from '../../protocol/outbox.ts'

/**
 * The steps of an adoption are:
 * - `awaited`: Nothing is installed, because the service still owns the data.
 * - `prepared`: The service still owns the data, but the object's process has started and is waiting.
 * - `given`: The data has been copied. The object is installed on it, and owns it after the commit.
 * - `returned`: The object has stopped, and its data is being copied back.
 */
export interface Adoption {
  readonly step: 'awaited' | 'prepared' | 'given' | 'returned'
  /** Why the last installation failed. */
  readonly failure?: string
}

/** The operations on a hosted object that the adoption commands need. */
export interface AdoptedObject {
  readonly state: ObjectState
  readonly reason: string
  /** Whether the object is ready to be installed, and only waits for the data. */
  readonly awaitsData: boolean
  /** Rolls back an installation that is in progress. */
  cancel(reason: string): void
  stop(): void
  start(): void
  /** Discards the object's state. */
  empty(): void
}

type AdoptEvent = EventOf<'adopt'>
type Adoptions = ReadonlyMap<string, Adoption>
const KEY = 'adoptions'
const NONE: Adoptions = new Map()

export class AdoptedClasses {
  readonly #outbox: Outbox
  readonly #log: UpgradeLog
  /** The adoptions by object name. An object's name is the original name of its class. */
  #adoptions: Adoptions

  /** @param named the classes to adopt according to the configuration. Classes that already have state on this peer are ignored. */
  constructor(
    outbox: Outbox,
    log: UpgradeLog,
    named: readonly string[] | undefined,
    snapshot: ReadonlyMap<string, unknown>
  ) {
    this.#outbox = outbox
    this.#log = log
    const kept = snapshot.get(KEY) as [string, Adoption][] | undefined
    this.#adoptions = kept === undefined ? NONE : new Map(kept)
    for (const name of named ?? []) {
      const state = snapshot.get(`object/${name}`) as ObjectState | undefined
      if (this.#adoptions.has(name) || (state?.current ?? null) !== null) continue
      this.#adoptions = new Map([...this.#adoptions, [name, { step: 'awaited' }]])
    }
  }

  get all(): Adoptions {
    return this.#adoptions
  }

  /** Persists the adoptions, so that the peer keeps waiting for the data even if it is restarted without the `adopt` setting. */
  boot(): void {
    if (this.#adoptions !== NONE) this.#outbox.persist(KEY, [...this.#adoptions])
  }

  /** Returns why the object must not be installed or upgraded, or undefined if it may be. */
  obstacle(object: string): string | undefined {
    const adoption = this.#adoptions.get(object)
    if (adoption === undefined || adoption.step === 'given' || adoption.step === 'prepared') return undefined
    if (adoption.step === 'returned')
      return `its data is being returned to the original service: upstart adopt ${object} --undo`
    const failure = adoption.failure === undefined ? '' : ` (the last try failed: ${adoption.failure})`
    return `waits for the data of the service that runs on this host, which "upstart adopt" copies${failure}`
  }

  /** Returns the field that tells the host that an attempt of this object holds the data of a service. */
  flagOf({ object, current }: ObjectState): { adopted?: true } {
    return current === null && this.#adoptions.has(object) ? { adopted: true } : {}
  }

  /** Records that an attempt has ended before its commit. If it was the first installation, the service keeps its data. */
  onFailed({ object, current }: ObjectState, failure: string): void {
    if (current !== null) return
    if (!['prepared', 'given'].includes(this.#adoptions.get(object)?.step ?? '')) return
    this.#set(object, { step: 'awaited', failure: failure.slice(0, 200) })
  }

  on(event: AdoptEvent, object: AdoptedObject | undefined, isRemoved: boolean): void {
    const isOver = isRemoved && object === undefined
    const refused = isOver ? this.#answerRemoved(event) : this.#carryOut(event, object)
    this.#outbox.answer(event.request, refused === undefined ? event.order : new Refusal('Usage', refused))
  }

  /** An adoption that the removal has interrupted can still be cancelled, so that the original service starts again. */
  #answerRemoved({ name, order }: AdoptEvent): string | undefined {
    const isCancelled = order === 'cancel' && !hasData(this.#adoptions.get(name))
    return isCancelled
      ? undefined
      : `${name} has been removed; any data that it had stays in the data directory of this peer`
  }

  /** Carries out a command, or returns why it is refused. Commands are idempotent, because their sender may crash and retry. */
  #carryOut({ name, order, discardFuture }: AdoptEvent, object: AdoptedObject | undefined): string | undefined {
    const step = this.#adoptions.get(name)?.step
    if (step === undefined) return notAwaited(name)
    if (object === undefined && hasData(this.#adoptions.get(name))) return notHosted(name)
    const current = object?.state.current ?? null
    switch (order) {
      case 'prepare':
      case 'install':
        if (step === 'given') return undefined
        if (step === 'prepared') return order === 'install' ? this.#set(name, { step: 'given' }) : undefined
        if (object?.awaitsData !== true)
          return `${name} cannot be installed yet: ${object?.reason ?? 'no upgrade contains this service'}`
        return this.#set(name, { step: order === 'install' ? 'given' : 'prepared' })
      case 'cancel': {
        if (current !== null)
          return `${name} is installed, and has the data; repeat the command to complete the adoption`
        // `upstart adopt` also cancels after a failed installation, so keep the reason for that failure.
        const failed = step === 'awaited' ? this.#adoptions.get(name)! : {}
        object?.cancel('the adoption was cancelled')
        return this.#set(name, { ...failed, step: 'awaited' })
      }
      case 'begin-empty':
        if (step !== 'awaited') return `${name} already has a service's data; use --undo to give it back`
        return this.#forget(name)
      case 'stop':
        return step === 'returned' ? undefined : this.#stop(name, object, discardFuture === true)
      case 'start':
        if (step !== 'returned') return undefined
        object!.start()
        return this.#set(name, { step: 'given' })
      case 'release':
        if (step !== 'returned') return current === null ? undefined : `${name} is still serving; stop it first`
        object!.empty()
        return this.#set(name, { step: 'awaited' })
    }
  }

  /**
   * Stops the object to give its data back. This is refused once another version is committed, because the service cannot read
   * that version's data.
   */
  #stop(name: string, object: AdoptedObject | undefined, discardsFuture: boolean): string | undefined {
    if (object === undefined || object.state.current === null)
      return `${name} has no data on this peer to give back to the service`
    const { current, phase, futures } = object.state
    const first = adoptedVersion(this.#log, object.state.object)
    if (current.entry !== first?.entry.hash && !this.#isRolledBack(object.state, first))
      return `version ${current.version} of ${name} is committed here, and the service cannot read its data; to roll back, ship an upgrade that replaces this version`
    if ('attempt' in phase)
      return `version ${phase.target} of ${name} is being installed; abort that upgrade first: upstart abort ${phase.target}`
    if (futures.length > 0 && !discardsFuture)
      return `callers of version ${futures.at(-1)} may have written data that the service cannot read; to discard that data, add --discard-future`
    this.#set(name, { step: 'returned' })
    object.stop()
    return undefined
  }

  /** Whether a rollback has restored the adopted version of a server, whose data the service can read. */
  #isRolledBack({ object, current }: ObjectState, first: LineageVersion | undefined): boolean {
    const { schema } = this.#log
    let running = schema.at(object, current!.version)
    if (running?.entry.hash !== current!.entry) return false
    while (running !== undefined && running !== first) {
      const to: number | undefined = decodeVersion(running.upgrade).downgradeTo
      running = to === undefined || to >= running.version ? undefined : schema.at(object, to)
    }
    return running !== undefined
  }

  #set(name: string, adoption: Adoption): undefined {
    this.#adoptions = new Map([...this.#adoptions, [name, adoption]])
    this.#outbox.persist(KEY, [...this.#adoptions])
  }

  #forget(name: string): undefined {
    this.#adoptions = new Map([...this.#adoptions].filter(([other]) => other !== name))
    this.#outbox.persist(KEY, [...this.#adoptions])
  }
}

/** Whether the peer has the data of the service, or may have it. */
export const hasData = (adoption: Adoption | undefined): boolean =>
  adoption?.step === 'given' || adoption?.step === 'returned'

/**
 * The refusal for a class that has state on disk but is not configured. If the peer reported "no data" instead, the object's
 * writes would be lost.
 */
export const notHosted = (name: string): string =>
  `this peer may have the data of ${name}, but does not host it; start the peer with --service ${name}, and repeat the command`

const notAwaited = (name: string): string =>
  `this peer is not set up to adopt ${name}; pass --adopt ${name} to a peer that has no data of this service yet`

/** Returns the version that reads the service's data, which is the first version that has not been replaced. */
export const adoptedVersion = ({ schema }: UpgradeLog, object: string): LineageVersion | undefined =>
  schema.versions(object).find(({ entry }) => !schema.replaced.has(entry.hash))
