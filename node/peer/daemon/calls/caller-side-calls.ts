/**
 * Runs simulation objects (SOs) on the caller's peer when the callee does not serve the requested version (SPEC G). This module
 * decides where each call runs, executes the SOs in separate processes, and forwards the single call that an SO makes to its
 * delegate on the callee.
 */

import type { Logger } from 'pino'
import { errorMessage } from '../../../../src/error-codes.ts'
import { CallError, nameOf, type ServedRange } from '../../../../src/errors.ts'
import { RETRY_AFTER_MS } from '../../../../src/overlay/routing/call-waits.ts'
import type { Candidate } from '../../../../src/overlay/routing/directory.ts'
import type { Needs } from '../../../../src/upgrade/permissions.ts'
import type { LineageVersion } from '../../../../src/upgrade/version-schema.ts'
import { APPLICATION_ERRORS, mayBePlaced, place } from '../../../../src/versions/placement.ts'
import { type Call, checkCall, viaOf } from '../../../base/encoding/call.ts'
import type { Encoded } from '../../../base/encoding/encoded-value.ts'
import type { Calls } from '../../calls/connections.ts'
import type { CallerSidePlan, Host, PassedDelegateCall } from '../../process-protocol/host.ts'
import type { BundlePath } from '../../processes/chain-plan.ts'
import type { CallerSideCount } from '../../status/report/status.ts'
import { type AttributedCalls, explainAdapter } from './attributed-calls.ts'
import { type CallerPlacement, CallerSideProcesses, type ProcessLease } from './caller-side-processes.ts'

/** How many times one call may be placed in total. It is placed again whenever the callee changes the versions that it serves. */
const MAX_PLACEMENTS = 4
/** The maximum number of entries in the caches of served versions and of moved SOs. */
const MAX_CACHE_ENTRIES = 1_000
/** If an object does not use the SOs that were moved into its process, the SOs are moved again after this many milliseconds. */
const MOVE_AGAIN_MS = 10_000

interface KnownVersions {
  readonly object: string
  readonly versions: readonly LineageVersion[]
}

export interface CallerSideCallsInit {
  peer: string
  host: Pick<Host, 'warmCallerSide'>
  calls: Pick<Calls, 'call'>
  /** Returns the object that a class and version refer to, with all its versions on that branch of the upgrade log. */
  versions(className: string, version: number): KnownVersions | undefined
  /** Returns true if the bundle is unpacked on this peer. */
  isReady(sha256: string): boolean
  bundlePath: BundlePath
  /** Returns true unless a retirement forbids callers to run the SOs of this version. */
  mayHost(versions: readonly LineageVersion[], version: number): boolean
  /** Moves these SOs into the process of the calling object, if that is allowed. @default SOs are never moved */
  place?(object: string, plan: CallerSidePlan, needs: readonly (Needs | undefined)[]): Promise<void>
  log: Logger
  /** @default no call is attributed to a version */
  attributed?: Pick<AttributedCalls, 'count'>
  /** A process is stopped after it has been idle for this many milliseconds. @default 60000 */
  idleMs?: number
}

/** A call whose SOs may run on the caller's peer, with the data that all placement attempts share. */
interface PlaceableCall {
  readonly call: Call
  readonly candidate: Candidate
  readonly object: string
  readonly versions: readonly LineageVersion[]
  readonly deadline: number
}

/** One execution of an SO's method. */
interface Run {
  readonly placeable: PlaceableCall
  readonly placement: CallerPlacement
  readonly lease: ProcessLease
  /** Aborted when the run finishes, which cancels its delegate call. */
  readonly ended: AbortController
  /** Whether the delegate call has been sent. */
  sent: boolean
  /** An error from the delegate call that fails the whole call, even if the SO catches it. */
  failure: CallError | undefined
}

/**
 * Sends calls to other peers, and falls back to local simulation objects if the callee does not serve the version. Each run of
 * an SO may make at most one delegate call.
 */
export class CallerSideCalls {
  readonly #init: CallerSideCallsInit
  readonly #processes: CallerSideProcesses
  readonly #runs = new Map<number, Run>()
  readonly #counted = new Map<string, CallerSideCount>()
  /** Caches the range of versions that a callee serves instead of the requested version, keyed by callee, object and requested version. */
  readonly #servedInstead = new Map<string, ServedRange>()
  /** SO methods that were declared stateless but turned out to use state, keyed by log entry and method. */
  readonly #notStateless = new Set<string>()
  /** When SOs were last moved into a calling object's process, keyed by that object and the SOs. */
  readonly #movedAt = new Map<string, number>()
  #lastRun = 0

  constructor(init: CallerSideCallsInit) {
    const { peer, host, bundlePath, log, idleMs } = init
    this.#init = init
    const delegate = (lease: ProcessLease, call: PassedDelegateCall): Promise<Encoded> => this.#delegate(lease, call)
    this.#processes = new CallerSideProcesses({ peer, host, bundlePath, log, delegate, idleMs })
  }

