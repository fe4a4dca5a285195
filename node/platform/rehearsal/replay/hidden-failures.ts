/** Finds the failures that a status below 400 hides (SPEC Q34). */
import { tryParseJson } from '../../../../src/text-decoding.ts'
import type { Headers } from '../../../base/http/message.ts'
import type { RecordedRequest } from '../../../base/http/recorded-request.ts'
import { isRedirectLoop } from '../../../base/http/redirect-loop.ts'
import { isGraphql } from '../../../peer/daemon/sampling/operations.ts'

/** A resolver that throws leaves null in its field, or in the place of all data. */
function hasOnlyErrors(result: unknown): boolean {
  const { data, errors } = Object(result) as Record<string, unknown>
  if (!Array.isArray(errors) || errors.length === 0) return false
  return Object.entries(data ?? {}).every(([name, value]) => value === null || name === '__typename')
}

function failsEveryOperation(body: Buffer | undefined): boolean {
  if (body?.includes('"errors"') !== true) return false
  const results = [tryParseJson(body.toString())].flat()
  return results.length > 0 && results.every(hasOnlyErrors)
}

/**
 * Returns the words that follow the status in a finding, or undefined if the response is what its status says.
 * @param sentHeaders the headers of the request, with its credentials filled in
 */
export function findHiddenFailure(
  request: RecordedRequest,
  sentHeaders: Headers,
  response: { status: number; headers: Headers; body: Buffer | undefined }
): string | undefined {
  if (isRedirectLoop({ ...request, headers: sentHeaders }, response)) return 'to the same URL'
  const isGraphqlResult = response.status < 300 && isGraphql(request)
  return isGraphqlResult && failsEveryOperation(response.body) ? 'with only GraphQL errors' : undefined
}
