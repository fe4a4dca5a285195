/** An HTTP client that opens a connection for each request, and never retries. */
import { once } from 'node:events'
import { type IncomingMessage, request as plainRequest } from 'node:http'
import { type RequestOptions, request as secureRequest } from 'node:https'
import { text } from 'node:stream/consumers'

const TIMEOUT_MS = 60_000

/** Sends a POST request if there is a body, and otherwise a GET request. @returns the body of the response @throws unless it is 200 */
export async function requestOnce(url: string, body?: unknown, options: RequestOptions = {}): Promise<string> {
  const request = (url.startsWith('https:') ? secureRequest : plainRequest)(url, {
    method: body === undefined ? 'GET' : 'POST',
    agent: false,
    signal: AbortSignal.timeout(TIMEOUT_MS),
    ...options
  })
  request.end(JSON.stringify(body))
  const [response] = (await once(request, 'response')) as [IncomingMessage]
  // From here on, a broken connection is reported through the response.
  request.on('error', (error) => response.destroy(error))
  const content = await text(response)
  if (response.statusCode !== 200) throw new Error(`status ${response.statusCode}: ${content}`)
  return content
}