  counts(): CallerSideCount[] {
    return [...this.#counted.values()].map((one) => ({ ...one }))
  }

  async close(): Promise<void> {
    await this.#processes.close()
  }

  /** Makes one attempt to call a peer. Rejects with a CallError, which is `Unavailable` only if the call was not executed. */
  call(candidate: Candidate, call: Call): Promise<Encoded> {
    const known = this.#init.versions(call.class, call.version)
    if (call.simulates !== undefined) return this.#callSimulated(candidate, call, known)
    const isPlaceable =
      known !== undefined &&
      mayBePlaced(known.versions, call) &&
      !this.#notStateless.has(statelessKey(known.versions, call))
    if (!isPlaceable) return this.#send(candidate, call, known?.object)
    return this.#callPlaced({ call, candidate, deadline: performance.now() + call.timeoutMs, ...known })
  }

  /** The outcomes of these calls are the baseline for the adapters of later versions on this peer. */
  #send({ peer, addresses }: Candidate, call: Call, object: string | undefined): Promise<Encoded> {
    const { calls, attributed } = this.#init
    const response = calls.call(peer, addresses, call)
    if (object === undefined || attributed === undefined) return response
    const count = (error?: unknown): void => attributed.count(object, call, call.version, true, error)
    response.then(() => count(), count)
    return response
  }

  /** Forwards a delegate call from SOs that run in the calling object's process. That process handles refusals itself. */
  async #callSimulated(candidate: Candidate, call: Call, known: KnownVersions | undefined): Promise<Encoded> {
    const { class: className, version, simulates = version } = call
    const simulated = known?.versions.find((one) => one.version === simulates)
    const mayRun = simulates > version || (known !== undefined && this.#init.mayHost(known.versions, simulates))
    if (known === undefined || simulated === undefined || !mayRun)
      throw new CallError(
        'Misplaced',
        `${className} ${simulates} may not be served by an adapter on this peer; not executed`
      )
    const { object } = known
    const value = await this.#init.calls.call(candidate.peer, candidate.addresses, { ...call, object })
    this.#count(object, simulated.className, simulates, version)
    this.#init.attributed?.count(object, { ...call, version: simulates }, version, true)
    return value
  }

