/**
 * Decides where each attempt of a call goes, and what follows a failure (SPEC N13, N14, N27, N29). The target may be one peer, any
 * peer that hosts the class, or a member of a group. The daemon, the client and the simulator carry out these decisions.
 */

import { CallError, nameOf, notExecuted } from '../../errors.ts'
import { formatOption, option, step, upstart } from '../../remedy.ts'
import { exactDuration } from '../../schedule/duration.ts'
import type { MethodDeclaration } from '../../upgrade/manifest.ts'
import type { CallTarget, GroupTarget } from '../../versions/author-api.ts'
import { type Connectivity, memberOf, orderCandidates } from './candidate-order.ts'
import { type Candidate, type Directory, isServing, removedError } from './directory.ts'

type Target = CallTarget['to']

export interface RouteCaller extends Connectivity {
  directory: Directory
  /** Returns the monotonic time in milliseconds. */
  now(): number
  /** Returns a random number between 0 and 1. */
  random(): number
}

/** The fields of a call that routing reads or sets. */
export interface RoutedCall {
  class: string
  version: number
  method: string
  timeoutMs: number
  simulates?: number | undefined
  needsSharedData?: boolean | undefined
}

export type RouteStep = { kind: 'attempt'; candidate: Candidate; timeoutMs: number } | { kind: 'pause'; ms: number }

/** No name of a peer begins like this (`peerNameSchema`). */
const LIKE_AN_ID = /^[A-Za-z0-9]{40}/
const FIRST_BACKOFF_MS = 50
const MAX_BACKOFF_MS = 1_000
/** The suggested retry delay for a class that does not exist in the fleet. */
const ABSENT_RETRY_MS = 5_000
/** A call is not retried if less time than this remains, because the retry would probably time out with an unknown outcome. */
const MIN_ATTEMPT_MS = 50
/**
 * The maximum number of times that the object's process may crash during one call. The first crash may have been caused by
 * another call, so the call is retried once, but not after a second crash.
 */
const MAX_CRASHES = 2

/**
 * The way of one call. It tries all candidates in rounds, with backoff between the rounds, until the deadline. After an attempt with
 * an unknown outcome, the call is retried only if its method is an observer or is declared idempotent. Once any attempt has had an
 * unknown outcome, the call is never reported as not executed. A method throws the call's final error if the call is over.
 */
export class Route {
  readonly #caller: RouteCaller
  readonly #call: RoutedCall
  readonly #to: Target
  readonly #deadline: number
  /** The candidates of the current round, best first. It is undefined between two rounds. */
  #candidates: readonly Candidate[] | undefined
  #index = 0
  /** The backoff before the current round, which is 0 for the first round. */
  #backoffMs = 0
  /** How many times the object's process has crashed during the call. */
  #crashes = 0
  /** Whether the current attempt is a retry on the same peer as the previous attempt. */
  #isSamePeerRetry = false
  /** The error of the last attempt that may have been executed. Once it is set, no later failure can make the outcome known. */
  #unknown: CallError | undefined
  /** Why the last attempt was not executed. */
  #refusal: CallError | undefined
  /** The shortest `retryAfterMs` of this round. */
  #retryMs: number | undefined
  /** Whether the key and the roster have been resolved to a specific member. */
  #hasMember = false

  constructor(caller: RouteCaller, call: RoutedCall, to: Target) {
    checkTarget(call, to)
    this.#caller = caller
    this.#call = call
    this.#to = to
    this.#deadline = caller.now() + call.timeoutMs
  }

  get leftMs(): number {
    return this.#deadline - this.#caller.now()
  }

