/**
 * Routes a call to a peer that can serve it (SPEC N13, N14, N27, N29). The target may be one peer, any peer that hosts the class,
 * or a member of a group. A call that was definitely not executed is retried elsewhere with the same id until its deadline.
 */

import { createHash, randomUUID } from 'node:crypto'
import { setTimeout as delay } from 'node:timers/promises'
import { didYouMean } from '../../../src/did-you-mean.ts'
import { CallError, notExecuted } from '../../../src/errors.ts'
import { hash53 } from '../../../src/overlay/protocol/record-signing.ts'
import { formatOption, option, step, upstart } from '../../../src/remedy.ts'
import { exactDuration } from '../../../src/schedule/duration.ts'
import type { Roster } from '../../../src/statements/statement-set.ts'
import type { MethodDeclaration } from '../../../src/upgrade/manifest.ts'
import type { CallRequest, GroupTarget, Value } from '../../../src/versions/author-api.ts'
import {
  type Call,
  checkCall,
  encodeArguments,
  isWithin,
  MAX_CALL_ID_LENGTH,
  nameOf,
  type ReceivedCall,
  type Target
} from '../../base/encoding/call.ts'
import type { Encoded } from '../../base/encoding/encoded-value.ts'
import type { Calls } from './connections.ts'

/** A peer that may be able to serve a call, according to its record. The record may be stale. */
export interface Candidate {
  peer: string
  addresses: string[]
  serving: boolean
  /** Lowest and highest version served. */
  serves: readonly [low: number, high: number]
}

export interface RouterInit {
  /** This peer's id, or null in a program that is not a peer. */
  self: string | null
  calls: Pick<Calls, 'call' | 'inFlight'>
  /** Executes a call on one of this peer's own objects. */
  local?(call: ReceivedCall): Promise<Encoded>
  /** Makes one attempt to call another peer. @default `calls.call` */
  attempt?(candidate: Candidate, call: Call): Promise<Encoded>
  /** Whether a result counts as a failed call, like an HTTP response with status 500. By default, no result does. */
  isFailure?(call: Call, result: Encoded): boolean
  reachable(peer: string): boolean
  /**
   * Returns the peers that may serve a call. Depending on the target, these are the named peer, the members of the group, or
   * all peers that host the class, including this peer.
   */
  candidates(className: string, version: number, to: Target): Candidate[]
  /** Returns the ids of the fleet's members that have this name. By default, no peer has a name. */
  peersNamed?(name: string): string[]
  /**
   * Returns the peers that have the caller's own data, or undefined if the caller does not host the class. A call without a target
   * goes only to them. By default, the caller hosts nothing.
   */
  ownCandidates?(className: string, version: number): Candidate[] | undefined
  /** Returns a group's roster by number, even if it has been superseded. Returns undefined if the roster is not known yet. */
  roster(group: string, number: number): Pick<Roster, 'members' | 'disputed'> | undefined
  /** Returns how a method is declared, or undefined if that is not known. It is asked only after an unknown outcome. */
  declaration?(call: Call): Promise<MethodDeclaration | undefined> | MethodDeclaration | undefined
  /** Returns the first 16 hex digits of the hash of the entry that introduced the version. */
  entry?(className: string, version: number): string | undefined
  /**
   * Explains why no peer can ever host this version of the class, or returns undefined if a peer might. By default, any class
   * might exist.
   */
  absence?(className: string, version: number): string | undefined
  /**
   * Whether a peer is known not to host the class, and not to be installing it either. By default, every peer might host it.
   * @param begunAt the `performance.now()` at which the call began
   */
  isNonHost?(className: string, version: number, peer: string, begunAt: number): boolean
  /** Whether the service of the class has been removed. By default, none has. */
  isRemoved?(className: string, version: number): boolean
}

export interface RoutedRequest extends CallRequest {
  /** Called before each attempt, with the peer that the attempt is sent to. */
  onAttempt?: ((peer: string) => void) | undefined
}

export interface CallCount {
  class: string
  version: number
  method: string
  /** `ok`, or the name of the error. */
  outcome: string
  count: number
}

