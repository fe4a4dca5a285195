/**
 * Leaves an application's installed code out of a backup, and puts it back during a restore (SPEC D34, D35). The bundles in the same
 * backup hold that code. The state is stored as a parked one (Y43), so rehearsals and earlier releases can use it too.
 */
import { chmodSync, lchownSync, lstatSync, realpathSync, type Stats, writeFileSync } from 'node:fs'
import { join, normalize, relative } from 'node:path'
import { z } from 'zod'
import { errorMessage } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import { bytePath } from '../../base/files/byte-paths.ts'
import { copyTimes } from '../../base/files/file-attributes.ts'
import { removeFile } from '../../base/files/removed-trees.ts'
import { lacksSpace } from '../../base/os/system-errors.ts'
import { type ListedFile, openArchive } from '../../library/program/archived-files.ts'
import {
  type InstallationRecord,
  isMissing,
  parentsOf,
  RECORD,
  statusOf
} from '../../library/program/installation-record.ts'
import type { InstalledObject, StoredPeer } from '../../peer/store/stored-peer.ts'
import { fingerprintOf } from '../applications/sandbox/code-directory.ts'
import { CodeSplit, unparkState } from '../applications/sandbox/parked-state.ts'
import type { CodeSource } from './contents.ts'
import { OWN, readOwnRecord } from './state-roles.ts'

const printsSchema = z.record(z.string(), z.string())
const recordSchema = z.object({
  sha256: z.string(),
  files: printsSchema,
  dropped: printsSchema,
  history: z.array(z.string()),
  parked: z.object({
    sha256: z.string(),
    files: z.array(z.tuple([z.string(), z.string(), z.number()])),
    deleted: z.array(z.string()),
    /** The permissions, in the order of `files`. */
    modes: z.array(z.int().min(0).max(0o777))
  })
})

const toStatePath = (own: string): string => `${OWN}/${bytePath(own)}`

/** The files of a version, as the verified bundles in a backup have them. */
export interface BundledCode {
  source: CodeSource
  sha256: string
  files: readonly ListedFile[]
  scratch: readonly string[]
}

/** Returns undefined if a bundle that holds some of an object's files is missing or damaged. */
export async function findBundledCode(
  store: StoredPeer,
  object: InstalledObject,
  draft: string,
  verified: ReadonlySet<string>
): Promise<BundledCode | undefined> {
  const version = store.findClass(object)
  if (version === undefined) return undefined
  const shared = decodeVersion(version.upgrade).sharedCode.files
  const entries = shared.length === 0 ? [] : store.entries
  const own = version.entry.manifest.bundle.sha256
  const bundles = [own, ...shared.map((hash) => entries.find((one) => one.hash === hash)?.content.bundle.sha256 ?? '')]
  if (!bundles.every((one) => verified.has(one))) return undefined
  const { programIn } = await import('../../peer/bundles/packed-program.ts')
  const program = programIn(join(draft, 'bundles', own, version.upgrade.object))
  if (program?.packed === undefined) return undefined
  const { bundle, packed } = program
  const { files } = await openArchive(bundle, packed)
  const source = { directory: relative(draft, bundle), archive: packed.archive, bundles }
  return { source, sha256: packed.sha256, files, scratch: program.program.application?.scratch ?? [] }
}

export class OmittedCode {
  readonly source: CodeSource
  /** The byte paths of the outermost entries that are left out, relative to the directory of the attempt. */
  readonly paths: ReadonlySet<string>
  readonly #split: () => CodeSplit | undefined
  readonly #record: InstallationRecord

