/** Turns an HTTP request into a method call. It is used by the gateway and for the outgoing calls of hosted programs. */
import type { IncomingHttpHeaders, IncomingMessage, ServerResponse } from 'node:http'
import { Refusal } from '../../../src/errors.ts'
import type { CallRequest, CallTarget, Value } from '../../../src/versions/author-api.ts'
import { MAX_DEPTH } from '../../../src/versions/exact-values.ts'
import { MAX_OBJECTS } from '../../../src/versions/state-store.ts'
import { HttpError, refusedProblem } from '../../base/http/problem.ts'
import { decodeBody, endOfString, fromJson, resultToJson } from './json-values.ts'

export const MAX_BODY_BYTES = 8 * 1024 * 1024
const CBOR = 'application/cbor'

export const hasCborBody = (headers: IncomingHttpHeaders): boolean =>
  headers['content-type']?.toLowerCase().startsWith(CBOR) === true

/**
 * The CBOR codec, which the gateway passes in. Importing it here would greatly increase the size of every bundle that contains
 * a program.
 */
interface Codec {
  encode(value: unknown): Uint8Array
  decode(bytes: Uint8Array): unknown
}

export const CALL_HEADERS = {
  'upstart-group': 'The group to send the call to.',
  'upstart-key': 'A routing key that selects a member of the group. If that member is down, another one responds.',
  'upstart-encoded-key':
    "The same key as UTF-8''TEXT, percent-encoded (RFC 8187), for keys that a header cannot carry.",
  'upstart-roster':
    "The number of one of the group's rosters. The call goes only to the member that the key selects in that roster.",
  'upstart-peer':
    'The id or name of the peer to send the call to, or "any". Default: this peer if it runs the class, and otherwise the only host.',
  'upstart-deadline': 'The timeout for the call, including retries, in milliseconds. Default: 10000.',
  'upstart-call-id': 'The id of the call. Use the same id for a retry, so that the object can recognise it.'
} as const

export interface HttpCall {
  headers: IncomingHttpHeaders
  /** The arguments, encoded as a JSON or CBOR array. */
  body: Uint8Array
  /** Aborted when the client disconnects. */
  signal: AbortSignal
}

/**
 * Performs the call, and returns the encoded result and its content type.
 * @param revive restores the arguments that JSON cannot represent
 * @throws CallError, HttpError
 */
export async function performCall(
  called: Pick<CallRequest, 'class' | 'version' | 'method'>,
  call: (request: CallRequest) => Promise<Value>,
  { headers, body, signal }: HttpCall,
  cbor?: Codec,
  revive?: (args: Value[]) => Value[]
): Promise<{ type: string; body: string | Uint8Array }> {
  let request: CallRequest
  try {
    request = { ...called, ...parseTarget(headers), args: parseArguments(headers, body, cbor), signal }
    if (revive !== undefined) request.args = revive(request.args)
  } catch (error) {
    throw error instanceof Refusal ? refusedRequest(error) : error
  }
  const value = await call(request)
  if (cbor !== undefined && prefersCbor(headers.accept)) return { type: CBOR, body: cbor.encode(value) }
  return { type: 'application/json', body: resultToJson(value) }
}

/** Tells the client that nothing was executed. */
const refusedRequest = (refusal: Refusal): HttpError => new HttpError({ ...refusedProblem(refusal)!, executed: 'no' })

/** Whether the Accept header lists CBOR with a quality at least as high as that of JSON (RFC 9110, "Quality Values"). */
function prefersCbor(accept = ''): boolean {
  const quality = (type: string): number | undefined => {
    const ranges = accept.toLowerCase().split(',')
    const range = ranges.find((one) => one.split(';')[0]!.trim() === type)
    return range === undefined ? undefined : Number(/;\s*q=\s*([\d.]+)/.exec(range)?.[1] ?? 1)
  }
  const cbor = quality(CBOR) ?? 0
  return cbor > 0 && cbor >= (quality('application/json') ?? 0)
}

/** Returns a signal that is aborted if the client disconnects before the response is complete. */
export function disconnectSignal(response: ServerResponse): AbortSignal {
  const disconnected = new AbortController()
  response.once('close', () => {
    if (!response.writableFinished) disconnected.abort()
  })
  return disconnected.signal
}

/** Clients that were generated up to 0.11.0 may append this suffix to the deadline header, and users have committed them. */
const NEEDS_SUFFIX = /;\s*needs=2$/

