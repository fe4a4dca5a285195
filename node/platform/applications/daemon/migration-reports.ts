/** Publishes which releases have changed the data of each application on this host (SPEC Y32). */
import { fstatSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { errorMessage, unlessCode } from '../../../../src/error-codes.ts'
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import type { DriverFields } from '../../../../src/overlay/protocol/annex.ts'
import {
  MAX_REPORTED_HOPS,
  type MigrationReport,
  migrationReportSchema
} from '../../../../src/overlay/protocol/annex-reports.ts'
import { hasNoMigration } from '../../../../src/upgrade/application/migration-history.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import { openReadable } from '../../../base/files/held-directory.ts'
import { MIGRATION_RECORD, type MigrationRecord } from '../sandbox/application-record.ts'

/** The application can write to its record, so the record is read like any other input. */
const MAX_RECORD_BYTES = 16 * 1024 * 1024

export function readMigrationRecord(directory: string): Partial<MigrationRecord> | undefined {
  using file = unlessCode(() => openReadable(join(directory, MIGRATION_RECORD)), undefined, 'ENOENT')
  if (file === undefined) return undefined
  const status = fstatSync(file.descriptor)
  if (!status.isFile() || status.size > MAX_RECORD_BYTES) throw new Error(`${MIGRATION_RECORD} is not a small file`)
  return JSON.parse(readFileSync(file.descriptor, 'utf8'))
}

function readReport(directory: string, version: number): MigrationReport | undefined {
  const { history } = readMigrationRecord(directory) ?? {}
  if (history === undefined) return undefined
  const changed = history.changed.slice(-MAX_REPORTED_HOPS)
  const unchanged = history.unchanged.slice(-MAX_REPORTED_HOPS)
  return migrationReportSchema.parse({ version, changed, unchanged })
}

export interface MigrationReportsInit {
  core: Pick<PeerQueries, 'objects'>
  filesOf(object: string, attempt: number): string
  warn(fields: { object: string; reason: string }, message: string): void
}

/** Returns a source of annex fields. A record changes only with the version, so it is read once for each attempt. */
export function watchMigrations({ core, filesOf, warn }: MigrationReportsInit): () => DriverFields {
  const known = new Map<string, { key: string; report: MigrationReport | undefined }>()
  const read = (object: string, attempt: number, version: number): MigrationReport | undefined => {
    try {
      return readReport(filesOf(object, attempt), version)
    } catch (error) {
      warn({ object, reason: errorMessage(error) }, 'the record of the migrations could not be read')
      return undefined
    }
  }
  return () => {
    const reports: Record<string, MigrationReport> = {}
    for (const [object, { state }] of core.objects) {
      if (state.current === null) continue
      const { attempt, version } = state.current
      const key = `${attempt}/${version}`
      if (known.get(object)?.key !== key) known.set(object, { key, report: read(object, attempt, version) })
      const { report } = known.get(object)!
      if (report !== undefined) reports[object] = report
    }
    return { migrations: Object.keys(reports).length === 0 ? undefined : reports }
  }
}

/** Whether the version `to` is a rollback, and other hosts have shown that the releases that it takes back have no migration. */
export function isRevertNeedless(core: PeerQueries, object: string, from: number, to: number): boolean {
  const target = core.schemaFor(object, to).at(object, to)
  if (target === undefined) return false
  const { runsRevert, repeats } = decodeVersion(target.upgrade)
  if (!runsRevert || repeats === undefined) return false
  const histories = core.view.all().flatMap(({ record }) => core.annexOf(record.peer).migrations?.[object] ?? [])
  return hasNoMigration(histories, repeats, from)
}
