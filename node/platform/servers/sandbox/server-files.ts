/**
 * Installs the files of one server version into the directory that also holds the server's data (SPEC X3).
 *
 * Before the commit, the files are only unpacked next to that directory. After the commit, they are installed as hard links, so
 * the time needed does not depend on their size. If a crash interrupts the installation, the next start plans the installation
 * again, with the same outcome.
 */
import { existsSync, mkdirSync, readdirSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { HOOKS, type ServerProgram } from '../../../../src/upgrade/server-recipe.ts'
import { stampOf } from '../../../base/files/copied-files.ts'
import { emptyDirectory } from '../../../base/files/removed-trees.ts'
import { PACKAGES } from '../../../base/files/state-files.ts'
import { installByLinks, type PackedFiles, unpackDurably } from '../../../library/program/installation.ts'
import {
  describeInstallation,
  type Installation,
  noChanges,
  planInstallation,
  refuseConflicts
} from '../../../library/program/installation-plan.ts'
import { installedArchive, parentsOf, statusOf } from '../../../library/program/installation-record.ts'

/** The information that the `check` hook needs to see the directory as it will be after the installation. */
export interface StagedFiles {
  /** The directory with the new files, or null if the version has no files. */
  unpacked: string | null
  /** The version's paths that are not installed, because the server has its own file there or has deleted the file. */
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

export interface ServerFilesOptions {
  /** The files that the recipe runs. @default none */
  programs?: readonly string[]
  /** Whether the version is a rollback, which a conflict must never block. @default false */
  isRollback?: boolean | undefined
  /** Reports the files that are not installed, and the files that are saved. @default nothing is reported */
  log?(message: string): void
}

const PLACE_DIGITS = 16

/** Returns the programs that a recipe runs by their paths, rather than from the PATH or through a shell line. */
export const programsOf = (recipe: ServerProgram): string[] =>
  [recipe.command, ...HOOKS.map((name) => recipe[name])].flatMap((command) =>
    Array.isArray(command) && command[0]!.includes('/') ? [join(command[0]!)] : []
  )

export class ServerFiles {
  readonly #bundle: string
  readonly #packed: PackedFiles | undefined
  readonly #directory: string
  readonly #options: ServerFilesOptions
  #staged: Staged | undefined

  constructor(bundle: string, packed: PackedFiles | undefined, directory: string, options: ServerFilesOptions = {}) {
    this.#options = options
    this.#bundle = bundle
    this.#packed = packed
    this.#directory = directory
  }

  /** Unpacks the files and plans their installation without changing the server's directory. @throws Error if files conflict, unless this is a rollback */
  async stage(): Promise<StagedFiles> {
    const packed = this.#packed
    if (packed === undefined) return { unpacked: null, kept: [], removed: [] }
    const { unpacked, plan } = await this.#plan(packed)
    if (this.#options.isRollback !== true) refuseConflicts(plan)
    return { unpacked, kept: [...plan.kept, ...plan.deleted], removed: plan.removed }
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
    // Files that were unpacked for an earlier installation may be hard links to files that the server has modified since. They
    // are unpacked again, unless they are in use.
    const reused = last === undefined ? [installed] : [installed, packed.sha256]
    await this.#removeStaged(installed === '' ? [] : reused)
    const unpacked = await unpackDurably(this.#bundle, packed, this.#placeFor(packed.sha256))
    const archive = { ...packed, unpacked, programs: this.#options.programs ?? [] }
    const plan = installed === packed.sha256 ? noChanges() : planInstallation(archive, this.#directory)
    this.#staged = { unpacked, plan, status: this.#readStatus(plan) }
    return this.#staged
  }

  /** Installs the files, unless they are installed already. The version is committed, so conflicts are resolved as in a rollback. */
  async install(): Promise<void> {
    const packed = this.#packed
    if (packed === undefined) return
    // Packages are stored outside the directory and are not included in backups, so a version with packages is always checked
    // again.
    if (installedArchive(this.#directory) === packed.sha256 && packed.trees.length === 0) return
    const { plan, unpacked } = await this.#plan(packed)
    await installByLinks(plan, unpacked, packed, this.#directory)
    for (const message of describeInstallation(plan)) this.#options.log?.(message)
  }

  /** Removes the unpacked files of the program that ran before this version. */
  async removePrevious(): Promise<void> {
    if (this.#staged !== undefined) await this.#removeStaged([this.#packed!.sha256], true)
  }

  /**
   * Returns a fingerprint of the files on which the plan depends. The previous version may rewrite one of these files,
   * for example its configuration, after the plan was made.
   * @returns undefined if a file changed so recently that its timestamps might not reveal another change
   */
  #readStatus({ differing, replaced, directories }: Installation): string | undefined {
    const files = new Set([...differing, ...replaced])
    const stamps = [...files].map((path) => {
      const status = statusOf(join(this.#directory, path))
      return status === undefined ? 'missing' : stampOf(status)
    })
    // The timestamps of a directory change whenever the server writes to it, so only its type and permissions are compared.
    const modes = [...new Set([...directories.keys(), ...replaced.flatMap(parentsOf)])].map(
      (path) => statusOf(join(this.#directory, path))?.mode
    )
    return stamps.includes(undefined) ? undefined : [installedArchive(this.#directory), ...stamps, ...modes].join()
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
  const isKept = new Set(kept)
  const isRemoved = new Set(removed)
  const hasKept = new Set(kept.flatMap(parentsOf))
  const statusIn = (root: string | null, path: string) => (root === null ? undefined : statusOf(join(root, path)))
  const namesIn = (root: string | null, path: string): string[] =>
    statusIn(root, path)?.isDirectory() === true ? readdirSync(join(root!, path)) : []
  const merge = (below: string): void => {
    mkdirSync(join(view, below))
    for (const name of new Set([...namesIn(unpacked, below), ...namesIn(directory, below)])) {
      const path = join(below, name)
      const brought = isKept.has(path) ? undefined : statusIn(unpacked, path)
      const own = statusIn(directory, path)
      if (brought?.isDirectory() === true && (own?.isDirectory() ?? hasKept.has(path))) merge(path)
      else if (brought !== undefined) symlinkSync(join(unpacked!, path), join(view, path))
      else if (own !== undefined && !isRemoved.has(path)) symlinkSync(join(directory, path), join(view, path))
    }
  }
  merge('')
}
