/** Sends HTTP requests to a hosted program. They are either method calls or client requests that are forwarded unchanged (Y8). */
import { CallError } from '../../../src/errors.ts'
import { BytesBody, type HttpRequest, type HttpResponse } from '../../base/http/message.ts'
import { connectTo, type ServiceAddress } from '../../base/http/service-address.ts'
import { ServiceConnection } from '../../base/http/service-connection.ts'
import { ReusedConnections } from './reused-connections.ts'

/** The maximum size of a response, which is the size limit of a call. */
const MAX_RESPONSE_BYTES = 8 * 1024 * 1024

export interface ProgramRequest {
  method: string
  path: string
  headers: Record<string, string>
  body?: string
}
export interface ProgramResponse {
  status: number
  /** The content type. */
  type: string
  body: Uint8Array
}

/**
 * Sends a method call or a health check to a program, and reads the whole response.
 * @throws CallError OutcomeUnknown if the connection closed without a complete response
 */
export async function sendRequest(
  address: ServiceAddress,
  { method, path, headers, body }: ProgramRequest,
  connections?: ReusedConnections
): Promise<ProgramResponse> {
  const content = body === undefined ? null : new BytesBody(Buffer.from(body))
  const request = { method, target: path, headers: Object.entries(headers), body: content }
  const answer = await passRequest(address, request, connections)
  const type = answer.headers.find(([name]) => /^content-type$/i.test(name))?.[1] ?? ''
  const chunks: Uint8Array[] = []
  let size = 0
  try {
    for (let bytes = await answer.body?.read(); bytes != null; bytes = await answer.body!.read()) {
      size += bytes.length
      if (size > MAX_RESPONSE_BYTES) throw new Error(`the response is larger than ${MAX_RESPONSE_BYTES} bytes`)
      chunks.push(bytes)
    }
  } catch (cause) {
    answer.body!.cancel(cause as Error)
    throw noResponseError(method, path, cause)
  }
  return { status: answer.status, type, body: Buffer.concat(chunks) }
}

const MAX_PAGE_LENGTH = 64 * 1024
const INVISIBLE = /<(script|style|svg)\b.*?(?:<\/\1>|$)|<!--.*?(?:-->|$)/gis
const INLINE_TAG = /<\/?(?:a|b|code|em|i|span|strong)\b[^<>]*>/gi
const ENTITIES: Readonly<Record<string, string>> = {
  amp: '&',
  lt: '<',
  gt: '>',
  quot: '"',
  nbsp: ' ',
  '#39': "'",
  '#039': "'",
  '#x27': "'"
}

/** Returns the first two texts of a page, which are usually its title and its error. */
function summarizePage(page: string): string {
  const visible = page.slice(0, MAX_PAGE_LENGTH).replace(INVISIBLE, '').replace(INLINE_TAG, '')
  const texts = visible
    .split(/<[^<>]*>/)
    .map((text) => text.replace(/&(#\w+|amp|lt|gt|quot|nbsp);/g, (entity, name: string) => ENTITIES[name] ?? entity))
    .map((text) => text.replace(/\s+/g, ' ').trim())
  return [...new Set(texts.filter((text) => text !== ''))].slice(0, 2).join(': ')
}

/** Describes an error response. Only the beginning of a cause is published, and a page begins with markup. */
export function describeResponse(status: number, body: Uint8Array): string {
  const text = new TextDecoder().decode(body).trim()
  const said = text.startsWith('<') ? summarizePage(text) : text
  return said === '' ? `status ${status}` : `status ${status}: ${said}`
}

const noResponseError = (method: string, target: string, cause: unknown): CallError =>
  new CallError('OutcomeUnknown', `the program did not respond to ${method} ${target}: ${(cause as Error).message}`, {
    cause
  })

/**
 * Forwards a request unchanged. A body of unknown length is sent with chunked encoding, which some services do not support.
 * @param connections the connection pool. If it is omitted, the request uses a new connection.
 * @throws CallError OutcomeUnknown if the connection closed without a response
 */
export async function passRequest(
  address: ServiceAddress,
  received: HttpRequest,
  connections?: ReusedConnections
): Promise<HttpResponse> {
  try {
    return await (connections ?? new ServiceConnection((onRead) => connectTo(address, onRead))).request(received)
  } catch (cause) {
    throw noResponseError(received.method, received.target, cause)
  }
}

export const reusedConnections = (address: ServiceAddress): ReusedConnections =>
  new ReusedConnections((onRead) => connectTo(address, onRead))
