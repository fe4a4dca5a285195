/**
 * Offers the private copy of a database on the loopback interface of a sandbox (SPEC Q42). The copy's server is in another network
 * namespace, so only its Unix socket can be reached, and not every driver can use one.
 */
import { once } from 'node:events'
import { existsSync, readFileSync } from 'node:fs'
import { connect, createServer, type Server, type Socket } from 'node:net'
import { pipeline } from 'node:stream'
import { createSecureContext, type SecureContext, TLSSocket } from 'node:tls'
import {
  COPY_CERTIFICATE,
  COPY_KEY,
  COPY_PORT,
  COPY_SOCKET,
  type DatabaseCopy
} from '../host-protocol/database-copy.ts'
import { overrideVariables } from '../library/program/host-variables.ts'

/** The first packet of a client that asks for TLS: its length, and the code 1234.5679. */
const SSL_REQUEST = Buffer.from('0000000804d2162f', 'hex')

export interface RelayPlaces {
  port: number
  socket: string
  certificate: string
  key: string
}

const IN_SANDBOX: RelayPlaces = { port: COPY_PORT, socket: COPY_SOCKET, certificate: COPY_CERTIFICATE, key: COPY_KEY }

function forward(client: Socket, path: string, first?: Buffer): void {
  const server = connect(path)
  if (first !== undefined) server.write(first)
  // A broken connection is reported by the application's own driver.
  pipeline(client, server, client, () => undefined)
}

/** PostgreSQL refuses TLS on a Unix socket, so the relay provides it. */
function accept(client: Socket, path: string, secureContext: SecureContext | undefined): void {
  if (secureContext === undefined) return forward(client, path)
  client.on('error', () => client.destroy())
  client.once('data', (first: Buffer) => {
    if (!first.equals(SSL_REQUEST)) return forward(client, path, first)
    client.write('S')
    forward(new TLSSocket(client, { isServer: true, secureContext }), path)
  })
}

export async function startRelay({ port, socket, certificate, key }: RelayPlaces): Promise<Server> {
  const hasTls = existsSync(certificate)
  const context = hasTls ? createSecureContext({ cert: readFileSync(certificate), key: readFileSync(key) }) : undefined
  const relay = createServer({ noDelay: true }, (client) => accept(client, socket, context))
  await once(relay.listen(port, '127.0.0.1'), 'listening')
  return relay
}

/** Leads all programs of this hosted process to the copy. */
export async function offerCopy({ variables }: DatabaseCopy): Promise<void> {
  overrideVariables(variables)
  await startRelay(IN_SANDBOX)
}
