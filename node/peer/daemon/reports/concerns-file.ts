/**
 * Writes `concerns.json` in the data directory. The file holds the part of the status that `upstart doctor
 * --data` needs to check the peer's objects and its fleet.
 */
import { join } from 'node:path'
import type { Logger } from 'pino'
import { repeat } from '../../../base/os/repeating.ts'
import { obstacle } from '../../../base/os/system-errors.ts'
import type { Status } from '../../status/report/status.ts'
import { type ConcernsReport, CONCERNS_FILE as FILE } from '../../status/report-files/local-reports.ts'
import { ReportFile } from '../../status/report-files/report-file.ts'

/** Updates the file periodically. Returns a function that stops the updates. */
export function keepConcernsFile(data: string, log: Logger, intervalMs: number, status: () => Status): () => void {
  const warning = `${FILE} cannot be written, so "upstart doctor --data" cannot check the objects or the fleet`
  const file = new ReportFile<ConcernsReport>({
    path: join(data, FILE),
    // Remove a report that cannot be updated, because it might wrongly claim that everything is healthy.
    removesStale: true,
    failed: (error) => log.warn({ reason: obstacle(error) }, warning)
  })
  const update = (): void => {
    const report = buildReport(status())
    void file.update(() => report)
  }
  const stop = repeat(intervalMs, update)
  update()
  return () => {
    stop()
    file.close()
  }
}

function buildReport({ peer, concerns, fleetProblems, unobserved, objects: all }: Status): ConcernsReport {
  const objects = Object.fromEntries(
    Object.entries(all).map(([name, { className, version, phase, serving, reason, why, entrance }]) => [
      name,
      { className, version, phase, serving, reason, why, entrance }
    ])
  )
  return { peer, concerns, fleetProblems, unobserved, objects }
}
