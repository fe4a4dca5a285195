/** Samples the calls of an object, including the HTTP requests that the proxies of other peers send as calls. */
import { HTTP_METHOD } from '../../../../src/http-method.ts'
import type { LineageVersion } from '../../../../src/upgrade/version-schema.ts'
import type { Encoded } from '../../../base/encoding/encoded-value.ts'
import { type Headers, isEndless } from '../../../base/http/message.ts'
import type { HostCall } from '../../process-protocol/host.ts'
import { fingerprintOf } from './fingerprint.ts'
import { MAX_REQUEST_BYTES, type RequestSample } from './request-sample.ts'
import { type Asked, accessOf, admit, MAX_RESPONSE_BYTES, toRequest } from './sampling.ts'

/**
 * Samples a call if it succeeds.
 * @param describe returns the version that is called. It is only used for the calls that are examined.
 */
export function sampleCall(
  sample: RequestSample,
  call: HostCall,
  result: Promise<Encoded>,
  describe: () => LineageVersion | undefined
): void {
  if (call.isFromRehearsal) return
  const begun = performance.now()
  const hasTurn = sample.takeTurn(begun)
  const { version, method, args, callId, source } = call
  const known = (hasTurn || sample.collectsWrites) && args.bytes.length <= MAX_REQUEST_BYTES ? describe() : undefined
  const kind = known?.upgrade.interface.methods[method]?.kind
  if (known === undefined || kind === undefined) return
  const called = { class: known.className, version }
  const asked = method === HTTP_METHOD ? readTunnelled(args) : undefined
  if (method === HTTP_METHOD && asked === undefined) return
  const declared = kind === 'observer' ? 'read' : 'write'
  const add = admit(sample, asked === undefined ? declared : accessOf(asked.method), hasTurn, begun)
  if (add === undefined) return
  // The arguments are copied, because they are a view into a much larger buffer.
  const bytes = asked === undefined ? new Uint8Array(args.bytes) : undefined
  const onResult = (value: Encoded): void => {
    if (asked === undefined)
      return add({ ...called, method, args: bytes!, callId, source, fingerprint: fingerprintOf(value.bytes) })
    const { status, headers, length = 0 } = Object(value.value)
    const isOrdinary = isHeaders(headers) && !isEndless(headers) && length <= MAX_RESPONSE_BYTES
    if (typeof status === 'number' && isOrdinary) add(toRequest(called, asked, status))
  }
  // The caller handles a failure of the call.
  result.then(onResult, () => undefined)
}

/** Returns the HTTP request in a call from another peer's proxy, if that one call carries the whole request. */
function readTunnelled(args: Encoded): Asked | undefined {
  const { step, method, path, headers, body, more } = Object(Object(args.value)[0])
  const isWhole = step === 'open' && more !== true && body instanceof Uint8Array && isHeaders(headers)
  if (!isWhole || typeof method !== 'string' || typeof path !== 'string') return undefined
  return { method, target: path, headers, body: Buffer.from(body) }
}

const isHeaders = (value: unknown): value is Headers =>
  Array.isArray(value) &&
  value.every((pair) => Array.isArray(pair) && pair.length === 2 && pair.every((part) => typeof part === 'string'))
