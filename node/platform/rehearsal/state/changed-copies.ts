/**
 * Makes disposable copies of an application's data before and after its real migration, because an inspection writes to the databases
 * that it reads. The service is down meanwhile, so a file that the migration has not touched becomes an empty file in both copies.
 */
import { existsSync, lstatSync, type Stats, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { ApplicationPaths, withoutCompanionSuffix } from '../../../../src/upgrade/application/application-paths.ts'
import { makeDirectories } from '../../../base/files/directories.ts'
import { copyDuringPause } from '../../../base/files/single-files.ts'
import { freeBytes } from '../../../base/files/state-files.ts'
import { RECORD } from '../../../library/program/installation-record.ts'
import { readMigration } from '../../applications/sandbox/application-record.ts'
import { placeOf, type Why } from '../coverage.ts'
import type { Gap } from '../report.ts'
import { groupOf, listFiles, objectFiles } from './inventory.ts'

/** A copy keeps the time of a file to the microsecond. */
const TIME_PRECISION_MS = 0.01

/** The directories of the state before the migration, and of the state after it. */
export interface StatePair {
  before: string
  after: string
}

/** If the disk has too little space, nothing is copied, and `neededBytes` is the free space that would suffice. */
export type Copied = { gaps: Gap[] } | { neededBytes: number }

const SIDES = ['before', 'after'] as const

type Listing = ReadonlyMap<string, Stats>

/** @param gaps receives what cannot be copied */
function listData(root: string, data: readonly string[], gaps: Gap[]): Listing {
  const paths = new ApplicationPaths({ data, scratch: [] })
  const skip = (path: string, why: Why): void => void gaps.push({ ...placeOf('file', groupOf(path)), ...why })
  const files = [...listFiles(root, skip, (path) => paths.isData(path) || paths.containsData(path))]
  return new Map(files.map((file) => [file, lstatSync(join(root, file))]))
}

/** A program can set the modification time back, but not the time of the last change of the status. */
function isUntouched(old: Stats | undefined, now: Stats | undefined, migratedAt: number): boolean {
  if (old === undefined || now === undefined) return false
  if (old.size !== now.size || now.ctimeMs >= migratedAt) return false
  return Math.abs(old.mtimeMs - now.mtimeMs) < TIME_PRECISION_MS
}

/** Lists the files that have to be copied. A database and its journals are copied together, or not at all. */
function listTouched(before: Listing, after: Listing, migratedAt: number): Set<string> {
  const files = [...new Set([...before.keys(), ...after.keys()])]
  const changed = files.filter((file) => !isUntouched(before.get(file), after.get(file), migratedAt))
  const owners = new Set(changed.map(withoutCompanionSuffix))
  return new Set(files.filter((file) => owners.has(withoutCompanionSuffix(file))))
}

function copyFiles(from: string, to: string, files: Iterable<string>, touched: ReadonlySet<string>): void {
  makeDirectories(to)
  if (existsSync(join(from, RECORD))) copyDuringPause(join(from, RECORD), join(to, RECORD))
  for (const file of files) {
    makeDirectories(dirname(join(to, file)))
    if (touched.has(file)) copyDuringPause(join(from, file), join(to, file))
    else writeFileSync(join(to, file), '')
  }
}

/**
 * @param states no process may write to them, and they are only read
 * @param reserveBytes the disk space that has to remain free
 */
export function copyChanges(
  states: StatePair,
  copies: StatePair,
  data: readonly string[],
  reserveBytes: number
): Copied {
  const gaps: Gap[] = []
  const listed = {
    before: listData(objectFiles(states.before), data, gaps),
    after: listData(objectFiles(states.after), data, gaps)
  }
  const migratedAt = readMigration(objectFiles(states.after))?.migrated?.[0] ?? Number.POSITIVE_INFINITY
  const touched = listTouched(listed.before, listed.after, migratedAt)
  const sizes = SIDES.flatMap((side) => [...touched].map((file) => listed[side].get(file)?.size ?? 0))
  const neededBytes = sizes.reduce((sum, size) => sum + size, reserveBytes)
  if (freeBytes(copies.before) < neededBytes) return { neededBytes }
  for (const side of SIDES)
    copyFiles(objectFiles(states[side]), objectFiles(copies[side]), listed[side].keys(), touched)
  return { gaps }
}
