/**
 * Writes `servers.json` in the data directory. The file holds the state of each server on this peer, for
 * `upstart ready` and `upstart doctor`.
 */

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { Logger } from 'pino'
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import { withFix } from '../../../../src/remedy.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import type { Problem } from '../../config/setting-problems.ts'
import { remedyForUnreversed } from '../../status/problems/host-kinds.ts'
import { SERVERS_FILE as FILE, type ServerReport } from '../../status/report-files/local-reports.ts'
import { ReportFile } from '../../status/report-files/report-file.ts'

/** Returns a function that updates the file, to be called after each step of the core. A peer that has never had a server writes no file. */
export function createServerReporter(core: PeerQueries, data: string, log: Logger): () => void {
  const path = join(data, FILE)
  const failed = (error: unknown): void =>
    log.warn({ error }, `${FILE} cannot be written, so "upstart ready" may be out of date`)
  const file = new ReportFile<ServerReport>({ path, removesStale: false, failed })
  let hasHadServer = existsSync(path)
  return () => {
    hasHadServer ||= [...core.objects.values()].some(({ server }) => server !== undefined)
    if (hasHadServer) void file.update(() => buildReport(core))
  }
}

function buildReport({ objects, log }: PeerQueries): ServerReport {
  const servers: ServerReport['servers'] = {}
  for (const [name, object] of objects) {
    if (object.server === undefined || object.isElsewhere) continue
    // During a turn, the record may show a ready server as not serving.
    const { isUp: serving } = object
    const { version, target, phase, reason, why } = object.record()
    const portsAt = (at: number) => decodeVersion(log.schema.at(name, at)?.upgrade)?.server?.ports ?? []
    const ports = [...new Set([version, target].flatMap((at) => (at === 0 ? [] : portsAt(at).flat())))]
    servers[name] = {
      version,
      target,
      phase,
      serving,
      reason,
      ...(why && { why }),
      ports,
      pid: object.server.readiness?.last?.pid
    }
  }
  return { servers }
}

/** Reports the servers that keep running although a `beforeStop` hook may have drained them (SPEC X7). */
export function* findUnreversed({ objects, log }: PeerQueries): Iterable<Problem> {
  for (const [object, hosted] of objects) {
    const { outage } = hosted.host
    const { version, isReported } = hosted.state.handedOver ?? {}
    const stall = outage.record?.stage === 'reversing' ? outage.stall : undefined
    if (version === undefined || (stall === undefined && isReported !== true)) continue
    const hasHook = outage.canReverse(hosted)
    const className = log.schema.versions(object).at(-1)?.upgrade.to ?? object
    const fault = { kind: 'unreversed', fields: { object, hasHook } }
    const outcome = stall ?? 'the server may still be drained'
    const cause = `the "beforeStop" hook of version ${version} has run, but the server was not upgraded; ${outcome}`
    yield {
      source: 'server',
      value: object,
      grade: 'poor',
      cause,
      ...withFix(remedyForUnreversed(object, className, hasHook)),
      fault
    }
  }
}
