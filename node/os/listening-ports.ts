/** On which ports of this host programs listen, and which do. A look at the system's table disturbs no client, unlike a trial to listen. */
import { closeSync, existsSync, openSync, readdirSync, readFileSync, readlinkSync, readSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { processIds, unlessUnreadable } from './processes.ts'

const TABLES = ['/proc/net/tcp', '/proc/net/tcp6']
const LISTENING = '0A'
/** Established, and still being opened. */
const CONNECTED = ['01', '03']
const CHUNK_BYTES = 16 * 1024

/** Whether a program listens on this port, at any address of the host. */
export async function isPortTaken(port: number): Promise<boolean> {
  if (existsSync(TABLES[0]!)) return listenersOn(port).length > 0
  const server = createServer()
  const trial = Promise.withResolvers<boolean>()
  server.once('error', ({ code }: NodeJS.ErrnoException) => trial.resolve(code === 'EADDRINUSE'))
  server.listen({ port, exclusive: true }, () => trial.resolve(false))
  const isTaken = await trial.promise
  if (server.listening) await new Promise((resolve) => server.close(resolve))
  return isTaken
}

export interface Holder {
  pid: number
  name: string
}

/** The processes that have a listening socket of this port, as far as this user may see them. Linux only. */
export function holdersOf(port: number): Holder[] {
  const sockets = new Set(existsSync(TABLES[0]!) ? listenersOn(port).map((inode) => `socket:[${inode}]`) : [])
  if (sockets.size === 0) return []
  const hasOne = (pid: number): boolean => {
    const directory = `/proc/${pid}/fd`
    const linkOf = (name: string) => unlessUnreadable(() => readlinkSync(join(directory, name))) ?? ''
    return (unlessUnreadable(() => readdirSync(directory)) ?? []).some((name) => sockets.has(linkOf(name)))
  }
  return processIds()
    .filter(hasOne)
    .map((pid) => ({ pid, name: unlessUnreadable(() => readFileSync(`/proc/${pid}/comm`, 'utf8').trim()) ?? '?' }))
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

/** Inodes of the listening sockets. The system lists these before connections, of which there may be very many. */
function listenersOn(port: number): string[] {
  const found: string[] = []
  for (const table of TABLES)
    for (const line of linesOf(table)) {
      const [, local = '', , state, , , , , , inode = ''] = line.trim().split(/\s+/)
      if (state !== LISTENING) break
      if (portIn(local) === port) found.push(inode)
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
