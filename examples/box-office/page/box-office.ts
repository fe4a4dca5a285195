/**
 * Calls BoxOffice through the interface of version 3, whichever version the fleet runs. Written by "upstart init --client".
 *
 * To serve it over HTTP, start a peer with: upstart-peer --gateway BoxOffice@3=127.0.0.1:7001
 *
 *     const client = connectBoxOffice('http://127.0.0.1:7001')
 */

export interface BoxOffice {
  sell(seat: string, price: number, zone: string, guest?: string): Promise<void>
  refund(seat: string): Promise<void>
  order(seat: string): Promise<Order | null>
  total(): Promise<number>
  guestIn(seat: string): Promise<string | null>
}

export type Order = { price: number; zone: string }

/** @param url the URL of a peer's gateway */
export function connectBoxOffice(url: string, options: ClientOptions = {}): BoxOffice {
  const call = callerOf(url, 'BoxOffice', options)
  return {
    sell: (...args) => call('sell', args),
    refund: (...args) => call('refund', args),
    order: (...args) => call('order', args, { repeatable: true }),
    total: (...args) => call('total', args, { repeatable: true }),
    guestIn: (...args) => call('guestIn', args, { repeatable: true })
  }
}

/** A call that failed. Its name is one of those in docs/reference/signals.md, "Errors of calls". */
export class CallError extends Error {
  /** 'no' means that the call changed nothing. */
  readonly executed: 'no' | 'maybe'
  readonly retryAfterMs: number | undefined
  constructor(name: string, message: string, executed: 'no' | 'maybe', retryAfterMs?: number) {
    super(message)
    this.name = name
    this.executed = executed
    this.retryAfterMs = retryAfterMs
  }
}

/** With a roster, only the member that owns the key responds. Without a roster, the key is only a preference. */
export type CallTarget = { peer: string } | { group: string; key?: string; roster?: number } | 'any'

export interface ClientOptions {
  /** The time limit of each call, including its retries. @default 10000 */
  timeoutMs?: number
  /** The peer that responds, as in context.object. A function chooses it for each call. @default the gateway's own peer, or else the only host */
  to?: CallTarget | ((method: string, args: readonly unknown[]) => CallTarget | undefined)
  /** Additional headers for each request. */
  headers?: Readonly<Record<string, string>>
}

interface MethodTraits {
  /** Whether it does no harm if the call is executed twice. */
  repeatable?: boolean
  /** Whether JSON cannot represent the result. */
  cbor?: boolean
}

interface PreparedCall {
  headers: Record<string, string>
  body: string | Uint8Array<ArrayBuffer>
}

const CBOR = 'application/cbor'
/** After these errors another attempt may succeed. */
const TRANSIENT = ['Unavailable', 'OutcomeUnknown', 'DeadlineExceeded']
const PAUSE_MS = 250

function callerOf(url: string, className: string, { timeoutMs = 10_000, to, headers = {} }: ClientOptions) {
  return async <Result,>(method: string, args: readonly unknown[], traits: MethodTraits = {}): Promise<Result> => {
    const address = [url.replace(/\/+$/, ''), 'call', className, method].join('/')
    const call = prepare(args, typeof to === 'function' ? to(method, args) : to, headers)
    const end = Date.now() + timeoutMs
    let mayHaveRun = false
    for (;;) {
      const outcome = await attempt(address, call, traits, Math.max(1, Math.ceil(end - Date.now())))
      if (!(outcome instanceof CallError)) return outcome.result as Result
      const { name, message, executed, retryAfterMs } = outcome
      const pauseMs = retryAfterMs ?? PAUSE_MS
      const mayRetry = TRANSIENT.includes(name) && (traits.repeatable === true || executed === 'no')
      if (!mayRetry || Date.now() + pauseMs >= end) {
        if (!mayHaveRun || executed === 'maybe') throw outcome
        const text = 'an earlier attempt may have been executed; the last attempt failed: ' + message
        throw new CallError(name === 'Unavailable' ? 'OutcomeUnknown' : name, text, 'maybe', retryAfterMs)
      }
      mayHaveRun ||= executed === 'maybe'
      await new Promise((resolve) => setTimeout(resolve, pauseMs))
    }
  }
}