/** No name of a peer begins like this (`peerNameSchema`). */
const LIKE_AN_ID = /^[A-Za-z0-9]{40}/
const DEFAULT_TIMEOUT_MS = 10_000
const FIRST_BACKOFF_MS = 50
const MAX_BACKOFF_MS = 1_000
/** The suggested retry delay for a class that does not exist in the fleet. */
const ABSENT_RETRY_MS = 5_000
/** A call is not retried if less time than this remains, because the retry would probably time out with an unknown outcome. */
const MIN_ATTEMPT_MS = 50
/**
 * The maximum number of separate counters. Callers choose the class and method names, so further combinations share a catch-all
 * counter.
 */
const MAX_COUNTED = 1_000

/**
 * The maximum number of times that the object's process may crash during one call. The first crash may have been caused by
 * another call, so the call is retried once, but not after a second crash.
 */
const MAX_CRASHES = 2

/** The state that all attempts of one call share. */
interface Attempts {
  readonly call: Call
  readonly to: Target
  readonly deadline: number
  /** How many times the object's process has crashed during the call. */
  crashes: number
  /** Whether the current attempt is a retry on the same peer as the previous attempt. */
  isSamePeerRetry: boolean
  /** The error of the last attempt that may have been executed. Once it is set, no later failure can make the outcome known. */
  unknown: CallError | undefined
  /** Why the last attempt was not executed. */
  refusal: CallError | undefined
  /** The shortest `retryAfterMs` of this round. */
  retryMs: number
  /** Whether the key and the roster have been resolved to a specific member. */
  hasMember: boolean
}

/**
 * Chooses a peer for each call, retries failed attempts, and counts the outcomes. After an attempt with an unknown outcome, a
 * call is retried only if its method is an observer or is declared idempotent. Once any attempt has had an unknown outcome, the
 * call is never reported as not executed.
 */
export class Router {
  readonly #init: RouterInit
  readonly #ids = randomUUID()
  readonly #counted = new Map<string, CallCount>()
  #lastCounted: CallCount | undefined
  #lastId = 0
  #refusals = 0
  #rotation = 0

  constructor(init: RouterInit) {
    this.#init = init
  }

  /** Encodes the arguments, routes the call and decodes the result. Rejects with CallError. */
  call(request: RoutedRequest): Promise<Value> {
    const { class: className, version, method, to, id, timeoutMs = DEFAULT_TIMEOUT_MS, signal, onAttempt } = request
    let args: Encoded
    try {
      args = encodeArguments(request)
    } catch (error) {
      return Promise.reject(error)
    }
    this.#lastId += 1
    const callId = id ?? `${this.#ids}.${this.#lastId}`
    const call = {
      class: className,
      version,
      method,
      args,
      callId,
      timeoutMs,
      held: false,
      observersOnly: false,
      isUntargeted: false,
      needsSharedData: false,
      entry: undefined,
      signal
    }
    return this.#route(call, to, onAttempt).then(decoded)
  }

  /** Routes a call made by hosted code, whose process has already encoded the arguments. Rejects with CallError. */
  route(call: Call, to: Target, onAttempt?: RoutedRequest['onAttempt']): Promise<Encoded> {
    return this.#route({ ...call, callId: shortId(call.callId) }, to, onAttempt)
  }

