/** On which ports of this host programs listen, and which do. A look at the system's table disturbs no client, unlike a trial to listen. */
import { closeSync, existsSync, openSync, readdirSync, readSync } from 'node:fs'
import { createServer, isIPv4, SocketAddress } from 'node:net'
import { endianness } from 'node:os'
import { hasCode } from '../../src/error-codes.ts'
import { nameOf, processIds, readProcessLink, unlessUnreadable } from './processes.ts'

const TABLES = ['/proc/net/tcp', '/proc/net/tcp6']
const LISTENING = '0A'
/** Established, and still being opened. */
const CONNECTED = ['01', '03']
const CHUNK_BYTES = 16 * 1024

/** Listens on a port for a moment. @param port 0 for any free port @returns the port, or the error of the system */
export async function probePort(port: number, host?: string): Promise<number | Error> {
  const server = createServer()
  const found = await new Promise<number | Error>((resolve) => {
    server.once('error', resolve)
    server.listen({ host, port, exclusive: true }, () => resolve((server.address() as { port: number }).port))
  })
  if (server.listening) await new Promise((resolve) => server.close(resolve))
  return found
}

/** Whether a program listens on this port, at any address of the host. */
export async function isPortTaken(port: number): Promise<boolean> {
  return existsSync(TABLES[0]!) ? listenersOn(port).length > 0 : hasCode(await probePort(port), 'EADDRINUSE')
}

export interface Holder {
  pid: number
  name: string
}

/** The processes that have a listening socket of this port, as far as this user may see them. Linux only. */
export function holdersOf(port: number): Holder[] {
  const sockets = new Set(existsSync(TABLES[0]!) ? listenersOn(port).map((inode) => `socket:[${inode}]`) : [])
  if (sockets.size === 0) return []
  return processIds()
    .filter((pid) => descriptorsOf(pid).some((target) => sockets.has(target)))
    .map((pid) => ({ pid, name: nameOf(pid) }))
}

export interface ListeningAddress {
  address: string
  port: number
}

/** Where these processes listen, as far as this user may see them. Linux only. */
export function addressesOf(pids: readonly number[]): ListeningAddress[] {
  const open = new Set(pids.flatMap(descriptorsOf))
  return listeners()
    .filter(({ inode }) => open.has(`socket:[${inode}]`))
    .map(({ local }) => ({ address: addressIn(local), port: portIn(local) }))
}

/** The addresses on which any program listens on this port. Linux only. */
export function addressesOn(port: number): string[] {
  const found = listeners().flatMap(({ local }) => (portIn(local) === port ? [addressIn(local)] : []))
  return [...new Set(found.map((address) => address.replace(/^::ffff:(?=\d+\.)/, '')))]
}

export const isWildcard = (address: string): boolean => address === '0.0.0.0' || address === '::'

/** Whether a listener of node on `host` accepts the connections to `address`. On `::` it accepts both families. */
export const covers = (host: string, address: string): boolean =>
  host === address ||
  host === '::' ||
  (host === '0.0.0.0' && isIPv4(address)) ||
  (host === 'localhost' && (address === '127.0.0.1' || address === '::1'))

/** Two listeners of which one covers the other cannot be open together. */
export const withoutCovered = (addresses: readonly string[]): string[] =>
  [...new Set(addresses)].filter((address) => !addresses.some((host) => host !== address && covers(host, address)))

export const formatAddress = ({ address, port }: ListeningAddress): string =>
  `${address.includes(':') ? `[${address}]` : address}:${port}`

/** What the file descriptors of a process refer to. */
function descriptorsOf(pid: number): string[] {
  const names = unlessUnreadable(() => readdirSync(`/proc/${pid}/fd`)) ?? []
  return names.map((name) => readProcessLink(pid, `fd/${name}`))
}

/** The tables have addresses as hexadecimal words of four bytes, in the byte order of the host. */
function addressIn(local: string): string {
  const bytes = Buffer.from(local.split(':')[0]!, 'hex')
  if (endianness() === 'LE') bytes.swap32()
  if (bytes.length === 4) return bytes.join('.')
  return new SocketAddress({ family: 'ipv6', address: bytes.toString('hex').match(/.{4}/g)!.join(':') }).address
}

/** How many clients are connected to this port. Linux only. */
export function connectionsOn(port: number): number {
  let count = 0
  for (const table of TABLES)
    for (const line of linesOf(table)) {
      const [, local = '', , state = ''] = line.trim().split(/\s+/)
      if (CONNECTED.includes(state) && portIn(local) === port) count += 1
    }
  return count
}

const portIn = (address: string): number => Number.parseInt(address.split(':')[1]!, 16)

/** The inodes of the sockets that listen on a port. */
const listenersOn = (port: number): string[] =>
  listeners().flatMap(({ local, inode }) => (portIn(local) === port ? [inode] : []))

/** The system lists listening sockets before connections, of which there may be very many. */
function listeners(): { local: string; inode: string }[] {
  const found: { local: string; inode: string }[] = []
  for (const table of TABLES)
    for (const line of linesOf(table)) {
      const [, local = '', , state, , , , , , inode = ''] = line.trim().split(/\s+/)
      if (state !== LISTENING) break
      found.push({ local, inode })
    }
  return found
}

/** The lines of a table, without its heading. */
function* linesOf(table: string): Iterable<string> {
  // A kernel without IPv6 has no second table.
  if (!existsSync(table)) return
  const descriptor = openSync(table, 'r')
  try {
    const chunk = Buffer.allocUnsafe(CHUNK_BYTES)
    let [rest, isHeading] = ['', true]
    for (let read = readSync(descriptor, chunk); read > 0; read = readSync(descriptor, chunk)) {
      const lines = (rest + chunk.toString('latin1', 0, read)).split('\n')
      rest = lines.pop()!
      yield* isHeading ? lines.slice(1) : lines
      isHeading = false
    }
  } finally {
    closeSync(descriptor)
  }
}
