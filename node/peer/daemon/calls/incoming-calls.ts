/**
 * Handles calls to this peer's objects. It resolves the caller's class and version to an object and checks
 * access. If the caller uses a newer version, it starts the future simulation object (SO) for that version.
 */
import { performance } from 'node:perf_hooks'
import { attempt, CallError, nameOf, notExecuted, Refusal } from '../../../../src/errors.ts'
import { shortPeer } from '../../../../src/format.ts'
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import type { Event } from '../../../../src/overlay/protocol/events.ts'
import type { Resolved } from '../../../../src/overlay/rollout/hosted-objects.ts'
import { ADAPTER_START_MS, maxWaitMs, RETRY_AFTER_MS } from '../../../../src/overlay/routing/call-waits.ts'
import { removedError, unknownClass } from '../../../../src/overlay/routing/directory.ts'
import { absenceOf, canStartNext, isRemoved, knownClasses } from '../../../../src/overlay/routing/view-directory.ts'
import { advise, formatRemedy, option, step, upstart } from '../../../../src/remedy.ts'
import { isLater, type Ticket } from '../../../../src/trust/ticket.ts'
import { type CallerIdentity, describeCallers, mayCall } from '../../../../src/upgrade/access-control.ts'
import { noSuchMethod } from '../../../../src/versions/link.ts'
import { type CallSignal, type ReceivedCall, viaOf } from '../../../base/encoding/call.ts'
import type { Encoded } from '../../../base/encoding/encoded-value.ts'
import type { AnsweredCount } from '../../status/report/status.ts'
import type { ObjectSupervisor } from '../objects/object-supervisor.ts'
import type { PeerChanges } from '../peer-changes.ts'
import { type AttributedCalls, explainAdapter } from './attributed-calls.ts'
import type { Locality } from './locality.ts'

/**
 * The suggested retry delay for a class that this peer is not configured to host, in milliseconds. It is longer than a caller
 * is willing to keep retrying one peer.
 */
const EXCLUDED_RETRY_MS = 60_000
const HOUR_MS = 3_600_000
const ADOPTION_RETRY_MS = 200

type Caller = Pick<ReceivedCall, 'from' | 'ticket' | 'by' | 'method'>

export interface IncomingCallsInit {
  peer: PeerQueries
  authorization: CallerAuthorization
  objects: Pick<ObjectSupervisor, 'call'>
  locality: Pick<Locality, 'checkSharedData'>
  changes: PeerChanges
  /** @default no call is attributed to a version */
  attributed?: Pick<AttributedCalls, 'count' | 'countRefusal'>
  /** Reports that a version is in use. */
  called(object: string, version: number): void
  post(event: Event): void
}

/** Validates each incoming call before passing it to its object, and counts the calls from other peers. */
export class IncomingCalls {
  readonly #init: IncomingCallsInit
  /** The counts by object, newest last. Every call uses these three maps, so none has a key that would have to be built. */
  readonly #answered = new Map<string, AnsweredCount[]>()
  /** The hour of the last `called` event, keyed by object and version. */
  readonly #reportedHours = new Map<string, Map<number, number>>()
  /** A cache of served versions, keyed by class and version. It is cleared after each step of the core. */
  readonly #served = new Map<string, Map<number, Resolved>>()
  #servedAtStep = -1

  constructor(init: IncomingCallsInit) {
    this.#init = init
  }

