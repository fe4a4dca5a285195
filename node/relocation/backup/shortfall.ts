/** Compares a backup with the last complete one, so that a backup of lost data does not replace the backups that have it. */
import { basename, join } from 'node:path'
import { z } from 'zod'
import { errorMessage } from '../../../src/error-codes.ts'
import { bytePath } from '../../files/byte-paths.ts'
import { openReadable, walk } from '../../files/held-directory.ts'
import { isScratchFile } from '../../files/state-files.ts'
import { obstacle } from '../../os/system-errors.ts'
import { sayBytes } from '../../os/text-layout.ts'
import { readUsedBytes } from '../../sqlite/file-format.ts'
import { BACKUP_CONTENTS } from '../../store/data-directory.ts'
import { listStatePaths } from '../../store/rescue-files.ts'
import { asPeer, readJson, writeJson } from '../adoption/adoption-directory.ts'
import type { About } from './contents.ts'

/** Logs and compactions make a healthy state halve, so only a state that has shrunk by this factor and this amount counts. */
const [SHRINK_FACTOR, LEAST_LOST_BYTES] = [4, 256 * 1024]
const MAX_DATABASES = 1_000
/** The files of other databases than SQLite. A name with a number belongs to a series, whose files come and go. */
const DATABASE_NAME = /^(db|PG_VERSION|CURRENT|\D+\.(db|rdb|mdb|duckdb|sqlite3?|aof|aof\.manifest))$/

const contentsSchema = z.record(z.string(), z.object({ bytes: z.number(), databases: z.array(z.string()) }))
type Contents = z.infer<typeof contentsSchema>

function measure(state: string): Contents[string] {
  const [found, below] = [{ bytes: 0, databases: [] as string[] }, bytePath(state).length + 1]
  for (const { directory, name, path: absolute, status } of walk(state)) {
    const path = absolute.slice(below)
    // A checkpoint empties a WAL, and the files of an adapter go away with its version.
    const isPassing =
      isScratchFile(path) || /-wal$|\.\w+-journal$|\/pg_wal\/|\.displaced-\d+$|^files\/(?!object\/)/.test(path)
    if (!status.isFile() || status.size === 0 || isPassing) continue
    using file = openReadable(directory.at(name))
    const usedBytes = readUsedBytes(file.descriptor, status.size)
    // The size of a log says how long ago it was compacted.
    if (!/\.(aof|wal)$/.test(path)) found.bytes += usedBytes ?? status.size
    if (usedBytes !== undefined || DATABASE_NAME.test(basename(path))) found.databases.push(path)
  }
  return found
}

function compare(object: string, before: Contents[string], now: Contents[string]): string[] {
  const present = new Set(now.databases)
  const missing = before.databases.filter((path) => !present.has(path))
  if (missing.length > 0) return [`${object} lacks ${listStatePaths(missing)}`]
  const hasShrunk = now.bytes * SHRINK_FACTOR < before.bytes && before.bytes - now.bytes >= LEAST_LOST_BYTES
  return hasShrunk ? [`${object} has shrunk from ${sayBytes(before.bytes)} to ${sayBytes(now.bytes)}`] : []
}

/** Returns what a backup lacks. If it lacks nothing, later backups are compared with it. */
export function findShortfall(
  data: string,
  backup: string,
  objects: About['objects'],
  warn: (text: string) => void
): string | undefined {
  const measured = Object.entries(objects).map(
    ([object, { attempt }]) => [object, measure(join(backup, 'objects', object, String(attempt)))] as const
  )
  let before: Contents
  try {
    before = contentsSchema.parse(asPeer(data, (at) => readJson(join(at, BACKUP_CONTENTS))) ?? {})
  } catch (error) {
    return `${BACKUP_CONTENTS} cannot be read for the comparison (${error instanceof z.ZodError ? 'it is damaged' : errorMessage(error)})`
  }
  const found = measured.flatMap(([object, now]) =>
    Object.hasOwn(before, object) ? compare(object, before[object]!, now) : []
  )
  if (found.length > 0) return found.join(', and ')
  for (const [, { databases }] of measured) databases.splice(MAX_DATABASES)
  try {
    asPeer(data, (at) => writeJson(join(at, BACKUP_CONTENTS), Object.fromEntries(measured)))
  } catch (error) {
    warn(
      `later backups will not be compared with this one, because ${BACKUP_CONTENTS} cannot be written: ${obstacle(error)}`
    )
  }
  return undefined
}
