/** Compares the files of two states, other than their SQLite databases. */
import { readFileSync, statSync } from 'node:fs'
import { join, parse } from 'node:path'
import { sha256OfFile } from '../../../base/files/file-contents.ts'
import { statusOf } from '../../../library/program/installation-record.ts'
import type { Outcome } from '../coverage.ts'
import { CONTENT, groupOf } from '../responses/fields.ts'
import { explainUnreadable, hasSameJournals, type Inventory, objectFiles } from './inventory.ts'
import { compareJsonFiles } from './json-files.ts'
import { countFileRecords, describeLostContents, hasRecords } from './plain-files.ts'
import { listLostStores } from './segment-files.ts'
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
    const hashes = byHash.getOrInsertComputed(size, () => Map.groupBy(alike, (one) => sha256OfFile(pathOf(after, one))))
    return hashes.get(sha256OfFile(pathOf(before, file))) ?? []
  }
}

/** What identifies a file among others, wherever it is: the numbers in its name, or else that name without its extension. */
const identify = (file: string): string =>
  parse(file)
    .name.match(/[1-9]\d*/g)
    ?.join() ?? parse(file).name

/** Returns a function that says whether the contents of a file have moved only to the names of other files that are gone. */
function indexMixUps(before: Inventory, after: Inventory): (file: string, copies: readonly string[]) => boolean {
  const kept = new Set(after.files)
  const vacated = new Set(before.files.filter((file) => !kept.has(file)).map(identify))
  return (file, copies) => copies.map(identify).every((name) => name !== identify(file) && vacated.has(name))
}

/** Counts the records in a group of files, as far as their formats show them. */
export function countRecords(state: Inventory, group: string): number {
  const paths = state.files.filter((file) => groupOf(file) === group).map((file) => pathOf(state, file))
  return paths.reduce((sum, path) => sum + countFileRecords(path), 0)
}

/** A service adds to its logs at every start, and they may be large, so only their sizes count. A rotation explains any loss. */
function compareLogs(tally: Tally, before: Inventory, after: Inventory): void {
  const written = after.logs.filter((file) => ![0, sizeOf(before, file)].includes(sizeOf(after, file)))
  const rotations = Map.groupBy(written, withoutRotation)
  for (const file of before.logs) {
    const size = sizeOf(after, file)
    if ((size ?? 0) >= sizeOf(before, file)!) continue
    if (rotations.get(withoutRotation(file))?.some((other) => other !== file)) continue
    if (size === undefined) tally.addFile('gone', file, 'is missing')
    else if (size === 0) tally.addEmptied(file)
    else tally.addFile('overwritten', file, 'was truncated')
  }
}

/** @param level `emptied` reads no format. `losses` passes over files that were moved, and lists that have grown. */
export function compareFiles(before: Inventory, after: Inventory, level: 'all' | 'losses' | 'emptied'): Outcome {
  const tally = new Tally(before, 'file')
  const listCopies = level === 'all' ? (): string[] => [] : indexNewFiles(before, after)
  const isMixedUp = indexMixUps(before, after)
  const compareMoved = (file: string): void => {
    const copies = listCopies(file)
    if (copies.length === 0) tally.addFile('gone', file, 'is missing')
    else if (isMixedUp(file, copies)) tally.addFile('overwritten', file, `has got the name of another, ${copies[0]}`)
  }
  const compareFile = (file: string): void => {
    const was = pathOf(before, file)
    const now = pathOf(after, file)
    const size = sizeOf(after, file)
    const isRotated = (): boolean => listCopies(file).some((one) => withoutRotation(one) === withoutRotation(file))
    if (size !== undefined && isEmptied(was, now)) return isRotated() ? undefined : tally.addEmptied(file)
    if (level === 'emptied') return
    if (size === undefined) return compareMoved(file)
    const areJournalsSame = hasSameJournals(was, now)
    if (areJournalsSame && size === sizeOf(before, file) && sha256OfFile(was) === sha256OfFile(now)) return
    const paths = hasRecords(file) ? undefined : compareJsonFiles(was, now, level === 'losses')
    if (paths?.length) return tally.add('overwritten', groupOf(file), () => `the file ${file} has changed`, paths)
    if (paths !== undefined && areJournalsSame) return
    const unreadable = explainUnreadable(was) ?? explainUnreadable(now)
    if (unreadable !== undefined) {
      tally.skip(groupOf(file), { ...unreadable, element: CONTENT })
      return tally.addFile('rewritten', file, 'has changed')
    }
    const lost = describeLostContents(was, now)
    if (lost !== undefined && !isRotated()) return tally.addFile('overwritten', file, lost)
    if (level === 'all') tally.addFile('reformatted', file, 'has changed')
  }
  for (const file of before.files) tally.attempt(groupOf(file), () => compareFile(file))
  compareLogs(tally, before, after)
  for (const file of listLostStores(before.segments, after.segments))
    tally.addFile('gone', file, 'is missing, and no later file of its store has replaced it')
  return tally.outcome
}
