/**
 * Finds out which processes listen on which TCP ports of this host. It reads the kernel's socket tables where possible, because
 * a test bind could disturb clients.
 */
import { closeSync, existsSync, openSync, readdirSync, readSync } from 'node:fs'
import { createServer, isIPv4, SocketAddress } from 'node:net'
import { endianness } from 'node:os'
import { hasCode } from '../../../src/error-codes.ts'
import { nameOf, processIds, readProcessLink, unlessUnreadable } from './processes.ts'

const TABLES = ['/proc/net/tcp', '/proc/net/tcp6']
const LISTENING = '0A'
/** The TCP states ESTABLISHED and SYN_RECV. */
const CONNECTED = ['01', '03']
const CHUNK_BYTES = 16 * 1024

/** Listens on a port briefly to test it. @param port the port, or 0 for any free port @returns the port, or the system error */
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

/** Returns the processes that listen on this port, among those visible to this user. Linux only. */
export function holdersOf(port: number): Holder[] {
  const sockets = new Set(listenersOn(port).map(({ inode }) => `socket:[${inode}]`))
  if (sockets.size === 0) return []
  return processIds()
    .filter((pid) => descriptorsOf(pid).some((target) => sockets.has(target)))
    .map((pid) => ({ pid, name: nameOf(pid) }))
}

export interface ListeningAddress {
  address: string
  port: number
}

/** Returns the addresses on which these processes listen, if this user may inspect them. Linux only. */
export function addressesOf(pids: readonly number[]): ListeningAddress[] {
  const open = new Set(pids.flatMap(descriptorsOf))
  return listeners()
    .filter(({ inode }) => open.has(`socket:[${inode}]`))
    .map(({ local }) => ({ address: addressIn(local), port: portIn(local) }))
}

/** The addresses on which any program listens on this port. Linux only. */
export function addressesOn(port: number): string[] {
  const found = listenersOn(port).map(({ local }) => addressIn(local))
  return [...new Set(found.map((address) => address.replace(/^::ffff:(?=\d+\.)/, '')))]
}

export const isWildcard = (address: string): boolean => address === '0.0.0.0' || address === '::'

/** Returns whether a Node listener on `host` accepts connections to `address`. A listener on `::` accepts both IPv4 and IPv6. */
export const covers = (host: string, address: string): boolean =>
  host === address ||
  host === '::' ||
  (host === '0.0.0.0' && isIPv4(address)) ||
  (host === 'localhost' && (address === '127.0.0.1' || address === '::1'))

/** Removes addresses that are covered by another address in the list, because both could not be bound at the same time. */
export const withoutCovered = (addresses: readonly string[]): string[] =>
  [...new Set(addresses)].filter((address) => !addresses.some((host) => host !== address && covers(host, address)))

export const formatAddress = ({ address, port }: ListeningAddress): string =>
  `${address.includes(':') ? `[${address}]` : address}:${port}`

/** Returns the link targets of a process's file descriptors. */
function descriptorsOf(pid: number): string[] {
  const names = unlessUnreadable(() => readdirSync(`/proc/${pid}/fd`)) ?? []
  return names.map((name) => readProcessLink(pid, `fd/${name}`))
}

/** Parses an address from a socket table, where it is written as hexadecimal 32-bit words in host byte order. */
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

const listenersOn = (port: number) => listeners().filter(({ local }) => portIn(local) === port)

/**
 * Returns all listening sockets. The kernel lists them before the connections. Reading stops at the first connection, because
 * there may be very many connections.
 */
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

/** Yields the lines of a socket table, without the header. */
function* linesOf(table: string): Iterable<string> {
  // A kernel without IPv6 has no second table.
  if (!existsSync(table)) return
  const descriptor = openSync(table, 'r')
  try {
    const chunk = Buffer.allocUnsafe(CHUNK_BYTES)
    let rest = ''
    let isHeading = true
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
