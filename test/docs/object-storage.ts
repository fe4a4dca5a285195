/** One bucket in memory, with as much of the S3 protocol as Litestream needs for a small database. */
import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { buffer } from 'node:stream/consumers'

export class ObjectStorage {
  readonly #objects = new Map<string, { bytes: Buffer; at: string }>()
  readonly #server = createServer((request, response) => {
    this.#respond(request, response).catch((error: Error) => response.destroy(error))
  })

  /** Returns the endpoint. */
  async listen(): Promise<string> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening')
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`
  }

  get keys(): string[] {
    return [...this.#objects.keys()].sort()
  }

  async #respond(request: IncomingMessage, response: ServerResponse): Promise<unknown> {
    const { pathname, searchParams } = new URL(request.url!, 'http://127.0.0.1')
    const key = pathname.split('/').slice(2).join('/')
    const bytes = await buffer(request)
    if (searchParams.has('list-type')) return response.end(this.#list(searchParams.get('prefix') ?? ''))
    if (searchParams.has('delete')) {
      for (const [, deleted] of String(bytes).matchAll(/<Key>(.*?)<\/Key>/g)) this.#objects.delete(deleted!)
      return response.end('<DeleteResult/>')
    }
    if (request.method === 'PUT') {
      this.#objects.set(key, { bytes, at: new Date().toISOString() })
      return response.setHeader('etag', '"0"').end()
    }
    const stored = this.#objects.get(key)
    if (stored === undefined) return response.writeHead(404).end('<Error><Code>NoSuchKey</Code></Error>')
    const [, first = 0, last = stored.bytes.length] = /(\d+)-(\d+)?/.exec(request.headers.range ?? '') ?? []
    return response.end(stored.bytes.subarray(Number(first), Number(last) + 1))
  }

  #list(prefix: string): string {
    const items = this.keys
      .filter((key) => key.startsWith(prefix))
      .map((key) => {
        const { bytes, at } = this.#objects.get(key)!
        return `<Contents><Key>${key}</Key><Size>${bytes.length}</Size><LastModified>${at}</LastModified></Contents>`
      })
    return `<ListBucketResult><IsTruncated>false</IsTruncated>${items.join('')}</ListBucketResult>`
  }

  close(): void {
    this.#server.close().closeAllConnections()
  }
}
