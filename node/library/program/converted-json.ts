/** Converts the JSON body of a response for an adapter, and keeps the rest of the response correct. */
import type { CompressCallback } from 'node:zlib'
import { BytesBody } from '../../http1/message.ts'
import { PassedResponse } from './passed-response.ts'

const JSON_TYPE = /^[^;]*[/+]json[\t ]*(;|$)/i
/**
 * These headers describe the original bytes. `ETag` and `Last-Modified` stay, because the converted body changes only if the
 * original changes, and because the service must recognize them in `If-Match` and `If-None-Match`.
 */
const OF_BYTES = /^(content-(length|encoding|md5|digest)|repr-digest|digest|accept-ranges|trailer)$/
const DECODERS = {
  gzip: 'gunzip',
  'x-gzip': 'gunzip',
  deflate: 'inflate',
  br: 'brotliDecompress',
  zstd: 'zstdDecompress'
} as const
type Decoder = (bytes: Uint8Array, options: { maxOutputLength: number }, done: CompressCallback) => void
const MAX_DECODED_BYTES = 256 * 1024 * 1024
const UTF8 = new TextDecoder('utf-8', { fatal: true })

/** Some services compress a body although the request did not allow it. */
async function decompress(body: Uint8Array, encodings: string): Promise<Uint8Array> {
  let bytes = body
  for (const name of (encodings.toLowerCase().match(/[^\s,]+/g) ?? []).toReversed()) {
    if (name === 'identity') continue
    if (!Object.hasOwn(DECODERS, name)) throw new TypeError(`the response has the unknown content encoding "${name}"`)
    const decode: Decoder = process.getBuiltinModule('node:zlib')[DECODERS[name as keyof typeof DECODERS]]
    bytes = await new Promise<Uint8Array>((resolve, reject) =>
      decode(bytes, { maxOutputLength: MAX_DECODED_BYTES }, (error, result) =>
        error ? reject(error) : resolve(result)
      )
    )
  }
  return bytes
}

const readExactly = (_: string, value: unknown, { source = '' } = {}): unknown =>
  typeof value === 'number' && !Number.isSafeInteger(value) && /^-?\d+$/.test(source) ? BigInt(source) : value
const writeExactly = (_: string, value: unknown): unknown =>
  typeof value === 'bigint' ? (JSON as unknown as { rawJSON(text: string): unknown }).rawJSON(String(value)) : value

const mayBeJson = ({ headers }: Response): boolean => JSON_TYPE.test(headers.get('content-type') ?? 'application/json')

/** A range of the original bytes cannot be converted. HTTP allows the complete body as the response to any range. */
async function fetchWhole(next: (request: Request) => Promise<Response>, request: Request): Promise<Response> {
  const response = await next(request)
  if (response.status !== 206 || !/^bytes=/i.test(request.headers.get('range') ?? '')) return response
  if (!mayBeJson(response) && response.headers.has('content-range')) return response
  await response.body?.cancel()
  const whole = new Request(request)
  whole.headers.delete('range')
  return await next(whole)
}

export async function fetchConverted<Json>(
  next: (request: Request) => Promise<Response>,
  request: Request,
  convert: (json: Json, headers: Headers) => unknown
): Promise<Response> {
  const response = await fetchWhole(next, request)
  const { ok, status, statusText: reason, headers: original } = response
  if (!ok || status === 204 || status === 205 || !mayBeJson(response)) return response
  const respond = (headers: Headers, bytes: Uint8Array | null): Response =>
    new PassedResponse({ status, reason, headers: [...headers], body: bytes && new BytesBody(bytes) })
  const headers = new Headers([...original].filter(([name]) => !OF_BYTES.test(name)))
  if (request.method === 'HEAD') return respond(headers, null)
  const received = new Uint8Array(await response.arrayBuffer())
  const bytes = received.length === 0 ? received : await decompress(received, original.get('content-encoding') ?? '')
  if (bytes.length === 0) return respond(original, received)
  let json: Json
  try {
    const text = UTF8.decode(bytes)
    json = /\d{16}/.test(text) ? JSON.parse(text, readExactly) : JSON.parse(text)
  } catch (cause) {
    if (!original.has('content-type')) return respond(original, received)
    throw new TypeError('the response has a JSON content type, but its body is not JSON in UTF-8', { cause })
  }
  const converted = JSON.stringify(await convert(json, headers), writeExactly)
  if (converted === undefined)
    throw new TypeError('the function passed to nextJson returned nothing; return the converted value')
  return respond(headers, Buffer.from(converted))
}
