/**
 * The representation of a call in transit (SPEC N21). The caller's router creates it, and the client, the server, the callee's
 * daemon and its host all pass on the same object. Only the calling program and the object's process decode the arguments.
 */
import { CallError, nameOf, notExecuted } from '../../../src/errors.ts'
import { MAX_VERSION, nameSchema } from '../../../src/names.ts'
import { exactDuration } from '../../../src/schedule/duration.ts'
import type { CallSource, CallTarget, Value } from '../../../src/versions/author-api.ts'
import { isPosition } from '../../../src/versions/call-order.ts'
import { findInexact, InexactValue, TOO_LARGE } from '../../../src/versions/exact-values.ts'
import { Encoded } from './encoded-value.ts'

/** Which peers may serve a call. Without a target, the call stays with its data (SPEC N29). */
export type Target = CallTarget['to']

export interface Call {
  /** The class that the caller's code was written for, and its version. */
  class: string
  version: number
  method: string
  args: Encoded
  /** The ID of the call. It stays the same across retries and is visible to the object. */
  callId: string
  /** The time remaining until the deadline, in milliseconds. */
  timeoutMs: number
  /** Whether the calling code holds an object's lock. If so, only concurrent methods may run, and other methods fail with WouldBlock. */
  held: boolean
  /** Whether the calling code's upgrade is uncommitted. If so, only observers may run, and other methods fail with NotCommitted. */
  observersOnly: boolean
  /**
   * The first 16 hex digits of the hash of the upgrade log entry that introduced the version. It distinguishes versions with
   * the same number on different branches.
   */
  entry?: string | undefined
  /**
   * The object's name. It is set if the caller can run the object's simulation objects locally. In that case, a callee that
   * does not serve the requested version responds with `Misplaced` and lists the versions that it does serve.
   */
  object?: string | undefined
  /** The object whose code is making the call (SPEC A8). */
  by?: string | undefined
  /** It is set unless `by` tells whether a class or a program has made the call. Only `gateway` is sent to other peers. */
  via?: 'gateway' | undefined
  /** The simulated version, if the call is made by a simulation object on the caller's node (SPEC G5). */
  simulates?: number | undefined
  /** The place of a nested call in the order of calls (SPEC V19). It is not accepted from clients. */
  position?: string | undefined
  /**
   * Whether a rehearsal has caused the call (SPEC Q48). Its code may never be installed, so the call is neither counted for the
   * guards nor sampled. The mark is not accepted from clients.
   */
  isFromRehearsal?: boolean | undefined
  /** Whether the call has no target (SPEC N29). It is not sent to other peers. */
  isUntargeted?: boolean | undefined
  /** Whether the caller has picked one of several hosts by itself. The callee refuses the call if they have separate data. */
  needsSharedData?: boolean | undefined
  /** Aborted when the caller cancels. On the callee's side it is also aborted at the deadline and when the connection closes. */
  signal?: AbortSignal | undefined
}

/** The fields that say on whose behalf a call is made. They are never taken from a user's request. */
export type CallMarks = Partial<Pick<Call, 'held' | 'observersOnly' | 'isFromRehearsal' | 'position' | 'via'>>

/** Returns whose call the sender claims to pass on (SPEC V23). */
export const viaOf = ({ via, by }: Pick<Call, 'via' | 'by'>): CallSource['via'] =>
  via ?? (by === undefined ? 'program' : 'class')

/** The part of AbortSignal that calls use. */
export interface CallSignal {
  readonly aborted: boolean
  readonly reason: unknown
  /** Whether the signal is also aborted at the call's deadline, so that listeners need no timer of their own. */
  readonly includesDeadline?: boolean
  addEventListener(type: 'abort', listener: () => void, options?: { once?: boolean }): void
  removeEventListener(type: 'abort', listener: () => void): void
}

/** A call as the callee receives it. */
export interface ReceivedCall extends Omit<Call, 'signal'> {
  /** The calling peer or client. `ticket` is the ticket that it presented. */
  from: string
  ticket?: string | undefined
  signal: CallSignal
  wait?: CallWait | undefined
  /** Names the caller in the log of a failed call. */
  caller?: string | undefined
  source?: CallSource | undefined
}

