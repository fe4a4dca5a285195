/**
 * Writes and reads `servers.json` in the data directory (SPEC X18). The file holds the state of each server on this peer, so
 * `upstart ready` and `upstart doctor` need neither a port nor a ticket. It identifies the process that wrote it, because it is
 * left behind after a crash.
 */
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Logger } from 'pino'
import type { Peer } from '../../src/overlay/peer.ts'
import type { ObjectRecord } from '../../src/overlay/protocol/record.ts'
import { findServer } from '../../src/upgrade/server.ts'
import { writeAtomically } from '../files/whole-file.ts'
import { startTimeOf } from '../os/processes.ts'

const FILE = 'servers.json'

/** Returns the start time of a process without the boot id. In a system container, the peer's unit and a shell see different boot ids. */
export const startOf = async (pid: number): Promise<string | null> =>
  (await startTimeOf(pid))?.split('/').at(-1) ?? null

export interface ReportedServer
  extends Pick<ObjectRecord, 'version' | 'target' | 'phase' | 'serving' | 'reason' | 'why'> {
  /** The outer and inner port numbers from the `ports` of the current and the next version. */
  ports: number[]
}

export interface ServerReport {
  /** The id and the start time of the peer's process, since the system reuses ids. */
  pid: number
  started: string | null
  servers: Record<string, ReportedServer>
}

export class ServerReportFile {
  readonly #core: Peer
  readonly #file: string
  readonly #log: Logger
  /** Undefined until the first report is due. Peers without servers write no file. */
  #started: Promise<string | null> | undefined
  #written = ''
  #hasWarned = false

  constructor(core: Peer, data: string, log: Logger) {
    this.#core = core
    this.#file = join(data, FILE)
    this.#log = log
    if (existsSync(this.#file)) this.#started = startOf(process.pid)
  }

  /** Called after each step of the core. */
  onSettled(): void {
    if (this.#started === undefined && ![...this.#core.objects.values()].some(({ server }) => server !== undefined))
      return
    this.#started ??= startOf(process.pid)
    this.#started
      .then((started) => this.#write({ pid: process.pid, started, servers: this.#servers() }))
      .catch((error: unknown) => {
        if (!this.#hasWarned)
          this.#log.warn({ error }, `${FILE} cannot be written, so "upstart ready" may be out of date`)
        this.#hasWarned = true
      })
  }

  #servers(): ServerReport['servers'] {
    const servers: ServerReport['servers'] = {}
    for (const [name, object] of this.#core.objects) {
      if (object.server === undefined || object.isElsewhere) continue
      const { version, target, phase, serving, reason, why } = object.record()
      const portsAt = (at: number) => findServer(this.#core.log.schema.at(name, at)?.upgrade)?.ports ?? []
      const ports = [...new Set([version, target].flatMap((at) => (at === 0 ? [] : portsAt(at).flat())))]
      servers[name] = { version, target, phase, serving, reason, ...(why && { why }), ports }
    }
    return servers
  }

  #write(report: ServerReport): void {
    const text = `${JSON.stringify(report)}\n`
    if (text === this.#written) return
    // The write is not synced, because the report is stale after a power failure anyway.
    writeAtomically(this.#file, text, { mode: 0o600, isDurable: false })
    this.#written = text
  }
}

/** Returns the report, or undefined if the peer has never had a server. `isCurrent` is true if its writer is still running. */
export async function readServerReport(data: string): Promise<(ServerReport & { isCurrent: boolean }) | undefined> {
  if (!existsSync(join(data, FILE))) return undefined
  const text = readFileSync(join(data, FILE), 'utf8')
  // A power cut may leave the file empty.
  if (!text.endsWith('}\n')) return { pid: 0, started: null, servers: {}, isCurrent: false }
  const report = JSON.parse(text) as ServerReport
  return { ...report, isCurrent: (await startOf(report.pid)) === report.started }
}
