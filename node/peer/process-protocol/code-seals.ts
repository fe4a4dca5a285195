/**
 * What a host and its processes share about the reused directories of large applications (SPEC Y43).
 *
 * The record in such a directory says which files need not be read again, but the application can write that record. A process
 * therefore reports the record's hash before it runs any command of the application, and the host stores this seal out of their reach.
 */
import { lstatSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { unlessCode } from '../../../src/error-codes.ts'
import { tryParseJson } from '../../../src/text-decoding.ts'

/** The subdirectory of an attempt in which a directory of code is handed over, in either direction. */
export const LENT_CODE = '.code'
/** The subdirectory of an attempt that exists only while its code is being separated from its data. */
export const PARKING = '.parking'

export interface Seal {
  /** The directory keeps these two when it is renamed. */
  inode: number
  createdAt: number
  /** The SHA-256 of the record. */
  sha256: string
  /** The size of the shipped files. */
  bytes: number
  /** Whether the directory had exactly the recorded files when it was last taken back. Only the host sets this. @default false */
  isChecked?: boolean
}

/** A hosted process's access to the seals. */
export interface Seals {
  directory: string
  /** Whether the process belongs to a rehearsal. @default false */
  isRehearsal?: boolean | undefined
  /** The host accepts only the first report of a process. A process that has nothing to seal reports null. */
  report(seal: Seal | null): void
}

export const sealFileOf = (seals: string, inode: number): string => join(seals, String(inode))

/** Returns the last seal of a directory. Only the directories of large applications have one. */
export function readSeal(seals: string, directory: string): Seal | undefined {
  const status = unlessCode(() => lstatSync(directory), undefined, 'ENOENT', 'ENOTDIR', 'EACCES', 'ELOOP')
  if (status?.isDirectory() !== true) return undefined
  const text = unlessCode(() => readFileSync(sealFileOf(seals, status.ino), 'utf8'), '', 'ENOENT')
  const seal = tryParseJson(text) as Seal | undefined
  return seal?.createdAt === status.birthtimeMs ? seal : undefined
}