function decodedKey(header: string | undefined): string | undefined {
  if (header === undefined) return undefined
  const [, encoded] = /^UTF-8''([!-~]*)$/i.exec(header) ?? []
  const problem = "upstart-encoded-key must be UTF-8'' followed by the percent-encoded key"
  if (encoded === undefined) throw new Refusal('Malformed', problem)
  try {
    return decodeURIComponent(encoded)
  } catch (cause) {
    throw new Refusal('Malformed', problem, { cause })
  }
}

function parseTarget(headers: IncomingHttpHeaders): CallTarget {
  const of = (name: keyof typeof CALL_HEADERS): string | undefined => headers[name] as string | undefined
  const group = of('upstart-group')
  const key = decodedKey(of('upstart-encoded-key')) ?? of('upstart-key')
  const roster = of('upstart-roster')
  const peer = of('upstart-peer')
  const id = of('upstart-call-id')
  const deadline = of('upstart-deadline')?.replace(NEEDS_SUFFIX, '')
  if (deadline !== undefined && !/^[1-9]\d{0,7}$/.test(deadline))
    throw new Refusal('Malformed', 'upstart-deadline must be a number of milliseconds from 1 to 99999999')
  if (key !== undefined && group === undefined)
    throw new Refusal('Malformed', 'upstart-key can only be used with a group', {
      fix: 'specify the group in the upstart-group header'
    })
  if (roster !== undefined && (key === undefined || !/^[1-9]\d{0,6}$/.test(roster)))
    throw new Refusal('Malformed', 'upstart-roster must be a roster number, and requires the upstart-key header')
  if (peer !== undefined && group !== undefined)
    throw new Refusal('Malformed', 'upstart-peer and upstart-group cannot be used together', {
      fix: 'send only one of them'
    })
  const chosen = { ...(key === undefined ? {} : { key }), ...(roster === undefined ? {} : { roster: Number(roster) }) }
  const named = peer === undefined || peer === 'any' ? peer : { peer }
  const to = group === undefined ? named : { group, ...chosen }
  return { to, ...(id === undefined ? {} : { id }), ...(deadline === undefined ? {} : { timeoutMs: Number(deadline) }) }
}

/**
 * Reads the request body. Even a rejected body is read to the end, because many clients read the response only after they have
 * sent everything.
 */
export async function readBody(request: IncomingMessage, refusal?: Error): Promise<Uint8Array> {
  const chunks: Uint8Array[] = []
  let size = 0
  for await (const chunk of request as AsyncIterable<Uint8Array>) {
    size += chunk.length
    if (refusal === undefined && size <= MAX_BODY_BYTES) chunks.push(chunk)
  }
  if (size > MAX_BODY_BYTES)
    throw refusedRequest(
      new Refusal('Oversize', `the arguments are larger than ${MAX_BODY_BYTES} bytes`, {
        fix: 'send less data in each call'
      })
    )
  if (refusal !== undefined) throw refusal
  return Buffer.concat(chunks)
}

const [QUOTE, OPEN_ARRAY, CLOSE_ARRAY, OPEN_OBJECT, CLOSE_OBJECT] = Buffer.from('"[]{}')

/** Checks the limits on values (SPEC N3) before the parse, which needs about fifty bytes of memory for each bracket. */
function checkBrackets(text: string): void {
  const refuse = (problem: string): never => {
    throw new Refusal('Malformed', `the arguments ${problem}`, { fix: 'flatten the value, or send it as a string' })
  }
  let depth = 0
  let objects = 0
  for (let at = 0; at < text.length; at++) {
    const code = text.charCodeAt(at)
    if (code === QUOTE) at = endOfString(text, at)
    else if (code === CLOSE_ARRAY || code === CLOSE_OBJECT) depth -= 1
    else if (code === OPEN_ARRAY || code === OPEN_OBJECT) {
      if (++depth > MAX_DEPTH) refuse(`are nested deeper than ${MAX_DEPTH} levels`)
      if (++objects > MAX_OBJECTS) refuse(`contain more than ${MAX_OBJECTS} arrays and objects`)
    }
  }
}

function parseArguments(headers: IncomingHttpHeaders, body: Uint8Array, cbor?: Codec): Value[] {
  if (body.length === 0) return []
  let args: unknown
  if (cbor !== undefined && hasCborBody(headers)) args = cbor.decode(body)
  else {
    const text = decodeBody(body, headers['content-type'])
    // Each level takes two characters, so short bodies need no check.
    if (text.length > 2 * MAX_DEPTH) checkBrackets(text)
    try {
      args = fromJson(text)
    } catch (cause) {
      if (cause instanceof Refusal) throw cause
      throw new Refusal('Malformed', `the body is not valid JSON: ${(cause as Error).message}`, { cause })
    }
  }
  if (Array.isArray(args)) return args
  throw new Refusal('Malformed', 'the body must be an array of arguments, like [1, "two"]')
}
