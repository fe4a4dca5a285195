/**
 * Replays requests and calls against an object during a rehearsal (SPEC Q34). They are sent one at a time, each to the version
 * that its client used. Credentials come from a file or from earlier responses, because the rehearsed copy of the service issues
 * its own sessions and tokens.
 */
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { isFailureStatus } from '../../../../src/http-method.ts'
import { MAX_PAYLOAD_BYTES } from '../../../base/encoding/call.ts'
import { Encoded } from '../../../base/encoding/encoded-value.ts'
import { type Headers, pairsOf } from '../../../base/http/message.ts'
import { request } from '../../../base/http/node-http.ts'
import { isReadingMethod } from '../../../base/http/operations.ts'
import {
  filledIn,
  placeholdersIn,
  type RecordedRequest,
  readBody,
  valueIn
} from '../../../base/http/recorded-request.ts'
import { judgeResponse } from '../../../base/http/response-verdict.ts'
import { fingerprintOf } from '../../../peer/daemon/sampling/fingerprint.ts'
import { isCall, isCondition, routeOf, type Sample, type SampledCall } from '../../../peer/daemon/sampling/samples.ts'
import type { HostCall, ObjectProcess } from '../../../peer/process-protocol/host.ts'
import type { CopyCalls } from '../fleet/copy-calls.ts'
import type { Withheld } from '../fleet/fleet-access.ts'
import { condenseResult } from './large-values.ts'

export interface Observation {
  /**
   * `broken` means that the connection closed without a response. `unknown` means that the response says nothing about the
   * version, for example because it timed out or because the code tried to call another object.
   */
  outcome: 'success' | 'refusal' | 'broken' | 'disallowed' | 'unknown'
  /** The HTTP status, followed by what it hides, or the name of the error. */
  status: string
  /** The body of a response, or the encoded result of a call. Its bytes are missing if there was no room to keep them. */
  body?: { digest: string; bytes: Buffer | undefined }
  /** The headers that are compared. */
  headers?: { [Name in 'content-type' | 'location' | 'link']?: string | undefined }
  /** Whether the request first got 304, and was then repeated without its conditions. */
  isUnmodified?: boolean
  cookies?: readonly string[]
  /** Whether a refusal is a fault of the service, such as a 500, and no deliberate response, such as a 404. */
  hasFailed?: boolean
  /** Why one of the request's own calls got no reply. The outcome is then `unknown`. */
  withheld?: Withheld
  /** Identifies the calls that live objects have responded to, if there were any. */
  reads?: string
  /** Whether the code has responded without waiting for all of its calls, as a quorum or a timeout of its own does. */
  hasLeftCalls?: true
  /** For the result of a call, the counterpart of its sample's fingerprint. */
  fingerprint?: number
}

/** The responses of one process to one list of samples. */
export type Round = ReadonlyMap<Sample, Observation>

/** An object that is serving. */
export interface Target {
  process: Pick<ObjectProcess, 'call' | 'connect' | 'failureStatuses'>
  links: readonly { className: string; version: number }[]
  /** Returns how often the code has tried to call another object, apart from the calls that `calls` attributes to a request. */
  outwardCalls(): number
  /** It is present if the object may read from the fleet. */
  calls?: CopyCalls | undefined
  /** Throws if the rehearsal was stopped or the object's process has exited. */
  check(): void
}

const TIMEOUT_MS = 10_000
/** A call that cannot be compared any more gets this long to return. Code that retries would otherwise wait for the timeout. */
const GRACE_MS = 500
const MAX_BODY_BYTES = MAX_PAYLOAD_BYTES
const MAX_KEPT_BYTES = 64 * 1024 * 1024
/** Larger bodies may fill only half of the room, so that a few downloads do not displace all pages. */
const LARGE_BYTES = 1024 * 1024
/** These statuses depend on the pace of the replay. */
const PACED = new Set([408, 429])
/** A caller would retry after these errors. */
const RETRIED = new Set(['Unavailable', 'OutcomeUnknown', 'NotCommitted', 'DeadlineExceeded', 'WouldBlock'])

/** A method that is slow at one version may well be fast at another. */
const slowKeyOf = (sample: Sample): string => (isCall(sample) ? `${sample.method}@${sample.version}` : routeOf(sample))

