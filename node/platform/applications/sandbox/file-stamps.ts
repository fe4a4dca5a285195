/**
 * Stores the stamp of each installed file in the record of its directory (SPEC Y43). A file that still has its stamp is as it was
 * shipped, so nobody has to read it. It is durable too, unless a rehearsal has written the record.
 */
import { hash } from 'node:crypto'
import { lstatSync, readFileSync, statfsSync } from 'node:fs'
import { join } from 'node:path'
import { unlessCode } from '../../../../src/error-codes.ts'
import { LOCAL_SYSTEMS } from '../../../base/files/file-sync.ts'
import { bootId } from '../../../base/os/processes.ts'
import { type InstallationRecord, RECORD, statusOf } from '../../../library/program/installation-record.ts'
import type { Seals } from '../../../peer/process-protocol/code-seals.ts'

/** The stamps of files, by path. */
export type Stamps = Map<string, string>

/** A record of a million files is smaller. */
export const MAX_RECORD_BYTES = 256 * 2 ** 20

/** A power failure may keep a write and lose its timestamp, so stamps hold only until the next boot. */
const findBoot = (): string | undefined => unlessCode(bootId, undefined, 'ENOENT', 'EACCES')

/** Returns the id of the current boot for new stamps, or undefined on a file system whose timestamps may miss a write. */
export const findStampedBoot = (directory: string): string | undefined =>
  LOCAL_SYSTEMS.has(statfsSync(directory).type) ? findBoot() : undefined

export const hasValidStamps = ({ stamps }: InstallationRecord): boolean =>
  stamps !== undefined && stamps.boot === findBoot()

/** Returns the stamps that still hold. The application may have forged them, which can harm only its own files. */
export function readStamps(record: InstallationRecord): Stamps {
  const stamps: Stamps = new Map()
  if (!hasValidStamps(record)) return stamps
  for (const [at, path] of Object.keys(record.files).entries()) stamps.set(path, record.stamps!.files[at] ?? '')
  return stamps
}

/** Returns the record of a directory, unless it differs from the one that the host has sealed. @param sha256 that of the seal */
export function readSealedRecord(directory: string, sha256: string): InstallationRecord | undefined {
  const file = join(directory, RECORD)
  const status = statusOf(file)
  if (status?.isFile() !== true || status.size > MAX_RECORD_BYTES) return undefined
  const bytes = unlessCode(() => readFileSync(file), undefined, 'EACCES')
  return bytes !== undefined && hash('sha256', bytes) === sha256 ? JSON.parse(bytes.toString()) : undefined
}

/** Has the host seal the record that this process has just written. @param bytes the size of the shipped files */
export function sealRecord(directory: string, text: Uint8Array, bytes: number, seals: Seals): void {
  const { ino: inode, birthtimeMs: createdAt } = lstatSync(directory)
  seals.report({ inode, createdAt, sha256: hash('sha256', text), bytes })
}
