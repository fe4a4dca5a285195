/** The Heap object as a standalone program. It keeps its few entries in one file, which it replaces on every change. */
import { closeSync, existsSync, fsyncSync, openSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import type { ObjectContext, Value } from '../../../../../src/index.ts'
import Heap from '../v1/heap.ts'

const directory = process.env['UPSTART_STATE']!
const file = join(directory, 'entries.json')
const entries: Record<string, Value> = existsSync(file) ? JSON.parse(readFileSync(file, 'utf8')) : {}

function put(key: string, value: Value): void {
  entries[key] = value
  writeFileSync(`${file}.new`, JSON.stringify(entries), { flush: true })
  renameSync(`${file}.new`, file)
  const parent = openSync(directory, 'r')
  fsyncSync(parent)
  closeSync(parent)
}

const heap = new Heap({ directory, state: { get: (key: string) => entries[key], put } } as ObjectContext)

createServer(async (request, response) => {
  if (request.method === 'GET') return void response.end()
  const method = request.url!.slice(1) as keyof typeof Heap.methods
  response.end(JSON.stringify(Reflect.apply(heap[method], heap, (await json(request)) as Value[]) ?? null))
}).listen(process.env['UPSTART_SOCKET'])

process.on('SIGTERM', () => {
  heap.stop()
  process.exit(0)
})
