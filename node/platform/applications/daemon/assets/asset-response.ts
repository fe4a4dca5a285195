/** Responds to a request with a stored asset (SPEC Y42). The library handles content types, conditions and ranges. */
import { basename, dirname } from 'node:path'
import type { Readable } from 'node:stream'
import { send } from '@fastify/send'
import {
  type Body,
  type Headers,
  type HttpRequest,
  type HttpResponse,
  isBodiless
} from '../../../../base/http/message.ts'

function toBody(stream: Readable, length: number): Body {
  const chunks = stream[Symbol.asyncIterator]()
  // The iterator reports an error too, even one that has occurred before the first read.
  stream.on('error', () => undefined)
  return {
    length,
    async read() {
      const { done, value } = await chunks.next()
      if (done === true) return null
      return typeof value === 'string' ? Buffer.from(value) : value
    },
    cancel: () => void stream.destroy()
  }
}

/** @param file the absolute path of the file */
export async function sendAsset(file: string, { method, headers }: HttpRequest): Promise<HttpResponse> {
  const asked = Object.fromEntries(headers.map(([name, value]) => [name.toLowerCase(), value]))
  // The client has such a date from the application, so it does not show that the client has a part of this very file.
  if (asked['if-range']?.includes('"') === false) delete asked['range']
  // A date cannot tell releases apart, because a rollback brings older files back.
  const options = { root: dirname(file), lastModified: false }
  const sent = await send({ method, headers: asked } as unknown as Readable, basename(file), options)
  const { statusCode: status, stream } = sent
  const fields: Headers = Object.entries(sent.headers).map(([name, value]) => [name, String(value)])
  if (sent.type === 'file') fields.push(['X-Content-Type-Options', 'nosniff'])
  const body = isBodiless(method, status) ? null : toBody(stream, Number(sent.headers['Content-Length']))
  return { status, reason: '', headers: fields, body }
}
