/**
 * The formats and the readers of the reports that a peer keeps in its data directory for commands on its host.
 * The daemon writes them.
 */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { ObjectRecord } from '../../../../src/overlay/protocol/version-vector.ts'
import type { ObjectStatus, Status } from '../report/status.ts'
import { type ReadReport, readReport } from './report-file.ts'

export const CONCERNS_FILE = 'concerns.json'
export const SERVERS_FILE = 'servers.json'

export type ExaminedObject = Pick<
  ObjectStatus,
  'className' | 'version' | 'phase' | 'serving' | 'reason' | 'why' | 'entrance'
>

/** The part of the status that `upstart doctor --data` needs. */
export interface ConcernsReport extends Pick<Status, 'peer' | 'concerns' | 'fleetProblems' | 'unobserved'> {
  objects: Record<string, ExaminedObject>
}

/** Returns the report, or undefined if the currently running daemon has not written one. */
export async function readConcerns(data: string): Promise<ConcernsReport | undefined> {
  const report = await readReport<ConcernsReport>(join(data, CONCERNS_FILE), {
    peer: '',
    objects: {},
    concerns: [],
    fleetProblems: [],
    unobserved: []
  })
  return report?.isCurrent === true ? report : undefined
}

export interface ReportedServer
  extends Pick<ObjectRecord, 'version' | 'target' | 'phase' | 'serving' | 'reason' | 'why'> {
  /** The outer and inner port numbers from the `ports` of the current and the next version. */
  ports: number[]
  /** The id of the server's main process on this host, if it is running. */
  pid?: number | undefined
}

export interface ServerReport {
  servers: Record<string, ReportedServer>
}

/** Returns the report, or undefined if the peer has never had a server or this user cannot access the data directory. */
export async function readServerReport(data: string): Promise<ReadReport<ServerReport> | undefined> {
  const path = join(data, SERVERS_FILE)
  return existsSync(path) ? await readReport<ServerReport>(path, { servers: {} }) : undefined
}
