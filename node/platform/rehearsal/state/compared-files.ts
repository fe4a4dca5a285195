/** Compares the files of two states, other than their SQLite databases. */
import { readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { getOrInsert } from '../../../../src/caches.ts'
import { sha256OfFile } from '../../../base/files/file-contents.ts'
import { statusOf } from '../../../library/program/installation-record.ts'
import type { Outcome } from '../coverage.ts'
import { CONTENT } from '../responses/fields.ts'
import {
  groupOf,
  hasSameJournals,
  type Inventory,
  objectFiles,
  seemsDatabase,
  UNREADABLE_DATABASE
} from './inventory.ts'
import { compareJsonFiles } from './json-files.ts'
import { describeLostRecords, hasRecords } from './record-files.ts'
import { Tally } from './tally.ts'

const pathOf = ({ directory }: Inventory, file: string): string => join(objectFiles(directory), file)

function sizeOf(state: Inventory, file: string): number | undefined {
  const status = statusOf(pathOf(state, file))
  return status?.isFile() === true ? status.size : undefined
}

/** `echo > FILE` leaves a line break. */
const isEmpty = (path: string): boolean => statSync(path).size <= 2 && /^\r?\n?$/.test(readFileSync(path, 'latin1'))

const isEmptied = (was: string, now: string): boolean => isEmpty(now) && !isEmpty(was)

/** A rotation changes only the number or the date in a name, and may compress the file. */
const withoutRotation = (file: string): string => file.replace(/\.(gz|bz2|xz|zst)$/, '').replaceAll(/[\d._-]+/g, '')

/** Returns a function that lists the new files which have the contents of an old file. */
function indexNewFiles(before: Inventory, after: Inventory): (file: string) => string[] {
  const known = new Set(before.files)
  const added = after.files.filter((file) => !known.has(file))
  let bySize: Map<number | undefined, string[]> | undefined
  const byHash = new Map<number | undefined, Map<string, string[]>>()
  return (file) => {
    bySize ??= Map.groupBy(added, (one) => sizeOf(after, one))
    const size = sizeOf(before, file)
    const alike = bySize.get(size)
    if (alike === undefined) return []
    const hashes = getOrInsert(byHash, size, () => Map.groupBy(alike, (one) => sha256OfFile(pathOf(after, one))))
    return hashes.get(sha256OfFile(pathOf(before, file))) ?? []
  }
}

/** A service adds to its logs when it starts, so only a log that is gone or empty counts. A rotation explains both. */
function compareLogs(tally: Tally, before: Inventory, after: Inventory): void {
  const written = after.logs.filter((file) => ![0, sizeOf(before, file)].includes(sizeOf(after, file)))
  const rotated = new Set(written.map(withoutRotation))
  for (const file of before.logs) {
    if (sizeOf(before, file) === 0 || rotated.has(withoutRotation(file))) continue
    const size = sizeOf(after, file)
    if (size === undefined) tally.add('gone', groupOf(file), () => `the file ${file} is missing`)
    else if (size === 0) tally.addEmptied(groupOf(file), file)
  }
}

/** @param level `emptied` reads no format. `losses` passes over files that were moved, and lists that have grown. */
export function compareFiles(before: Inventory, after: Inventory, level: 'all' | 'losses' | 'emptied'): Outcome {
  const tally = new Tally(before, 'file')
  const listCopies = level === 'all' ? (): string[] => [] : indexNewFiles(before, after)
  const compareFile = (file: string): void => {
    const was = pathOf(before, file)
    const now = pathOf(after, file)
    const group = groupOf(file)
    const size = sizeOf(after, file)
    const isRotated = (): boolean => listCopies(file).some((one) => withoutRotation(one) === withoutRotation(file))
    if (size !== undefined && isEmptied(was, now)) return isRotated() ? undefined : tally.addEmptied(group, file)
    if (level === 'emptied') return
    if (size === undefined)
      return listCopies(file).length > 0 ? undefined : tally.add('gone', group, () => `the file ${file} is missing`)
    const areJournalsSame = hasSameJournals(was, now)
    if (areJournalsSame && size === sizeOf(before, file) && sha256OfFile(was) === sha256OfFile(now)) return
    const example = (): string => `the file ${file} has changed`
    const lost = hasRecords(file) ? describeLostRecords(was, now) : undefined
    if (lost !== undefined && !isRotated()) return tally.add('overwritten', group, () => `the file ${file} ${lost}`)
    const paths = hasRecords(file) ? undefined : compareJsonFiles(was, now, level === 'losses')
    if (paths !== undefined && paths.length > 0) return tally.add('overwritten', group, example, paths)
    if (paths !== undefined && areJournalsSame) return
    tally.add('rewritten', group, example)
    if ([was, now].some(seemsDatabase)) tally.skip(group, { ...UNREADABLE_DATABASE, element: CONTENT })
  }
  for (const file of before.files) tally.attempt(groupOf(file), () => compareFile(file))
  compareLogs(tally, before, after)
  return tally.outcome
}