function prepare(given: readonly unknown[], to: CallTarget | undefined, further: Readonly<Record<string, string>>): PreparedCall {
  const args = [...given]
  while (args.length > 0 && args[args.length - 1] === undefined) args.pop()
  const encoder = new CborEncoder()
  encoder.value(args, 'arguments', 0)
  const headers = Object.fromEntries(Object.entries(further).map(([name, value]) => [name.toLowerCase(), value]))
  for (const [name, value] of Object.entries(to === 'any' ? { peer: to } : (to ?? {}))) {
    if (value === undefined && name !== 'key') continue
    if (!['peer', 'group', 'key', 'roster'].includes(name)) refuse('"to" has the unknown field ' + name)
    if (name === 'key' && (typeof value !== 'string' || HALF_OF_PAIR.test(value))) refuse('the key is not a valid string')
    headers['upstart-' + name] = String(value)
    if (name !== 'key' || /^[!-~]([ -~]*[!-~])?$/.test(String(value))) continue
    delete headers['upstart-key']
    headers['upstart-encoded-key'] = "UTF-8''" + encodeURIComponent(value)
  }
  const type = encoder.fitsJson ? 'application/json' : CBOR
  // Pages without HTTPS have no randomUUID.
  const id = crypto.getRandomValues(new Uint32Array(4)).join('-')
  const body = type === 'application/json' ? JSON.stringify(args) : encoder.finish()
  return { headers: { ...headers, 'content-type': type, accept: CBOR, 'upstart-call-id': id }, body }
}

async function attempt(address: string, call: PreparedCall, traits: MethodTraits, leftMs: number) {
  const deadline = String(leftMs)
  try {
    const response = await fetch(address, {
      method: 'POST',
      headers: { ...call.headers, 'upstart-deadline': deadline },
      body: call.body,
      // Following a redirect would send the call again.
      redirect: 'manual',
      // The peer responds in time, unless it is down.
      signal: AbortSignal.timeout(leftMs + 1_000)
    })
    const bytes = new Uint8Array(await response.arrayBuffer())
    if (response.ok && response.headers.get('content-type')?.startsWith(CBOR)) return { result: decodeCbor(bytes) }
    const text = new TextDecoder().decode(bytes)
    if (!response.ok) return failureOf(response.status, text)
    const result: unknown = JSON.parse(text, exactIntegers)
    if (traits.cbor !== true) return { result }
    const problem = 'the call was executed, but its result arrived as JSON; let the proxy pass on the header "accept"'
    return new CallError('Unsupported', problem, 'maybe')
  } catch (cause) {
    const reasons = reasonsOf(cause)
    const executed = reasons.every(wasNotSent) ? 'no' : 'maybe'
    return new CallError('OutcomeUnknown', address + ' sent no valid response: ' + reasons.map(describeReason).join('; '), executed)
  }
}

/** fetch reports every network error as "fetch failed". The reason is its cause, which lists one error for each address of the host. */
function reasonsOf(error: unknown): unknown[] {
  const { cause, errors } = Object(error) as { cause?: unknown; errors?: unknown }
  if (Array.isArray(errors) && errors.length > 0) return errors.flatMap(reasonsOf)
  return cause === undefined ? [error] : reasonsOf(cause)
}

/** fetch does not connect to the ports of some other protocols, such as 6000 and 10080. */
const isBadPort = (reason: unknown): boolean => reason instanceof Error && reason.message === 'bad port'

/** A call was certainly not sent if no connection was made. */
function wasNotSent(reason: unknown): boolean {
  const { code, syscall } = Object(reason) as { code?: unknown; syscall?: unknown }
  return isBadPort(reason) || code === 'ECONNREFUSED' || syscall === 'connect' || syscall === 'getaddrinfo'
}

