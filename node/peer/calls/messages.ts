/**
 * Encodes and validates the messages of the call protocol (SPEC N8, N21). A call or a result is an array of fields followed by
 * an opaque payload, which intermediate peers do not decode. All other messages are maps. Unknown fields and flags are ignored, so
 * that a later release can add some. One that must not be ignored needs a new version of the protocol.
 */

import { z } from 'zod'
import {
  CALL_ERROR_NAMES,
  CallError,
  decodeError,
  type Executed,
  encodeError,
  nameOf,
  Refusal
} from '../../../src/errors.ts'
import { headSchema } from '../../../src/overlay/protocol/record.ts'
import { MAX_TICKET_BYTES } from '../../../src/trust/ticket.ts'
import { validated } from '../../../src/validation.ts'
import { type Call, faultIn, isWithin, MAX_PAYLOAD_BYTES, MAX_TIMEOUT_MS } from '../../base/encoding/call.ts'
import { decode, decodeFirst } from '../../base/encoding/cbor.ts'
import { Encoded } from '../../base/encoding/encoded-value.ts'
import { frameOf, frameWith, type Parts } from '../../base/encoding/frames.ts'

export const MAX_FRAME_BYTES = MAX_PAYLOAD_BYTES + 4096
/**
 * The flow control window of a wire: the total size of the calls that a caller may have in flight. It bounds how much the
 * callee has to buffer.
 */
export const WINDOW_BYTES = 16 * 1024 * 1024
/** The minimum credit that a call uses. Because of this minimum, the window also limits the number of calls in flight to 4096. */
export const MIN_COST_BYTES = 4096
export const MAX_TEXT = 1000
/** The limit on the items of a message, apart from its arguments or its result. Those of this release have about twenty. */
const MAX_ITEMS = 64

/** A call together with the id that identifies it on the wire. */
export type CallFrame = Call & { kind: 'call'; id: number }
export type ReplyFrame = { kind: 'reply'; id: number; value: Encoded }

const id = z.int().min(1).max(Number.MAX_SAFE_INTEGER)
const head = z.object({ kind: z.literal('head'), head: headSchema, statements: z.string().max(64) })
const fromCaller = z.discriminatedUnion('kind', [
  z.object({ kind: z.literal('cancel'), id }),
  head,
  z.object({ kind: z.literal('ticket'), ticket: z.string().max(MAX_TICKET_BYTES) })
])
const fromCallee = z.discriminatedUnion('kind', [
  z.object({
    kind: z.literal('error'),
    id,
    name: z.string().refine((name) => CALL_ERROR_NAMES.has(name), 'expected the name of a call error'),
    text: z.string().max(MAX_TEXT),
    retryAfterMs: z.int().min(0).max(MAX_TIMEOUT_MS).optional(),
    serves: z.tuple([z.int().min(0), z.int().min(0)]).optional(),
    executed: z.enum(['no', 'maybe']).optional(),
    crash: z.enum(['out-of-memory', 'other']).optional()
  }),
  head
])
export type FromCaller = CallFrame | z.infer<typeof fromCaller>
export type FromCallee = ReplyFrame | z.infer<typeof fromCallee>

const ARRAY = 4
const isArray = (payload: Uint8Array): boolean => payload[0]! >> 5 === ARRAY

/** Flags of a call. */
const HELD = 1
const OBSERVERS_ONLY = 2
const FROM_REHEARSAL = 4
const NEEDS_SHARED_DATA = 8
const FROM_GATEWAY = 16
const MAX_FLAGS = 2 ** 31 - 1

/** @throws Refusal Malformed */
export const readFromCaller = (payload: Uint8Array): FromCaller =>
  isArray(payload) ? readCall(payload) : validated(fromCaller, decode(payload, MAX_ITEMS), 'call message')

/** @throws Refusal Malformed */
export const readFromCallee = (payload: Uint8Array): FromCallee =>
  isArray(payload) ? readReply(payload) : validated(fromCallee, decode(payload, MAX_ITEMS), 'call message')