  answered(): AnsweredCount[] {
    return [...this.#answered.values()].flat().map((one) => ({ ...one }))
  }

  /** Rejects with CallError. */
  async call(received: ReceivedCall): Promise<Encoded> {
    const call = this.#withoutFalseClaims(received)
    const deadline = performance.now() + call.timeoutMs
    this.#checkRemoved(call)
    const served = this.#findServed(call)
    const resolved = served ?? (await this.#resolve(call, deadline))
    if (served === undefined) this.#checkRemoved(call)
    checkMethod(resolved, call)
    this.checkAccess(resolved, call)
    this.#checkAdoption(resolved.object)
    if (served === undefined) await this.#awaitSimulationObject(resolved.object, call, deadline)
    const { peer, objects, locality, attributed } = this.#init
    const { object } = resolved
    if (call.needsSharedData === true) locality.checkSharedData(object, call)
    const { from, by } = call
    const callerVersion = peer.view.get(from)?.objects[object]?.version ?? null
    const timely = served === undefined ? { ...call, timeoutMs: Math.max(1, deadline - performance.now()) } : call
    // Report the use before making the call, because a client depends on the version even if its calls fail.
    if (!call.isFromRehearsal) this.reportCalled(object, call)
    timely.caller = this.#describeCaller(call)
    timely.source = { peer: from, via: viaOf(call) }
    try {
      const value = await objects.call(object, timely, from === peer.id ? by : undefined, from)
      const running = this.#runningVersion(object)
      attributed?.count(object, call, running, false)
      if (from !== peer.id) this.#count(object, call.version, running, callerVersion)
      return value
    } catch (error) {
      attributed?.count(object, call, this.#runningVersion(object), false, error)
      throw explainAdapter(error, call)
    }
  }

  #describeCaller({ from, by }: ReceivedCall): string {
    const name = this.#init.peer.annexOf(from).name ?? shortPeer(from)
    return by === undefined ? name : `${by} on ${name}`
  }

  /** This is read after a call has returned, because a call that waited for an upgrade must be counted for the new version. */
  #runningVersion(object: string): number {
    return this.#init.peer.objects.get(object)?.state.current?.version ?? 0
  }

  /**
   * Only peers make nested calls and rehearse. A client can therefore neither get its call served during a drain (SPEC V19), nor hide
   * it from the guards (SPEC Q48).
   */
  #withoutFalseClaims(call: ReceivedCall): ReceivedCall {
    const hasClaims = call.position !== undefined || call.isFromRehearsal === true
    if (!hasClaims || this.#init.authorization.isMember(call.from, call.ticket)) return call
    return { ...call, position: undefined, isFromRehearsal: false }
  }

  #checkRemoved({ class: className, version }: ReceivedCall): void {
    if (isRemoved(this.#init.peer, className, version)) throw removedError(className)
  }

  /** Returns undefined if this peer does not currently serve the version. */
  #findServed({ class: className, version }: ReceivedCall): Resolved | undefined {
    const { peer, changes } = this.#init
    if (this.#servedAtStep !== changes.steps) {
      this.#servedAtStep = changes.steps
      this.#served.clear()
    }
    const known = this.#served.get(className)?.get(version)
    if (known !== undefined) return known
    const resolved = peer.resolve(className, version)
    const record = resolved === undefined ? undefined : peer.objects.get(resolved.object)?.record()
    if (resolved === undefined || record === undefined || record.version === 0) return undefined
    if (version < record.lowest || version > record.highest) return undefined
    this.#served.getOrInsertComputed(className, () => new Map()).set(version, resolved)
    return resolved
  }

  /**
   * Tells the core, at most once an hour, that a version is in use. A call from a simulation object also counts for
   * the version that it simulates.
   */
  reportCalled(object: string, { version, simulates }: Pick<ReceivedCall, 'version' | 'simulates'>): void {
    this.#reportVersion(object, version)
    if (simulates !== undefined) this.#reportVersion(object, simulates)
  }

  #reportVersion(object: string, version: number): void {
    const hour = Math.floor(this.#init.peer.now / HOUR_MS)
    const hours = this.#reportedHours.getOrInsertComputed(object, () => new Map())
    if (hours.get(version) === hour) return
    hours.set(version, hour)
    this.#init.called(object, version)
  }

  #count(object: string, version: number, running: number, caller: number | null): void {
    const counts = this.#answered.getOrInsertComputed(object, () => [])
    const known = counts.findLast((one) => one.version === version && one.running === running && one.caller === caller)
    if (known === undefined) counts.push({ object, version, running, caller, count: 1 })
    else known.count += 1
  }