const describeReason = (reason: unknown): string =>
  isBadPort(reason) ? 'bad port: fetch never connects to this port, so let the gateway listen on another one' : String(reason)

function exactIntegers(_: string, value: unknown, context?: { source?: string }): unknown {
  const source = context?.source ?? ''
  return /^-?\d+$/.test(source) && !Number.isSafeInteger(value) ? BigInt(source) : value
}

/** The errors that a peer reports without having executed the call. */
const NOT_EXECUTED: readonly string[] = ['Malformed', 'NoSuchMethod', 'Disallowed', 'Retired', 'Oversize', 'Unavailable', 'Misplaced']

/** Only the peer can say that a call was not executed. A proxy may fail after it has passed the call on. */
function failureOf(status: number, text: string): CallError {
  const { type, title, detail, status: stated, executed, retryAfterMs } = problemIn(text)
  const name = String(title)
  if (type !== 'urn:upstart-peer:' + name || stated !== status || typeof detail !== 'string')
    return new CallError('OutcomeUnknown', 'the response is not from a peer: ' + status + ' ' + text.slice(0, 200), 'maybe')
  const isUnexecuted = executed === undefined ? NOT_EXECUTED.includes(name) : executed === 'no'
  return new CallError(name, detail, isUnexecuted ? 'no' : 'maybe', typeof retryAfterMs === 'number' ? retryAfterMs : undefined)
}

function problemIn(text: string): Record<string, unknown> {
  try {
    return Object(JSON.parse(text))
  } catch {
    // The response is from a proxy between this program and the peer.
    return {}
  }
}

function refuse(problem: string): never {
  throw new CallError('Malformed', problem + '; the call was not sent', 'no')
}

const HALF_OF_PAIR = /\p{Surrogate}/u
const MAX_DEPTH = 64
const TO_UTF8 = new TextEncoder()
const FROM_UTF8 = new TextDecoder('utf-8', { ignoreBOM: true })

/** Encodes arguments as CBOR (RFC 8949), and refuses those that would not arrive as they are. */
class CborEncoder {
  /** Whether JSON represents the same value exactly. */
  fitsJson = true
  #bytes = new Uint8Array(256)
  #length = 0

  finish(): Uint8Array<ArrayBuffer> {
    return this.#bytes.slice(0, this.#length)
  }

  value(value: unknown, path: string, depth: number): void {
    if (typeof value === 'string') this.#string(value, path)
    else if (typeof value === 'number') this.#number(value)
    else if (typeof value === 'boolean') this.#write([value ? 0xf5 : 0xf4])
    else if (value === null) this.#write([0xf6])
    else if (typeof value === 'object' && !(value instanceof Date || value instanceof Uint8Array))
      this.#container(value, path, depth)
    else this.#beyondJson(value, path)
  }

