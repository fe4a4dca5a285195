/** Converts the body of a response or a request for an adapter, and keeps the rest of the message as it was (SPEC Y33). */
import type { CompressCallback } from 'node:zlib'
import { BytesBody } from '../../base/http/message.ts'
import { parseFields, restoreFields } from './form-fields.ts'
import { charsetOf, type DecodedJson, decodeJson, encodeJson } from './json-charset.ts'
import { JsonSources } from './json-sources.ts'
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
const FORM_TYPE = /^application\/x-www-form-urlencoded[\t ]*(;|$)/i
/** Matches the integers that may be too large for a number. */
const LONG_INTEGER = /(?<![.\d])\d{16}/

/** Some services compress a body although the request did not allow it. */
async function decompress(body: Uint8Array, encodings: string): Promise<Uint8Array> {
  let bytes = body
  for (const name of (encodings.toLowerCase().match(/[^\s,]+/g) ?? []).toReversed()) {
    if (name === 'identity') continue
    if (!Object.hasOwn(DECODERS, name)) throw new TypeError(`the body has the unknown content encoding "${name}"`)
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

type Convert<Json> = (json: Json, headers: Headers) => unknown

const mayBeJson = ({ headers }: Response): boolean => JSON_TYPE.test(headers.get('content-type') ?? 'application/json')

const withoutByteHeaders = (headers: Headers): Headers =>
  new Headers([...headers].filter(([name]) => !OF_BYTES.test(name)))

/**
 * Returns the converted body, or undefined if the body is empty, or is not JSON and does not claim to be.
 * @param headers the headers of the converted message, which `convert` may edit
 * @param helper the name of the function that the adapter has called
 */
async function convertJson<Json>(
  received: Uint8Array,
  original: Headers,
  headers: Headers,
  convert: Convert<Json>,
  helper: string
): Promise<Uint8Array | undefined> {
  const bytes = received.length === 0 ? received : await decompress(received, original.get('content-encoding') ?? '')
  if (bytes.length === 0) return undefined
  const type = original.get('content-type')
  const charset = charsetOf(type)
  const sources = new JsonSources()
  let decoded: DecodedJson
  let text: string
  let json: Json
  try {
    decoded = decodeJson(bytes, charset)
    text = decoded.text.trim()
    json = sources.parse(text, LONG_INTEGER.test(text) ? readExactly : undefined) as Json
  } catch (cause) {
    if (!JSON_TYPE.test(type ?? '')) return undefined
    throw new TypeError(`${helper} got a JSON content type, but the body is not JSON in ${charset}`, { cause })
  }
  const converted = sources.stringify(await convert(json, headers))
  if (converted === undefined)
    throw new TypeError(`the function passed to ${helper} returned nothing; return the converted value`)
  const newType = headers.get('content-type')
  if (newType !== type && charsetOf(newType) !== charset) return encodeJson(converted, charsetOf(newType))
  const start = decoded.text.indexOf(text[0]!)
  return decoded.encode(decoded.text.slice(0, start) + converted + decoded.text.slice(start + text.length))
}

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
  convert: Convert<Json>
): Promise<Response> {
  const response = await fetchWhole(next, request)
  const { ok, status, statusText: reason, headers: original } = response
  if (!ok || status === 204 || status === 205 || !mayBeJson(response)) return response
  const respond = (headers: Headers, bytes: Uint8Array | null): Response =>
    new PassedResponse({ status, reason, headers: [...headers], body: bytes && new BytesBody(bytes) })
  const headers = withoutByteHeaders(original)
  if (request.method === 'HEAD') return respond(headers, null)
  const buffered = response instanceof PassedResponse ? response.take() : undefined
  const received = buffered ?? new Uint8Array(await response.arrayBuffer())
  const converted = await convertJson(received, original, headers, convert, 'nextJson')
  return converted === undefined ? respond(original, received) : respond(headers, converted)
}

const withBody = (request: Request, headers: Headers, body: Uint8Array): Request =>
  new Request(request, { headers, body: body as Uint8Array<ArrayBuffer> })

/**
 * Returns a request whose JSON body is the result of `convert`, as `nextJson` does for a response. Many services ignore the
 * content type, so every body that is JSON is converted. Any other body stays as it is.
 * @throws TypeError if a body with a JSON content type is not JSON, or if `convert` returns nothing
 */
export async function withJson<Json>(
  request: Request,
  convert: (json: Json, headers: Headers) => unknown
): Promise<Request> {
  if (request.body === null) return request
  const received = new Uint8Array(await request.arrayBuffer())
  const headers = withoutByteHeaders(request.headers)
  const converted = await convertJson(received, request.headers, headers, convert, 'withJson')
  return converted === undefined ? withBody(request, request.headers, received) : withBody(request, headers, converted)
}

/**
 * Returns a request whose URL-encoded form has been changed by `edit`. The other fields keep their bytes. `edit` reads and writes
 * UTF-8. Any other body stays as it is.
 * @throws TypeError for a multipart form, which `request.formData()` reads
 */
export async function withForm(request: Request, edit: (form: URLSearchParams) => unknown): Promise<Request> {
  const type = request.headers.get('content-type') ?? ''
  if (/^multipart\/form-data/i.test(type))
    throw new TypeError('withForm cannot edit a multipart form; read it with request.formData()')
  if (request.body === null || !FORM_TYPE.test(type)) return request
  const received = new Uint8Array(await request.arrayBuffer())
  const bytes = await decompress(received, request.headers.get('content-encoding') ?? '')
  const text = Buffer.from(bytes).toString('latin1')
  const form = parseFields(text)
  await edit(form)
  const body = Buffer.from(restoreFields(text, String(form)), 'latin1')
  return withBody(request, withoutByteHeaders(request.headers), body)
}