  /** Returns the number of calls since startup, by class, version, method and outcome. */
  counts(): CallCount[] {
    return [...this.#counted.values()].map((one) => ({ ...one }))
  }

  /** Returns the number of attempts since startup that were refused without being executed. */
  refusals(): number {
    return this.#refusals
  }

  /**
   * Tries all candidates in rounds, with backoff between rounds. This is a single async function to keep the common case of one
   * attempt cheap.
   */
  async #route(call: Call, to: Target, onAttempt?: RoutedRequest['onAttempt']): Promise<Encoded> {
    try {
      const attempts = this.#prepare(call, to)
      for (let backoffMs = FIRST_BACKOFF_MS; ; backoffMs = Math.min(2 * backoffMs, MAX_BACKOFF_MS)) {
        if (this.#init.isRemoved?.(call.class, call.version) === true)
          throw finalError(attempts, removedError(call.class))
        const candidates = this.#ordered(attempts)
        for (let index = 0; index < candidates.length; ) {
          const timeoutMs = Math.ceil(attempts.deadline - performance.now())
          if (timeoutMs <= 0) throw expired(attempts)
          onAttempt?.(candidates[index]!.peer)
          try {
            const attempted = timeoutMs === call.timeoutMs ? call : { ...call, timeoutMs }
            const value = await this.#attempt(candidates[index]!, attempted)
            this.count(call, this.#init.isFailure?.(call, value) === true ? 'ApplicationError' : 'ok')
            return value
          } catch (error) {
            if ((await this.#afterFailure(attempts, error)) === 'next candidate') index += 1
          }
        }
        this.#checkPresence(attempts)
        await pause(attempts, backoffMs)
      }
    } catch (error) {
      this.count(call, (error as Error).name)
      throw error
    }
  }

  /** Fills in and validates a call, and creates the state for its attempts. */
  #prepare(call: Call, to: Target): Attempts {
    const { class: className, version, timeoutMs } = call
    call.entry = this.#init.entry?.(className, version)
    call.isUntargeted = to === undefined
    call.timeoutMs = Math.floor(timeoutMs)
    checkCall(call)
    checkTarget(call, to)
    const deadline = performance.now() + timeoutMs
    return {
      call,
      to,
      deadline,
      crashes: 0,
      isSamePeerRetry: false,
      unknown: undefined,
      refusal: undefined,
      retryMs: Number.POSITIVE_INFINITY,
      hasMember: false
    }
  }

  /** Decides how to continue after a failed attempt. Throws if the error is final. */
  async #afterFailure(attempts: Attempts, error: unknown): Promise<'next candidate' | 'same candidate'> {
    if (!(error instanceof CallError)) throw error
    // Do not retry here. Only the process that simulates the version can recover from this error.
    if (error.name === 'Misplaced' && attempts.call.simulates !== undefined) throw finalError(attempts, error)
    if (error.name === 'Unavailable' || error.name === 'Misplaced') {
      attempts.isSamePeerRetry = false
      attempts.refusal = error
      attempts.retryMs = Math.min(attempts.retryMs, error.retryAfterMs ?? 0)
      this.#refusals += 1
      return 'next candidate'
    }
    if (error.name !== 'OutcomeUnknown') throw finalError(attempts, error)
    attempts.unknown = error
    if (error.crash !== undefined) attempts.crashes += 1
    // A call that ran the process out of memory would do so again if it were retried, which would make other calls fail too.
    if (attempts.crashes >= MAX_CRASHES || error.crash === 'out-of-memory') throw error
    // A call id permits nothing, because generated clients send one with every call, and few services look at it.
    const declared = await this.#init.declaration?.({
      ...attempts.call,
      timeoutMs: attempts.deadline - performance.now()
    })
    if (declared?.kind !== 'observer' && declared?.idempotent !== true) throw error
    // Retry once on the same peer, because only that peer can recognise the call's id.
    attempts.isSamePeerRetry = !attempts.isSamePeerRetry
    return attempts.isSamePeerRetry ? 'same candidate' : 'next candidate'
  }

