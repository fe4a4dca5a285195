/**
 * Checks the SQLite databases in a backup, and compares the backup with the last complete one (SPEC D34), so that a backup of lost
 * or damaged data does not replace the backups that have that data. It reads only the copy, so it does not prolong the pause.
 */

import { existsSync, readFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { z } from 'zod'
import { errorMessage, unlessMissing } from '../../../src/error-codes.ts'
import { sayBytes } from '../../../src/format.ts'
import { tryParseJson } from '../../../src/text-decoding.ts'
import { bytePath } from '../../base/files/byte-paths.ts'
import { openReadable, walk } from '../../base/files/held-directory.ts'
import { isScratchFile } from '../../base/files/state-files.ts'
import { PARTIAL } from '../../base/files/whole-file.ts'
import { obstacle } from '../../base/os/system-errors.ts'
import { readUsedBytes } from '../../base/sqlite/file-format.ts'
import { STATE_FILE } from '../../base/sqlite/object-state.ts'
import { checkDatabases } from '../../peer/processes/database-checks.ts'
import { asPeer, readJson, writeJson } from '../../peer/store/adoption-directory.ts'
import { BACKUP_CONTENTS } from '../../peer/store/data-directory.ts'
import { type DatabaseCheck, listStatePaths, showStatePath } from '../../peer/store/rescue-files.ts'
import { type About, readAbout, unlessUnreadable } from './contents.ts'
import { StateRoles } from './state-roles.ts'

/** Logs and compactions make a healthy state halve, so only a state that has shrunk by this factor and this amount counts. */
const SHRINK_FACTOR = 4
const LEAST_LOST_BYTES = 256 * 1024
const MAX_DATABASES = 1_000
const MAX_NOTES = 3
const UNLISTED = ''
/** The files of other databases than SQLite. A name with a number belongs to a series, whose files come and go. */
const DATABASE_NAME = /^(db|PG_VERSION|CURRENT|\D+\.(db|rdb|mdb|duckdb|sqlite3?|aof|aof\.manifest))$/

/** A rescue or a rollback has put these files aside, or a package has brought them. */
const UNUSED = /\.displaced-\d+$|\/(\.upstart-saved|node_modules)\//

const contentsSchema = z.record(
  z.string(),
  z.object({
    /** The size of the state with its code, which is what releases up to 0.6.0 compare. */
    bytes: z.number(),
    /** The size of each entry of an application's `data`, and that of all other data under `UNLISTED`. Since 0.7.0. */
    dataBytes: z.array(z.tuple([z.string(), z.number()])).optional(),
    /** The patterns that were not counted. Since 0.7.0. */
    scratch: z.array(z.string()).optional(),
    databases: z.array(z.string()),
    /** The files that SQLite has recognized, and those among them whose damage the operator has accepted. Since 0.5.0. */
    sqlite: z.array(z.string()).default([]),
    damaged: z.array(z.string()).default([])
  })
)
type Contents = z.infer<typeof contentsSchema>
type Measured = Contents[string] & { dataBytes: [entry: string, bytes: number][] }

/** @param known the files that are SQLite databases even if their headers have been overwritten */
function measure(state: string, roles: StateRoles, known: ReadonlySet<string>): Measured {
  const found: Measured = { bytes: 0, dataBytes: [], databases: [], sqlite: [], damaged: [] }
  const sizes = new Map<string, number>()
  const below = bytePath(state).length + 1
  for (const { directory, name, path: absolute, status } of walk(state)) {
    const path = absolute.slice(below)
    if (!status.isFile() || status.size === 0 || isScratchFile(path)) continue
    using file = openReadable(directory.at(name))
    const usedBytes = readUsedBytes(file.descriptor, status.size)
    if ((usedBytes !== undefined || known.has(path)) && !UNUSED.test(path)) found.sqlite.push(path)
    // A checkpoint empties a WAL, and the files of an adapter go away with its version.
    if (/-wal$|\.\w+-journal$|\/pg_wal\/|\.displaced-\d+$|^files\/(?!object\/)/.test(path)) continue
    // The size of a log says how long ago it was compacted.
    const bytes = /\.(aof|wal)$/.test(path) ? 0 : (usedBytes ?? status.size)
    found.bytes += bytes
    if (!roles.isData(path)) continue
    const entry = roles.findEntry(path) ?? UNLISTED
    sizes.set(entry, (sizes.get(entry) ?? 0) + bytes)
    if (usedBytes !== undefined || known.has(path) || DATABASE_NAME.test(basename(path))) found.databases.push(path)
  }
  return { ...found, dataBytes: [...sizes] }
}

/** Returns the pairs of sizes that can be compared. A release may take files out of `data`, or declare them to be `scratch`. */
function pairSizes(before: Contents[string], now: Measured, roles: StateRoles): [earlier: number, present: number][] {
  if (before.dataBytes === undefined) return [[before.bytes, now.bytes]]
  const sum = (sizes: Measured['dataBytes'], counts: (entry: string) => boolean): number =>
    sizes.reduce((total, [entry, bytes]) => (counts(entry) ? total + bytes : total), 0)
  const isListed = (entry: string): boolean => roles.application?.isData(entry) ?? true
  const hasSameScratch = isDeepStrictEqual(before.scratch ?? now.scratch, now.scratch)
  const isComparable = (entry: string): boolean => isListed(entry) || (entry === UNLISTED && hasSameScratch)
  const listed: [number, number] = [sum(before.dataBytes, isListed), sum(now.dataBytes, isListed)]
  // A rollback moves unlisted files aside, and operators delete them, so they count only if the whole state has shrunk too.
  if (now.bytes * SHRINK_FACTOR >= before.bytes) return [listed]
  return [listed, [sum(before.dataBytes, isComparable), sum(now.dataBytes, () => true)]]
}

function compare(object: string, before: Contents[string], now: Measured, roles: StateRoles): string[] {
  const includesCode = before.dataBytes === undefined
  const present = new Set(now.databases)
  const isExcused = (path: string): boolean => (includesCode ? roles.mayBeCode(path) : roles.isDisposable(path))
  const missing = before.databases.filter((path) => !present.has(path) && !isExcused(path))
  if (missing.length > 0) return [`${object} lacks ${listStatePaths(missing)}`]
  const shrunk = pairSizes(before, now, roles).find(
    ([from, to]) => to * SHRINK_FACTOR < from && from - to >= LEAST_LOST_BYTES
  )
  if (shrunk === undefined) return []
  return [
    `${object} has shrunk from ${sayBytes(shrunk[0])} to ${sayBytes(shrunk[1])}${includesCode ? ', including its code' : ''}`
  ]
}

export interface JudgementInit {
  data: string
  backup: string
  objects: About['objects']
  omittedCode?: About['omittedCode']
  scratch?: About['scratch']
  /** Returns the path of the last complete backup, if it is still there. */
  findLastGood?(): string | undefined
  /** Whether the operator has declared the damaged databases unimportant. Later backups then tolerate them too. */
  acceptsDamage: boolean
}

export interface Judgement {
  /** What the backup lacks, or why that is unknown. */
  shortfall: string | undefined
  /** For each service with damaged databases, their names and what SQLite says about the first one. */
  damage: { object: string; detail: string }[]
  /** The number of databases that have passed the check. */
  sound: number
  notes: string[]
}

const readContents = (data: string): Contents =>
  contentsSchema.parse(asPeer(data, (at) => readJson(join(at, BACKUP_CONTENTS))) ?? {})

const describeChecks = (checks: readonly DatabaseCheck[]): string =>
  `${listStatePaths(checks.map(({ path }) => path))} (${checks[0]!.reason})`

/** Up to upstart-peer 0.6.0, a summary counted the code too. The backup of such a summary is therefore measured again. */
function withDataBytes(summary: Contents[string], object: string, init: JudgementInit): Contents[string] {
  const backup = summary.dataBytes === undefined ? init.findLastGood?.() : undefined
  const saved = backup === undefined ? undefined : readAbout(backup).objects[object]
  if (saved === undefined) return summary
  const state = join(backup!, 'objects', object, String(saved.attempt))
  const measured = unlessUnreadable(() =>
    measure(state, new StateRoles(state, init.scratch?.[object]), new Set(summary.sqlite))
  )
  return measured === undefined ? summary : { ...measured, damaged: summary.damaged }
}

/** If the backup is complete and sound, later backups are compared with it. */
export async function judgeBackup(init: JudgementInit): Promise<Judgement> {
  const { data, backup, objects, omittedCode, acceptsDamage } = init
  const found: Omit<Judgement, 'shortfall'> = { damage: [], sound: 0, notes: [] }
  const lacking: string[] = []
  const measured: [string, Contents[string]][] = []
  let contents: Contents = {}
  try {
    contents = readContents(data)
  } catch (error) {
    const reason = error instanceof z.ZodError ? 'it is damaged' : errorMessage(error)
    lacking.push(`${BACKUP_CONTENTS} cannot be read for the comparison (${reason})`)
  }
  for (const [object, { attempt }] of Object.entries(objects)) {
    const state = join(backup, 'objects', object, String(attempt))
    const before = Object.hasOwn(contents, object) ? withDataBytes(contents[object]!, object, init) : undefined
    const scratch = init.scratch?.[object] ?? before?.scratch
    const roles = new StateRoles(state, scratch)
    const now = measure(state, roles, new Set([STATE_FILE, ...(before?.sqlite ?? [])]))
    now.scratch = scratch
    now.bytes += omittedCode?.[object]?.bytes ?? 0
    const checks = await checkDatabases(now.sqlite, {
      state,
      scratch: backup + PARTIAL,
      sandbox: 'auto',
      countsRows: false
    })
    const { sound = [], damaged = [], unsupported = [], failed = [] } = Object.groupBy(checks, (one) => one.verdict)
    const unaccepted = damaged.filter(({ path }) => !acceptsDamage && before?.damaged.includes(path) !== true)
    found.sound += sound.length
    if (unaccepted.length > 0) found.damage.push({ object, detail: describeChecks(unaccepted) })
    else if (damaged.length > 0) found.notes.push(`${object} has accepted damage in ${describeChecks(damaged)}`)
    for (const { path, reason } of unsupported.slice(0, MAX_NOTES))
      found.notes.push(`the database ${showStatePath(path)} of ${object} was not checked (${reason})`)
    if (failed.length > 0) lacking.push(`the check of ${object} has failed for ${describeChecks(failed)}`)
    if (before !== undefined) lacking.push(...compare(object, before, now, roles))
    measured.push([object, { ...now, damaged: damaged.map(({ path }) => path) }])
  }
  if (lacking.length === 0 && found.damage.length === 0) found.notes.push(...writeContents(data, measured))
  // Without that file, the operator would seem to have accepted the shortfall.
  else if (lacking.length > 0 && !existsSync(join(data, BACKUP_CONTENTS))) found.notes.push(...writeContents(data, []))
  return { ...found, shortfall: lacking.join(', and ') || undefined }
}

/** Returns a note if that has failed. */
function writeContents(data: string, measured: readonly [string, Contents[string]][]): string[] {
  for (const [, { databases, sqlite, damaged }] of measured)
    for (const paths of [databases, sqlite, damaged]) paths.splice(MAX_DATABASES)
  try {
    asPeer(data, (at) => writeJson(join(at, BACKUP_CONTENTS), Object.fromEntries(measured)))
    return []
  } catch (error) {
    return [
      `later backups will not be compared with this one, because ${BACKUP_CONTENTS} cannot be written: ${obstacle(error)}`
    ]
  }
}

/** A service that has returned to an older backup may rightly lack what a later backup had. */
export function forgetContentsOf(data: string, object: string): void {
  asPeer(data, (at) => {
    const file = join(at, BACKUP_CONTENTS)
    // The next backup reports a file that is damaged.
    const contents = contentsSchema.safeParse(tryParseJson(unlessMissing(() => readFileSync(file, 'utf8'), ''))).data
    if (contents !== undefined) writeJson(file, { ...contents, [object]: undefined })
  })
}
