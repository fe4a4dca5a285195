/**
 * Lets a drain interrupt a long poll that was tunnelled as calls, usually from the listener of another peer (SPEC Y56). While one of
 * those calls waits for data, the poll is registered with the directly passed requests, so that the drain treats it like them.
 */
import { CallError } from '../../../../src/errors.ts'
import { Encoded } from '../../../base/encoding/encoded-value.ts'
import type { RequestWatch } from '../../calls/request-watch.ts'
import type { PassedRequest } from '../../gateway/passthrough.ts'
import type { HostCall } from '../../process-protocol/host.ts'
import type { PassedRequests } from './passed-requests.ts'
import { fieldsOf } from './tunnelled-requests.ts'

/** A call that fails with `Unavailable` during a stop is queued for the next process. */
const MOVED = new CallError('Unavailable', 'the object is stopping; not executed', { retryAfterMs: 100 })
const CUT = new CallError('OutcomeUnknown', 'the object stopped before the request had finished; retry the request')

/** Sends one call of a long poll. If the head of the response arrives despite an interruption, the client still gets it. */
export async function sendPollCall(
  call: HostCall,
  watch: RequestWatch,
  requests: PassedRequests,
  send: (call: HostCall) => Promise<Encoded>
): Promise<Encoded> {
  const { step, id, more } = fieldsOf((call.args.value as unknown[])[0])
  let interruption: CallError | undefined
  const uncancellable = Promise.withResolvers<never>()
  const cut = (): void => {
    if (interruption !== undefined) return
    // The rest of a large body arrives in other calls, which cannot be sent again.
    interruption = watch.isMovable && more === false ? MOVED : CUT
    watch.onInterrupted(performance.now())
    const args = Encoded.of([{ step: 'cancel', id: String(id) }])
    send({ ...call, args, callId: `${call.callId}-cancel`, continues: true }).catch(uncancellable.reject)
  }
  const request: PassedRequest = { watch, onStopping: () => false, cut }
  requests.add(request)
  try {
    const result = await Promise.race([send(call), uncancellable.promise])
    // A cancelled body seems to end, and its client must not take it for complete.
    if (interruption !== undefined && step === 'read') throw interruption
    return result
  } catch (error) {
    throw interruption ?? error
  } finally {
    requests.delete(request)
  }
}