  /** Fails immediately if the class does not exist in the fleet (SPEC N13). @throws CallError */
  #checkPresence({ call, unknown }: Attempts): void {
    const absence = this.#init.absence?.(call.class, call.version)
    if (absence === undefined || unknown !== undefined) return
    throw new CallError('Unavailable', `${nameOf(call)}: ${absence}; not executed`, { retryAfterMs: ABSENT_RETRY_MS })
  }

  /** Fails immediately if the only peer that may serve the call does not host the class (SPEC N13). @throws CallError */
  #checkHost(attempts: Attempts, to: Target): void {
    if (typeof to !== 'object' || !('peer' in to)) return
    const { call, deadline } = attempts
    if (this.#init.isNonHost?.(call.class, call.version, to.peer, deadline - call.timeoutMs) !== true) return
    const named = typeof attempts.to === 'object' && 'peer' in attempts.to ? attempts.to.peer : to.peer
    const text = `${nameOf(call)}: peer ${named} does not host this service; call a peer that does; not executed`
    throw finalError(attempts, new CallError('Unavailable', text, { retryAfterMs: ABSENT_RETRY_MS }))
  }

  #attempt(candidate: Candidate, call: Call): Promise<Encoded> {
    const { self, local, attempt, calls } = this.#init
    if (candidate.peer === self && local !== undefined) return callLocally(local, self, call)
    return attempt?.(candidate, call) ?? calls.call(candidate.peer, candidate.addresses, call)
  }

  /**
   * Returns the candidates, best first. Peers that serve the version come first. Ties are broken by the key's hash if there is
   * a key, and otherwise by proximity and load.
   */
  #ordered(attempts: Attempts): Candidate[] {
    const { call } = attempts
    const { self, reachable, calls } = this.#init
    const to = this.#destination(attempts)
    if (to === null) return []
    const found = this.#findCandidates(call, to)
    const key = typeof to === 'object' && 'group' in to ? to.key : undefined
    const rotation = this.#rotation++
    if (!found.some((one) => isServing(one, call.version))) {
      this.#checkPresence(attempts)
      this.#checkHost(attempts, to)
    }
    if (found.length === 1) return found
    if (found.length === 0) {
      const what = typeof to !== 'object' ? 'peer' : 'group' in to ? `member of group ${to.group}` : `peer ${to.peer}`
      const isUnknownName = typeof to === 'object' && 'peer' in to && !LIKE_AN_ID.test(to.peer)
      const fix = isUnknownName ? '; use the full id of a peer, or a name that "upstart status" shows' : ''
      attempts.refusal = new CallError('Unavailable', `${nameOf(call)}: no known ${what} hosts this service${fix}`)
    }
    const ranked = found.map((candidate, index) => {
      const { peer, serving } = candidate
      const distance = peer === self ? 0 : reachable(peer) ? 1 : 2
      const rank = [serving ? (isServing(candidate, call.version) ? 0 : 1) : 2]
      if (key === undefined) rank.push(distance, calls.inFlight(peer), (index + rotation) % found.length)
      else rank.push(-scoreOf(key, peer))
      return { candidate, rank }
    })
    ranked.sort((one, other) => compare(one.rank, other.rank))
    return ranked.map(({ candidate }) => candidate)
  }

  /** Only a host is sure to have the bundle that says whether the hosts share their data, so the callee decides (SPEC N29). */
  #findCandidates(call: Call, to: Target): Candidate[] {
    const own = to === undefined ? this.#init.ownCandidates?.(call.class, call.version) : undefined
    const found = own ?? this.#init.candidates(call.class, call.version, to)
    call.needsSharedData = to === undefined && own === undefined && found.length > 1
    return found
  }

  /** Returns the peer that has a name, or null if several peers have it. Names are not unique, so none of them is preferred. */
  #findNamed(attempts: Attempts, name: string): Target | null {
    const [peer = name, ...others] = this.#init.peersNamed?.(name) ?? []
    if (others.length === 0) return { peer }
    const problem = `several peers are named ${name}; use the id of one of them: ${[peer, ...others].join(', ')}`
    attempts.refusal = new CallError('Unavailable', `${nameOf(attempts.call)}: ${problem}`)
    return null
  }

  /** Returns the target, resolving a name, or a key and a roster, to a single peer. Returns null if that is not possible. */
  #destination(attempts: Attempts): Target | null {
    const { to, call } = attempts
    if (typeof to === 'object' && 'peer' in to && !LIKE_AN_ID.test(to.peer)) return this.#findNamed(attempts, to.peer)
    if (!isPinned(to)) return to
    const { group, key, roster } = to
    const known = this.#init.roster(group, roster)
    attempts.hasMember = known?.disputed === false
    if (known?.disputed === false) return { peer: memberOf(key, known.members) }
    const publish = step('publish it', upstart`roster --group ${group} --number ${roster}`)
    const reason =
      known === undefined
        ? `is not known here; ${formatOption(option('repair', "if the fleet's history does not list the roster", publish))}`
        : 'is disputed because two signed commands list different members for it; use another roster'
    attempts.refusal = new CallError('Unavailable', `${nameOf(call)}: roster ${roster} of group ${group} ${reason}`)
    return null
  }

  /** Counts a call. This is also used for calls that bypass the router. */
  count({ class: className, version, method }: Pick<Call, 'class' | 'version' | 'method'>, outcome: string): void {
    const last = this.#lastCounted
    if (last?.class === className && last.version === version && last.method === method && last.outcome === outcome) {
      last.count += 1
      return
    }
    const key = [className, version, method, outcome].join('\n')
    const known = this.#counted.get(key)
    this.#lastCounted = known
    if (known !== undefined) known.count += 1
    else if (this.#counted.size < MAX_COUNTED || method === '…')
      this.#counted.set(key, { class: className, version, method, outcome, count: 1 })
    else this.count({ class: '…', version: 0, method: '…' }, outcome)
  }
}