/** Follows whether a call has waited for a change in its object's process (SPEC N32). All copies of a call share it. */
export interface CallWait {
  /** False if the caller has too many waiting calls. */
  readonly isAllowed: boolean
  hasBegun: boolean
  onBegin?(): void
}

/** The maximum size of a call's arguments or result. */
export const MAX_PAYLOAD_BYTES = 8 * 1024 * 1024
const MAX_ARGUMENTS = 256
export const MAX_CALL_ID_LENGTH = 200
export const MAX_TIMEOUT_MS = 86_400_000
const ENTRY = /^[0-9a-f]{16}$/

/** Encodes the arguments. @throws CallError `PayloadTooLarge`, or `ApplicationError` if they are not plain values */
export function encodeArguments(
  call: Pick<Call, 'class' | 'method' | 'version'> & { args: readonly Value[] }
): Encoded {
  // Reject an oversized argument before encoding it. Encoding 64 MiB would delay all other calls in this process.
  for (const one of call.args) {
    const size = one instanceof Uint8Array ? one.byteLength : typeof one === 'string' ? one.length : 0
    if (size > MAX_PAYLOAD_BYTES)
      throw notExecuted(
        'PayloadTooLarge',
        `arguments of ${nameOf(call)}: ${size} bytes; at most ${MAX_PAYLOAD_BYTES} can be sent in one call`
      )
  }
  const found = findInexact(call.args)
  if (found !== undefined) {
    const { message } = new InexactValue('Malformed', `arguments of ${nameOf(call)}`, found)
    throw new CallError(found.what === TOO_LARGE ? 'PayloadTooLarge' : 'ApplicationError', message, { executed: 'no' })
  }
  try {
    return Encoded.of(call.args)
  } catch (error) {
    const { message } = error as Error
    throw new CallError('ApplicationError', `arguments of ${nameOf(call)}: ${message}`, {
      cause: error,
      executed: 'no'
    })
  }
}

/**
 * Throws CallError `ApplicationError` if the callee would reject the call as malformed. A malformed call makes the callee close
 * the stream, which fails all other calls on that stream.
 */
export function checkCall(call: Call): void {
  const fault = faultIn(call)
  if (fault !== undefined)
    throw new CallError('ApplicationError', `${call.class}.${call.method}: ${fault}; the call was not sent`, {
      executed: 'no'
    })
}

/** Validates a call whose fields may have any type. Returns a description of the first problem, or undefined if the call is valid. */
export function faultIn(call: Call): string | undefined {
  if (!isName(call.class)) return 'its class is not a valid name'
  if (!isWithin(call.version, 1, MAX_VERSION)) return 'its version is not valid'
  if (!isName(call.method)) return 'its method is not a valid name'
  if (typeof call.callId !== 'string' || !isWithin(call.callId.length, 1, MAX_CALL_ID_LENGTH))
    return `its ID is not a string of 1 to ${MAX_CALL_ID_LENGTH} characters`
  if (!isWithin(call.timeoutMs, 0, MAX_TIMEOUT_MS))
    return `its timeout is not between 0 and ${exactDuration(MAX_TIMEOUT_MS)}`
  if (call.entry !== undefined && !(typeof call.entry === 'string' && ENTRY.test(call.entry)))
    return 'its entry is not a hash'
  if (call.object !== undefined && !isName(call.object)) return 'its object is not a valid name'
  if (call.by !== undefined && !isName(call.by)) return 'the name of the calling object is not valid'
  if (call.simulates !== undefined && !isWithin(call.simulates, 1, MAX_VERSION))
    return 'the version that it simulates is not valid'
  if (call.position !== undefined && !isPosition(call.position)) return 'its position is not valid'
  if (!isWithin(call.args.items, 0, MAX_ARGUMENTS))
    return `it has more than ${MAX_ARGUMENTS} arguments, or its arguments are not an array`
  return undefined
}

/** A cache of names that have passed validation. A program typically calls a few classes and methods many times. */
const names = new Set<string>()
const MAX_NAMES = 1000

function isName(value: unknown): boolean {
  if (typeof value !== 'string') return false
  if (names.has(value)) return true
  if (!nameSchema.safeParse(value).success) return false
  if (names.size >= MAX_NAMES) names.clear()
  names.add(value)
  return true
}

export const isWithin = (value: unknown, least: number, most: number): boolean =>
  Number.isInteger(value) && (value as number) >= least && (value as number) <= most
