/**
 * The record of what `migrate` did when the installed version of an application came to this host (SPEC Y31). It is a released
 * format. It is not a part of the record of installed files, because earlier releases drop the fields that they do not know.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { unlessCode } from '../../../../src/error-codes.ts'
import {
  addHop,
  type Hop,
  type MigrationHistory,
  NO_MIGRATIONS
} from '../../../../src/upgrade/application/migration-history.ts'
import { writeAtomically } from '../../../base/files/whole-file.ts'
import type { Columns, LastRowids } from './sqlite-columns.ts'

/** The name of the record in the application's directory. */
export const MIGRATION_RECORD = '.upstart-release.json'

export type Period = readonly [began: number, ended: number]

/** The data as a `migrate` has left it. Whatever is newer was written by the service. */
export interface MigratedData {
  /** When the command ended, as a Unix time in milliseconds. */
  at: number
  lastRowids: LastRowids
}

export interface MigrationRecord {
  /** The hash of the version's archive. */
  archive: string
  /** The last version whose `migrate` has changed the data on this host, unless `revert` has run since. */
  changedBy?: number | undefined
  /** The code that release 0.5.0 compiled into bundles drops this field and the next one. */
  history?: MigrationHistory | undefined
  /** The columns that existed before `migrate` changed the data, for the latest such versions that have a `revert`. */
  columnsBefore?: Record<number, Columns> | undefined
  /** It is present if the last `migrate` that has changed the data has a `revert`. Releases before 0.12.0 did not write it. */
  lastChange?: MigratedData | undefined
  /** The entries of `data` that were kept for this version. A later version must not drop one merely by omitting it. */
  data: readonly string[]
  /** When `migrate` began and ended, as Unix times in milliseconds. It tells that command's files from those of the service. */
  migrated?: Period | undefined
  /** The paths of the initial contents that this host has received. It is missing until a version has had any. */
  received?: readonly string[] | undefined
  /** Why the first `migrate` on existing data has not finished. The archive is an empty string in that case. */
  unfinished?: string
}

/** Returns undefined if no version from a service file has been installed in the directory. */
export function readMigration(directory: string): MigrationRecord | undefined {
  const text = unlessCode(() => readFileSync(join(directory, MIGRATION_RECORD), 'utf8'), undefined, 'ENOENT')
  return text === undefined ? undefined : JSON.parse(text)
}

export const writeMigration = (directory: string, record: MigrationRecord): void =>
  writeAtomically(join(directory, MIGRATION_RECORD), JSON.stringify(record))

/** The fields of the record from which a rollback decides about `revert`. */
export type RevertFacts = Pick<MigrationRecord, 'changedBy' | 'history' | 'columnsBefore' | 'lastChange'>

/** The number of versions whose `columnsBefore` are kept. A rollback needs more than one only after faulty corrections. */
const MAX_COLUMN_LISTS = 4

/** A record of release 0.5.0 has only the last change, and does not say which version the data was at before it. */
export function historyOf({ history, changedBy }: RevertFacts = {}): MigrationHistory {
  if (history !== undefined) return history
  return changedBy === undefined ? NO_MIGRATIONS : addHop(NO_MIGRATIONS, [0, changedBy], true)
}

/** Returns the facts after a version has been installed. @param columns those before its `migrate`, if it has a `revert` */
export function recordHop(earlier: RevertFacts = {}, hop: Hop, isChanged: boolean, columns?: Columns): RevertFacts {
  const { changedBy, columnsBefore, lastChange } = earlier
  const history = addHop(historyOf(earlier), hop, isChanged)
  if (!isChanged) return { changedBy, history, columnsBefore, lastChange }
  const [, to] = hop
  const lists = Object.entries({ ...columnsBefore, ...(columns && { [to]: columns }) })
  return { changedBy: to, history, columnsBefore: Object.fromEntries(lists.slice(-MAX_COLUMN_LISTS)) }
}
