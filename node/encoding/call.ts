/**
 * A call on its way (SPEC N21). The caller's router makes it, and every layer passes on the same object: client, server, the
 * callee's daemon, its host. Only the program that calls and the process of the object decode its arguments.
 */
import { CallError } from '../../src/errors.ts'
import { MAX_VERSION, nameSchema } from '../../src/names.ts'
import { exactDuration } from '../../src/schedule/duration.ts'
import type { CallTarget, Value } from '../../src/versions/author-api.ts'
import { findInexact, HALF_SURROGATE, InexactValue, needsCare } from '../../src/versions/exact-values.ts'
import { Encoded } from './encoded-value.ts'

/** Which peers may serve a call. */
export type Target = NonNullable<CallTarget['to']>

export interface Call {
  /** The class that the caller's code was written for, and its version. */
  class: string
  version: number
  method: string
  args: Encoded
  /** Stable over retries, visible to the object. */
  callId: string
  /** Milliseconds left. */
  timeoutMs: number
  /** The calling code holds an object: only a concurrent method may run (else WouldBlock). */
  held: boolean
  /** The upgrade of the calling code is not committed: only observers may run (else NotCommitted). */
  observersOnly: boolean
  /** First 16 hex digits of the entry that brought the version: versions of two branches with equal numbers are not confused. */
  entry?: string | undefined
  /**
   * The object, where the caller can run its SOs itself. A callee that does not serve the version answers `Misplaced` with the
   * versions that it serves (SPEC G6).
   */
  object?: string | undefined
  /** The object whose code calls (SPEC A8). */
  by?: string | undefined
  /** The version that an SO on the caller's node simulates with this call (SPEC G5). */
  simulates?: number | undefined
  /** Aborted when the caller cancels, at the callee also at the deadline and when the connection ends. */
  signal?: AbortSignal | undefined
}

/** The part of AbortSignal that calls use. */
export interface CallSignal {
  readonly aborted: boolean
  readonly reason: unknown
  /** It is aborted at the deadline of its call, too, so that others need no timer of their own. */
  readonly includesDeadline?: boolean
  addEventListener(type: 'abort', listener: () => void, options?: { once?: boolean }): void
  removeEventListener(type: 'abort', listener: () => void): void
}

/** A call at its callee. */
export interface ReceivedCall extends Omit<Call, 'signal'> {
  /** The peer or client that calls, and the ticket that it sent. */
  from: string
  ticket?: string | undefined
  signal: CallSignal
}

/** Arguments or a result have at most this size. */
export const MAX_PAYLOAD_BYTES = 8 * 1024 * 1024
const MAX_ARGUMENTS = 256
export const MAX_CALL_ID_LENGTH = 200
export const MAX_TIMEOUT_MS = 86_400_000
const ENTRY = /^[0-9a-f]{16}$/

export const nameOf = ({ class: className, method, version }: Pick<Call, 'class' | 'method' | 'version'>): string =>
  `${className}.${method}@${version}`

/** Throws CallError `PayloadTooLarge`, or `ApplicationError` for arguments that are no plain values. */
export function encodeArguments(
  call: Pick<Call, 'class' | 'method' | 'version'> & { args: readonly Value[] }
): Encoded {
  // Too large an argument is refused before it is copied: encoding 64 MiB would delay all other calls here.
  for (const one of call.args) {
    const size = one instanceof Uint8Array ? one.byteLength : typeof one === 'string' ? one.length : 0
    if (size > MAX_PAYLOAD_BYTES)
      throw new CallError(
        'PayloadTooLarge',
        `arguments of ${nameOf(call)}: ${size} bytes; at most ${MAX_PAYLOAD_BYTES} can be sent in one call`
      )
  }
  // Programs of earlier releases pass instances of classes, whose fields are sent. A string would be damaged.
  const found = needsCare(call.args) ? findInexact(call.args) : undefined
  if (found?.what === HALF_SURROGATE)
    throw new CallError(
      'ApplicationError',
      new InexactValue('Malformed', `arguments of ${nameOf(call)}`, found).message
    )
  try {
    return Encoded.of(call.args)
  } catch (error) {
    const { message } = error as Error
    throw new CallError('ApplicationError', `arguments of ${nameOf(call)}: ${message}`, { cause: error })
  }
}

/**
 * Throws CallError `ApplicationError` for a call that the callee would refuse as malformed. There it would end the wire, and all
 * other calls on it.
 */
export function checkCall(call: Call): void {
  const fault = faultIn(call)
  if (fault !== undefined) throw new CallError('ApplicationError', `${call.class}.${call.method}: ${fault}; not sent`)
}

/** What is wrong with a call whose fields may have any type; undefined if nothing is. */
export function faultIn(call: Call): string | undefined {
  if (!isName(call.class)) return 'its class is not a valid name'
  if (!isWithin(call.version, 1, MAX_VERSION)) return 'its version is not valid'
  if (!isName(call.method)) return 'its method is not a valid name'
  if (typeof call.callId !== 'string' || !isWithin(call.callId.length, 1, MAX_CALL_ID_LENGTH))
    return `its id is not a text of 1 to ${MAX_CALL_ID_LENGTH} characters`
  if (!isWithin(call.timeoutMs, 0, MAX_TIMEOUT_MS))
    return `its time-out is not within 0 and ${exactDuration(MAX_TIMEOUT_MS)}`
  if (call.entry !== undefined && !(typeof call.entry === 'string' && ENTRY.test(call.entry)))
    return 'its entry is not a hash'
  if (call.object !== undefined && !isName(call.object)) return 'its object is not a valid name'
  if (call.by !== undefined && !isName(call.by)) return 'the calling object is not a valid name'
  if (call.simulates !== undefined && !isWithin(call.simulates, 1, MAX_VERSION))
    return 'the version that it simulates is not valid'
  if (!isWithin(call.args.items, 0, MAX_ARGUMENTS))
    return `it has more than ${MAX_ARGUMENTS} arguments, or no list of them`
  return undefined
}

/** Names that were found valid: a program calls few classes and methods, many times. */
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
