/**
 * A `Response.json` for code that handles client requests. It writes what `response.json()` has read as the service wrote it (SPEC
 * Y33). It is also faster, because the built-in version creates a stream, which takes longer than forwarding the entire request.
 */
import { BytesBody } from '../../base/http/message.ts'
import { currentSources } from './json-sources.ts'
import { PassedResponse } from './passed-response.ts'

/** Installs the replacement globally. Code that is not handling a client request gets the built-in behaviour. */
export function replaceResponseJson(): void {
  const platform = Response.json
  function json(this: typeof Response, data: unknown, ...rest: [init?: ResponseInit]): Response {
    const text = currentSources.getStore()?.stringify(data)
    // If the data cannot be serialized, the built-in function throws the usual error.
    if (text === undefined) return platform.call(this, data, ...rest)
    if (rest.length > 0) return new Response(text, platform.call(this, null, ...rest))
    const body = new BytesBody(Buffer.from(text))
    return new PassedResponse({ status: 200, reason: '', headers: [['content-type', 'application/json']], body })
  }
  Object.defineProperty(Response, 'json', { value: json })
}
