/**
 * The record of an object's deleted files, and the files through which a command on the host asks the peer about them
 * (SPEC D44). The command writes a request, and the peer keeps rewriting its response until the request has an outcome.
 */
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { z } from 'zod'
import { Refusal } from '../../../src/errors.ts'
import { nameSchema } from '../../../src/names.ts'
import { tryParseJson } from '../../../src/text-decoding.ts'
import { shownPath } from '../../base/files/byte-paths.ts'
import { RESCUE_FILES } from './data-directory.ts'

const MAX_NAMED = 3

const pathSchema = z.string().refine((path) => path.split('/').every((name) => !/^\.{0,2}$/.test(name)))
const pathsSchema = z.array(pathSchema)

const recordSchema = z.object({
  /** The attempt whose directory has lost the files, and their byte paths within it. */
  attempt: z.int().min(0),
  paths: pathsSchema,
  /** The inode and the time of birth of each of these files, and of each WAL that its database has left behind. Since 0.5.0. */
  identities: z.array(z.tuple([pathSchema, z.string()])).optional(),
  /** The files that have disappeared from the same directories, and that were not open. Since 0.5.0. */
  missing: pathsSchema.optional(),
  /** The last complete copy. It is in a directory that is named after `at`, the Unix time in milliseconds at which it began. */
  copy: z.object({ at: z.int().min(0), paths: pathsSchema }).optional(),
  /** What happens before the object starts again. It is set only while the object has no process. */
  verdict: z.enum(['put back', 'discard']).optional()
})
export type LossRecord = z.infer<typeof recordSchema>

export const lossDirectory = (data: string, object: string): string => join(data, RESCUE_FILES.losses, object)
export const lossFile = (data: string, object: string): string => join(lossDirectory(data, object), 'record.json')

/** @throws Refusal DamagedStore */
export function readLoss(data: string, object: string): LossRecord | undefined {
  const file = lossFile(data, object)
  if (!existsSync(file)) return undefined
  const record = recordSchema.safeParse(tryParseJson(readFileSync(file, 'utf8'))).data
  if (record !== undefined) return record
  throw new Refusal('DamagedStore', `${file} is damaged`, { fix: 'restore a backup, or move its directory aside' })
}

/** Returns a path as the service knows it. */
export const showStatePath = (path: string): string => shownPath(path.replace(/^files\/object\//, ''))

export const listStatePaths = (paths: readonly string[]): string =>
  paths.slice(0, MAX_NAMED).map(showStatePath).join(', ') +
  (paths.length > MAX_NAMED ? ` and ${paths.length - MAX_NAMED} more` : '')

export const rescueRequestSchema = z.object({
  object: nameSchema,
  action: z.enum(['look', 'rescue', 'use copy', 'discard']),
  isForced: z.boolean(),
  /** The request lapses at this Unix time in milliseconds, unless the restart has begun. */
  until: z.number()
})
export type RescueRequest = z.infer<typeof rescueRequestSchema>

export const databaseCheckSchema = z.object({
  path: z.string(),
  /** A database is `unsupported` if only its service can check it. `failed` means that the check itself has failed. */
  verdict: z.enum(['sound', 'damaged', 'unsupported', 'failed']),
  reason: z.string().optional(),
  rows: z.number().optional()
})
export type DatabaseCheck = z.infer<typeof databaseCheckSchema>

/** What the peer has found after it has put files back. */
export interface RescueFindings {
  /** The new paths of the files that had taken the places of deleted files. */
  displaced?: string[]
  missing?: string[]
  databases?: DatabaseCheck[]
}

/** The store of a program is empty, so that says something only if the store is all that was rescued. */
export const isUnusedStore = ({ path, rows }: DatabaseCheck, paths: readonly string[]): boolean =>
  rows === 0 && !path.includes('/') && paths.some((one) => one.includes('/'))

/** Whether the rescued state is known to lack data. */
export function lacksData({ missing = [], databases = [] }: RescueFindings, paths: readonly string[]): boolean {
  const isEmpty = (one: DatabaseCheck): boolean => one.rows === 0 && !isUnusedStore(one, paths)
  return missing.length > 0 || databases.some((one) => one.verdict === 'damaged' || isEmpty(one))
}

export interface RescueResponse extends RescueFindings {
  /** `open` and `closed` say that files are deleted, and whether their contents still exist. */
  outcome: 'waiting' | 'intact' | 'open' | 'closed' | 'rescued' | 'discarded' | 'unknown' | 'failed' | 'time is over'
  reason: string
  paths: string[]
  /** When the last copy was made, as Unix time in milliseconds. */
  copiedAt?: number | undefined
}

/** Whether the object serves after `rescued` or `discarded`. The released format has no field for that, but gives a reason otherwise. */
export const isServingAgain = ({ reason }: RescueResponse): boolean => reason === ''

export const REQUEST = '.request'
export const RESPONSE = '.response'
