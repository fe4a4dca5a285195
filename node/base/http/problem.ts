/** Converts errors to HTTP responses in the problem details format (RFC 9457). */
import type { ServerResponse } from 'node:http'
import type { FastifyError } from 'fastify'
import { CallError, type CallErrorName, type Executed, encodeError } from '../../../src/errors.ts'
import { tokensIn } from './message.ts'
import { STATUS_CODES } from './node-http.ts'

export interface Problem {
  status: number
  /** The name of the error, a `CallErrorName` or `RefusalName`. It is omitted if the status code alone describes the error. */
  title?: string
  /** The cause of the error and how to fix it. */
  detail: string
  retryAfterMs?: number
  /** Whether the call was executed. It is set only for failed calls. */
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

/** The retry delay suggested to the client if the error does not specify a delay. */
const RETRY_MS = 1_000

export const problemHeaders = ({
  status,
  retryAfterMs = status === 503 ? RETRY_MS : undefined
}: Problem): Record<string, string> => ({
  'content-type': 'application/problem+json',
  'cache-control': 'no-store',
  // The rest of the request is not read, so the connection cannot be reused.
  connection: 'close',
  ...(retryAfterMs === undefined ? {} : { 'retry-after': String(Math.ceil(retryAfterMs / 1000)) })
})

/**
 * Serializes a problem. Clients read the error's name from `title`, so we need our own problem type. With the default type
 * `about:blank`, the title would have to be the status text.
 */
export function bodyText({ title, ...rest }: Problem): string {
  const kind =
    title === undefined
      ? { type: 'about:blank', title: STATUS_CODES[rest.status] }
      : { type: `urn:upstart-peer:${title}`, title }
  return `${JSON.stringify({ ...kind, ...rest })}\n`
}

/** Builds a complete HTTP/1.1 response for a problem. @param method The method of the request. @param more Additional headers. */
export function problemResponse(problem: Problem, method: string, more: Record<string, string> = {}): Buffer {
  const body = bodyText(problem)
  const own = { date: new Date().toUTCString(), 'content-length': Buffer.byteLength(body) }
  const lines = Object.entries({ ...problemHeaders(problem), ...more, ...own }).map(
    ([name, value]) => `${name}: ${value}\r\n`
  )
  const first = `HTTP/1.1 ${problem.status} ${STATUS_CODES[problem.status] ?? ''}\r\n`
  return Buffer.from(`${first}${lines.join('')}\r\n${method === 'HEAD' ? '' : body}`)
}

export function sendProblem(response: ServerResponse, problem: Problem, headers: Record<string, string> = {}): void {
  if (response.headersSent) response.destroy()
  else response.writeHead(problem.status, { ...problemHeaders(problem), ...headers }).end(bodyText(problem))
}

/** The status for each call error. 503 is used only if the call was not executed, because clients and proxies retry on that status. */
const STATUS: Readonly<Record<CallErrorName, number>> = {
  ApplicationError: 422,
  Disallowed: 409,
  TargetRequired: 400,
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

/** Converts a Refusal or CallError to a problem. Returns undefined for any other error. */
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
  detail: 'the peer could not respond because of an internal error; see its log'
}

export function problemOf(error: unknown): Problem {
  if (error instanceof HttpError) return error.problem
  // Fastify throws these for requests that it cannot parse.
  const { statusCode, message } = error as Partial<FastifyError>
  if (statusCode !== undefined && statusCode < 500) return { status: statusCode, title: 'Malformed', detail: message! }
  return refusedProblem(error) ?? INTERNAL_ERROR
}

/**
 * Converts an error to a problem for a service's clients (SPEC Y8). An exception in a simulation object becomes a 500, just
 * like an exception in the service itself.
 */
export function serviceProblemOf(error: unknown): Problem {
  const problem = problemOf(error)
  // Visitors cannot name a target, and must not learn the names of the hosts.
  if (problem.title === 'TargetRequired') return { ...problem, status: 503, title: 'Unavailable' }
  return problem.title === 'ApplicationError' ? { ...problem, status: 500 } : problem
}

/** What clients learn instead of the messages of these errors, which may quote a program's output or name paths and peers. */
const PUBLIC_DETAILS: ReadonlyMap<string | undefined, string> = new Map<CallErrorName, string>([
  ['Unavailable', 'the service is unavailable'],
  ['Misplaced', 'the service is unavailable'],
  ['OutcomeUnknown', 'the service did not complete the request'],
  ['DeadlineExceeded', 'the service did not respond in time']
])

/** Splits a problem into what a listener's clients may see, and the cause that is withheld from them, if there is one (SPEC Y8). */
export function withholdCause(problem: Problem): { shown: Problem; cause?: string } {
  const text = PUBLIC_DETAILS.get(problem.title)
  if (text === undefined) return { shown: problem }
  const isUnexecuted = problem.status === 503 || problem.executed === 'no'
  const detail = `${text}; ${isUnexecuted ? 'not executed' : 'it may have been executed'}`
  return { shown: { ...problem, detail }, cause: problem.detail }
}

/** HTTP methods are case-sensitive, but the class `Request` either converts these methods to upper case or throws an error for them. */
const NORMALIZED_METHOD = /^(?:connect|delete|get|head|options|post|put|trace|track)$/i

/** Returns a problem if the request cannot be passed to a simulation object or to another peer. */
export function untranslatable(method: string, hasBody: boolean, upgrade: string | undefined): Problem | undefined {
  if (method !== method.toUpperCase() && NORMALIZED_METHOD.test(method))
    return {
      status: 501,
      title: 'Usage',
      detail: `the method ${method} is not recognized; use ${method.toUpperCase()}`
    }
  if (hasBody && (method === 'GET' || method === 'HEAD')) {
    const detail = `a ${method} request with a body cannot be translated between versions`
    return { status: 501, title: 'Usage', detail }
  }
  // Servers may ignore other protocol upgrades, but a WebSocket client cannot handle an ordinary response.
  if (upgrade === undefined || !tokensIn(upgrade).includes('websocket')) return undefined
  const detail =
    'WebSockets cannot be translated between versions; use the listener for the version that this peer runs'
  return { status: 501, title: 'Usage', detail }
}