/** Replays samples against any number of processes. It keeps each distinct body once, and bounds their total size. */
export class Player {
  /** The credentials that neither the file nor a response supplied. Requests that need them were skipped. */
  readonly lacking = new Set<string>()
  /** The requests whose responses gave clients their credentials. Send them first to each new process. */
  readonly logins: readonly Sample[]
  readonly #credentials: Readonly<Record<string, string | undefined>>
  readonly #logins = new Map<string, Observation>()
  readonly #bodies = new Map<string, Buffer>()
  /** The routes that have timed out. Streams and long polls would otherwise use up the time of the rehearsal. */
  readonly #slow = new Map<string, Observation>()
  #keptBytes = 0
  #calls = 0

  constructor(samples: readonly Sample[], credentials: Readonly<Record<string, string | undefined>> = {}) {
    const requests = samples.filter((one): one is RecordedRequest => !isCall(one))
    const sources = new Set(requests.flatMap(({ given }) => Object.values(given).map(({ answer }) => answer)))
    this.logins = requests.filter(({ id }) => sources.has(id))
    this.#credentials = credentials
  }

  /** Sends the samples whose versions the target serves. */
  async play(target: Target, samples: readonly Sample[], progress?: (share: number) => void): Promise<Round> {
    const round = new Map<Sample, Observation>()
    for (const [at, one] of samples.entries()) {
      if (!target.links.some(({ className, version }) => className === one.class && version === one.version)) continue
      const outwardCalls = target.outwardCalls()
      const seen = await this.#send(target, one)
      target.check()
      if (seen === undefined) continue
      if (seen.status === 'DeadlineExceeded') this.#slow.set(slowKeyOf(one), seen)
      const isDisturbed = target.outwardCalls() > outwardCalls && seen.withheld === undefined
      round.set(one, isDisturbed ? { outcome: 'unknown', status: 'Unavailable' } : seen)
      if (!isCall(one) && this.logins.includes(one)) this.#logins.set(one.id, seen)
      progress?.((at + 1) / samples.length)
    }
    return round
  }

  async #send({ process, calls }: Target, sample: Sample): Promise<Observation | undefined> {
    const slow = this.#slow.get(slowKeyOf(sample))
    if (slow !== undefined) return slow
    if (isCall(sample)) return await (calls ? this.#callWithFleet(process, sample, calls) : this.#call(process, sample))
    if (!isReadingMethod(sample.method) || !sample.headers.some(isCondition)) return await this.#ask(process, sample)
    const seen = await this.#ask(process, sample)
    if (seen?.status !== '304') return seen
    // A 304 stands for the complete response, which the other version may send instead if its validators differ.
    const complete = await this.#ask(process, { ...sample, headers: sample.headers.filter((one) => !isCondition(one)) })
    return complete && { ...complete, isUnmodified: true }
  }