  /** Resolves the class and version of a call. If the version is unknown, it waits for the log entry to arrive. */
  async #resolve(call: ReceivedCall, deadline: number): Promise<Resolved> {
    const { peer, changes } = this.#init
    const { class: className, version, object, signal } = call
    const resolve = () => peer.resolve(className, version)
    // Do not wait if the caller can run the simulation object itself, or if the class can never appear at this version.
    const isToCome = object === undefined && absenceOf(peer, className, version) === undefined
    const waitMs = isToCome ? maxWaitMs(deadline - performance.now()) : 0
    const resolved = resolve() ?? (waitMs > 0 ? await changes.until(resolve, waitMs, signal) : undefined)
    checkNotCancelled(signal)
    if (resolved === undefined) {
      this.#checkMisplaced(object, version)
      throw new CallError('Unavailable', unknownClass(className, version, knownClasses(peer)), {
        retryAfterMs: RETRY_AFTER_MS.unknownVersion
      })
    }
    if (!peer.objects.has(resolved.object)) {
      const hosted = [...peer.objects.keys()].join(', ') || 'no object'
      const text = `this peer is configured to host ${hosted}, not ${className}`
      throw new CallError('Unavailable', text, { retryAfterMs: EXCLUDED_RETRY_MS })
    }
    return resolved
  }

  /** Refuses calls while the original service holds the object's data. Only an operator can change that, so waiting is pointless. */
  #checkAdoption(object: string): void {
    const { adoptions, objects } = this.#init.peer
    const step = adoptions.get(object)?.step
    if (step !== 'awaited' && step !== 'returned') return
    const text = `${object} is not serving on this peer: ${objects.get(object)!.reason}; not executed`
    throw new CallError('Unavailable', text, { retryAfterMs: ADOPTION_RETRY_MS })
  }

  /** Asks the core to fetch and start the future simulation object for the version, and waits until it is running. */
  async #awaitSimulationObject(object: string, call: ReceivedCall, deadline: number): Promise<void> {
    const { peer, changes, post } = this.#init
    const { version, signal } = call
    const hosted = peer.objects.get(object)!
    // The delay is short, because a caller without a target may soon learn of a peer that does host the class.
    if (hosted.isElsewhere)
      throw new CallError('Unavailable', `this peer does not host ${object} (${hosted.reason}); not executed`, {
        retryAfterMs: 200
      })
    const isReached = () => (hosted.record().highest >= version ? true : undefined)
    if (isReached() === undefined) {
      post({ type: 'wanted', object, version })
      const waitMs = maxWaitMs(deadline - performance.now())
      const boundMs = call.object === undefined ? waitMs : canStartNext(peer, object) ? ADAPTER_START_MS : 0
      await changes.until(isReached, Math.min(waitMs, boundMs), signal)
      checkNotCancelled(signal)
      this.#checkRemoved(call)
    }
    if (call.object === object) this.#checkMisplaced(object, version)
    this.#checkRetired(object, version)
    if (isReached() !== undefined) return
    const { current, withheld } = hosted.state
    this.#init.attributed?.countRefusal(object, call, current?.version ?? 0, withheld)
    const why = hosted.reason === '' ? '' : ` (${hosted.reason})`
    const state =
      current === null
        ? `is not installed here yet${why}`
        : `runs version ${current.version} here and has not started the adapter for version ${version} yet`
    throw new CallError('Unavailable', `${object} ${state}; not executed`, {
      retryAfterMs: RETRY_AFTER_MS.missingAdapter
    })
  }

  /** Checks the caller against the access list of the requested version, and against a later restriction (SPEC A8). */
  checkAccess({ object, version, upgrade }: Resolved, call: Caller): void {
    this.#checkList(upgrade, call)
    const { objects, log } = this.#init.peer
    const current = objects.get(object)?.state.current
    if (current == null || current.version <= version) return
    const published = log.schemaOf(current.entry).versions(object)
    const installed = published.filter((one) => one.version <= current.version)
    const newest = installed.findLast((one) => Object.hasOwn(one.upgrade.interface.methods, call.method))
    if (newest !== undefined) this.#checkList(newest.upgrade, call)
  }

  #checkList({ access, to }: Resolved['upgrade'], { from, ticket, by, method }: Caller): void {
    if (access === undefined) return
    const { peer, authorization } = this.#init
    const { schema } = peer.log
    if (mayCall(access, method, authorization.identity(from, ticket, by), (name) => schema.lineageOf(name))) return
    const text = `${to}.${method} may be called by ${describeCallers(access, method)} only, not by ${by ?? from}; not executed`
    throw new CallError('Forbidden', text)
  }

  /**
   * If the version is not served and the caller can run the simulation object itself, tells the caller which versions are
   * served.
   */
  #checkMisplaced(object: string | undefined, version: number): void {
    const record = object === undefined ? undefined : this.#init.peer.objects.get(object)?.record()
    if (record === undefined || record.version === 0 || (record.lowest <= version && version <= record.highest)) return
    const { lowest, highest } = record
    const text = `${object} serves versions ${lowest} to ${highest} here, not ${version}; not executed`
    throw new CallError('Misplaced', text, { serves: [lowest, highest] })
  }

  /** Refuses a retired version as soon as the retirement is known, although its simulation object is removed slightly later (SPEC R6). */
  #checkRetired(object: string, version: number): void {
    const { log, objects } = this.#init.peer
    const hosted = objects.get(object)!
    const { current } = hosted.state
    const { lowest } = hosted.record()
    if (current === null || version >= lowest) return
    const className = log.schemaOf(current.entry).at(object, lowest)?.className ?? object
    throw new CallError('Retired', `version ${version} is retired; the oldest version served is ${className}@${lowest}`)
  }
}

function checkNotCancelled(signal: CallSignal): void {
  if (signal.aborted) throw notExecuted('Cancelled', 'cancelled by its caller; not executed')
}

function checkMethod({ entry, upgrade }: Resolved, call: ReceivedCall): void {
  const { method, version } = call
  if (call.entry !== undefined && !entry.hash.startsWith(call.entry))
    throw new CallError('Unavailable', `the caller's version ${version} belongs to another branch of the upgrade log`, {
      retryAfterMs: 5_000
    })
  const declared = upgrade.interface.methods[method]
  if (declared === undefined) throw noSuchMethod(`${call.class} ${version}`, method, upgrade.interface)
  if (call.observersOnly && declared.kind !== 'observer')
    throw new CallError(
      'NotCommitted',
      `${nameOf(call)} is a mutator, but until its upgrade is committed, the caller may call observers only`
    )
}

