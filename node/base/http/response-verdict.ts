/** Says whether an HTTP request has failed (SPEC Y25). Guards, rehearsals and smoke tests all ask `judgeResponse`. */
import { isFailureStatus } from '../../../src/http-method.ts'
import { tryParseJson } from '../../../src/text-decoding.ts'
import type { Headers } from './message.ts'
import { isGraphql, type RequestContent } from './operations.ts'
import { isRedirectLoop } from './redirect-loop.ts'

export interface ResponseContent {
  readonly status: number
  readonly headers: Headers
  /** Without the body, only the head is judged. */
  readonly body?: Buffer | undefined
}

export interface ResponseVerdict {
  /** A `refusal` is a deliberate "no", such as a 404. A `failure` is a fault of the service. */
  readonly outcome: 'success' | 'refusal' | 'failure'
  /** The words that follow the status, if the status hides the outcome. They are part of released ids of findings. */
  readonly detail?: 'to the same URL' | 'with only GraphQL errors'
  /** Set if resolvers have raised those errors. Their labels differ between servers, so a refusal may be a crash too. */
  readonly isFromResolvers?: true
}

interface GraphqlResult {
  data?: unknown
  errors: unknown[]
}

/** A fault in a resolver is treated as this status, so an author who exempts the status also exempts such faults. */
const INTERNAL_ERROR = 500
/** The codes that GraphQL servers give to an exception which the application has not handled. */
const UNHANDLED: ReadonlySet<unknown> = new Set(['INTERNAL_SERVER_ERROR', 'INTERNAL_ERROR', 'INTERNAL', 'unexpected'])

/** A resolver that throws leaves null in its field, or in the place of all data. */
function hasOnlyErrors(result: unknown): result is GraphqlResult {
  const { data, errors } = Object(result) as Record<string, unknown>
  if (!Array.isArray(errors) || errors.length === 0) return false
  return Object.entries(data ?? {}).every(([name, value]) => value === null || name === '__typename')
}

/** Any other code, such as FORBIDDEN, was chosen on purpose. */
function hasFault({ data, errors }: GraphqlResult): boolean {
  return errors.some((error) => {
    const { path, locations, extensions } = Object(error) as Record<string, unknown>
    const { code, classification } = Object(extensions) as Record<string, unknown>
    const kind = code ?? classification
    if (kind !== undefined) return UNHANDLED.has(kind)
    // Some servers send `data: null` for an invalid request too. Its error points into the document, but at no field of the result.
    const isInvalid = data === undefined || (locations !== undefined && !Array.isArray(path))
    return !isInvalid
  })
}

const hasPath = ({ errors }: GraphqlResult): boolean => errors.some((error) => Array.isArray(Object(error).path))

/** Whether a body can change a verdict. This test is cheap enough for every response. */
export const mayHideErrors = (body: Buffer | undefined): body is Buffer => body?.includes('"errors"') === true

/** Returns the results of a GraphQL request if none of its operations has returned data, and otherwise no result. */
function listEmptyResults(request: RequestContent, { status, body }: ResponseContent): GraphqlResult[] {
  if (status >= 300 || !mayHideErrors(body)) return []
  const results = [tryParseJson(body.toString())].flat()
  return results.every(hasOnlyErrors) && isGraphql(request) ? results : []
}

/** @param isFailing says which statuses are failures, if the author has listed them */
export function judgeResponse(
  request: RequestContent,
  response: ResponseContent,
  isFailing: (status: number) => boolean = isFailureStatus
): ResponseVerdict {
  if (isFailing(response.status)) return { outcome: 'failure' }
  if (response.status >= 400) return { outcome: 'refusal' }
  if (isRedirectLoop(request, response)) return { outcome: 'failure', detail: 'to the same URL' }
  const results = listEmptyResults(request, response)
  if (results.length === 0) return { outcome: 'success' }
  const hasFailed = results.some(hasFault) && isFailing(INTERNAL_ERROR)
  const verdict = { outcome: hasFailed ? 'failure' : 'refusal', detail: 'with only GraphQL errors' } as const
  return results.every(hasPath) && isFailing(INTERNAL_ERROR) ? { ...verdict, isFromResolvers: true } : verdict
}
