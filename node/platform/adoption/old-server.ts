/**
 * The extra checks for adopting a server. A server gets no trial start, and there is no automatic fallback after its
 * commit. The old service's processes and sockets are therefore checked as thoroughly as possible before the old service stops.
 */
import { lstatSync, type Stats } from 'node:fs'
import { Refusal } from '../../../src/errors.ts'
import { isWithin, shownPath } from '../../base/files/byte-paths.ts'
import { walk } from '../../base/files/held-directory.ts'
import { addressesOf, holdersOf, type ListeningAddress } from '../../base/os/listening-ports.ts'
import { openFilesBelow } from '../../base/os/open-files.ts'
import { compareAddresses } from '../../base/os/port-addresses.ts'
import { processIds, readProcessLink, residentOf } from '../../base/os/processes.ts'
import { processesOfUnit } from './old-service.ts'
import type { ServerView } from './peer-requests.ts'

export interface OldServerInit {
  /** The name of the class. */
  name: string
  server: ServerView
  /** The paths of the old service's data. */
  paths: readonly string[]
  unit: string | undefined
  /** The port that the operator has specified. */
  port: number | undefined
}

/** A snapshot of the old service's processes and sockets. It covers only the processes that this user may inspect. */
export class OldServer {
  /** The port that is used to detect whether the service is running, or null if none is known. */
  readonly port: number | null
  readonly #init: OldServerInit
  readonly #pids: readonly number[]
  readonly addresses: readonly ListeningAddress[]

  constructor(init: OldServerInit) {
    const { server, paths, unit, port } = init
    const found = unit === undefined ? usersOf(paths) : processesOfUnit(unit)
    const own = addressesOf(found).map((one) => one.port)
    const outer = server.ports.map(([one]) => one)
    this.#init = init
    this.port = port ?? outer.find((one) => own.includes(one)) ?? own.toSorted((a, b) => a - b)[0] ?? outer[0] ?? null
    this.#pids = [...new Set([...found, ...(this.port === null ? [] : holdersOf(this.port).map(({ pid }) => pid))])]
    this.addresses = addressesOf(this.#pids)
  }

  /** @throws Refusal if there is a problem that would otherwise make the server fail after its commit */
  check(): void {
    const { name, server } = this.#init
    for (const port of server.ports.flat()) {
      const other = holdersOf(port).find(({ pid }) => !this.#pids.includes(pid))
      if (other === undefined) continue
      const holder = `process ${other.pid} (${other.name}), which is not part of the service`
      throw new Refusal('AddressInUse', `${name} needs port ${port}, but that port belongs to ${holder}`, {
        fix: 'free up that port, or change "ports" in the recipe'
      })
    }
    const usedMib = Math.floor(Math.max(0, ...this.#pids.map(residentOf)) / 2 ** 20)
    if (server.memoryLimitMib === null || usedMib <= server.memoryLimitMib) return
    const problem = `the service uses ${usedMib} MiB of memory, but the peer kills any server that uses more than ${server.memoryLimitMib} MiB`
    throw new Refusal('Usage', problem, { fix: 'restart the peer with a higher --server-memory-limit' })
  }

  /** Returns notes on what will change for the service's clients. */
  async notes(): Promise<string[]> {
    const { name, server } = this.#init
    const outer = server.ports.map(([port]) => port)
    if (outer.length === 0) return []
    const where = server.addresses.length === 0 ? 'loopback only' : server.addresses.join(', ')
    const notes = [
      `the peer will listen on port ${outer.join(', ')} (${where}) and forward the connections. ${name} then sees every client as local, so remove all rules that trust localhost`
    ]
    for (const port of outer) {
      const own = this.addresses.filter((one) => one.port === port).map(({ address }) => address)
      notes.push(...(await compareAddresses(server.addresses, port, own)))
    }
    return notes
  }
}

/**
 * Returns the processes that either write to these paths, or have their working directory there and listen on a port. The
 * second rule finds a server that has no file open, and the port requirement keeps it from matching shells.
 */
export function usersOf(paths: readonly string[]): number[] {
  if (process.platform !== 'linux') return []
  const runsThere = (pid: number): boolean => {
    const directory = readProcessLink(pid, 'cwd')
    return paths.some((path) => isWithin(directory, path)) && addressesOf([pid]).length > 0
  }
  return [...openFilesBelow(paths, true).map(({ pid }) => pid), ...processIds().filter(runsThere)]
}

/**
 * Checks that nothing has written to the old location of the data since the adoption. Such a write means that the old service
 * was restarted, or that the server uses an absolute path to that location. Copying the peer's data back would then overwrite
 * acknowledged writes.
 * @param sinceMs when the old service stopped, by the host's clock
 * @throws Refusal
 */
export function checkUntouched(name: string, paths: readonly string[], sinceMs: number): void {
  // Require both timestamps to be newer, because either can be newer without a write: `chown` and `chmod` update the ctime, and
  // a file's mtime may have been set to a future time.
  const isWritten = (status: Stats): boolean => status.isFile() && Math.min(status.mtimeMs, status.ctimeMs) > sinceMs
  const findWritten = (path: string): string | undefined => {
    const status = lstatSync(path, { throwIfNoEntry: false })
    if (status?.isDirectory() !== true) return status !== undefined && isWritten(status) ? path : undefined
    for (const entry of walk(path)) if (isWritten(entry.status)) return shownPath(entry.path)
    return undefined
  }
  const written = paths.map(findWritten).find((one) => one !== undefined)
  if (written === undefined) return
  throw new Refusal('Usage', `${written} was written after the adoption, and --undo would overwrite it`, {
    fix: `find out whether the old service or ${name} wrote that file. If the peer has the correct data, move the newer files elsewhere and run the command again`
  })
}