const isServing = ({ serving, serves: [lowest, highest] }: Candidate, version: number): boolean =>
  serving && lowest <= version && version <= highest

const decoded = ({ value }: Encoded): Value => value

type PinnedTarget = Required<GroupTarget>

const isPinned = (to: Target): to is PinnedTarget => typeof to === 'object' && 'group' in to && to.roster !== undefined

function checkTarget(call: Call, to: Target): void {
  if (!isPinned(to)) return
  const fault = !isWithin(to.roster, 1, Number.MAX_SAFE_INTEGER)
    ? 'the roster number must be a positive integer'
    : to.key === undefined
      ? 'a roster was given without a key to select one of its members'
      : undefined
  if (fault !== undefined)
    throw new CallError('ApplicationError', `${nameOf(call)}: ${fault}; not sent`, { executed: 'no' })
}

/**
 * Computes the score for rendezvous hashing. Every caller in every release must choose the same member, because only that
 * member stores the key's data.
 */
const scoreOf = (key: string, peer: string): number => hash53(`${key}\n${peer}`)

/** Returns the member with the highest score for a key. In a tie, the lower peer id wins, so the order of the roster does not matter. */
export function memberOf(key: string, members: readonly string[]): string {
  const scored = members.map((peer) => ({ peer, score: scoreOf(key, peer) }))
  return scored.reduce((best, one) =>
    one.score > best.score || (one.score === best.score && one.peer < best.peer) ? one : best
  ).peer
}

/** Waits between two rounds. Throws if there is no time for another round or the caller cancels. */
async function pause(attempts: Attempts, backoffMs: number): Promise<void> {
  const { call, deadline, unknown, retryMs } = attempts
  const hintMs = Number.isFinite(retryMs) ? retryMs : 0
  const pauseMs = Math.max(backoffMs, hintMs) * (0.75 + Math.random() / 2)
  if (deadline - performance.now() - pauseMs < MIN_ATTEMPT_MS) throw expired(attempts)
  attempts.retryMs = Number.POSITIVE_INFINITY
  try {
    await delay(pauseMs, undefined, { signal: call.signal })
  } catch {
    throw unknown ?? notExecuted('Cancelled', `${nameOf(call)}: cancelled by its caller; not executed`)
  }
  // On a busy machine, the pause may have taken longer than requested.
  if (deadline - performance.now() < MIN_ATTEMPT_MS) throw expired(attempts)
}

/**
 * Hashes an id if it is too long, which can happen because the ids of nested calls grow with the nesting depth. The hash is
 * deterministic, so a retry gets the same id.
 */
const shortId = (id: string): string =>
  id.length <= MAX_CALL_ID_LENGTH ? id : createHash('sha256').update(id).digest('hex')

/** Returns the error for a call that has no time left for another attempt. */
function expired({ call, to, unknown, refusal, hasMember }: Attempts): CallError {
  if (unknown !== undefined) return unknown
  const { timeoutMs } = call
  if (refusal === undefined)
    return notExecuted('DeadlineExceeded', `${nameOf(call)}: timed out after ${exactDuration(timeoutMs)}; not executed`)
  const { message, retryAfterMs } = refusal
  const options = { cause: refusal, ...(retryAfterMs === undefined ? {} : { retryAfterMs }) }
  const pinned =
    hasMember && isPinned(to)
      ? `; roster ${to.roster} of group ${to.group} assigns this key only to that member; start the member, or move its data and use a newer roster`
      : ''
  return new CallError('Unavailable', `${message} (tried for ${exactDuration(timeoutMs)})${pinned}`, options)
}