  async #ask(process: Target['process'], sample: RecordedRequest): Promise<Observation | undefined> {
    const headers = this.#headersOf(sample)
    if (headers === undefined) return undefined
    const signal = AbortSignal.timeout(TIMEOUT_MS)
    return await this.#request(process, sample, headers, signal).catch(
      (): Observation =>
        signal.aborted
          ? { outcome: 'unknown', status: 'DeadlineExceeded' }
          : { outcome: 'broken', status: 'no response' }
    )
  }

  async #callWithFleet(process: Target['process'], sample: SampledCall, calls: CopyCalls): Promise<Observation> {
    const request = calls.begin()
    const abandoned = new AbortController()
    const { signal } = abandoned
    let timer: NodeJS.Timeout | undefined
    request.onWithheld = () => {
      timer = setTimeout(() => abandoned.abort(), GRACE_MS)
    }
    const called = this.#call(process, sample, { position: request.position, signal })
    const seen = await Promise.race([called, once(signal, 'abort').then(() => undefined)])
    request.onWithheld = undefined
    clearTimeout(timer)
    const { withheld, reads, running } = request
    if (withheld !== undefined)
      return { outcome: 'unknown', status: signal.aborted ? 'DeadlineExceeded' : 'Unavailable', withheld }
    if (reads.size + running === 0) return seen!
    return { ...seen!, reads: [...reads].sort().join(), ...(running > 0 && { hasLeftCalls: true }) }
  }

  async #call(
    process: Target['process'],
    { version, method, args, source, callId = `rehearsal-${this.#calls++}` }: SampledCall,
    more: Pick<HostCall, 'position' | 'signal'> = {}
  ): Promise<Observation> {
    const call = {
      ...more,
      version,
      method,
      args: Encoded.from(args),
      callId,
      source,
      held: false,
      timeoutMs: TIMEOUT_MS
    }
    let result: Encoded
    try {
      result = await process.call(call)
    } catch (error) {
      const { name } = error as Error
      return { outcome: RETRIED.has(name) ? 'unknown' : name === 'Disallowed' ? 'disallowed' : 'refusal', status: name }
    }
    const body = await this.#keep([condenseResult(result)])
    return { outcome: 'success', status: 'a result', body, fingerprint: fingerprintOf(result.bytes) }
  }

  async #request(
    process: Target['process'],
    sample: RecordedRequest,
    headers: Headers,
    signal: AbortSignal
  ): Promise<Observation> {
    const { version, method, target, body } = sample
    const socket = await process.connect(version)
    try {
      const bytes = readBody(body)
      const length = bytes === undefined ? [] : ['content-length', String(bytes.length)]
      const all = [...headers.flat(), ...length, 'connection', 'close']
      const sent = request({ createConnection: () => socket, method, path: target, headers: all, signal })
      // Once the response has begun, its stream reports any error too.
      sent.on('error', () => undefined).end(bytes)
      const [response] = (await once(sent, 'response', { signal })) as [IncomingMessage]
      const { statusCode = 0, headers: received } = response
      const kept = await this.#keep(response)
      const answer = { status: statusCode, headers: pairsOf(response), body: kept.bytes }
      const isFailing = (one: number): boolean => isFailureStatus(one, process.failureStatuses)
      const { outcome, detail } = judgeResponse({ ...sample, headers }, answer, isFailing)
      const served = outcome === 'success' ? 'success' : 'refusal'
      return {
        outcome: PACED.has(statusCode) ? 'unknown' : served,
        status: detail === undefined ? String(statusCode) : `${statusCode} ${detail}`,
        hasFailed: outcome === 'failure',
        body: kept,
        headers: {
          'content-type': received['content-type'],
          location: received.location,
          link: received['link']?.toString()
        },
        cookies: received['set-cookie'] ?? []
      }
    } finally {
      socket.destroy()
    }
  }

  async #keep(chunks: AsyncIterable<Buffer> | Buffer[]): Promise<Required<Observation>['body']> {
    const hash = createHash('sha256')
    const kept: Buffer[] = []
    let length = 0
    for await (const chunk of chunks) {
      hash.update(chunk)
      length += chunk.length
      if (length <= MAX_BODY_BYTES) kept.push(chunk)
    }
    const digest = hash.digest('hex')
    const roomBytes = (length > LARGE_BYTES ? MAX_KEPT_BYTES / 2 : MAX_KEPT_BYTES) - this.#keptBytes
    if (!this.#bodies.has(digest) && length <= Math.min(MAX_BODY_BYTES, roomBytes)) {
      this.#bodies.set(digest, Buffer.concat(kept))
      this.#keptBytes += length
    }
    return { digest, bytes: this.#bodies.get(digest) }
  }

  #headersOf({ headers, given }: RecordedRequest): Headers | undefined {
    const valueFor = (name: string): string | undefined => {
      const source = given[name]
      const login = source && this.#logins.get(source.answer)
      const response = { cookies: login?.cookies ?? [], body: login?.body?.bytes ?? Buffer.of() }
      return this.#credentials[name] ?? (source && valueIn(source, response))
    }
    // A compressed body could not be compared by its structure.
    const sent = headers.filter(([name]) => !/^accept-encoding$/i.test(name))
    const filled = sent.map(([name, value]) => [name, filledIn(value, valueFor)] as const)
    if (filled.every(([, value]) => value !== undefined)) return filled as Headers
    for (const [, value] of sent)
      for (const name of placeholdersIn(value)) if (valueFor(name) === undefined) this.lacking.add(name)
    return undefined
  }
}