  /**
   * Returns undefined unless the bundles would give back exactly what is left out.
   * @param kept the entries that stay in the backup in any case
   */
  static find(state: string, kept: readonly string[], code: BundledCode): OmittedCode | undefined {
    const split = (): CodeSplit | undefined => CodeSplit.of(join(state, OWN), kept)
    const found = split()
    if (found === undefined) return undefined
    const omitted = new OmittedCode(code.source, found, split)
    return isRecordOf(omitted.#record, code) ? omitted : undefined
  }

  private constructor(source: CodeSource, found: CodeSplit, split: () => CodeSplit | undefined) {
    this.source = source
    this.paths = new Set([...found.code].map(toStatePath))
    this.#record = found.toRecord()
    this.#split = split
  }

  /** Whether most of the shipped files are left out. */
  get isMost(): boolean {
    return this.#record.parked!.files.length >= Object.keys(this.#record.files).length
  }

  /** Reads the files again, for a file system whose timestamps may miss a write. */
  findChanges(): string[] {
    const intact = new Set(
      this.#split()
        ?.toRecord()
        .parked?.files.map(([path]) => path)
    )
    return this.#record.parked!.files.flatMap(([path]) => (intact.has(path) ? [] : toStatePath(path)))
  }

  /**
   * Completes the copy of the state with its record, and returns the size of what is left out.
   * @param stamped returns the status of an original that is left out
   */
  writeRecord(copy: string, stamped: (path: string) => Stats | undefined): number {
    const directory = join(copy, OWN)
    const parked = this.#record.parked!
    // A generated file has no status if it was being replaced when the others were stamped.
    const originals = parked.files.map(([path]) => stamped(toStatePath(path)) ?? { mode: 0o600, size: 0 })
    const modes = originals.map(({ mode }) => mode & 0o777)
    // The service may have deleted further shipped files until the pause.
    const missing = Object.keys(this.#record.files).filter((path) => isMissing(directory, path))
    const deleted = [...new Set([...parked.deleted, ...missing])]
    const text = JSON.stringify({ ...this.#record, parked: { ...parked, deleted, modes } })
    const file = join(directory, RECORD)
    const original = stamped(toStatePath(RECORD))!
    const { mode } = lstatSync(directory)
    chmodSync(directory, mode | 0o700)
    removeFile(file)
    writeFileSync(file, text, { mode: 0o600, flag: 'wx' })
    chmodSync(directory, mode)
    if (process.geteuid?.() === 0) lchownSync(file, original.uid, original.gid)
    // With the same time, the next backup can share this file.
    copyTimes(original, file)
    return originals.reduce((sum, { size }) => sum + size, 0)
  }
}

function isRecordOf(record: InstallationRecord, { sha256, files }: BundledCode): boolean {
  const parked = record.parked!
  if (!recordSchema.safeParse({ ...record, parked: { ...parked, modes: [] } }).success) return false
  const prints = new Map(files.map((file) => [file.path, fingerprintOf(file)]))
  return parked.sha256 === sha256 && parked.files.every(([path, print]) => prints.get(path) === print)
}

const isPlain = (path: string): boolean => normalize(`/${path}`) === `/${path}`

/**
 * Puts the code back into a state.
 * @param copy the verified copy of a backup, which is discarded after a crash
 * @param path that of the state within the copy
 * @throws Refusal DamagedStore, NoSpace
 */
export async function restoreCode(copy: string, path: string, source: CodeSource): Promise<void> {
  try {
    await unpark(join(realpathSync(copy), path), join(copy, source.directory), source.archive)
  } catch (cause) {
    const problem = `the code of ${path} cannot be restored`
    const lacksRoom = cause instanceof Refusal ? cause.code === 'NoSpace' : lacksSpace(cause)
    if (lacksRoom)
      throw new Refusal('NoSpace', `${problem}, because the disk is full`, { fix: 'free up some space', cause })
    throw new Refusal('DamagedStore', `${problem}: ${errorMessage(cause)}`, {
      fix: 'copy the backup again, or use an earlier backup',
      cause
    })
  }
}

/** This runs outside of the sandbox, so it takes no path from the record that the archive does not have too. */
async function unpark(state: string, bundle: string, archive: string): Promise<void> {
  const record = realpathSync(state) === state ? readOwnRecord(state, RECORD, recordSchema) : undefined
  if (record === undefined) throw new Error(`${RECORD} is missing or damaged`)
  const { parked } = record
  const paths = (await openArchive(bundle, { archive })).files.map(({ path }) => path)
  if (!paths.every(isPlain)) throw new Error(`${archive} has a path that leads out of its directory`)
  const shipped = new Set([...paths, ...paths.flatMap(parentsOf)])
  const deleted = parked.deleted.filter((path) => shipped.has(path))
  const directory = join(state, OWN)
  const packed = { archive, sha256: parked.sha256, trees: [] }
  await unparkState(directory, { bundle, packed }, { ...record, parked: { ...parked, deleted } })
  for (const [index, [path]] of parked.files.entries()) {
    const mode = parked.modes[index]
    if (mode !== undefined && shipped.has(path)) restoreMode(join(directory, path), mode)
  }
}

/** The service may have changed a file's permissions, and this command need not have the peer's umask. */
function restoreMode(file: string, mode: number): void {
  const status = statusOf(file)
  if (status?.isFile() !== true || (status.mode & 0o777) === mode) return
  if (realpathSync.native(file) === file) chmodSync(file, mode)
}
