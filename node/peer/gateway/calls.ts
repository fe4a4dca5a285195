/** The routes of a `--gateway` listener: method calls to one version of a class, and their OpenAPI description. */
import type { FastifyInstance } from 'fastify'
import type { CallError } from '../../../src/errors.ts'
import { type Signature, UNKNOWN } from '../../../src/spec/invisibility/value-types.ts'
import type { Interface, MethodDeclaration } from '../../../src/upgrade/manifest.ts'
import type { CallRequest, Value } from '../../../src/versions/author-api.ts'
import { listOwnMethods } from '../../../src/versions/form-methods.ts'
import { decodeForeign } from '../../base/encoding/cbor.ts'
import { encodeValue } from '../../base/encoding/value-codec.ts'
import { HttpError } from '../../base/http/problem.ts'
import { hasNoNotation, mayContainNotation, reviveArguments } from '../../base/types/json-notation.ts'
import { JsonSchemas } from '../../base/types/json-schema.ts'
import {
  CALL_HEADERS,
  disconnectSignal,
  hasCborBody,
  MAX_BODY_BYTES,
  performCall,
  readBody
} from '../../library/program/http-call.ts'
import type { RoutedRequest } from '../calls/router.ts'
import type { FirstVersion, Pinned } from '../config/http-address.ts'
import { route } from '../listeners/base-server.ts'
import type { MemoryBudget } from './memory-budget.ts'
import type { Route, SettledRoute } from './passthrough.ts'

/** The declared types of a version's methods, by name. */
export type Signatures = Readonly<Record<string, Signature>>

/** The peer that a gateway calls through. */
export interface CallingPeer {
  call(request: RoutedRequest): Promise<Value>
  interfaceOf(className: string, version: number): Interface | undefined
  /** Returns undefined while the types are not available on this peer. @default no method has declared types */
  signaturesOf?(className: string, version: number): Promise<Signatures | undefined> | Signatures | undefined
  /** Returns the types of a later version that this peer runs, which stand in for missing ones. */
  runningSignaturesOf?(className: string, after: number): Promise<Signatures | undefined> | Signatures | undefined
  /** It is needed only by listeners without a version. */
  firstVersionOf?: FirstVersion
  readonly id: string
  /** Returns the current route for an HTTP request to the object. */
  route(className: string, version: number): Route
  /** Like `route`, but waits if the object is currently changing versions. */
  settledRoute(className: string, version: number, waitMs: number, signal: AbortSignal): Promise<SettledRoute>
  /** Counts an HTTP request that was refused instead of being routed. */
  countRefusal(className: string, version: number, refusal: CallError): void
}

export function addCalls(
  app: FastifyInstance,
  pinned: Pinned,
  peer: Pick<CallingPeer, 'call' | 'interfaceOf' | 'signaturesOf' | 'runningSignaturesOf'>,
  budget: MemoryBudget
): void {
  const { call, interfaceOf, signaturesOf = (): Signatures => ({}) } = peer
  const className = pinned.class
  app.addHook('onRequest', async (_, reply) => void reply.header('cache-control', 'no-store'))
  route(app, 'GET', '/openapi.json', async () => {
    const { version } = pinned
    const known = interfaceOf(className, version)
    if (known !== undefined) return openApi(className, version, known, (await signaturesOf(className, version)) ?? {})
    const detail = `this peer has not received version ${version} of ${className} yet; try again later`
    throw new HttpError({ status: 503, title: 'Unavailable', detail, retryAfterMs: 1000 })
  })
  route(app, 'POST', `/call/${className}/:method(^\\w+$)`, async ({ raw, headers, params }, reply) => {
    const { method } = params as { method: string }
    const signal = disconnectSignal(reply.raw)
    // A chunked body has no declared length, so assume the maximum.
    const { 'content-length': length = headers['transfer-encoding'] === undefined ? 0 : MAX_BODY_BYTES } = headers
    const reservedBytes = Math.min(Number(length), MAX_BODY_BYTES)
    const refusal = budget.refusalOf(reservedBytes)
    const setUsedBytes = budget.track(reply.raw)
    if (refusal === undefined) setUsedBytes(reservedBytes)
    const body = await readBody(raw, refusal)
    // The call may wait for a long time, so it must not keep more than it uses.
    setUsedBytes(body.length)
    const called = { class: className, version: pinned.version, method }
    const signatures = hasCborBody(headers) ? {} : await signaturesOf(className, called.version)
    const standIn = signatures === undefined ? await peer.runningSignaturesOf?.(className, called.version) : undefined
    const answer = await performCall(called, call, { headers, body, signal }, CBOR, (args) =>
      decodeArguments(called, args, signatures, standIn)
    )
    setUsedBytes(body.length + answer.body.length)
    reply.type(answer.type)
    return answer.body
  })
  app.setNotFoundHandler(() => {
    const detail = `this listener serves only POST /call/${className}/METHOD (for version ${pinned.version}) and GET /openapi.json`
    throw new HttpError({ status: 404, title: 'NoSuchMethod', detail })
  })
}

