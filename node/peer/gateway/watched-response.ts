/** Passes the head of a service's response to the watch that counts the request (SPEC Y25). */
import { CALL_ERROR_NAMES, CallError, type CallErrorName } from '../../../src/errors.ts'
import { isEventStream, pairsIn, type RequestHead, type ResponseHead } from '../../base/http/framing.ts'
import { isRedirect, isRedirectLoop } from '../../base/http/redirect-loop.ts'
import { REDIRECT_LOOP } from '../calls/call-counter.ts'
import type { RequestWatch } from '../calls/request-watch.ts'

export function watchResponse(watch: RequestWatch | undefined, request: RequestHead, response: ResponseHead): void {
  const { status, length, failure = '' } = response
  const hasLength = length !== undefined
  const isEndless = status === 101 || (!hasLength && isEventStream(response))
  const error = CALL_ERROR_NAMES.has(failure)
    ? new CallError(failure as CallErrorName, `an adapter responded with status ${status}`)
    : findLoop(request, response)
  watch?.onResponse({ status, hasLength, isEndless, error }, performance.now())
}

/** Only the headers of a redirect are parsed, because every response passes here. */
function findLoop({ method, target, text }: RequestHead, response: ResponseHead): CallError | undefined {
  const { status } = response
  if (!isRedirect(status)) return undefined
  const isLoop = isRedirectLoop({ method, target, headers: pairsIn(text) }, { status, headers: pairsIn(response.text) })
  return isLoop ? REDIRECT_LOOP : undefined
}
