/**
 * `Response.json` for code that answers a client (SPEC Y10). The platform's makes a stream of each answer, which takes longer than to pass on
 * the whole request.
 */
import { BytesBody } from '../../http1/message.ts'
import { PassedResponse } from './passed-response.ts'

/** @param isServing whether the running code answers a client: all other code gets what the platform makes */
export function replaceResponseJson(isServing: () => boolean): void {
  const platform = Response.json
  function json(this: typeof Response, data: unknown, ...rest: [init?: ResponseInit]): Response {
    const text = rest.length === 0 && isServing() ? JSON.stringify(data) : undefined
    // The platform also refuses what has no JSON.
    if (text === undefined) return platform.call(this, data, ...rest)
    const body = new BytesBody(Buffer.from(text))
    return new PassedResponse({ status: 200, reason: '', headers: [['content-type', 'application/json']], body })
  }
  Object.defineProperty(Response, 'json', { value: json })
}
