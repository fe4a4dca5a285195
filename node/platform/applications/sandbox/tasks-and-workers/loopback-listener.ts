/**
 * Gives a command an address at which it reaches its service (SPEC L53). A sandbox has a network of its own, so its hosted process
 * listens there, and hands each connection to the daemon.
 */
import { on, once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'

export interface LoopbackListener {
  readonly url: string
  /** Resolves with the next connection, of which nothing has been read. */
  accept(): Promise<Socket>
}

/** The listener closes when the hosted process exits, together with its command. */
export async function listenOnLoopback(): Promise<LoopbackListener> {
  const server = createServer({ pauseOnConnect: true, allowHalfOpen: true })
  const connections = on(server, 'connection')
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    accept: async () => (await connections.next()).value![0]
  }
}
