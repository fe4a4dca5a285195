/**
 * Installs the files of one server version into the directory that also holds the server's data (SPEC X3).
 *
 * Before the commit, the files are only unpacked next to that directory. After the commit, they are installed as hard links, so
 * the time needed does not depend on their size. If a crash interrupts the installation, the next start plans the installation
 * again, with the same outcome.
 */
import { existsSync, lstatSync, mkdirSync, readdirSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { stampOf } from '../../files/copied-files.ts'
import { emptyDirectory } from '../../files/removed-trees.ts'
import { PACKAGES } from '../../files/state-files.ts'
import {
  type Installation,
  installByLinks,
  installedArchive,
  type PackedFiles,
  planInstallation,
  unpackDurably
} from '../../library/program/installation.ts'

/** The information that the `check` hook needs to see the directory as it will be after the installation. */
export interface StagedFiles {
  /** The directory with the new files, or null if the version has no files. */
  unpacked: string | null
  /** The paths where the server's existing file is kept even though the version includes a file of the same name. */
  kept: string[]
  /** Files of the previous version that the installation removes. */
  removed: string[]
}

/** An installation plan, together with the status of the affected files at the time of planning. */
interface Staged {
  unpacked: string
  plan: Installation
  status: string | undefined
}

const PLACE_DIGITS = 16

export class ServerFiles {
  readonly #bundle: string
  readonly #packed: PackedFiles | undefined
  readonly #directory: string
  #staged: Staged | undefined

  constructor(bundle: string, packed: PackedFiles | undefined, directory: string) {
    this.#bundle = bundle
    this.#packed = packed
    this.#directory = directory
  }

  /** Unpacks the files and plans their installation without changing the server's directory. @throws Error if files conflict */
  async stage(): Promise<StagedFiles> {
    const packed = this.#packed
    if (packed === undefined) return { unpacked: null, kept: [], removed: [] }
    const { unpacked, plan } = await this.#plan(packed)
    return { unpacked, kept: plan.kept, removed: plan.removed }
  }

  /** Plans the installation, unless the last plan is still valid. */
  async #plan(packed: PackedFiles): Promise<Staged> {
    const last = this.#staged
    if (
      last !== undefined &&
      existsSync(last.unpacked) &&
      last.status !== undefined &&
      last.status === this.#readStatus(last.plan)
    )
      return last
    const installed = installedArchive(this.#directory)
    // If no installation is recorded, for example after an export, unpack again. The previously unpacked files may be hard
    // links to files that the server has modified.
    await this.#removeStaged(installed === '' ? [] : [packed.sha256, installed])
    const unpacked = await unpackDurably(this.#bundle, packed, this.#placeFor(packed.sha256))
    const plan = planInstallation(unpacked, packed, this.#directory)
    const retyped =
      plan.directories.find((path) => plan.removed.includes(path)) ??
      plan.kept.find((path) => plan.removed.some((one) => one.startsWith(`${path}/`)))
    if (retyped !== undefined)
      throw new Error(`${retyped} is a directory in only one of the two versions; rename it in the new version`)
    this.#staged = { unpacked, plan, status: this.#readStatus(plan) }
    return this.#staged
  }

  /** Installs the files, unless they are installed already. */
  async install(): Promise<void> {
    const packed = this.#packed
    if (packed === undefined) return
    // Packages are stored outside the directory and are not included in backups, so a version with packages is always checked
    // again.
    if (installedArchive(this.#directory) === packed.sha256 && packed.trees.length === 0) return
    const { plan, unpacked } = await this.#plan(packed)
    await installByLinks(plan, unpacked, packed, this.#directory)
  }

  /** Removes the unpacked files of the program that ran before this version. */
  async removePrevious(): Promise<void> {
    if (this.#staged !== undefined) await this.#removeStaged([this.#packed!.sha256], true)
  }

  /**
   * Returns a fingerprint of the files that the plan replaces or removes. The previous version may rewrite one of these files,
   * for example its configuration, after the plan was made.
   * @returns undefined if a file changed so recently that its timestamps might not reveal another change
   */
  #readStatus({ replaced, removed }: Installation): string | undefined {
    const stamps = [...replaced, ...removed].map((path) => {
      const status = lstatSync(join(this.#directory, path), { throwIfNoEntry: false })
      return status === undefined ? 'missing' : stampOf(status)
    })
    return stamps.includes(undefined) ? undefined : [installedArchive(this.#directory), ...stamps].join()
  }

  #placeFor(sha256: string): string {
    return join(`${this.#directory}${PACKAGES}`, sha256.slice(0, PLACE_DIGITS))
  }

  /**
   * Removes the unpacked archives, apart from those whose hashes are in `except`.
   * @param includesPrograms whether to also remove the files that an ordinary program has unpacked. That program needs them for
   * as long as it runs.
   */
  async #removeStaged(except: readonly string[], includesPrograms = false): Promise<void> {
    const parent = `${this.#directory}${PACKAGES}`
    const isKept = (name: string): boolean =>
      name.length === PLACE_DIGITS ? except.some((one) => one.startsWith(name)) : !includesPrograms
    if (existsSync(parent)) await emptyDirectory(parent, isKept)
  }
}

/**
 * Fills `view` with symlinks so that it looks like the server's directory after the installation. Hooks that run before the
 * commit use it as their working directory.
 */
export function makeView(view: string, directory: string, { unpacked, kept, removed }: StagedFiles): void {
  const [isKept, isRemoved] = [new Set(kept), new Set(removed)]
  const statusIn = (root: string | null, path: string) =>
    root === null ? undefined : lstatSync(join(root, path), { throwIfNoEntry: false })
  const namesIn = (root: string | null, path: string): string[] =>
    statusIn(root, path)?.isDirectory() === true ? readdirSync(join(root!, path)) : []
  const merge = (below: string): void => {
    mkdirSync(join(view, below))
    for (const name of new Set([...namesIn(unpacked, below), ...namesIn(directory, below)])) {
      const path = join(below, name)
      const brought = isKept.has(path) ? undefined : statusIn(unpacked, path)
      if (brought?.isDirectory() === true && statusIn(directory, path)?.isDirectory() === true) merge(path)
      else if (brought !== undefined) symlinkSync(join(unpacked!, path), join(view, path))
      else if (!isRemoved.has(path)) symlinkSync(join(directory, path), join(view, path))
    }
  }
  merge('')
}
