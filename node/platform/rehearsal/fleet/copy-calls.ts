/** Handles the calls that one copy makes to other objects during a rehearsal (SPEC Q48). */

import { crc32 } from 'node:zlib'
import { CallError } from '../../../../src/errors.ts'
import { positionAt } from '../../../../src/versions/call-order.ts'
import { Encoded } from '../../../base/encoding/encoded-value.ts'
import type { ObjectProcess, Outward } from '../../../peer/process-protocol/host.ts'
import { type FleetAccess, type FleetReply, WITHHELD, type Withheld } from './fleet-access.ts'

type OutwardCall = Parameters<Outward['call']>[0]

/** What the old version may use for its first list of requests. That list decides which requests are compared. */
const BUDGET = { calls: 2_000, bytes: 32 * 1024 * 1024 }
/** A later list may use this multiple, because another version may well make more calls. */
const HEADROOM = 4
/** The size of a reply is known only once it has arrived, so further calls wait. Otherwise they would all pass the budget. */
const MAX_IN_FLIGHT = 16
/** The positions of requests lie in the past, so they differ from those that the copy assigns to its background work. */
const POSITION_PREFIX = positionAt(0)

/** The calls of one replayed request. */
export class RequestCalls {
  /** The request is sent with this position, which is then a prefix of the positions of all its calls (SPEC V19). */
  readonly position: string
  /** Identifies each call that a live object has responded to. */
  readonly reads = new Set<number>()
  /** The number of calls that have not returned yet. */
  running = 0
  /** It is set at the first call that gets no reply, even if the code catches that error. */
  withheld: Withheld | undefined
  onWithheld: (() => void) | undefined

  constructor(position: string) {
    this.position = position
  }

  withhold(why: Withheld): void {
    if (this.withheld !== undefined) return
    this.withheld = why
    this.onWithheld?.()
  }
}

/**
 * Passes the calls of the current request to the fleet, or back to the copy. Background work never gets a reply: it would store live
 * data in the copy at random moments, and the copies of two versions would then differ for no fault of either.
 */
export class CopyCalls {
  /** The number of calls that belong to no request, and were refused. */
  backgroundCalls = 0
  readonly #fleet: FleetAccess
  #process: Pick<ObjectProcess, 'call'> | undefined
  #start: RequestCalls | undefined
  #current: RequestCalls | undefined
  #hasRefusedStart = false
  #requests = 0
  #left = { ...BUDGET }
  #inFlight = 0
  readonly #queued: (() => void)[] = []

  /** @param startsWithFleet whether the calls before `serve` get replies */
  constructor(fleet: FleetAccess, startsWithFleet: boolean) {
    this.#fleet = fleet
    if (startsWithFleet) this.#start = new RequestCalls('')
  }

  /** Whether the start or the background work has missed a reply, so that the copy may lack data which the live object has. */
  get isUninformed(): boolean {
    return this.#hasRefusedStart || this.#start?.withheld !== undefined || this.backgroundCalls > 0
  }

  serve(process: Pick<ObjectProcess, 'call'>): void {
    this.#process = process
  }

  renewBudget(isReference: boolean): void {
    const factor = isReference ? 1 : HEADROOM
    this.#left = { calls: factor * BUDGET.calls, bytes: factor * BUDGET.bytes }
  }

  /** Begins a request, which ends when the next one begins. Its response may depend on what the copy has read at its start. */
  begin(): RequestCalls {
    this.#current = new RequestCalls(`${POSITION_PREFIX}.${positionAt(++this.#requests)}`)
    for (const read of this.#start?.reads ?? []) this.#current.reads.add(read)
    return this.#current
  }

  async call(call: OutwardCall): Promise<Encoded> {
    const request = this.#findRequest(call)
    if (request === undefined) throw refuse(call, 'only a replayed request may call other objects')
    request.running += 1
    const outcome = await this.#send(call, request).finally(() => {
      request.running -= 1
    })
    if (outcome instanceof Encoded) return outcome
    request.withhold(outcome)
    throw refuse(call, WITHHELD[outcome].reason)
  }

  #findRequest({ position = '' }: OutwardCall): RequestCalls | undefined {
    if (this.#process === undefined) {
      this.#hasRefusedStart ||= this.#start === undefined
      return this.#start
    }
    if (this.#current !== undefined && position.startsWith(this.#current.position)) return this.#current
    // The current request may be waiting for this call, for example if the code collects its calls into batches.
    this.backgroundCalls += 1
    return undefined
  }

  async #send(call: OutwardCall, request: RequestCalls): Promise<Encoded | Withheld> {
    const reply = await this.#inTurn(() => this.#read(call, request))
    if (reply.kind === 'withheld') return reply.why
    if (reply.kind === 'own') return await this.#callCopy(call, reply.peer)
    request.reads.add(crc32(call.args.bytes, crc32(JSON.stringify([call.class, call.method, call.to]))))
    if (reply.kind === 'thrown') throw new CallError('ApplicationError', reply.message)
    return Encoded.from(reply.bytes)
  }

  async #inTurn(read: () => Promise<FleetReply>): Promise<FleetReply> {
    if (this.#inFlight < MAX_IN_FLIGHT) this.#inFlight += 1
    else await new Promise<void>((resolve) => this.#queued.push(resolve))
    try {
      return await read()
    } finally {
      const next = this.#queued.shift()
      if (next === undefined) this.#inFlight -= 1
      else next()
    }
  }

  async #read(call: OutwardCall, request: RequestCalls): Promise<FleetReply> {
    // The request will not be compared, so its further calls would only be a load on the fleet.
    if (request.withheld !== undefined && request !== this.#start) return { kind: 'withheld', why: request.withheld }
    const left = this.#left
    if (left.calls <= 0 || left.bytes <= 0) return { kind: 'withheld', why: 'budget' }
    const { class: className, version, method, to, held, timeoutMs, args, shippedBy } = call
    left.calls -= 1
    left.bytes -= args.bytes.length
    const reply = await this.#fleet.read({
      class: className,
      version,
      method,
      to,
      held,
      timeoutMs,
      shippedBy,
      args: args.bytes
    })
    if (reply.kind === 'result') left.bytes -= reply.bytes.length
    return reply
  }

  async #callCopy(call: OutwardCall, peer: string): Promise<Encoded | Withheld> {
    if (this.#process === undefined) return 'refused'
    const { version, method, args, callId, held, timeoutMs, position } = call
    const source = { peer, via: 'class' } as const
    try {
      return await this.#process.call({ version, method, args, callId, held, timeoutMs, position, source })
    } catch (error) {
      if ((error as Error).name === 'ApplicationError') throw error
      return 'refused'
    }
  }
}

const refuse = ({ class: className, method }: OutwardCall, why: string): CallError =>
  new CallError('Unavailable', `${className}.${method} was not called in this rehearsal: ${why}`)
