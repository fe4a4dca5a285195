/** Errors in answers over HTTP, as problem details (RFC 9457). */
import { type ServerResponse, STATUS_CODES } from 'node:http'
import type { FastifyError } from 'fastify'
import { CallError, type CallErrorName, type Executed, encodeError } from '../../src/errors.ts'
import { tokensIn } from './message.ts'

export interface Problem {
  status: number
  /** Name of the error, as in `CallErrorName` and `RefusalName`. Undefined: the status says all. */
  title?: string
  /** Cause and fix. */
  detail: string
  retryAfterMs?: number
  /** Of a failed call. */
  executed?: Executed
}

/** Thrown by a handler to end its request with this problem. */
export class HttpError extends Error {
  readonly problem: Problem
  constructor(problem: Problem) {
    super(problem.detail)
    this.name = problem.title ?? 'HttpError'
    this.problem = problem
  }
}

/** The pause that a client is asked for where the error names none. */
const RETRY_MS = 1_000

export const headersOf = ({
  status,
  retryAfterMs = status === 503 ? RETRY_MS : undefined
}: Problem): Record<string, string> => ({
  'content-type': 'application/problem+json',
  'cache-control': 'no-store',
  // The rest of the request is not read, so the connection cannot be reused.
  connection: 'close',
  ...(retryAfterMs === undefined ? {} : { 'retry-after': String(Math.ceil(retryAfterMs / 1000)) })
})

/** Clients read the name of an error in `title`, so its type is one of ours: under `about:blank` the title is that of the status. */
export function bodyText({ title, ...rest }: Problem): string {
  const kind =
    title === undefined
      ? { type: 'about:blank', title: STATUS_CODES[rest.status] }
      : { type: `urn:upstart-peer:${title}`, title }
  return `${JSON.stringify({ ...kind, ...rest })}\n`
}

/** A whole response in HTTP/1.1. @param method of the request @param more further headers */
export function problemResponse(problem: Problem, method: string, more: Record<string, string> = {}): Buffer {
  const body = bodyText(problem)
  const own = { date: new Date().toUTCString(), 'content-length': Buffer.byteLength(body) }
  const lines = Object.entries({ ...headersOf(problem), ...more, ...own }).map(
    ([name, value]) => `${name}: ${value}\r\n`
  )
  const first = `HTTP/1.1 ${problem.status} ${STATUS_CODES[problem.status] ?? ''}\r\n`
  return Buffer.from(`${first}${lines.join('')}\r\n${method === 'HEAD' ? '' : body}`)
}

export function sendProblem(response: ServerResponse, problem: Problem, headers: Record<string, string> = {}): void {
  if (response.headersSent) response.destroy()
  else response.writeHead(problem.status, { ...headersOf(problem), ...headers }).end(bodyText(problem))
}

/** 503 only if the call was not executed: clients and proxies repeat such requests. */
const STATUS: Readonly<Record<CallErrorName, number>> = {
  ApplicationError: 422,
  Disallowed: 409,
  Forbidden: 403,
  NoSuchMethod: 404,
  Retired: 410,
  PayloadTooLarge: 413,
  Unavailable: 503,
  Misplaced: 503,
  OutcomeUnknown: 502,
  DeadlineExceeded: 504,
  Cancelled: 499,
  WouldBlock: 500,
  NotCommitted: 500,
  NotStateless: 500
}

/** Undefined for an error that is no refusal and no failed call. */
export function refusedProblem(error: unknown): Problem | undefined {
  const { family, name: title, message: detail, retryAfterMs } = encodeError(error)
  if (family === 'refusal') return { status: title === 'Oversize' ? 413 : 400, title, detail }
  if (!(error instanceof CallError)) return undefined
  const hint = retryAfterMs === undefined ? {} : { retryAfterMs }
  return { status: STATUS[title as CallErrorName], title, detail, executed: error.executed, ...hint }
}

export const INTERNAL_ERROR: Problem = {
  status: 500,
  title: 'Fault',
  detail: 'the peer could not answer because of an internal error; see its log'
}

export function problemOf(error: unknown): Problem {
  if (error instanceof HttpError) return error.problem
  // Fastify throws these for requests that it cannot parse.
  const { statusCode, message } = error as Partial<FastifyError>
  if (statusCode !== undefined && statusCode < 500) return { status: statusCode, title: 'Malformed', detail: message! }
  return refusedProblem(error) ?? INTERNAL_ERROR
}

/** For clients of a service (SPEC Y8): an exception of a simulation object is what one of the service would be. */
export function serviceProblemOf(error: unknown): Problem {
  const problem = problemOf(error)
  return problem.title === 'ApplicationError' ? { ...problem, status: 500 } : problem
}

/** Methods are case-sensitive, but the class `Request` turns these into upper case, or throws. */
const NORMALIZED_METHOD = /^(?:connect|delete|get|head|options|post|put|trace|track)$/i

/** Why no simulation object, and no other peer, can get a request. */
export function untranslatable(method: string, hasBody: boolean, upgrade: string | undefined): Problem | undefined {
  if (method !== method.toUpperCase() && NORMALIZED_METHOD.test(method))
    return { status: 501, title: 'Usage', detail: `the method ${method} is not known; use ${method.toUpperCase()}` }
  if (hasBody && (method === 'GET' || method === 'HEAD')) {
    const detail = `${method} with a body cannot be translated between versions`
    return { status: 501, title: 'Usage', detail }
  }
  // Servers may ignore other upgrades of the protocol, but a WebSocket client cannot read a plain answer.
  if (upgrade === undefined || !tokensIn(upgrade).includes('websocket')) return undefined
  const detail = 'WebSockets are passed on only while this peer runs the version of the listener; use its listener'
  return { status: 501, title: 'Usage', detail }
}
