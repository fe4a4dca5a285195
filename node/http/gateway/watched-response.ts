/** Passes the head of a service's response to the watch that counts the request (SPEC Y25). */
import { CALL_ERROR_NAMES, CallError, type CallErrorName } from '../../../src/errors.ts'
import type { RequestWatch } from '../../calls/request-watch.ts'
import { isEventStream, type ResponseHead } from '../../http1/framing.ts'

export function watchResponse(watch: RequestWatch | undefined, response: ResponseHead): void {
  const { status, length, failure = '' } = response
  const hasLength = length !== undefined
  const isEndless = status === 101 || (!hasLength && isEventStream(response))
  const error = CALL_ERROR_NAMES.has(failure)
    ? new CallError(failure as CallErrorName, `an adapter responded with status ${status}`)
    : undefined
  watch?.onResponse({ status, hasLength, isEndless, error }, performance.now())
}
