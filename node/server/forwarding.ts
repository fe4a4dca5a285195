/** Passes the bytes of one TCP connection to a port on loopback and back, with back-pressure, and keeps a half-closed connection open. */
import { connect, type Socket } from 'node:net'

/**
 * @param client a connection from which nothing has been read
 * @param refused the connection to the port could not be opened
 * @returns the client's socket, which is closed when the exchange is over
 */
export function forward(client: Socket, port: number, refused: (error: Error) => void): Socket {
  const server = connect({ host: '127.0.0.1', port, allowHalfOpen: true, noDelay: true })
  let isConnected = false
  server.once('connect', () => {
    isConnected = true
  })
  // A reset is passed on as a reset. After an orderly close the other side could take a cut response for a whole one.
  server.on('error', (error) => {
    if (!isConnected) refused(error)
    client.resetAndDestroy()
  })
  client.once('close', () => {
    if (!client.readableEnded) server.resetAndDestroy()
    else server.destroySoon()
  })
  client.pipe(server).pipe(client)
  return client
}