/** Combines a call's final error with the results of earlier attempts. */
function finalError({ unknown, refusal }: Attempts, error: CallError): CallError {
  if (unknown !== undefined) {
    const later = `a later attempt: ${error.name}: ${error.message}`
    const text = `${unknown.message} (${later}); the call may have been executed`
    return new CallError('OutcomeUnknown', text, { crash: unknown.crash, cause: error })
  }
  if (error.name !== 'DeadlineExceeded' || refusal === undefined) return error
  const outcome = error.executed === 'no' ? 'neither attempt was executed' : 'the last attempt may have been executed'
  const text = `${error.message} (an earlier attempt: ${refusal.message}); ${outcome}`
  return new CallError('DeadlineExceeded', text, { executed: error.executed, cause: error })
}

function compare(one: number[], other: number[]): number {
  for (const [index, value] of one.entries()) if (value !== other[index]) return value - other[index]!
  return 0
}

/** Calls an object on this peer directly. Deadlines, cancellation and errors work as they do for a remote call. */
export async function callLocally(local: NonNullable<RouterInit['local']>, self: string, call: Call): Promise<Encoded> {
  const { timeoutMs, signal } = call
  const what = `${nameOf(call)} on this peer`
  const controller = new AbortController()
  const { promise: ended, reject } = Promise.withResolvers<never>()
  const end = (error: CallError): void => {
    controller.abort(error)
    reject(error)
  }
  const expire = (): void =>
    end(new CallError('DeadlineExceeded', `${what}: no response within ${exactDuration(Math.round(timeoutMs))}`))
  const cancel = (): void => end(new CallError('Cancelled', `${what}: cancelled by its caller`))
  const timer = setTimeout(expire, timeoutMs)
  signal?.addEventListener('abort', cancel, { once: true })
  try {
    if (signal?.aborted) throw notExecuted('Cancelled', `${what}: cancelled by its caller; not executed`)
    return await Promise.race([local({ ...call, from: self, signal: controller.signal }), ended])
  } catch (error) {
    if (error instanceof CallError) throw error
    throw new CallError('ApplicationError', `${what}: ${(error as Error).message}`, { cause: error })
  } finally {
    clearTimeout(timer)
    signal?.removeEventListener('abort', cancel)
  }
}

/** A version of a class. Its number is the number of the upgrade that introduced it. */
export interface KnownClass {
  name: string
  version: number
  /** The name of the object, which stays the same even if the class is renamed. */
  object: string
}

/** Builds the message for an unknown class or version, listing the classes or versions that are known. */
export function unknownClass(className: string, version: number, known: readonly KnownClass[]): string {
  if (known.length === 0) return `no upgrade is known here, so there is no service ${className} yet`
  const named = known.filter(({ name }) => name === className)
  if (named.length === 0) {
    const names = [...new Set(known.map(({ name }) => name))]
    return `there is no service ${className}; services known here: ${names.join(', ')}${didYouMean(className, names)}`
  }
  const versions = known.filter(({ object }) => named.some((one) => one.object === object))
  const listed = versions.map((one) => `${one.name} ${one.version}`).join(', ')
  return `service ${className} has no version ${version}; known here: ${listed}`
}

/**
 * Returns the message of `unknownClass` if this version of the class can never exist. Returns undefined if the version exists,
 * or if a future upgrade could introduce it.
 */
export function absence(className: string, version: number, known: readonly KnownClass[]): string | undefined {
  if (known.every((one) => one.version < version)) return undefined
  if (known.some((one) => one.name === className && one.version === version)) return undefined
  return unknownClass(className, version, known)
}

export const removedError = (className: string): CallError =>
  new CallError('Retired', `the service ${className} has been removed; not executed`)

export const takenOffError = (className: string): CallError =>
  new CallError('Unavailable', `this peer no longer hosts ${className}; not executed`)
