/**
 * A faster `Response.json` for code that handles client requests. The built-in version creates a stream for every
 * response, which takes longer than forwarding the entire request.
 */
import { BytesBody } from '../../http1/message.ts'
import { PassedResponse } from './passed-response.ts'

/**
 * Installs the replacement globally.
 * @param isServing whether the calling code is handling a client request. All other code gets the built-in behaviour.
 */
export function replaceResponseJson(isServing: () => boolean): void {
  const platform = Response.json
  function json(this: typeof Response, data: unknown, ...rest: [init?: ResponseInit]): Response {
    const text = rest.length === 0 && isServing() ? JSON.stringify(data) : undefined
    // If the data cannot be serialized, the built-in function throws the usual error.
    if (text === undefined) return platform.call(this, data, ...rest)
    const body = new BytesBody(Buffer.from(text))
    return new PassedResponse({ status: 200, reason: '', headers: [['content-type', 'application/json']], body })
  }
  Object.defineProperty(Response, 'json', { value: json })
}
