/**
 * Collects the requests for a member's turn, and keeps their results (SPEC X21, X22). A request is either an operator's restart
 * order or the request of a command on this host. Requests are not stored: an order applies only to one process of the peer, and
 * the driver reports a local request again after each start.
 */
import { decodeRestartOrder, isOrderFor } from '../../statements/restart-order.ts'
import { shortened } from '../../waiting-times.ts'
import {
  type LocalRequest,
  MAX_RESTART_RESULTS,
  MAX_TURN_TEXT,
  type OrderMark,
  type RestartResult,
  type Turn
} from '../protocol/turn.ts'
import type { ObjectHost } from './rollout-components.ts'

/** An order lapses after waiting this long, so that nothing restarts long after the operator has interrupted the command. */
export const LAPSE_MS = 300_000

export interface TurnRequest extends Omit<LocalRequest, 'purpose'> {
  readonly purpose: Turn['purpose']
  /** When the request arrived, in Unix seconds. */
  readonly since: number
  readonly onlyIfDown: boolean
  /** This is undefined for a local request. */
  readonly order?: OrderMark
  lapsesAt: number
  /** The version whose check has passed for this request. */
  checked?: number
}

/** Why the last local request was refused. */
export interface RefusedRequest {
  readonly id: string
  readonly outcome: RestartResult['outcome']
  readonly reason: string
}

export class TurnRequests {
  /** The result of the last order for each of a few objects, oldest first. */
  results: readonly RestartResult[]
  refused: RefusedRequest | undefined
  readonly #host: ObjectHost
  #local: TurnRequest | undefined
  /** The orders that have not begun, oldest first, and the incarnation to which they apply. */
  #orders: readonly TurnRequest[] = []
  #incarnation = 0
  readonly #seen = new Set<string>()
  /** The number of statements when the orders were last read. */
  #read = -1

  constructor(host: ObjectHost, results: readonly RestartResult[]) {
    this.#host = host
    this.results = results
  }

  /** @param request null if there is no request, or its turn has already begun */
  setLocal(request: LocalRequest | null): void {
    if (request === null || request.id === this.refused?.id) this.#local = undefined
    else {
      const since = this.#local?.id === request.id ? this.#local.since : this.#unixSeconds()
      this.#local = { ...request, since, onlyIfDown: false, lapsesAt: Number.POSITIVE_INFINITY }
    }
  }

  /** Returns the request to serve now. An order goes before a local request, because it may be a repair and lapses soon. */
  first(now: number): TurnRequest | undefined {
    this.#readOrders(now)
    // Two commands that continue the same procedure may both have given the order.
    const isDone = ({ object, run }: OrderMark): boolean =>
      this.results.some((one) => one.object === object && one.run === run && one.outcome === 'done')
    this.#orders = this.#orders.filter(({ order }) => !isDone(order!))
    return this.#local?.isForced === true ? this.#local : (this.#orders.at(-1) ?? this.#local)
  }

  remove({ id }: TurnRequest): void {
    if (this.#local?.id === id) this.#local = undefined
    this.#orders = this.#orders.filter((one) => one.id !== id)
  }

  /** Ends a request whose turn has not begun. */
  refuse(request: TurnRequest, outcome: RestartResult['outcome'], reason: string): void {
    this.remove(request)
    if (request.order === undefined) this.refused = { id: request.id, outcome, reason }
    else this.report(request.order, outcome, reason)
  }

  report(order: OrderMark, outcome: RestartResult['outcome'], reason = ''): void {
    if (this.results.some(({ object, sequence }) => object === order.object && sequence > order.sequence)) return
    const others = this.results.filter(({ object }) => object !== order.object)
    this.results = [...others, { ...order, outcome, reason: reason.slice(0, MAX_TURN_TEXT) }].slice(
      -MAX_RESTART_RESULTS
    )
  }

  #readOrders(now: number): void {
    const { statements, self, incarnation, context } = this.#host
    if (this.#incarnation !== incarnation) this.#orders = []
    else if (this.#read === statements.size) return
    this.#incarnation = incarnation
    this.#read = statements.size
    for (const { hash, body, expires } of statements.restartOrders(self)) {
      const decoded = decodeRestartOrder(body.target)
      if (decoded?.incarnation !== incarnation || this.#seen.has(hash)) continue
      const object = [...context.objects.keys()].find((name) => isOrderFor(body.target, name))
      if (object === undefined) continue
      this.#seen.add(hash)
      const { run, isReload, isLast, unlessLeader, onlyIfDown } = decoded
      const order = { object, sequence: body.sequence, run, isReload, isLast }
      if (expires <= this.#host.fleetTime(now)) {
        this.report(order, 'failed', 'the order had expired when it arrived; check the clock of this host')
        continue
      }
      const request: TurnRequest = {
        ...{ id: hash, purpose: isReload ? 'reload' : 'restart', note: body.note, order },
        ...{
          unlessLeader,
          onlyIfDown,
          isForced: false,
          since: this.#unixSeconds(),
          lapsesAt: now + shortened(LAPSE_MS)
        }
      }
      this.#orders = [...this.#orders.filter((one) => one.order!.object !== object), request]
    }
  }

  #unixSeconds(): number {
    return Math.floor(this.#host.context.unixTime() / 1000)
  }
}
