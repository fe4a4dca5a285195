/** Tells the core whose code has failed a call, in windows of a few seconds (SPEC S68). */
import { CallError } from '../../../../src/errors.ts'
import { HTTP_METHOD } from '../../../../src/http-method.ts'
import { WINDOW_MS } from '../../../../src/overlay/protocol/call-sample.ts'
import type { AdaptedCalls, MissingCalls } from '../../../../src/overlay/protocol/code-faults.ts'
import type { EventOf } from '../../../../src/overlay/protocol/events.ts'
import type { Call } from '../../../base/encoding/call.ts'
import { isCancellation } from '../../calls/call-counter.ts'
import { faultText } from './call-metrics.ts'
import { isFault } from './served-calls.ts'

type Row<Counts> = { -readonly [Field in keyof Counts]: Counts[Field] }
type CountedCall = Pick<Call, 'version' | 'method' | 'by' | 'isFromRehearsal'>

/** Callers choose the names of methods and versions, so a window ignores any further ones. */
const MAX_ROWS = 256
const MAX_FREQUENT = 8

export interface AttributedCallsInit {
  post(event: EventOf<'attributed'>): void
  /** Whether the fleet has an object of this name. A client can claim to be any object. */
  isObject(name: string): boolean
}

/** Adds the adapter to the error of a nested call, whose caller cannot tell which version its callee runs. */
export function explainAdapter(error: unknown, { by }: Pick<Call, 'by'>): unknown {
  if (by === undefined || !(error instanceof CallError) || error.adapter?.isAtFault !== true) return error
  const { role, shippedBy } = error.adapter
  return new CallError('ApplicationError', `${error.message} (in the ${role} adapter of version ${shippedBy})`)
}

export class AttributedCalls {
  readonly #init: AttributedCallsInit
  readonly #adapted = new Map<string, Row<AdaptedCalls>>()
  readonly #missing = new Map<string, Row<MissingCalls>>()
  /** The rows of the first few kinds of successful calls. Searching them is faster than building a key for each call. */
  #frequent: Row<AdaptedCalls>[] = []
  #timer: NodeJS.Timeout | undefined
  /** The errors of the adapters that their processes have quarantined, by object and version. */
  readonly #quarantines = new Map<string, CallError>()

  constructor(init: AttributedCallsInit) {
    this.#init = init
  }

  /**
   * Counts a call that this peer has served or sent. The traffic of a program consists of requests instead.
   * @param executed the version to which the adapters on this peer have translated the call
   */
  count(object: string, call: CountedCall, executed: number, isSent: boolean, error?: unknown): void {
    if (call.method === HTTP_METHOD || isCancellation(error) || call.isFromRehearsal) return
    const { version: called, by = '' } = call
    if (error === undefined)
      for (const row of this.#frequent) {
        if (row.isSent !== isSent || row.called !== called || row.executed !== executed) continue
        if (row.object !== object || row.caller !== by) continue
        row.calls += 1
        return
      }
    const caller = this.#init.isObject(by) ? by : ''
    const adapter = error instanceof CallError ? error.adapter : undefined
    const culprit = adapter?.isAtFault === true ? adapter.shippedBy : undefined
    const key = `${object} ${caller} ${isSent} ${called} ${executed} ${culprit}`
    const row = this.#rowOf(this.#adapted, key, {
      object,
      caller,
      isSent,
      called,
      executed,
      culprit,
      calls: 0,
      failed: 0
    })
    row.calls += 1
    if (isFault(error)) row.failed += 1
    if (culprit !== undefined) row.error ??= faultText(error)
    const isFrequent = error === undefined && caller === by && this.#frequent.length < MAX_FREQUENT
    if (isFrequent) this.#frequent.push(row)
  }

  onQuarantined(object: string, version: number, reason: string): void {
    const adapter = { role: 'future', shippedBy: version, isAtFault: true } as const
    this.#quarantines.set(
      `${object} ${version}`,
      new CallError('Unavailable', `the adapter was stopped: ${reason}`, { adapter })
    )
  }

  /** Counts a call that no adapter could serve, if the cause is the quarantine of an adapter whose code has thrown an error. */
  countRefusal(object: string, call: CountedCall, executed: number, withheld: readonly number[]): void {
    // The higher adapters are withheld only because they depend on the lowest one.
    const error = this.#quarantines.get(`${object} ${Math.min(...withheld)}`)
    if (error !== undefined) this.count(object, call, executed, false, error)
  }

  /** Counts a call to a method that does not exist. @param version the version that has shipped the calling code */
  countMissing(object: string, version: number, call: Pick<Call, 'class' | 'method'>, error: CallError): void {
    const method = `${call.class}.${call.method}`
    const empty = { object, version, method, calls: 0, error: faultText(error) }
    this.#rowOf(this.#missing, `${object} ${version} ${method}`, empty).calls += 1
  }

  #rowOf<Counts>(rows: Map<string, Counts>, key: string, empty: Counts): Counts {
    this.#timer ??= setTimeout(() => this.flush(), WINDOW_MS).unref()
    if (!rows.has(key) && rows.size < MAX_ROWS) rows.set(key, empty)
    return rows.get(key) ?? empty
  }

  /** Successes come first, so that the failures of a window are never judged without them. */
  flush(): void {
    const adapted = [...this.#adapted.values()].sort((a, b) => (a.culprit ?? 0) - (b.culprit ?? 0))
    const missing = [...this.#missing.values()]
    this.close()
    if (adapted.length + missing.length > 0) this.#init.post({ type: 'attributed', adapted, missing })
  }

  close(): void {
    clearTimeout(this.#timer)
    this.#timer = undefined
    this.#frequent = []
    this.#adapted.clear()
    this.#missing.clear()
  }
}
