/**
 * Gives an application the address of a client of another peer's listener (SPEC Y26). That peer cannot always add the header itself,
 * because only the bundle says whether a first version is an application.
 */
import { HTTP_METHOD } from '../../../../src/http-method.ts'
import type { Value } from '../../../../src/versions/author-api.ts'
import { Encoded } from '../../../base/encoding/encoded-value.ts'
import { withForwardedFor } from '../../../base/http/forwarded-for.ts'
import { fieldsOf, isHeaders } from '../../../peer/daemon/calls/tunnelled-requests.ts'
import type { HostCall, ObjectProcess } from '../../../peer/process-protocol/host.ts'

export function withClientAddress(call: HostCall, { application }: Pick<ObjectProcess, 'application'>): HostCall {
  if (call.method !== HTTP_METHOD || application === undefined) return call
  const opening = fieldsOf((call.args.value as unknown[])[0])
  const { client, headers } = opening
  if (typeof client !== 'string' || !isHeaders(headers)) return call
  const extended = withForwardedFor(headers, client)
  return extended === undefined ? call : { ...call, args: Encoded.of([{ ...opening, headers: extended } as Value]) }
}