  /** Returns what to do first, after a failed attempt, or after a pause. */
  next(): RouteStep {
    this.#candidates ??= this.#beginRound()
    const candidate = this.#candidates[this.#index]
    if (candidate === undefined) return { kind: 'pause', ms: this.#endRound() }
    const timeoutMs = Math.ceil(this.leftMs)
    if (timeoutMs <= 0) throw this.#expired()
    return { kind: 'attempt', candidate, timeoutMs }
  }

  /** Takes the error of an attempt. If its outcome is unknown, `onDeclaration` must decide before the next step. */
  onFailure(error: CallError): 'refused' | 'unknown' {
    // Do not retry here. Only the process that simulates the version can recover from this error.
    if (error.name === 'Misplaced' && this.#call.simulates !== undefined) throw this.#finalError(error)
    if (error.name === 'Unavailable' || error.name === 'Misplaced') {
      this.#isSamePeerRetry = false
      this.#refusal = error
      this.#retryMs = Math.min(this.#retryMs ?? Number.POSITIVE_INFINITY, error.retryAfterMs ?? 0)
      this.#index += 1
      return 'refused'
    }
    if (error.name !== 'OutcomeUnknown') throw this.#finalError(error)
    this.#unknown = error
    if (error.crash !== undefined) this.#crashes += 1
    // A call that ran the process out of memory would do so again if it were retried, which would make other calls fail too.
    if (this.#crashes >= MAX_CRASHES || error.crash === 'out-of-memory') throw error
    return 'unknown'
  }

  /** @param declared how the method is declared, or undefined if the caller cannot find that out */
  onDeclaration(declared: Pick<MethodDeclaration, 'kind' | 'idempotent'> | undefined): void {
    // A call id permits nothing, because generated clients send one with every call, and few services look at it.
    if (declared?.kind !== 'observer' && declared?.idempotent !== true) throw this.#unknown
    // Retry once on the same peer, because only that peer can recognise the call's id.
    this.#isSamePeerRetry = !this.#isSamePeerRetry
    if (!this.#isSamePeerRetry) this.#index += 1
  }

  /** Returns the error of a call that its caller cancels during a pause. */
  cancel(): CallError {
    return this.#unknown ?? notExecuted('Cancelled', `${nameOf(this.#call)}: cancelled by its caller; not executed`)
  }

  /** Returns the error of a call whose peer or client has closed. */
  abandon(): CallError {
    return (
      this.#unknown ?? new CallError('Unavailable', `${nameOf(this.#call)}: the calling side has stopped; not executed`)
    )
  }

  #beginRound(): Candidate[] {
    const call = this.#call
    // On a busy machine, the pause may have taken longer than requested.
    if (this.#backoffMs > 0 && this.leftMs < MIN_ATTEMPT_MS) throw this.#expired()
    if (this.#caller.directory.isRemoved?.(call.class, call.version) === true)
      throw this.#finalError(removedError(call.class))
    const to = this.#destination()
    if (to === null) return []
    const found = this.#findCandidates(to)
    if (!found.some((one) => isServing(one, call.version))) {
      this.#checkPresence()
      this.#checkHost(to)
    }
    if (found.length === 0) this.#refusal = noHostError(call, to)
    const key = typeof to === 'object' && 'group' in to ? to.key : undefined
    return orderCandidates(found, call.version, key, this.#caller)
  }

  /** Returns the length of the pause before the next round. */
  #endRound(): number {
    this.#checkPresence()
    this.#backoffMs = Math.min(Math.max(2 * this.#backoffMs, FIRST_BACKOFF_MS), MAX_BACKOFF_MS)
    const pauseMs = Math.max(this.#backoffMs, this.#retryMs ?? 0) * (0.75 + this.#caller.random() / 2)
    if (this.leftMs - pauseMs < MIN_ATTEMPT_MS) throw this.#expired()
    this.#candidates = undefined
    this.#index = 0
    this.#retryMs = undefined
    return pauseMs
  }

  /** Only a host is sure to have the bundle that says whether the hosts share their data, so the callee decides (SPEC N29). */
  #findCandidates(to: Target): Candidate[] {
    const call = this.#call
    const { directory } = this.#caller
    const own = to === undefined ? directory.ownCandidates?.(call.class, call.version) : undefined
    const found = own ?? directory.candidates(call.class, call.version, to)
    call.needsSharedData = to === undefined && own === undefined && found.length > 1
    return found
  }

  /** Returns the target, resolving a name, or a key and a roster, to a single peer. Returns null if that is not possible. */
  #destination(): Target | null {
    const to = this.#to
    if (isOnePeer(to) && !LIKE_AN_ID.test(to.peer)) return this.#findNamed(to.peer)
    if (!isPinned(to)) return to
    const { group, key, roster } = to
    const known = this.#caller.directory.roster(group, roster)
    this.#hasMember = known?.disputed === false
    if (known?.disputed === false) return { peer: memberOf(key, known.members) }
    const publish = step('publish it', upstart`roster --group ${group} --number ${roster}`)
    const reason =
      known === undefined
        ? `is not known here; ${formatOption(option('repair', "if the fleet's history does not list the roster", publish))}`
        : 'is disputed because two signed commands list different members for it; use another roster'
    this.#refusal = new CallError('Unavailable', `${nameOf(this.#call)}: roster ${roster} of group ${group} ${reason}`)
    return null
  }

  /** Returns the peer that has a name, or null if several peers have it. Names are not unique, so none of them is preferred. */
  #findNamed(name: string): Target | null {
    const [peer = name, ...others] = this.#caller.directory.peersNamed?.(name) ?? []
    if (others.length === 0) return { peer }
    const problem = `several peers are named ${name}; use the id of one of them: ${[peer, ...others].join(', ')}`
    this.#refusal = new CallError('Unavailable', `${nameOf(this.#call)}: ${problem}`)
    return null
  }

  /** Fails immediately if the class does not exist in the fleet (SPEC N13). */
  #checkPresence(): void {
    const call = this.#call
    const absence = this.#caller.directory.absence?.(call.class, call.version)
    if (absence === undefined || this.#unknown !== undefined) return
    throw new CallError('Unavailable', `${nameOf(call)}: ${absence}; not executed`, { retryAfterMs: ABSENT_RETRY_MS })
  }

  /** Fails immediately if the only peer that may serve the call does not host the class (SPEC N13). */
  #checkHost(to: Target): void {
    if (!isOnePeer(to)) return
    const call = this.#call
    const begunAt = this.#deadline - call.timeoutMs
    if (this.#caller.directory.isNonHost?.(call.class, call.version, to.peer, begunAt) !== true) return
    const named = isOnePeer(this.#to) ? this.#to.peer : to.peer
    const text = `${nameOf(call)}: peer ${named} does not host this service; call a peer that does; not executed`
    throw this.#finalError(new CallError('Unavailable', text, { retryAfterMs: ABSENT_RETRY_MS }))
  }

  /** Returns the error for a call that has no time left for another attempt. */
  #expired(): CallError {
    if (this.#unknown !== undefined) return this.#unknown
    const to = this.#to
    const refusal = this.#refusal
    const timeout = exactDuration(this.#call.timeoutMs)
    if (refusal === undefined)
      return notExecuted('DeadlineExceeded', `${nameOf(this.#call)}: timed out after ${timeout}; not executed`)
    const { message, retryAfterMs } = refusal
    const options = { cause: refusal, ...(retryAfterMs === undefined ? {} : { retryAfterMs }) }
    const pinned =
      this.#hasMember && isPinned(to)
        ? `; roster ${to.roster} of group ${to.group} assigns this key only to that member; start the member, or move its data and use a newer roster`
        : ''
    return new CallError('Unavailable', `${message} (tried for ${timeout})${pinned}`, options)
  }

  /** Combines a call's final error with the results of earlier attempts. */
  #finalError(error: CallError): CallError {
    const unknown = this.#unknown
    if (unknown !== undefined) {
      const later = `a later attempt: ${error.name}: ${error.message}`
      const text = `${unknown.message} (${later}); the call may have been executed`
      return new CallError('OutcomeUnknown', text, { crash: unknown.crash, cause: error })
    }
    if (error.name !== 'DeadlineExceeded' || this.#refusal === undefined) return error
    const outcome = error.executed === 'no' ? 'neither attempt was executed' : 'the last attempt may have been executed'
    const text = `${error.message} (an earlier attempt: ${this.#refusal.message}); ${outcome}`
    return new CallError('DeadlineExceeded', text, { executed: error.executed, cause: error })
  }
}

const isOnePeer = (to: Target): to is { peer: string } => typeof to === 'object' && 'peer' in to

const isPinned = (to: Target): to is Required<GroupTarget> =>
  typeof to === 'object' && 'group' in to && to.roster !== undefined

function checkTarget(call: RoutedCall, to: Target): void {
  if (typeof to !== 'object') return
  const refuse = (fault: string): CallError => notExecuted('ApplicationError', `${nameOf(call)}: ${fault}; not sent`)
  if (isOnePeer(to) && typeof to.peer !== 'string') throw refuse('the peer must be given by its id or its name')
  if (!isOnePeer(to) && !('group' in to)) throw refuse("the target must be { peer }, { group } or 'any'")
  if (!isPinned(to)) return
  if (!Number.isSafeInteger(to.roster) || to.roster < 1) throw refuse('the roster number must be a positive integer')
  if (to.key === undefined) throw refuse('a roster was given without a key to select one of its members')
}

function noHostError(call: RoutedCall, to: Target): CallError {
  const what = typeof to !== 'object' ? 'peer' : 'group' in to ? `member of group ${to.group}` : `peer ${to.peer}`
  const isUnknownName = isOnePeer(to) && !LIKE_AN_ID.test(to.peer)
  const fix = isUnknownName ? '; use the full id of a peer, or a name that "upstart status" shows' : ''
  return new CallError('Unavailable', `${nameOf(call)}: no known ${what} hosts this service${fix}`)
}
