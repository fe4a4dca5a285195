/** HTTP requests to a hosted program: calls of methods (SPEC Y4), and requests that are passed on unchanged (Y8). */
import { CallError } from '../../../src/errors.ts'
import { BytesBody, type HttpRequest, type HttpResponse } from '../../http1/message.ts'
import { connectTo, type ServiceAddress } from '../../http1/service-address.ts'
import { ServiceConnection } from '../../http1/service-connection.ts'
import { ReusedConnections } from './reused-connections.ts'

/** The size limit of a call. */
const MAX_ANSWER_BYTES = 8 * 1024 * 1024

export interface ProgramRequest {
  method: string
  path: string
  headers: Record<string, string>
  body?: string
}
export interface ProgramResponse {
  status: number
  /** Content type. */
  type: string
  body: Uint8Array
}

/**
 * Calls a method of a program, or asks for its health.
 * @throws CallError OutcomeUnknown if the connection ended without an answer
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
      if (size > MAX_ANSWER_BYTES) throw new Error(`the answer is longer than ${MAX_ANSWER_BYTES} bytes`)
      chunks.push(bytes)
    }
  } catch (cause) {
    answer.body!.cancel(cause as Error)
    throw unanswered(method, path, cause)
  }
  return { status: answer.status, type, body: Buffer.concat(chunks) }
}

const unanswered = (method: string, target: string, cause: unknown): CallError =>
  new CallError('OutcomeUnknown', `the program did not answer ${method} ${target}: ${(cause as Error).message}`, {
    cause
  })

/**
 * Passes a request on as it was received. A body of unknown length is sent in chunks, which some services do not read.
 * @param connections without them the request has a connection of its own
 * @throws CallError OutcomeUnknown if the connection ended without an answer
 */
export async function passRequest(
  address: ServiceAddress,
  received: HttpRequest,
  connections?: ReusedConnections
): Promise<HttpResponse> {
  try {
    return await (connections ?? new ServiceConnection((onRead) => connectTo(address, onRead))).request(received)
  } catch (cause) {
    throw unanswered(received.method, received.target, cause)
  }
}

export const reusedConnections = (address: ServiceAddress): ReusedConnections =>
  new ReusedConnections((onRead) => connectTo(address, onRead))