function readCall(payload: Uint8Array): CallFrame {
  const { value, end } = decodeFirst(payload, MAX_ITEMS)
  const fields = value as any[]
  const [id, className, version, method, callId, timeoutMs, flags, entry, object, by, simulates, position] = fields
  const isFrame = isWithin(id, 1, Number.MAX_SAFE_INTEGER) && isWithin(flags, 0, MAX_FLAGS)
  if (!isFrame) throw new Refusal('Malformed', 'malformed call: its id or its flags are invalid')
  const frame: CallFrame = {
    kind: 'call',
    id,
    class: className,
    version,
    method,
    args: Encoded.from(payload.subarray(end)),
    callId,
    timeoutMs,
    held: (flags & HELD) !== 0,
    observersOnly: (flags & OBSERVERS_ONLY) !== 0,
    isFromRehearsal: (flags & FROM_REHEARSAL) === 0 ? undefined : true,
    needsSharedData: (flags & NEEDS_SHARED_DATA) === 0 ? undefined : true,
    via: (flags & FROM_GATEWAY) === 0 ? undefined : 'gateway',
    entry: entry ?? undefined,
    object: object ?? undefined,
    by: by ?? undefined,
    simulates: simulates ?? undefined,
    position: position ?? undefined
  }
  const fault = faultIn(frame)
  if (fault !== undefined) throw new Refusal('Malformed', `malformed call: ${fault}`)
  return frame
}

function readReply(payload: Uint8Array): ReplyFrame {
  const { value, end } = decodeFirst(payload, MAX_ITEMS)
  const id = (value as number[])[0]!
  if (!isWithin(id, 1, Number.MAX_SAFE_INTEGER))
    throw new Refusal('Malformed', 'malformed result: its first field is not the id of a call')
  return { kind: 'reply', id, value: Encoded.from(payload.subarray(end)) }
}

/** Throws CallError `PayloadTooLarge`. */
export function writeCall(call: Call, id: number): Parts {
  const { entry, object, by, simulates, position } = call
  const flags =
    (call.held ? HELD : 0) +
    (call.observersOnly ? OBSERVERS_ONLY : 0) +
    (call.isFromRehearsal ? FROM_REHEARSAL : 0) +
    (call.needsSharedData ? NEEDS_SHARED_DATA : 0) +
    (call.via === 'gateway' ? FROM_GATEWAY : 0)
  const timeoutMs = Math.max(0, Math.round(call.timeoutMs))
  const fields: unknown[] = [id, call.class, call.version, call.method, call.callId, timeoutMs, flags]
  if ((entry ?? object ?? by ?? simulates ?? position) !== undefined)
    fields.push(entry ?? null, object ?? null, by ?? null, simulates ?? null)
  if (position !== undefined) fields.push(position)
  return framed(fields, call.args, () => nameOf(call), 'no')
}

/** Throws CallError `PayloadTooLarge`. */
export const writeReply = (call: Pick<CallFrame, 'id' | 'class' | 'method' | 'version'>, value: Encoded): Parts =>
  framed([call.id], value, () => `result of ${nameOf(call)}`, 'maybe')

function framed(fields: unknown[], payload: Encoded, what: () => string, executed: Executed): Parts {
  try {
    return frameWith(fields, payload, MAX_FRAME_BYTES)
  } catch (error) {
    throw new CallError('PayloadTooLarge', `${what()}: ${(error as Error).message}`, { cause: error, executed })
  }
}

export const writeFrame = (frame: z.infer<typeof fromCaller> | z.infer<typeof fromCallee>): Uint8Array =>
  frameOf(frame, MAX_FRAME_BYTES)

export const costOf = (bytes: number): number => Math.max(bytes, MIN_COST_BYTES)

export type ErrorFrame = Extract<FromCallee, { kind: 'error' }>

/**
 * Encodes an error thrown by an object's code. An error that has the name of a call error keeps that name. Any other error
 * becomes an `ApplicationError`.
 */
export function errorFrame(id: number, error: unknown): ErrorFrame {
  const { name, message: text, retryAfterMs, serves, executed = 'maybe', crash } = encodeError(error, MAX_TEXT)
  if (!CALL_ERROR_NAMES.has(name)) return { kind: 'error', id, name: 'ApplicationError', text, executed: 'maybe' }
  return {
    kind: 'error',
    id,
    name,
    text,
    executed,
    ...(crash === undefined ? {} : { crash }),
    // Clamp the value, because an invalid frame would make the remote end abort the wire and every call on it.
    ...(retryAfterMs === undefined ? {} : { retryAfterMs: Math.min(Math.round(retryAfterMs), MAX_TIMEOUT_MS) }),
    ...(serves === undefined ? {} : { serves: [...serves] })
  }
}

/** Decodes an error frame. The cast is safe because the frame's schema accepts only names of call errors. */
export const decodeErrorFrame = ({ text, ...fields }: ErrorFrame): CallError =>
  decodeError({ ...fields, family: 'call', message: text }) as CallError
