/** Finds the operation that a request names, for protocols that send every request to the same path. */
import { tryParseJson } from '../../../../src/text-decoding.ts'
import type { RecordedRequest } from '../../../base/http/recorded-request.ts'

const OPERATION = /^[A-Za-z_$][\w$./:-]{0,63}$/
const MAX_NAMED = 4
/** The strings, comments, names and brackets of a GraphQL document. */
const TOKEN = /"(?:[^"\\]|\\.)*"?|#.*|[@$]?\w+|[{}():]/g

/** Returns the name of a GraphQL document's first operation, or its top-level fields if it has no name. */
function namesInQuery(query: string): string[] {
  const tokens = (query.match(TOKEN) ?? []).filter((one) => !'"#@$'.includes(one[0]!))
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

function messagesIn({ target, headers, body }: RecordedRequest): unknown[] {
  if (typeof body !== 'string')
    return target.includes('?') ? [Object.fromEntries(new URLSearchParams(target.slice(target.indexOf('?'))))] : []
  const isQuery = headers.some(([name, value]) => /^content-type$/i.test(name) && /\/graphql(;|$)/i.test(value))
  return isQuery ? [{ query: body }] : [tryParseJson(body)].flat()
}

/** A persisted query has no document, and is named by its hash or by its operation. */
function isGraphqlMessage(message: unknown): boolean {
  const { operationName, query, extensions } = Object(message) as Record<string, unknown>
  if (typeof query === 'string') return namesInQuery(query).length > 0
  return typeof operationName === 'string' || Object(extensions).persistedQuery !== undefined
}

export const isGraphql = (request: RecordedRequest): boolean => messagesIn(request).some(isGraphqlMessage)

const known = new WeakMap<RecordedRequest, string>()

/** Returns the JSON-RPC method or the GraphQL operation, or the empty string. The names in a batch are joined with "+". */
export function operationOf(request: RecordedRequest): string {
  if (!known.has(request)) {
    const names = messagesIn(request).flatMap(namesIn)
    const valid = new Set(names.filter((name) => typeof name === 'string' && OPERATION.test(name)))
    known.set(request, [...valid].sort().slice(0, MAX_NAMED).join('+'))
  }
  return known.get(request)!
}
