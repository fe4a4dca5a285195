/** The Fastify setup that the dashboard and gateway servers share: origin checks, timeouts and error responses (SPEC W3). */
import { type FastifyInstance, type FastifyReply, type FastifyRequest, fastify } from 'fastify'
import type { Logger } from 'pino'
import {
  bodyText,
  HttpError,
  INTERNAL_ERROR,
  type Problem,
  problemHeaders,
  problemOf
} from '../../base/http/problem.ts'
import type { Place } from '../config/http-address.ts'
import { originProblem } from './request-origin.ts'

export interface ApplicationInit {
  place: Place
  /** The command-line flag that configures the server. */
  flag: 'http' | 'gateway'
  /** The host names that requests may use, in addition to IP addresses, localhost and the name in `place`. */
  allowedHosts?: readonly string[] | undefined
  log: Logger
  /** The time limit from the first byte of a connection to the end of the request headers, in milliseconds. */
  headersMs: number
  /** The time limit for receiving a whole request, in milliseconds, or 0 if the handler enforces its own limit. */
  requestMs: number
  /** Returns what the client is told about a problem. @default the whole problem */
  show?(problem: Problem): Problem
}

/** Replaces Fastify's schema compiler, which is slow to load and which these servers do not use. */
const NO_SCHEMAS = () => () => {
  throw new Error('this server does not support schemas')
}

export function createApplication({
  place,
  flag,
  allowedHosts,
  log,
  headersMs,
  requestMs,
  show = (problem) => problem
}: ApplicationInit): FastifyInstance {
  const answerError = (error: Error, request: FastifyRequest, reply: FastifyReply): void => {
    const problem = problemOf(error)
    // Do not log an error if the client has disconnected.
    if (problem === INTERNAL_ERROR && !reply.raw.destroyed)
      log.error({ error, url: request.url }, 'could not handle a request')
    const { connection, ...headers } = problemHeaders(problem)
    // Send a buffer. For a string, Fastify would add a charset parameter, and this content type does not allow that parameter.
    reply
      .code(problem.status)
      .headers(request.raw.complete ? headers : { ...headers, connection })
      .send(Buffer.from(bodyText(show(problem))))
  }
  const app = fastify({
    http: { headersTimeout: headersMs, connectionsCheckingInterval: headersMs, maxHeaderSize: 16 * 1024 },
    requestTimeout: requestMs,
    frameworkErrors: answerError,
    schemaController: { compilersFactory: { buildValidator: NO_SCHEMAS, buildSerializer: NO_SCHEMAS } }
  })
  app.setErrorHandler(answerError)
  app.addHook('onRequest', async ({ raw }) => {
    const problem = originProblem(raw, place, flag, allowedHosts)
    if (problem !== undefined) throw new HttpError(problem)
  })
  // Disable body parsing, because handlers read bodies as streams and enforce their own limits.
  app.removeAllContentTypeParsers()
  app.addContentTypeParser('*', async () => undefined)
  return app
}

/** Registers a route for one HTTP method. Other methods get a 405 response that names the allowed method. */
export function route(
  app: FastifyInstance,
  method: 'GET' | 'POST',
  url: string,
  handler: (request: FastifyRequest, reply: FastifyReply) => unknown
): void {
  app.route({ method, url, handler: async (request, reply) => await handler(request, reply) })
  const others = app.supportedMethods.filter((one) => one !== method && !(method === 'GET' && one === 'HEAD'))
  app.route({
    method: others,
    url,
    onRequest: async (request, reply) => {
      reply.header('allow', method === 'GET' ? 'GET, HEAD' : method)
      const detail = `${request.url.split('?')[0]!.slice(0, 100)} accepts only ${method} requests`
      throw new HttpError({ status: 405, title: 'Usage', detail })
    },
    handler: async () => undefined
  })
}