/** The maximum number of operators that `status` lists. */
const MAX_OPERATORS = 64

const PASS_TICKET = [
  option('repair', null, step('this fleet is private, so pass a ticket with --ticket FILE --identity KEYFILE')),
  option('repair', 'if you have no ticket', step('create one', upstart`admit KEYFILE.pub --operator`))
]

const ADMIT_FLAGS: Record<Ticket['as'], string[]> = { member: [], operator: ['--operator'], watcher: ['--watch'] }

/** Checks the tickets of callers and operators in a private fleet (SPEC A7, A8). In an open fleet every client is accepted. */
export class CallerAuthorization {
  readonly #peer: PeerQueries
  /** The newest accepted ticket of each operator, ordered from the least to the most recently active operator. */
  readonly #operators = new Map<string, Ticket>()

  constructor(peer: PeerQueries) {
    this.#peer = peer
  }

  /** Returns the error for a peer or client that may not call this peer, or undefined if the caller is allowed. */
  refusal(from: string, text: string | undefined): CallError | undefined {
    const ticket = this.#ticket(from, text)
    if (ticket instanceof Refusal) return new CallError('Forbidden', `${ticket.message}; not executed`)
    if (ticket?.as !== 'watcher') return undefined
    const fix = formatRemedy(
      advise('repair', "to call objects, use an operator's ticket", upstart`admit ${from} --operator`)
    )
    return new CallError('Forbidden', `the ticket of ${from} only allows watching the fleet; ${fix}; not executed`)
  }

  /** @throws Refusal NotAdmitted */
  check(from: string, text: string | undefined): void {
    const ticket = this.#ticket(from, text)
    if (ticket instanceof Refusal) throw ticket
  }

  /** Returns an accepted caller's identity for access lists. `by` is the calling object, as claimed by the caller's peer. */
  identity(from: string, text: string | undefined, by: string | undefined): CallerIdentity {
    const ticket = this.#ticket(from, text)
    if (ticket === undefined || ticket instanceof Refusal) return { peer: from, object: by, isOperator: false }
    const isOf = by !== undefined && ticket.as === 'member' && (ticket.classes === null || ticket.classes.includes(by))
    return { peer: from, object: isOf ? by : undefined, isOperator: ticket.as === 'operator' }
  }

  /** Whether a caller is a peer of the fleet, rather than a client. */
  isMember(from: string, text: string | undefined): boolean {
    const ticket = this.#ticket(from, text)
    if (ticket === undefined) return from === this.#peer.id || this.#peer.view.get(from) !== undefined
    return !(ticket instanceof Refusal) && ticket.as === 'member'
  }

  /** Returns the operators that have been accepted since startup. */
  operators(): { peer: string; ticket: number }[] {
    return [...this.#operators].map(([peer, { number }]) => ({ peer, ticket: number }))
  }

  operatorTickets(): Iterable<Ticket> {
    return this.#operators.values()
  }

  #noteOperator(ticket: Ticket): void {
    const { peer } = ticket
    const known = this.#operators.get(peer) ?? ticket
    const newest = isLater(ticket, known) ? ticket : known
    this.#operators.delete(peer)
    this.#operators.set(peer, newest)
    if (this.#operators.size > MAX_OPERATORS) this.#operators.delete(this.#operators.keys().next().value!)
  }

  /** Verifies a caller's ticket. Returns undefined if none is needed: in an open fleet, or if the caller is this peer. */
  #ticket(from: string, text: string | undefined): Ticket | Refusal | undefined {
    if (!this.#peer.roots.trust.isPrivate || from === this.#peer.id) return undefined
    if (text === undefined) return new Refusal('NotAdmitted', `${from} has sent no ticket`, { fix: PASS_TICKET })
    const ticket = attempt(() => this.#peer.roots.trust.openTicket(text))
    if (ticket instanceof Refusal) return ticket
    if (ticket.peer !== from)
      return new Refusal('NotAdmitted', `the ticket belongs to ${ticket.peer}, not to ${from}`, { fix: PASS_TICKET })
    if (this.#peer.admission.isGood(ticket)) {
      if (ticket.as !== 'member') this.#noteOperator(ticket)
      return ticket
    }
    return new Refusal('NotAdmitted', `the ticket of ${from} has expired or was revoked`, {
      fix: [
        option('repair', 'if it has expired', step('renew it', upstart`renew`)),
        option(
          'repair',
          'if it was revoked',
          step('issue a new ticket', upstart`admit ${from} ${ADMIT_FLAGS[ticket.as]}`)
        )
      ]
    })
  }
}
