/**
 * Offers the private copy of a database on the loopback interface of a sandbox (SPEC Q42). The copy's server is in another network
 * namespace, so only its Unix socket can be reached, and not every driver can use one.
 */
import { once } from 'node:events'
import { existsSync, readFileSync } from 'node:fs'
import { connect, createServer, type Socket } from 'node:net'
import { pipeline } from 'node:stream'
import { createSecureContext, type SecureContext, TLSSocket } from 'node:tls'
import { overrideVariables } from '../../../library/program/host-variables.ts'
import {
  COPY_CERTIFICATE,
  COPY_KEY,
  COPY_SOCKET,
  type CopyPorts,
  type DatabaseCopy
} from '../../../peer/process-protocol/database-copy.ts'

/** The first packet of a client that asks for TLS: its length, and the code 1234.5679. */
const SSL_REQUEST = Buffer.from('0000000804d2162f', 'hex')
/** A client with a Kerberos ticket first asks for GSSAPI, with the code 1234.5680. */
const GSS_REQUEST = Buffer.from('0000000804d21630', 'hex')
/** The length and the version of the protocol precede the parameters of a startup message. */
const HEADER_BYTES = 8
const PROTOCOL_MAJOR = 3
/** PostgreSQL refuses a longer first packet. */
const MAX_PACKET_BYTES = 10_000

export interface RelayPlaces extends CopyPorts {
  socket: string
  certificate: string
  key: string
}

interface Route extends Pick<RelayPlaces, 'socket' | 'aliases'> {
  secureContext: SecureContext | undefined
}

/** Puts the server's names of the role and the database into a startup message, as the service's pooler does. */
function resolveAliases(packet: Buffer, aliases: Route['aliases']): Buffer {
  if (packet.readUInt16BE(4) !== PROTOCOL_MAJOR) return packet
  const words = packet.toString('utf8', HEADER_BYTES).split('\0')
  const resolved = words.map((word, at) => {
    const key = at % 2 === 1 ? words[at - 1] : undefined
    return key === 'user' || key === 'database' ? (new Map(aliases[key]).get(word) ?? word) : word
  })
  const rewritten = Buffer.concat([packet.subarray(0, HEADER_BYTES), Buffer.from(resolved.join('\0'))])
  rewritten.writeUInt32BE(rewritten.length)
  return rewritten
}

/** Waits for the client's next packet without a type, and leaves whatever follows it in the stream. */
function readPacket(client: Socket, use: (packet: Buffer) => void): void {
  let received = Buffer.alloc(0)
  const add = (chunk: Buffer): void => {
    received = Buffer.concat([received, chunk])
    if (received.length < HEADER_BYTES) return
    const length = received.readUInt32BE()
    if (length < HEADER_BYTES || length > MAX_PACKET_BYTES) return void client.destroy()
    if (received.length < length) return
    client.pause().off('data', add)
    if (received.length > length) client.unshift(received.subarray(length))
    use(received.subarray(0, length))
  }
  client.on('data', add).resume()
}

/** PostgreSQL refuses TLS on a Unix socket, so the relay provides it. */
function accept(client: Socket, route: Route): void {
  const { socket, aliases, secureContext } = route
  // A broken connection is reported by the application's own driver.
  client.on('error', () => client.destroy())
  readPacket(client, (packet) => {
    if (packet.equals(SSL_REQUEST) && secureContext !== undefined) {
      client.write('S')
      return accept(new TLSSocket(client, { isServer: true, secureContext }), route)
    }
    if (packet.equals(SSL_REQUEST) || packet.equals(GSS_REQUEST)) {
      client.write('N')
      return accept(client, route)
    }
    const server = connect(socket)
    server.write(resolveAliases(packet, aliases))
    pipeline(client, server, client, () => undefined)
  })
}

export async function startRelay({
  ports,
  aliases,
  socket,
  certificate,
  key
}: RelayPlaces): Promise<{ close(): void }> {
  const hasTls = existsSync(certificate)
  const context = hasTls ? createSecureContext({ cert: readFileSync(certificate), key: readFileSync(key) }) : undefined
  const route = { socket, aliases, secureContext: context }
  const relays = ports.map((port) =>
    createServer({ noDelay: true }, (one) => accept(one, route)).listen(port, '127.0.0.1')
  )
  await Promise.all(relays.map((relay) => once(relay, 'listening')))
  const close = (): void => {
    for (const relay of relays) relay.close()
  }
  return { close }
}

/** Leads all programs of this hosted process to the copy. */
export async function offerCopy({ variables, ...ports }: DatabaseCopy): Promise<void> {
  overrideVariables(variables)
  await startRelay({ ...ports, socket: COPY_SOCKET, certificate: COPY_CERTIFICATE, key: COPY_KEY })
}