  #beyondJson(value: unknown, path: string): void {
    this.fitsJson = false
    if (value === undefined) this.#write([0xf7])
    else if (value instanceof Uint8Array) this.#sized(2, value)
    else if (value instanceof Date) {
      const seconds = value.getTime() / 1000
      if (!Object.is(Math.round(seconds * 1000), value.getTime())) refuse(path + ' is a date that is too far away')
      this.#write([0xc1])
      this.#number(seconds)
    } else if (typeof value === 'bigint') {
      const isNegative = value < BigInt(0)
      const digits = (isNegative ? BigInt(-1) - value : value).toString(16)
      const pairs = (digits.length % 2 === 0 ? digits : '0' + digits).match(/../g) ?? []
      this.#write([isNegative ? 0xc3 : 0xc2])
      this.#sized(2, Uint8Array.from(pairs, (pair) => Number.parseInt(pair, 16)))
    } else refuse(path + ' is a ' + typeof value)
  }

  #container(value: object, path: string, depth: number): void {
    if (depth >= MAX_DEPTH) refuse('an argument contains itself or has more than ' + MAX_DEPTH + ' levels')
    const fields = Object.entries(value)
    const isList = Array.isArray(value)
    const prototype: object | null = Object.getPrototypeOf(value)
    if (!isList && prototype !== null && Object.getPrototypeOf(prototype) !== null)
      refuse(path + ' is an instance of ' + value.constructor.name + ', which is not a plain object')
    if (isList && (fields.length !== value.length || fields.some(([name], at) => name !== String(at))))
      refuse(path + ' is an array with holes or named fields')
    if (Object.getOwnPropertySymbols(value).some((one) => Object.getOwnPropertyDescriptor(value, one)?.enumerable))
      refuse(path + ' has a field whose name is a symbol')
    this.#head(isList ? 4 : 5, fields.length)
    for (const [name, field] of fields) {
      if (name === '__proto__') refuse(path + ' has a field named __proto__')
      if (!isList) this.#string(name, path)
      this.value(field, path + '.' + name, depth + 1)
    }
  }

  #string(text: string, path: string): void {
    if (HALF_OF_PAIR.test(text)) refuse(path + ' contains half of a surrogate pair')
    const bytes = TO_UTF8.encode(text)
    this.#sized(3, bytes)
  }

  #number(value: number): void {
    // The peer reads a long integer in JSON as a bigint.
    if (Object.is(value, -0) || !(Math.abs(value) <= Number.MAX_SAFE_INTEGER)) this.fitsJson = false
    if (Object.is(value >>> 0, value)) return this.#head(0, value)
    const bytes = Uint8Array.of(0xfb, 0, 0, 0, 0, 0, 0, 0, 0)
    new DataView(bytes.buffer).setFloat64(1, value)
    this.#write(bytes)
  }

  #sized(major: number, bytes: Uint8Array): void {
    this.#head(major, bytes.length)
    this.#write(bytes)
  }

  #head(major: number, count: number): void {
    this.#write(count < 24 ? [major * 32 + count] : [major * 32 + 26, count >>> 24, count >>> 16, count >>> 8, count])
  }

  #write(bytes: ArrayLike<number>): void {
    if (this.#length + bytes.length > this.#bytes.length) {
      const larger = new Uint8Array(2 * (this.#length + bytes.length))
      larger.set(this.#bytes)
      this.#bytes = larger
    }
    this.#bytes.set(bytes, this.#length)
    this.#length += bytes.length
  }
}

/** Decodes the subset of CBOR that peers send. An integer of eight bytes is a bigint, and a large number is a float. */
function decodeCbor(bytes: Uint8Array): unknown {
  let at = 0
  const take = (length: number): Uint8Array => {
    if (length > bytes.length - at) throw new RangeError('the response ends too early')
    at += length
    return bytes.subarray(at - length, at)
  }
  const integerOf = (digits: Uint8Array): bigint => digits.reduce((sum, byte) => sum * BigInt(256) + BigInt(byte), BigInt(0))
  const item = (): unknown => {
    const [initial = 0] = take(1)
    const major = initial >> 5
    const short = initial & 31
    const head = take(short < 24 ? 0 : 1 << (short - 24))
    if (initial === 0xfb) return new DataView(head.buffer, head.byteOffset).getFloat64(0)
    if (initial >= 0xf4 && initial <= 0xf7) return [false, true, null, undefined][initial - 0xf4]
    if (major < 2 && short === 27) return major === 0 ? integerOf(head) : BigInt(-1) - integerOf(head)
    const count = short < 24 ? short : head.reduce((sum, byte) => sum * 256 + byte, 0)
    if (major < 2) return major === 0 ? count : -1 - count
    if (major === 2) return Uint8Array.from(take(count))
    if (major === 3) return FROM_UTF8.decode(take(count))
    if (major === 4) return Array.from({ length: count }, item)
    if (major === 5) return Object.fromEntries(Array.from({ length: count }, () => [item(), item()]))
    if (initial === 0xc1) return new Date(Math.round((item() as number) * 1000))
    if (initial === 0xc2) return integerOf(item() as Uint8Array)
    if (initial === 0xc3) return BigInt(-1) - integerOf(item() as Uint8Array)
    throw new RangeError('the response has an unknown item')
  }
  return item()
}
