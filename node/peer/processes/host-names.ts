/**
 * Chooses the host names of sandboxes (SPEC Y45). Each sandbox numbers its processes from 1, and job queues identify a worker by its
 * host name and its process id. So the sandboxes of a service that run at the same time need different names.
 */
import { createHash } from 'node:crypto'
import { hostname, networkInterfaces } from 'node:os'
import { unlessCode } from '../../../src/error-codes.ts'

/** With these lengths, a name fits into the 63 characters of a DNS label. */
const PART_LENGTH = 26
const HASH_LENGTH = 8
/** This comment marks the lines that were added to a hosts file. */
const MARK = ' # sandbox of upstart-peer'

export interface NameHolder {
  peer: string
  object: string
  /** What the sandbox is for, such as `task` or the name of a worker. */
  purpose: string
}

const toPart = (text: string): string =>
  text
    .toLowerCase()
    .replaceAll(/[^a-z\d]/g, '-')
    .slice(0, PART_LENGTH)

/** The names in use on one peer. A holder gets the same name whenever that is free, so that monitoring sees few of them. */
export class HostNames {
  readonly #taken = new Set<string>()

  acquire({ peer, object, purpose }: NameHolder, machine = hostname()): string {
    for (let slot = 0; ; slot++) {
      // The hash includes the peer, because the peers of a practice fleet share a machine.
      const hash = createHash('sha256').update(`${peer} ${object} ${purpose} ${slot}`).digest('hex')
      const name = [toPart(machine.split('.', 1)[0]!), toPart(purpose), hash.slice(0, HASH_LENGTH)].join('-')
      if (this.#taken.has(name)) continue
      this.#taken.add(name)
      return name
    }
  }

  release(name: string): void {
    this.#taken.delete(name)
  }
}

/** Returns a hosts file in which the names have the machine's address, because many programs look up their own name. */
export function withHostNames(hosts: string, names: readonly string[]): string {
  if (names.length === 0) return hosts
  const entries = hosts.split('\n').map((line) => line.replace(/#.*/, '').trim().split(/\s+/))
  const listed = entries.filter((words) => words.includes(hostname(), 1)).map(([address]) => address!)
  const addresses = listed.length > 0 ? listed : [findOwnAddress()]
  return `${hosts}\n${names.flatMap((name) => addresses.map((address) => `${address} ${name}${MARK}\n`)).join('')}`
}

/** Returns the names that `withHostNames` has added. */
export const listHostNames = (hosts: string): string[] =>
  hosts.split('\n').flatMap((line) => (line.endsWith(MARK) ? [line.split(' ')[1]!] : []))

function findOwnAddress(): string {
  const addresses = Object.values(unlessCode(networkInterfaces, {}, 'ERR_SYSTEM_ERROR')).flat()
  return addresses.find((one) => one?.family === 'IPv4' && !one.internal)?.address ?? '127.0.0.1'
}
