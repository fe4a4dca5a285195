/**
 * Runs peers and their objects in this process, because a child process for each object would dominate the cost of a test or
 * benchmark with many peers. Through a `Worker`, these functions start, inspect and stop peers in another process.
 */
import { join } from 'node:path'
import { type Logger, pino } from 'pino'
import { configurationSchema } from '../../node/peer/config/settings.ts'
import type { RunningPeer } from '../../node/peer/daemon/daemon.ts'
import { startPeer } from '../../node/platform/daemon.ts'
import { InlineHost } from './inline-host.ts'
import { type Observed, Observer } from './observer.ts'
import './threads.ts'

/** @param configuration the same settings as for `upstart-peer`, except for the root. With `hasProcesses`, objects run in child processes. */
export async function startHere(
  { hasProcesses, ...configuration }: Readonly<Record<string, unknown>>,
  rootBytes: Uint8Array,
  log: Logger = pino({ level: 'silent' })
): Promise<RunningPeer> {
  const parsed = configurationSchema.parse({ http: 'off', sandbox: 'auto', ...configuration, root: 'given as bytes' })
  return await startPeer({ ...parsed, rootBytes, log, ...(hasProcesses !== true && { host: new InlineHost() }) })
}

/** A snapshot of one peer. */
export interface Look {
  peer: string
  addresses: string[]
  /** The version of the peer's newest entry. */
  head: number
  /** The version that its object serves, or 0 if it serves none. */
  serving: number
  /** Why its object waits. */
  reason: string
  neighbours: string[]
  /** How many peers it knows, itself included. */
  known: number
  /** The number of messages sent, by kind. */
  sent: Record<string, number>
}

const peers: RunningPeer[] = []
let observer: Observer | undefined

export async function start(
  directory: string,
  rootBytes: Uint8Array,
  names: readonly string[],
  bootstrap: readonly string[]
): Promise<string[]> {
  for (const name of names) peers.push(await startHere({ data: join(directory, name), bootstrap }, rootBytes))
  return peers[0]?.addresses() ?? []
}

export function look(): Look[] {
  return peers.map((peer) => {
    const { head, objects, neighbours, peers: known, sent } = peer.status()
    const [object] = Object.values(objects)
    const serving = object?.serving === true ? object.version : 0
    const shown = { head: head.version, serving, reason: object?.reason ?? '', neighbours, known: known.length, sent }
    return { peer: peer.id, addresses: peer.addresses(), ...shown }
  })
}

/** Returns what the peers did since the previous call. The first call starts the observation. */
export function observe(): Observed {
  observer ??= new Observer()
  return observer.take()
}

/** Returns the resource usage of this process since it started. */
export function usage(): { residentBytes: number; cpuMs: number } {
  const { user, system } = process.cpuUsage()
  return { residentBytes: process.memoryUsage().rss, cpuMs: (user + system) / 1000 }
}

export async function close(): Promise<void> {
  await Promise.all(peers.map((peer) => peer.close()))
}
