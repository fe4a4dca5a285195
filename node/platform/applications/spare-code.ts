/**
 * Keeps one spare directory of code for each large application (SPEC Y43). Whatever needs the files of a version borrows that
 * directory, and writes only the differences. The directory is a cache: a borrower that gets none writes all files.
 *
 * An application has run in the directory, so this class only renames and removes it. Sandboxed processes do the rest.
 */
import { existsSync, lstatSync, mkdirSync } from 'node:fs'
import { dirname, extname, join } from 'node:path'
import { unlessCode } from '../../../src/error-codes.ts'
import { makeDirectories, move } from '../../base/files/directories.ts'
import { removeTree } from '../../base/files/removed-trees.ts'
import { RECORD } from '../../library/program/installation-record.ts'
import type { ReusedCode } from '../../peer/daemon/objects/extension.ts'
import { LENT_CODE, PARKING, readSeal } from '../../peer/process-protocol/code-seals.ts'
import { within } from '../../peer/process-protocol/deadlines.ts'
import type { Host } from '../../peer/process-protocol/host.ts'
import { sealsIn, storeSeal } from '../../peer/processes/seal-store.ts'
import { MIGRATION_RECORD } from './sandbox/application-record.ts'

const PARKING_MODULE = join(import.meta.dirname, `sandbox/parked-state${extname(import.meta.filename)}`)
const PARKING_MS = 600_000
/** The record of about 500 files has this size. */
const LARGE_RECORD_BYTES = 48 * 1024

/** Runs `parkState` in a sandboxed process. */
type Park = (attempt: string, sealed?: string) => Promise<unknown>

const isDirectory = (path: string): boolean => lstatSync(path, { throwIfNoEntry: false })?.isDirectory() === true

/**
 * Returns false if the two places are on different file systems, if the application has locked the directory, or if another process,
 * such as that of a rehearsal, has just taken or returned the spare directory.
 */
const tryMove = (from: string, to: string): boolean =>
  unlessCode(() => move(from, to), null, 'EXDEV', 'EACCES', 'ENOENT', 'ENOTEMPTY', 'EEXIST') !== null

/** The latest return of each spare directory that this process has begun, by its path. It never rejects. */
const returns = new Map<string, Promise<unknown>>()

export class SpareCode {
  readonly #path: string
  readonly #seals: string

  /** @param host the private directory of the peer's host */
  constructor(host: string, object: string) {
    this.#path = join(host, 'spare-code', object)
    this.#seals = sealsIn(host)
  }

  /** Returns the size of the code in the directory of an attempt, or undefined unless that is the code of a large application. */
  measure(attempt: string): number | undefined {
    return readSeal(this.#seals, join(attempt, 'files/object'))?.bytes
  }

  /** Whether an attempt holds a large application. Code that was merged with adopted data, or by an earlier release, has no seal. */
  hasLargeCode(attempt: string): boolean {
    if (this.measure(attempt) !== undefined) return true
    const sizeOf = (name: string): number =>
      unlessCode(() => lstatSync(join(attempt, 'files/object', name)).size, 0, 'ENOENT', 'EACCES')
    return sizeOf(MIGRATION_RECORD) > 0 && sizeOf(RECORD) >= LARGE_RECORD_BYTES
  }

  /** Whether the state of an attempt is incomplete until `reclaim` has succeeded. */
  isHalfParked(attempt: string): boolean {
    return existsSync(join(attempt, PARKING))
  }

  /** Waits for the borrowers that are giving the directory back. */
  async untilReturned(): Promise<void> {
    await returns.get(this.#path)
  }

  /** Moves the spare directory to an attempt that has not installed its code yet, if there is one. */
  async lend(attempt: string): Promise<void> {
    await this.untilReturned()
    const lent = join(attempt, LENT_CODE)
    if (existsSync(lent) || !existsSync(this.#path)) return
    makeDirectories(attempt)
    tryMove(this.#path, lent)
  }

  /** Like `lend`, but for a private copy of a parked state, which gets an empty directory if there is no spare one. */
  async lendToParked(attempt: string): Promise<void> {
    await this.lend(attempt)
    mkdirSync(join(attempt, LENT_CODE), { recursive: true })
  }

  /** Takes the code from an attempt whose processes have exited. Its state is parked afterwards. */
  reclaim(attempt: string, park: Park): Promise<void> {
    const reclaimed = this.#reclaim(attempt, park)
    returns.set(this.#path, Promise.allSettled([this.untilReturned(), reclaimed]))
    return reclaimed
  }

  async #reclaim(attempt: string, park: Park): Promise<void> {
    if (!isDirectory(attempt)) return
    await this.#takeBack(join(attempt, LENT_CODE))
    const seal = readSeal(this.#seals, join(attempt, 'files/object'))
    if (!this.isHalfParked(attempt) && seal === undefined) return
    const isChecked = (await park(attempt, seal?.sha256)) === true
    await this.#takeBack(join(attempt, LENT_CODE), isChecked)
  }

  /** Even a directory that its borrower has not used was within the reach of the application. */
  async #takeBack(lent: string, isChecked = false): Promise<void> {
    const seal = readSeal(this.#seals, lent)
    if (seal !== undefined) storeSeal(this.#seals, { ...seal, isChecked })
    // An update that has failed leaves no record. Its directory may fill the disk, or make every later update fail too.
    if (isDirectory(lent) && existsSync(join(lent, RECORD))) {
      makeDirectories(dirname(this.#path))
      if (tryMove(lent, this.#path)) return
    }
    await removeTree(lent)
  }

  /** The directory is renamed first, so that nobody borrows it while it is being removed. */
  async discard(): Promise<void> {
    const discarded = `${this.#path}.discarded`
    await removeTree(discarded)
    if (existsSync(this.#path) && tryMove(this.#path, discarded)) await removeTree(discarded)
  }
}

/** Returns a function for `reclaim` that starts a process of its own. */
export const parkIn = (host: Host) => async (attempt: string) => {
  if (host.warmInspection === undefined) throw new Error('this host cannot inspect directories')
  const process = await host.warmInspection(PARKING_MODULE, [attempt])
  const late = () => new Error('the code was not separated from the data in time')
  await within(process.run(attempt), PARKING_MS, late).finally(() => process.kill())
}

/** Returns the spare code of each object, as the supervisor uses it. @param directory the private directory of `host` */
export const spareCodeOf =
  (directory: string, host: Host) =>
  (object: string): ReusedCode => {
    const spare = new SpareCode(directory, object)
    return {
      measure: (attempt) => spare.measure(attempt),
      isHalfParked: (attempt) => spare.isHalfParked(attempt),
      lend: (attempt) => spare.lend(attempt),
      reclaim: (attempt) => spare.reclaim(attempt, parkIn(host)),
      discard: () => spare.discard()
    }
  }