const CBOR = { decode: decodeForeign, encode: encodeValue }

/** Decodes the arguments of a call by their declared types (SPEC N34). @throws Refusal Malformed, HttpError */
function decodeArguments(
  { class: className, version, method }: Pick<CallRequest, 'class' | 'version' | 'method'>,
  args: Value[],
  signatures: Signatures | undefined,
  standIn: Signatures = {}
): Value[] {
  if (signatures !== undefined)
    return Object.hasOwn(signatures, method) ? reviveArguments(args, signatures[method]!) : args
  if (!mayContainNotation(args)) return args
  // The bundle of an old version may be lost for good, and clients that have always sent such objects and strings must keep working.
  if (Object.hasOwn(standIn, method) && hasNoNotation(args, standIn[method]!)) return args
  const detail = `this peer needs the bundle of version ${version} of ${className} to decode {"base64": …} and dates, and does not have it yet; try again later, or send CBOR`
  throw new HttpError({ status: 503, title: 'Unavailable', detail, retryAfterMs: 1000, executed: 'no' })
}

function describeArguments(signature: Signature | undefined, schemas: JsonSchemas): Readonly<Record<string, unknown>> {
  const { parameters = [], rest } = signature ?? {}
  return { ...schemas.of({ kind: 'tuple', items: parameters }), ...(rest && { items: schemas.of(rest.type) }) }
}

function describeEffect({ kind, idempotent }: MethodDeclaration): string {
  if (kind === 'observer') return 'Reads the state. It is safe to retry.'
  if (idempotent === true) return 'Changes the state. It is safe to retry with the same upstart-call-id.'
  return 'Changes the state. Retry only if the error says that the call was not executed.'
}

function openApi(
  className: string,
  version: number,
  { methods }: Interface,
  signatures: Signatures
): Record<string, unknown> {
  const declared = new Map(Object.entries(signatures))
  const schemas = new JsonSchemas({ Problem: PROBLEM })
  const parameters = Object.entries(CALL_HEADERS).map(([name, description]) => ({
    name,
    in: 'header',
    description,
    schema: { type: 'string' }
  }))
  const problem = { 'application/problem+json': { schema: { $ref: '#/components/schemas/Problem' } } }
  const operation = (method: string, declaration: MethodDeclaration) => ({
    operationId: method,
    description: describeEffect(declaration),
    parameters,
    requestBody: {
      description: 'Array of the arguments.',
      content: {
        'application/json': { schema: describeArguments(declared.get(method), schemas) },
        'application/cbor': {}
      }
    },
    responses: {
      200: {
        description: 'Result of the method.',
        content: {
          'application/json': { schema: schemas.of(declared.get(method)?.result ?? UNKNOWN) },
          'application/cbor': {}
        }
      },
      default: { description: 'Error. "title" contains the name of the error.', content: problem }
    }
  })
  const paths = listOwnMethods(methods).map((name) => [
    `/call/${className}/${name}`,
    { post: operation(name, methods[name]!) }
  ])
  return {
    openapi: '3.1.0',
    info: { title: className, version: String(version) },
    paths: Object.fromEntries(paths),
    components: { schemas: schemas.components }
  }
}

const PROBLEM = {
  type: 'object',
  required: ['type', 'title', 'status', 'detail'],
  properties: {
    type: { type: 'string' },
    title: { type: 'string' },
    status: { type: 'integer' },
    detail: { type: 'string' },
    retryAfterMs: { type: 'integer' },
    executed: { enum: ['no', 'maybe'], description: 'Whether the call was executed.' }
  }
}
