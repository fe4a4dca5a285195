/**
 * Passes the details of rehearsals from a peer's memory to `upstart findings`. They contain users' data, so they are never
 * written to disk. Only the account that the peer runs as, and root, can open the socket.
 */
import { once } from 'node:events'
import { chmodSync, closeSync, openSync } from 'node:fs'
import { connect, createServer } from 'node:net'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { onCode } from '../../../../src/error-codes.ts'
import { removeFile } from '../../../base/files/removed-trees.ts'
import type { RehearsalDetails } from './results.ts'

const NAME = 'host/findings.sock'
const IDLE_MS = 10_000

/** Returns the socket's address. The length of an address is limited, so on Linux it leads through a descriptor of the directory. */
function addressIn(data: string): { path: string } & Disposable {
  const descriptor = openSync(data, 'r')
  const path = join(process.platform === 'linux' ? `/proc/self/fd/${descriptor}` : data, NAME)
  return { path, [Symbol.dispose]: () => closeSync(descriptor) }
}

/** Sends the current details to each client that connects. Disposing of the result removes the socket. */
export async function serveFindings(data: string, details: () => RehearsalDetails[]): Promise<Disposable> {
  using stack = new DisposableStack()
  const { path } = stack.use(addressIn(data))
  // A peer that has crashed leaves its socket behind.
  removeFile(path)
  const server = createServer((socket) => {
    socket.on('error', () => socket.destroy()).setTimeout(IDLE_MS, () => socket.destroy())
    socket.unref().end(JSON.stringify(details()))
  })
  await once(server.listen(path).unref(), 'listening')
  stack.defer(() => void server.close())
  // A connection that cannot be accepted fails for its client, which reports that.
  server.on('error', () => undefined)
  chmodSync(path, 0o600)
  return stack.move()
}

/** Returns an empty list if the peer is not running, or has not rehearsed since it started. */
export async function readFindings(data: string): Promise<RehearsalDetails[]> {
  using address = addressIn(data)
  const socket = connect(address.path)
  socket.setTimeout(IDLE_MS, () => socket.destroy(new Error('the peer does not respond')))
  return (await json(socket).catch(onCode([], 'ENOENT', 'ECONNREFUSED'))) as RehearsalDetails[]
}
