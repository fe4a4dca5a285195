/** Finds the operation that a request names, for protocols that send every request to the same path. */
import { tryParseJson } from '../../../src/text-decoding.ts'
import type { Headers } from './message.ts'
import type { RecordedRequest } from './recorded-request.ts'

export type RequestContent = Pick<RecordedRequest, 'method' | 'target' | 'body'> & { readonly headers: Headers }

const OPERATION = /^[A-Za-z_$][\w$./:-]{0,63}$/
const MAX_NAMED = 4
const MAX_NAME_LENGTH = 48
/** The block strings, strings, comments, names and brackets of a GraphQL document. */
const TOKEN = /"""(?:\\"""|[\s\S])*?(?:"""|$)|"(?:[^"\\]|\\.)*"?|#[^\n\r]*|[@$]?\w+|[{}():]/g

const tokensOf = (query: string): string[] => (query.match(TOKEN) ?? []).filter((one) => !'"#@$'.includes(one[0]!))

/** Returns the name of a GraphQL document's first operation, or its top-level fields if it has no name. */
function namesInQuery(query: string): string[] {
  const tokens = tokensOf(query)
  if (!/^(\{|query|mutation|subscription|fragment)$/.test(tokens[0] ?? '') || !tokens.includes('{')) return []
  const fields: string[] = []
  let depth = 0
  let parentheses = 0
  let keyword = ''
  for (const [at, token] of tokens.entries()) {
    if (token === '(' || token === ')') parentheses += token === '(' ? 1 : -1
    else if (parentheses > 0 || token === ':') continue
    else if (token === '{') depth++
    else if (token === '}') keyword = --depth === 0 ? '' : keyword
    else if (keyword === 'fragment') continue
    else if (depth === 0 && keyword !== '') return [token]
    else if (depth === 0) keyword = token
    else if (depth === 1 && tokens[at + 1] !== ':') fields.push(token)
  }
  return fields
}

function namesIn(message: unknown): unknown[] {
  const { jsonrpc, method, params, operationName, query } = Object(message) as Record<string, unknown>
  if (method !== undefined && (jsonrpc !== undefined || params !== undefined)) return [method]
  if (operationName) return [operationName]
  return typeof query === 'string' ? namesInQuery(query) : []
}

function messagesIn({ target, headers, body }: RequestContent): unknown[] {
  if (typeof body !== 'string')
    return target.includes('?') ? [Object.fromEntries(new URLSearchParams(target.slice(target.indexOf('?'))))] : []
  const isQuery = headers.some(([name, value]) => /^content-type$/i.test(name) && /\/graphql(;|$)/i.test(value))
  return isQuery ? [{ query: body }] : [tryParseJson(body)].flat()
}

/** Other APIs also have a field `query` or `id`, for example to save a search, but then they have further fields. */
const GRAPHQL_FIELDS: ReadonlySet<string> = new Set([
  'query',
  'operationName',
  'variables',
  'extensions',
  'id',
  'doc_id',
  'documentId'
])
const GRAPHQL_PATH = /^[^?]*\b(graphql|gql)\b/i

const hasOnlyGraphqlFields = (message: unknown): boolean =>
  Object.keys(Object(message)).every((field) => GRAPHQL_FIELDS.has(field))

/** Returns the id of a persisted document. A lone id is common in other APIs too, so the variables or the path must confirm it. */
function findDocumentId(message: unknown, target: string): string | undefined {
  const { id, doc_id, documentId, variables, extensions } = Object(message) as Record<string, unknown>
  const { persistedQuery } = Object(typeof extensions === 'string' ? tryParseJson(extensions) : extensions)
  const given: unknown = persistedQuery?.sha256Hash ?? documentId ?? doc_id ?? id
  const name = typeof given === 'string' || typeof given === 'number' ? String(given) : undefined
  if (persistedQuery !== undefined) return name ?? ''
  const isConfirmed = variables !== undefined || GRAPHQL_PATH.test(target)
  return isConfirmed && hasOnlyGraphqlFields(message) ? name : undefined
}

/** A persisted query has no document, and is named by its operation or by its id. Returns no name for another protocol. */
function namesInGraphql(message: unknown, target: string): string[] {
  const { operationName, query } = Object(message) as Record<string, unknown>
  const names = typeof query === 'string' ? namesInQuery(query) : undefined
  if (names?.length === 0) return []
  if (typeof operationName === 'string' && operationName !== '') return [operationName]
  return names ?? [findDocumentId(message, target) ?? []].flat()
}

/** Returns the names of a request's GraphQL operations, joined with "+", or undefined if it is no GraphQL request. */
export function graphqlOperationOf(request: RequestContent): string | undefined {
  const names = new Set(messagesIn(request).flatMap((message) => namesInGraphql(message, request.target)))
  if (names.size === 0) return undefined
  // Clients choose these names, which become part of a route.
  const plain = [...names].map((name) => name.slice(0, MAX_NAME_LENGTH).replaceAll(/\W/g, '_'))
  return plain.sort().slice(0, MAX_NAMED).join('+')
}

export const isGraphql = (request: RequestContent): boolean => graphqlOperationOf(request) !== undefined

const HINT_IN_TARGET = /[?&](query|operationName|extensions|variables)=/
const HINT_IN_BODY = /"(query|operationName|persistedQuery|variables)"|^\s*(\{\s*[\w.#]|query|mutation|fragment|#)/

/** Rules out most other requests without parsing them. @param body is undefined while it is unknown */
export function mayBeGraphql(method: string, target: string, body?: Buffer): boolean {
  if (HINT_IN_TARGET.test(target) || GRAPHQL_PATH.test(target)) return true
  return method === 'POST' && (body === undefined || HINT_IN_BODY.test(body.toString('latin1')))
}

/** A persisted query has no document, so it may be a mutation. */
function isQueryMessage(message: unknown): boolean {
  const { operationName, query } = Object(message) as Record<string, unknown>
  if (!hasOnlyGraphqlFields(message)) return false
  if (typeof query !== 'string' || namesInQuery(query).length === 0) return false
  let depth = 0
  const outermost = tokensOf(query).filter((token) => {
    if (token === '{' || token === '(') depth++
    if (token === '}' || token === ')') depth--
    return depth === 0
  })
  if (outermost.some((token, at) => token === operationName && outermost[at - 1] === 'query')) return true
  return !outermost.includes('mutation') && !outermost.includes('subscription')
}

const READING_METHODS: ReadonlySet<string> = new Set(['GET', 'HEAD', 'OPTIONS'])

export const isReadingMethod = (httpMethod: string): boolean => READING_METHODS.has(httpMethod)

/** Whether a request only reads. Most GraphQL clients send their queries by POST. */
export function isRead(request: RequestContent): boolean {
  if (request.method !== 'POST') return isReadingMethod(request.method)
  const messages = typeof request.body === 'string' ? messagesIn(request) : []
  return messages.length > 0 && messages.every(isQueryMessage)
}

const known = new WeakMap<RecordedRequest, string>()

/** Returns the JSON-RPC method or the GraphQL operation, or the empty string. The names in a batch are joined with "+". */
export function operationOf(request: RecordedRequest): string {
  return known.getOrInsertComputed(request, () => {
    const names = messagesIn(request).flatMap(namesIn)
    const valid = new Set(names.filter((name) => typeof name === 'string' && OPERATION.test(name)))
    return [...valid].sort().slice(0, MAX_NAMED).join('+')
  })
}
