/**
 * Stores the stamp of each installed file in the record of its directory (SPEC Y43). A file that still has its stamp is as it was
 * shipped, and is durable, so nobody has to read it.
 */
import { hash } from 'node:crypto'
import { lstatSync, readFileSync, statfsSync } from 'node:fs'
import { join } from 'node:path'
import { unlessCode } from '../../src/error-codes.ts'
import { LOCAL_SYSTEMS } from '../files/file-sync.ts'
import { readSeal, type Seals } from '../host-protocol/code-seals.ts'
import { type InstallationRecord, RECORD, statusOf } from '../library/program/installation-record.ts'
import { bootId } from '../os/processes.ts'

/** The stamps of files, by path. */
export type Stamps = Map<string, string>

/** A record of a million files is smaller. */
export const MAX_RECORD_BYTES = 256 * 2 ** 20

/** A power failure may keep a write and lose its timestamp, so stamps hold only until the next boot. */
const findBoot = (): string | undefined => unlessCode(bootId, undefined, 'ENOENT', 'EACCES')

/** Adds the stamps to a record. They are left empty on file systems whose timestamps may miss a write. */
export function withStamps(record: InstallationRecord, directory: string, stamps: Stamps): InstallationRecord {
  const boot = LOCAL_SYSTEMS.has(statfsSync(directory).type) ? findBoot() : undefined
  const files = boot === undefined ? [] : Object.keys(record.files).map((path) => stamps.get(path) ?? '')
  return { ...record, stamps: { boot: boot ?? '', files } }
}

/** Returns the stamps that still hold. The application may have forged them, which can harm only its own files. */
export function readStamps({ files, stamps }: InstallationRecord): Stamps {
  if (stamps === undefined || stamps.boot !== findBoot()) return new Map()
  return new Map(Object.keys(files).map((path, at) => [path, stamps.files[at] ?? '']))
}

/** Returns the record of a directory, unless it differs from the one that the host has sealed. */
export function readSealedRecord(directory: string, seals: Seals): InstallationRecord | undefined {
  const seal = readSeal(seals.directory, directory)
  const file = join(directory, RECORD)
  const status = seal && statusOf(file)
  if (status?.isFile() !== true || status.size > MAX_RECORD_BYTES) return undefined
  const bytes = unlessCode(() => readFileSync(file), undefined, 'EACCES')
  return bytes !== undefined && hash('sha256', bytes) === seal?.sha256 ? JSON.parse(bytes.toString()) : undefined
}

/** Has the host seal the record that this process has just written. @param bytes the size of the shipped files */
export function sealRecord(directory: string, text: string, bytes: number, seals: Seals): void {
  const { ino: inode, birthtimeMs: createdAt } = lstatSync(directory)
  seals.report({ inode, createdAt, sha256: hash('sha256', text), bytes })
}
