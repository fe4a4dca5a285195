/**
 * Ends the objects of services that were removed from the fleet or from this peer (SPEC L30, S67). An object ends at once and without
 * a permit, because no outage would ever be over. A server under its own unit keeps running, so the peer first completes or
 * reverses whatever it was doing to it.
 *
 * The stored state and the data stay as they are. After a crash, an object whose end was not recorded is simply ended again.
 */
import { decodeVersion } from '../../../upgrade/version-facts.ts'
import { shortened } from '../../../waiting-times.ts'
import { changedFields } from '../../protocol/annex.ts'
import type { Done } from '../../protocol/events.ts'
import { ENDED } from '../../protocol/snapshot.ts'
import type { ObjectHost } from '../rollout-components.ts'
import type { HostedObject } from './hosted-object.ts'

const RETRY_MS = 30_000
/** How long the peer goes on managing a unit that does not get back into service. */
const UNIT_PATIENCE_MS = 300_000
const NEVER = Number.POSITIVE_INFINITY

interface Hosting {
  readonly all: readonly HostedObject[]
  readonly byName: ReadonlyMap<string, HostedObject>
  drop(object: HostedObject): void
}

export class Removals {
  readonly #host: ObjectHost
  readonly #hosting: Hosting
  /** The objects whose processes have ended. */
  readonly #ended: Set<string>
  /** The objects that are no longer hosted, each with the attempt that holds its data and the time of its next `end` command. */
  readonly #ending = new Map<string, { readonly keep: number; dueAt: number }>()
  /** Since when each unit has been waiting to get back into service. */
  readonly #waitingSince = new Map<string, number>()
  /** The incarnation that the stored list names. */
  #storedIn = 0

  /** @param ended the objects that earlier runs have ended */
  constructor(host: ObjectHost, hosting: Hosting, ended: readonly string[]) {
    this.#host = host
    this.#hosting = hosting
    this.#ended = new Set(ended)
  }

  /** Whether an object is no longer hosted, and must not be hosted again. */
  isOver(object: string): boolean {
    return this.#ended.has(object) || this.#ending.has(object)
  }

  /** Ends the objects that need not even start. Nothing runs yet, so no drain has to be awaited. */
  boot(now: number): void {
    this.#endRemoved(now, false)
  }

  /** Returns the time of the next run. */
  tick(now: number): number {
    const { context, incarnation } = this.#host
    let next = this.#endRemoved(now, true)
    // An object that this peer is not configured to host may still have data here.
    for (const object of [...context.removed, ...context.takenOff])
      if (!this.#hosting.byName.has(object) && !this.isOver(object)) this.#onEnded(object)
    for (const [object, ending] of this.#ending) {
      if (ending.dueAt <= now) {
        ending.dueAt = NEVER
        const command = { command: 'end', object, keep: ending.keep, boundMs: context.limits.drainMs } as const
        const isLocal = !context.removed.has(object)
        context.outbox.run({ type: 'run', command: isLocal ? { ...command, isLocal } : command })
      }
      next = Math.min(next, ending.dueAt)
    }
    if (this.#ended.size > 0 && this.#storedIn !== incarnation) this.#store()
    return next
  }

  onDone({ object, ok, reason }: Done, now: number): void {
    const ending = this.#ending.get(object)
    if (ending === undefined) return
    if (ok) return this.#onEnded(object)
    ending.dueAt = now + shortened(RETRY_MS)
    this.#host.outbox.alarm('EndFailed', `${object}: ${reason}`, { object })
  }

  #endRemoved(now: number, isRunning: boolean): number {
    const { context, outage, adopted } = this.#host
    let next = NEVER
    for (const hosted of this.#hosting.all) {
      const { object, phase } = hosted.state
      if (!context.removed.has(object) && !context.takenOff.has(object)) continue
      // `upstart adopt --undo` still needs the object, to record that the original service has its data again.
      if (adopted.all.get(object)?.step === 'returned') continue
      if (outage.awaitsCommand || (isRunning && phase.name === 'draining')) continue
      const releaseAt = this.#isUnit(hosted) ? this.#findRelease(hosted, now) : now
      if (releaseAt <= now) this.#end(hosted, now)
      else next = Math.min(next, releaseAt)
    }
    return next
  }

  #isUnit({ state: { object, current, phase } }: HostedObject): boolean {
    const entry = current?.entry ?? ('entry' in phase ? phase.entry : undefined)
    if (entry === undefined) return false
    return decodeVersion(this.#host.log.schemaOf(entry).versions(object).at(-1)?.upgrade)?.unit !== undefined
  }

  /** Returns the time at which the peer stops managing a unit, or Infinity while work on it is making progress. */
  #findRelease(hosted: HostedObject, now: number): number {
    const { outage } = this.#host
    const { object } = hosted.state
    if (!hosted.busy && !outage.affects(hosted)) return now
    const since = this.#waitingSince.getOrInsert(object, now)
    return outage.stall !== undefined || hosted.service === 'failing' ? since + shortened(UNIT_PATIENCE_MS) : NEVER
  }

  #end(hosted: HostedObject, now: number): void {
    const { outage, outbox } = this.#host
    const { object, current, attempts, handedOver } = hosted.state
    if (this.#isUnit(hosted) && (hosted.busy || outage.affects(hosted) || handedOver !== undefined))
      outbox.alarm('UnitLeftDown', `${object} was not in service when this peer stopped managing it`, { object })
    outage.forget(hosted)
    hosted.end()
    this.#hosting.drop(hosted)
    this.#waitingSince.delete(object)
    if (attempts === 0) return this.#onEnded(object)
    this.#ending.set(object, { keep: current?.attempt ?? 0, dueAt: now })
    this.#publish()
  }

  #onEnded(object: string): void {
    this.#ending.delete(object)
    this.#ended.add(object)
    this.#store()
    this.#publish()
  }

  #store(): void {
    const { incarnation, outbox, context } = this.#host
    const ended = [...this.#ended].filter((object) => context.removed.has(object))
    const takenOff = [...this.#ended].filter((object) => !context.removed.has(object))
    this.#storedIn = incarnation
    outbox.persist(ENDED, { incarnation, ended, ...(takenOff.length > 0 && { takenOff }) })
  }

  #publish(): void {
    const { context } = this.#host
    const removing = this.#ending.size === 0 ? undefined : [...this.#ending.keys()]
    context.annex = changedFields(context.annex, { removing })
  }
}
