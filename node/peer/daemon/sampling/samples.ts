/** The requests and calls that a rehearsal replays. Both kinds are plain data, so they can be passed to another process. */

import { withoutId } from '../../../../src/overlay/protocol/route-window.ts'
import type { CallSource } from '../../../../src/versions/author-api.ts'
import { operationOf } from '../../../base/http/operations.ts'
import type { RecordedRequest } from '../../../base/http/recorded-request.ts'

export interface SampledCall {
  class: string
  version: number
  method: string
  /** The encoded list of arguments. */
  args: Uint8Array
  callId?: string
  source?: CallSource | undefined
  /** The fingerprint of the result that the client got. */
  fingerprint?: number
}

export type Sample = RecordedRequest | SampledCall

export const isCall = (sample: Sample): sample is SampledCall => 'args' in sample

/** Whether a header lets the service respond to a read with 304 and no body. */
export const isCondition = ([name]: readonly [string, string]): boolean =>
  /^if-(none-match|modified-since)$/i.test(name)

/**
 * Returns the method of a call, or the route of a request, such as "GET /invoices/*" or "POST /rpc#balance". A route may still
 * contain users' data, because an id can look like a name.
 */
export function routeOf(sample: Sample): string {
  if (isCall(sample)) return sample.method
  const path = sample.target.split('?', 1)[0]!.split('/').map(withoutId).join('/')
  const operation = operationOf(sample)
  return `${sample.method} ${path}${operation === '' ? '' : `#${operation}`}`
}
