/**
 * Logs which operator has called which mutator (SPEC A7), so that a change of data by hand can be traced. Arguments are users'
 * data, and are never logged.
 *
 * A program may hold an operator's ticket and call at a high rate. The first call of a method is therefore logged at once, before
 * it runs, and the calls that follow within a minute are logged as one line with their count.
 */
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import type { ReceivedCall } from '../../../base/encoding/call.ts'
import type { CallerAuthorization } from './incoming-calls.ts'

const SUMMARY_MS = 60_000

interface Calls {
  operator: string
  class: string
  version: number
  method: string
  calls: number
}

export interface OperatorCallsInit {
  core: Pick<PeerQueries, 'resolve'>
  authorization: Pick<CallerAuthorization, 'identity'>
  log: { info(fields: Calls, message: string): void }
}

export class OperatorCalls {
  readonly #init: OperatorCallsInit
  /** The calls that have not been logged yet, for each operator and method that was logged within the last minute. */
  readonly #following = new Map<string, Calls>()

  constructor(init: OperatorCallsInit) {
    this.#init = init
  }

  note({
    from,
    ticket,
    class: name,
    version,
    method
  }: Pick<ReceivedCall, 'from' | 'ticket' | 'class' | 'version' | 'method'>): void {
    const { core, authorization } = this.#init
    if (ticket === undefined || !authorization.identity(from, ticket, undefined).isOperator) return
    const resolved = core.resolve(name, version)
    const kind = resolved?.upgrade.interface.methods[method]?.kind
    // A call of a version that is still unknown may wait for that version and then run, so it is logged too.
    if (resolved !== undefined && (kind === undefined || kind === 'observer')) return
    const key = resolved === undefined ? from : `${from} ${name} ${version} ${method}`
    const following = this.#following.get(key)
    if (following !== undefined) {
      following.calls += 1
      return
    }
    const first = { operator: from, class: name, version, method, calls: 1 }
    this.#log(first)
    this.#following.set(key, { ...first, calls: 0 })
    setTimeout(() => this.#summarize(key), SUMMARY_MS).unref()
  }

  /** Logs the counts that are still outstanding. */
  close(): void {
    for (const key of this.#following.keys()) this.#summarize(key)
  }

  #summarize(key: string): void {
    const following = this.#following.get(key)
    this.#following.delete(key)
    if (following !== undefined && following.calls > 0) this.#log(following)
  }

  #log(calls: Calls): void {
    this.#init.log.info(calls, 'an operator called a mutator')
  }
}
