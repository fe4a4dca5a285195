/**
 * The record of a peer's backups (SPEC D34). `upstart backup` writes it to the data directory, and the peer reads it to report the
 * age of its last good backup, and to notice that regular backups have stopped.
 */
import { existsSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { z } from 'zod'
import { errorCode, errorMessage } from '../../../../src/error-codes.ts'
import { Refusal } from '../../../../src/errors.ts'
import { writeAtomically } from '../../../base/files/whole-file.ts'
import { obstacle } from '../../../base/os/system-errors.ts'
import { BACKUP_CONTENTS, storeFile } from '../../store/data-directory.ts'
import type { OwnProblem } from '../problems/kinds.ts'
import { describeLastGood } from '../problems/state-kinds.ts'

const FILE = 'backups.json'
/** Without a declared interval, backups count as regular once this many have been made at similar intervals. */
const REGULAR_COUNT = 4
/** Backups at shorter intervals than this are taken for manual attempts, unless the interval is declared. */
const SHORTEST_INFERRED_MS = 30 * 60_000
/** A backup is overdue after this many intervals. The margin allows for a random delay and for the duration of the backup. */
const OVERDUE_FACTOR = 1.5
const MAX_REASON_LENGTH = 500

const timeSchema = z.int().min(0).max(Date.UTC(9999, 0))
const goodSchema = z.object({ at: timeSchema, path: z.string().optional() })
/** All times are Unix times in milliseconds. */
const recordSchema = z.object({
  /** When the last few good backups were completed, oldest first. */
  goodAt: z.array(timeSchema),
  /** The value of `--every`. */
  everyMs: z.number().positive().optional(),
  /** The last attempt, if it failed. */
  failure: z.object({ at: timeSchema, reason: z.string() }).optional(),
  /** The last backup that was written, if it lacks data that the last good one had. */
  shortfall: z.object({ at: timeSchema, reason: z.string() }).optional(),
  /** The time that the last good backup has captured, and where it was last seen. Since 0.5.0. */
  lastGood: goodSchema.optional(),
  /** The last backup that was written, if it has damaged databases. Since 0.5.0. */
  damage: z.object({ at: timeSchema, found: z.array(z.object({ object: z.string(), detail: z.string() })) }).optional()
})

export type BackupRecord = z.infer<typeof recordSchema>

/** What the checks of a backup have found. A backup with neither a shortfall nor damage is good. */
export interface BackupVerdict {
  shortfall?: string | undefined
  damage?: NonNullable<BackupRecord['damage']>['found']
  /** The last good backup, which may be this one. */
  lastGood?: BackupRecord['lastGood']
}

/** A record that is missing or unreadable counts as empty, so that it stops neither the peer nor the next backup, which rewrites it. */
export function readBackupRecord(data: string): BackupRecord {
  const path = join(data, FILE)
  if (!existsSync(path)) return { goodAt: [] }
  try {
    const record: BackupRecord = recordSchema.safeParse(JSON.parse(readFileSync(path, 'utf8'))).data ?? { goodAt: [] }
    const { shortfall, ...rest } = record
    // The operator accepts a smaller backup by deleting what it was compared with.
    const isAccepted = shortfall !== undefined && !existsSync(join(data, BACKUP_CONTENTS))
    if (!isAccepted) return record
    return rest.damage === undefined ? { ...rest, goodAt: [...rest.goodAt, shortfall.at] } : rest
  } catch (error) {
    if (error instanceof SyntaxError || errorCode(error) !== undefined) return { goodAt: [] }
    throw error
  }
}

function writeRecord(data: string, record: BackupRecord, warn: (text: string) => void): void {
  const path = join(data, FILE)
  try {
    writeAtomically(path, `${JSON.stringify(record)}\n`, { mode: 0o600, owner: statSync(data) })
  } catch (error) {
    warn(`the status of the peer will not show this backup, because ${path} cannot be written: ${obstacle(error)}`)
  }
}

/**
 * Records a backup that has just been restored as the last good one, unless the directory still knows of its backups. The damage
 * of the data that it has replaced is over, unless the backup is newer than the last good one, and so may have that damage too.
 * @param at when that backup was made, in ISO 8601 format
 * @param service the only service that was restored, if there is one
 */
export function recordRestoredBackup(data: string, at: string, warn: (text: string) => void, service?: string): void {
  const { damage, ...known } = readBackupRecord(data)
  const mayBeDamaged = Date.parse(at) > (known.lastGood?.at ?? Number.POSITIVE_INFINITY)
  if (known.goodAt.length > 0 && (damage === undefined || mayBeDamaged)) return
  const goodAt = known.goodAt.length > 0 ? known.goodAt : [Date.parse(at)]
  const found = damage?.found.filter(({ object }) => object !== (service ?? object)) ?? []
  writeRecord(data, { ...known, goodAt, ...(found.length > 0 && { damage: { ...damage!, found } }) }, warn)
}

export interface RecordedBackupInit {
  data: string
  /** How often backups are made, in milliseconds, or undefined if the caller has not said so. */
  everyMs: number | undefined
  warn(text: string): void
  /** @default Date.now */
  now?(): number
}

/** Runs a backup, and records its outcome. A mistyped manual command is not recorded, because it says nothing about regular backups. */
export async function withBackupRecord<Made>(
  init: RecordedBackupInit,
  backUp: () => Promise<Made>,
  verdictOf?: (made: Made) => BackupVerdict
): Promise<Made> {
  const { data, everyMs, warn, now = Date.now } = init
  const record = (change: (known: BackupRecord) => BackupRecord): void => {
    if (!existsSync(storeFile(data))) return
    writeRecord(data, { ...change(readBackupRecord(data)), ...(everyMs === undefined ? {} : { everyMs }) }, warn)
  }
  try {
    const made = await backUp()
    const { shortfall, damage = [], lastGood } = verdictOf?.(made) ?? {}
    const isGood = shortfall === undefined && damage.length === 0
    record((known) => ({
      everyMs: known.everyMs,
      goodAt: isGood ? [...known.goodAt, now()].slice(-REGULAR_COUNT) : known.goodAt,
      lastGood: lastGood ?? known.lastGood,
      shortfall: shortfall === undefined ? undefined : { at: now(), reason: shortfall.slice(0, MAX_REASON_LENGTH) },
      damage: damage.length === 0 ? undefined : { at: now(), found: damage }
    }))
    return made
  } catch (error) {
    const reason = (error instanceof Refusal ? error.problem : errorMessage(error)).slice(0, MAX_REASON_LENGTH)
    const isMistyped = everyMs === undefined && error instanceof Refusal && error.code === 'Usage'
    if (!isMistyped) record((known) => ({ ...known, failure: { at: now(), reason } }))
    throw error
  }
}

/** Returns how often backups are expected, in milliseconds, or undefined if they are not made regularly. */
export function intervalOf({ everyMs, goodAt }: BackupRecord): number | undefined {
  if (everyMs !== undefined || goodAt.length < REGULAR_COUNT) return everyMs
  const gapsMs = goodAt.slice(1).map((at, index) => at - goodAt[index]!)
  const shortestMs = Math.min(...gapsMs)
  const longestMs = Math.max(...gapsMs)
  return shortestMs >= SHORTEST_INFERRED_MS && longestMs <= OVERDUE_FACTOR * shortestMs ? longestMs : undefined
}

export function findBackupProblem(record: BackupRecord, now: number): OwnProblem[] {
  const { shortfall, damage, lastGood } = record
  const problems = (damage?.found ?? []).map(
    ({ object, detail }): OwnProblem => ({
      kind: 'backup-damaged',
      subject: { object },
      severity: 'bad',
      facts: describeLastGood(lastGood),
      detail
    })
  )
  if (shortfall !== undefined)
    problems.push({ kind: 'backup-incomplete', subject: {}, severity: 'bad', facts: {}, detail: shortfall.reason })
  return [...problems, ...findStoppedBackups(record, now)]
}

/** Returns a problem if backups are made regularly, and the last one has failed or the next one is overdue. */
function findStoppedBackups(record: BackupRecord, now: number): OwnProblem[] {
  const { goodAt, failure } = record
  const intervalMs = intervalOf(record)
  const lastAt = goodAt.at(-1)
  if (intervalMs === undefined) return []
  const writtenAt = record.shortfall?.at ?? record.damage?.at ?? lastAt
  const overdueAt = (writtenAt ?? Number.POSITIVE_INFINITY) + OVERDUE_FACTOR * intervalMs
  if (failure === undefined && now < overdueAt) return []
  return [
    {
      kind: 'backup',
      subject: {},
      severity: 'poor',
      facts: { hasFailed: failure !== undefined, lastGood: lastAt === undefined ? '' : new Date(lastAt).toISOString() },
      since: new Date(Math.min(overdueAt, failure?.at ?? overdueAt)).toISOString(),
      ...(failure === undefined ? {} : { detail: failure.reason })
    }
  ]
}