  /** Calls the callee directly. If the callee responds that it does not serve the version, runs the SOs on this peer. */
  async #callPlaced(placeable: PlaceableCall): Promise<Encoded> {
    const { call, candidate, object, versions } = placeable
    const key = [candidate.peer, object, call.version].join('\n')
    const mayHost = (version: number): boolean => this.#init.mayHost(versions, version)
    let serves = this.#servedInstead.get(key)
    for (let attempt = 0; attempt < MAX_PLACEMENTS; attempt++) {
      const placement = serves === undefined ? { where: 'callee' as const } : place(versions, call, serves, mayHost)
      try {
        if (placement.where === 'caller') return await this.#run(placeable, placement)
        if (placement.where === 'nowhere' && attempt > 0) throw notServed(placeable, serves!, placement.reason)
        this.#servedInstead.delete(key)
        const timeoutMs = leftMs(placeable)
        return await this.#send(candidate, { ...call, object, timeoutMs }, object)
      } catch (error) {
        if (!(error instanceof CallError) || error.name !== 'Misplaced') throw error
        serves = error.serves
        if (serves !== undefined) this.#remember(key, serves)
      }
    }
    throw unavailable(`${nameOf(call)}: peer ${candidate.peer} kept changing the versions that it serves`)
  }

  async #run(placeable: PlaceableCall, placement: CallerPlacement): Promise<Encoded> {
    const { call, object } = placeable
    const { method, args, callId, held, signal } = call
    for (const { version, entry, simulation } of placement.links)
      if (simulation !== 'subtype' && !this.#init.isReady(entry.manifest.bundle.sha256))
        throw unavailable(
          `${nameOf(call)}: the bundle with the adapter for version ${version} has not reached this peer yet`
        )
    const lease = await this.#processes.acquire(object, placement, leftMs(placeable), signal)
    const number = ++this.#lastRun
    const run: Run = { placeable, placement, lease, ended: new AbortController(), sent: false, failure: undefined }
    this.#runs.set(number, run)
    try {
      const timeoutMs = leftMs(placeable)
      const source = { peer: this.#init.peer, via: viaOf(call) }
      const value = await lease.process.call({ run: number, method, args, callId, held, timeoutMs, signal, source })
      if (run.failure !== undefined) throw run.failure
      this.#countRun(run)
      this.#moveToCaller(run)
      this.#init.attributed?.count(object, call, placement.delegate.version, true)
      return value
    } catch (error) {
      const failure = this.#toCallerError(run, error)
      this.#init.attributed?.count(object, call, placement.delegate.version, true, failure)
      throw explainAdapter(failure, call)
    } finally {
      this.#runs.delete(number)
      run.ended.abort()
      lease.release()
    }
  }

  /** Makes the delegate call of a run (SPEC G5). The SO chooses only the method and the arguments, and may make only one such call. */
  async #delegate(lease: ProcessLease, { run: number, method, args, timeoutMs }: PassedDelegateCall): Promise<Encoded> {
    const run = this.#runs.get(number)
    if (run?.lease !== lease)
      throw new CallError('Cancelled', 'the call that started this nested call has already finished')
    const { placeable, placement } = run
    const { className, version, entry, upgrade } = placement.delegate
    const { call, candidate, object } = placeable
    if (run.sent)
      throw new CallError('NotStateless', `the adapter made a second delegate call, to ${className}.${method}`)
    const simulated = placement.links.at(-1)!.interface.methods[call.method]!.kind
    if (simulated === 'observer' && upgrade.interface.methods[method]?.kind !== 'observer')
      throw new CallError('ApplicationError', `${nameOf(call)} is an observer and may not call ${className}.${method}`)
    run.sent = true
    const signals = [run.ended.signal, ...(call.signal === undefined ? [] : [call.signal])]
    const delegateCall: Call = {
      ...call,
      ...{ class: className, version, entry: entry.hash.slice(0, 16), method, args, object, simulates: call.version },
      timeoutMs: Math.max(1, Math.floor(Math.min(timeoutMs, leftMs(placeable)))),
      signal: AbortSignal.any(signals)
    }
    try {
      checkCall(delegateCall)
      return await this.#init.calls.call(candidate.peer, candidate.addresses, delegateCall)
    } catch (error) {
      if (error instanceof CallError && !APPLICATION_ERRORS.has(error.name)) run.failure = error
      throw error
    }
  }

  /** Returns the error that the caller receives when a run fails (SPEC G4, G7). */
  #toCallerError(run: Run, error: unknown): CallError {
    const { placeable, failure, sent } = run
    const { call, versions } = placeable
    const what = nameOf(call)
    if (failure?.name === 'Retired') return unavailable(`${what}: ${failure.message}`)
    if (failure !== undefined) return failure
    if (!(error instanceof CallError)) return new CallError('ApplicationError', `${what}: ${errorMessage(error)}`)
    if (error.name === 'Disallowed' || error.name === 'ApplicationError') this.#countRun(run)
    if (error.name === 'NotStateless') {
      this.#notStateless.add(statelessKey(versions, call))
      this.#init.log.error(
        { call: what, reason: error.message },
        'an adapter method is declared stateless but uses state; the callee will run the method from now on'
      )
    }
    const isNotExecuted = !sent && (error.name === 'NotStateless' || error.name === 'OutcomeUnknown')
    return isNotExecuted ? unavailable(`${what}: ${error.message}`) : error
  }

  #remember(key: string, serves: ServedRange): void {
    this.#servedInstead.delete(key)
    this.#servedInstead.set(key, serves)
    if (this.#servedInstead.size > MAX_CACHE_ENTRIES)
      this.#servedInstead.delete(this.#servedInstead.keys().next().value!)
  }

  /** After a successful run, moves the SOs into the calling object's process if that is allowed. */
  #moveToCaller({ placeable: { call }, placement, lease: { plan } }: Run): void {
    const { place, log } = this.#init
    const { by } = call
    if (by === undefined || place === undefined) return
    const key = [by, plan.object, call.version, plan.delegate.version].join('\n')
    const now = performance.now()
    if (now - (this.#movedAt.get(key) ?? Number.NEGATIVE_INFINITY) < MOVE_AGAIN_MS) return
    if (this.#movedAt.size >= MAX_CACHE_ENTRIES) this.#movedAt.clear()
    this.#movedAt.set(key, now)
    const needs = placement.links.map((link) => link.needs)
    place(by, plan, needs).catch((error: unknown) =>
      log.debug(
        { object: by, reason: errorMessage(error) },
        'could not move adapters into the process of the calling object; they will keep running in a separate process'
      )
    )
  }

  #countRun({ placeable: { object, call }, placement }: Run): void {
    this.#count(object, placement.links.at(-1)!.className, call.version, placement.delegate.version)
  }

  #count(object: string, className: string, version: number, delegate: number): void {
    const key = [object, version, delegate].join('\n')
    const known = this.#counted.get(key)
    if (known !== undefined) known.count += 1
    else this.#counted.set(key, { object, class: className, version, delegate, count: 1 })
  }
}

const leftMs = ({ deadline }: PlaceableCall): number => Math.max(1, deadline - performance.now())

/** Returns the key of an SO method in `#notStateless`. It uses the entry hash, because two branches can share a version number. */
const statelessKey = (versions: readonly LineageVersion[], { version, method }: Call): string =>
  `${versions.find((one) => one.version === version)?.entry.hash} ${method}`

const unavailable = (message: string): CallError =>
  new CallError('Unavailable', `${message}; not executed`, { retryAfterMs: RETRY_AFTER_MS.missingAdapter })

/** Builds the same error that the callee would return for a version that it does not serve. */
function notServed({ candidate, call }: PlaceableCall, [low, high]: ServedRange, reason: string): CallError {
  const text = `${nameOf(call)}: peer ${candidate.peer} serves versions ${low} to ${high}, and ${reason}`
  return call.version < low ? new CallError('Retired', `${text}; not executed`) : unavailable(text)
}
