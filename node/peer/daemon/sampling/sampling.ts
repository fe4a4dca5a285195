/** The rules by which requests enter an object's `RequestSample`, whether they arrive as calls or on the connections of a proxy. */
import { endToEndHeaders, type Headers } from '../../../base/http/message.ts'
import { type RecordedRequest, writtenBody } from '../../../base/http/recorded-request.ts'
import type { RequestSample } from './request-sample.ts'
import type { Sample } from './samples.ts'

/** A slower request, such as a long poll, would use up the rehearsal's time. So would a larger download. */
const SLOW_MS = 2_000
export const MAX_RESPONSE_BYTES = 64 * 1024 * 1024

export interface Called {
  class: string
  version: number
}

export interface Asked {
  method: string
  target: string
  headers: Headers
  body: Buffer
}

let lastId = 0

export function toRequest({ class: name, version }: Called, asked: Asked, status: number): RecordedRequest {
  const { method, target } = asked
  const headers = endToEndHeaders(asked.headers)
  const body = writtenBody(asked.body)
  return { id: String(++lastId), class: name, version, method, target, headers, body, status, given: {} }
}

/** Returns a function that adds a request once it has completed, or undefined if the request is not wanted. */
export function admit(sample: RequestSample, isRead: boolean, hasTurn: boolean, begun: number) {
  if (!isRead) sample.writtenAt = begun
  if (!(isRead ? hasTurn : sample.collectsWrites)) return undefined
  return (request: Sample): void => {
    const now = performance.now()
    if (now - begun > SLOW_MS) return
    if (isRead) sample.addRead(request, now)
    else sample.addWrite(request)
  }
}
