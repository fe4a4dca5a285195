/** Chooses the files of a release (SPEC U31): those that git does not ignore, plus `include`, minus `exclude`. */

import { globSync, lstatSync, readdirSync, readlinkSync, realpathSync, type Stats, statSync } from 'node:fs'
import { basename, dirname, join, matchesGlob, relative, resolve } from 'node:path'
import { hasCode, isSystemError } from '../../../src/error-codes.ts'
import { Refusal, UsageRefusal } from '../../../src/errors.ts'
import { ApplicationPaths, withoutTrailingSlash } from '../../../src/upgrade/application/application-paths.ts'
import { findVolume } from '../../../src/upgrade/application/volumes.ts'
import { stampOf } from '../../base/files/copied-files.ts'
import { obstacle } from '../../base/os/system-errors.ts'
import { isEnvironmentFile, isTemplate, PROGRAM } from '../pack/checks/secrets.ts'
import {
  type FoundFile,
  isFile,
  isInside,
  NEVER_PACKED,
  NOT_UTF8,
  PYTHON_ENVIRONMENT,
  SYSTEM
} from '../pack/programs/file-trees.ts'
import { type Checkout, findTop } from './git.ts'
import { type CommittedFile, findRecordedCommit, Listing, listFiles } from './git-files.ts'
import { listScratch, type ServiceFile } from './service-file.ts'

/** Python's bytecode differs in every build, and the other files belong to the fleet, not to the application. */
const NOT_OF_APPLICATION = /^(__pycache__|\.upstart-(saved|initial)|upstart-fleet\.yaml)$/
/** A run on this machine may leave anything in these directories. Unlike on a host, leaving them out deletes nothing. */
const OF_LOCAL_RUNS = ['/tmp', '/log', '/logs']
const UPGRADE_FILE = /^(v\d+|undo-\d+|rival-\w+)\.upgrade(\.\w+)*$/
/** An application's own migration may have a name such as `v2.upgrade.sql`. */
const isUpgradeFile = (name: string): boolean =>
  UPGRADE_FILE.test(name) && !PROGRAM.test(name) && !name.endsWith('.sql')
/** Git records only whether a file is executable. Any other bit would depend on the umask of the checkout. */
export const EXECUTABLE = 0o755
export const PLAIN = 0o644
const PACKAGE_DIRECTORY = /\/(node_modules|site-packages)(\/|$)/

export function listParents(path: string): string[] {
  const parent = dirname(path)
  return parent === '.' ? [] : [parent, ...listParents(parent)]
}

/** Node's wildcards skip the names that begin with a dot, so this puts a character in front that no name can have. */
const revealHidden = (path: string): string => path.replaceAll(/(?<=^|[/{,])\./g, '\0.')

/** As in .gitignore, a leading slash anchors a pattern, and wildcards match hidden files. */
function matchesPattern(path: string, pattern: string): boolean {
  const plain = withoutTrailingSlash(pattern.replace(/^\.?\//, ''))
  const subject = /^\.?\//.test(pattern) || plain.includes('/') ? path : basename(path)
  const revealed = revealHidden(subject)
  return matchesGlob(subject, plain) || (revealed !== subject && matchesGlob(revealed, revealHidden(plain)))
}

/** Peers keep installed packages outside of the state, so that a migration does not have to copy them. */
const holdsPackages = (path: string, names: readonly string[]): boolean =>
  basename(path) === 'node_modules' ||
  (names.includes('gems') && names.includes('specifications')) ||
  names.some((name) => name === PYTHON_ENVIRONMENT || name.endsWith('.dist-info'))

/** Some file systems have no change time, and report the time of the creation instead. */
export function stampFile(status: Stats): string | undefined {
  const stamp = stampOf(status)
  return stamp && `${stamp} ${status.mtimeMs}`
}

/** Where the walk is, and what the directories above have decided. */
interface Position {
  /** Whether everything here is shipped, whatever git says. */
  isWhole: boolean
  /** Whether `include` covers this place, so that its files are not expected to be committed. */
  isIncluded: boolean
  /** Whether `include` covers a symlink that has led here. It then also covers the packages that are installed here. */
  isInIncludedLink: boolean
  tree: string | null
  /** The real paths of the directories above, which a symlink must not lead back to. */
  above: readonly string[]
  /** The application's directory, or else the nearest directory that is shipped in place of a symlink. */
  root: { path: string; real: string }
}

export interface FoundSymlink {
  path: string
  /** The target, as it is written in the symlink. */
  written: string
  committed: CommittedFile | undefined
}

/** Walks through the application's directory. Its file operations are synchronous, which is several times faster for small files. */
export class Selection {
  readonly files: FoundFile[] = []
  /** The environment files that were left out. */
  readonly environments: string[] = []
  /** The targets of the symlinks among them. The walk may have passed such a file already. */
  readonly linkedEnvironments = new Set<string>()
  /** What git says about each path. Behind a symlink that leaves the application, that is what git says about the target. */
  listing = new Listing()
  /** All symlinks, whether they stay or are replaced by their targets. */
  readonly symlinks: FoundSymlink[] = []
  /** The files and symlinks that `include` covers. */
  readonly built = new Set<string>()
  /** What was left out behind symlinks, because git ignores it. */
  readonly ignored: string[] = []
  readonly paths: ApplicationPaths
  readonly #included: ReadonlySet<string>
  readonly #service: ServiceFile
  readonly #checkout: Checkout | undefined
  readonly #commit: string | undefined
  /** The directories that lead to a listed or an included path. */
  readonly #parents = new Set<string>()

  /** @param checkout undefined if the application is not in git, in which case the ignored files are selected too */
  constructor(service: ServiceFile, checkout: Checkout | undefined, commit: string | undefined) {
    this.#service = service
    this.#checkout = checkout
    this.#commit = commit
    this.paths = new ApplicationPaths({
      data: service.settings.data,
      scratch: [...OF_LOCAL_RUNS, ...listScratch(service.settings)]
    })
    this.#included = new Set(service.settings.include.flatMap((pattern) => this.#expand(pattern)))
  }

  #expand(pattern: string): string[] {
    const { directory, placeOf, settings } = this.#service
    const plain = withoutTrailingSlash(pattern)
    const isLiteral = lstatSync(join(directory, plain), { throwIfNoEntry: false }) !== undefined
    const refuse = (problem: string, fix: string): never => {
      throw new Refusal('Usage', `${placeOf('include')}: include: ${pattern} ${problem}`, { fix })
    }
    if (this.paths.isData(plain))
      refuse('is data, of which only committed files are shipped', 'remove it from one of the two lists')
    if (this.isInVolume(plain)) refuse('is in a volume, and is never shipped', 'remove it from the list')
    if (plain.split('/').some((name) => NEVER_PACKED.has(name))) refuse('is never shipped', 'remove it from the list')
    const isEnvironment = isEnvironmentFile(plain) && !(isLiteral && statSync(join(directory, plain)).isDirectory())
    if (isEnvironment) refuse('is never shipped, because every peer would get it', 'use "secrets" or "variables"')
    const found = isLiteral ? [plain] : globSync(plain, { cwd: directory })
    if (found.length > 0) return found
    return settings.build === undefined
      ? refuse('does not exist', 'correct the path, or add a "build" that creates it')
      : refuse('does not exist after the build', 'correct the path, or let "build" create it')
  }

  isInVolume(path: string): boolean {
    return findVolume(path, this.#service.settings.volumes) !== undefined
  }

  /** Whether `exclude` matches a path or one of its directories. */
  isExcluded(path: string): boolean {
    return [path, ...listParents(path)].some((one) => this.#matchesExclude(one))
  }

  /** Whether a path or one of its directories has a name that no release has. */
  isNeverShipped(path: string): boolean {
    return path
      .split('/')
      .some((name) => NEVER_PACKED.has(name) || NOT_OF_APPLICATION.test(name) || isUpgradeFile(name))
  }

  #matchesExclude(path: string): boolean {
    return this.#service.settings.exclude.some((pattern) => matchesPattern(path, pattern))
  }

  /** Whether a path is left out wherever it is listed, provided that its directory is shipped. */
  #isOmitted(path: string): boolean {
    if (this.paths.isData(path) || this.isInVolume(path)) return true
    return this.isNeverShipped(basename(path)) || this.#matchesExclude(path)
  }

  #isWanted(path: string): boolean {
    return ![path, ...listParents(path)].some((one) => this.#isOmitted(one))
  }

  #addParents(paths: Iterable<string>): void {
    for (const path of paths) for (const parent of listParents(path)) this.#parents.add(parent)
  }

  async walk(): Promise<void> {
    const real = realpathSync(this.#service.directory)
    const isWhole = this.#checkout === undefined
    if (!isWhole) this.listing = await listFiles(real, this.#commit, (path) => this.#isWanted(path))
    this.#addParents([...this.listing.unignored.keys(), ...this.#included])
    const decided = { isWhole, isIncluded: false, isInIncludedLink: false, tree: null }
    const top = { ...decided, above: [real], root: { path: '.', real } }
    for (const name of readdirSync(real).sort()) await this.#visit(name, top)
  }

  async #visit(path: string, outer: Position): Promise<void> {
    const isNamed = this.#included.has(path) || (outer.isInIncludedLink && basename(path) === 'node_modules')
    const position = isNamed ? { ...outer, isWhole: true, isIncluded: true } : outer
    const isIgnored = !position.isWhole && !this.listing.unignored.has(path) && !this.#parents.has(path)
    if (isIgnored && position.root.path === '.') return
    if (this.#isOmitted(path)) return
    if (isIgnored) return void this.ignored.push(path)
    if (position.isIncluded) this.built.add(path)
    try {
      const status = lstatSync(`${this.#service.directory}/${path}`)
      if (status.isSymbolicLink()) await this.#addSymlink(path, position)
      else await this.#add(path, status, position)
    } catch (cause) {
      if (!isSystemError(cause)) throw cause
      const missing = path.includes(NOT_UTF8)
        ? 'its name is not UTF-8'
        : 'it is a dangling symlink, or was just deleted'
      throw new UsageRefusal(
        'CannotShip',
        `${path} cannot be shipped: ${hasCode(cause, 'ENOENT') ? missing : obstacle(cause)}`,
        {
          fix: `repair the file, or add it to "exclude" in ${this.#service.path}`,
          cause
        }
      )
    }
  }

  /** A symlink stays one if it will work on the hosts. Otherwise its target is shipped in its place. */
  async #addSymlink(path: string, position: Position): Promise<void> {
    const { directory, placeOf } = this.#service
    if (this.paths.containsData(path))
      throw new Refusal('Usage', `${placeOf('data')}: data: the path below ${path} leads through a symlink`, {
        fix: `list ${path} itself, or the real path`
      })
    const full = join(directory, path)
    const written = readlinkSync(full)
    const { root, above } = position
    if (isEnvironmentFile(path) && isFile(full)) {
      this.environments.push(path)
      const target = relative(realpathSync(directory), realpathSync(full))
      if (!isTemplate(target)) this.linkedEnvironments.add(target)
      return
    }
    this.symlinks.push({ path, written, committed: this.listing.committed.get(path) })
    const whole = resolve(above.at(-1)!, written)
    const isInner = whole === root.real || isInside(root.real, whole)
    if (isInner || SYSTEM.test(written)) {
      const target = isInner ? relative(dirname(path), join(root.path, relative(root.real, whole))) || '.' : written
      this.files.push({ path, type: 'symlink', bytes: 0, mode: EXECUTABLE, target, tree: position.tree })
      return
    }
    const real = realpathSync(full)
    if (real.split('/').some((name) => NEVER_PACKED.has(name))) return
    const status = statSync(real)
    this.listing.committed.delete(path)
    const inner = await this.#enterTarget(path, real, status, { ...position, root: { path, real } })
    if (inner === undefined) this.ignored.push(path)
    else await this.#add(path, status, inner, real)
  }

  /**
   * Asks git about the target of a symlink, by the target's own path. An `include` of a directory above the symlink does not name
   * the ignored files there, unless they are installed packages or their interpreter.
   * @returns undefined if git ignores the target as a whole
   */
  async #enterTarget(path: string, real: string, status: Stats, position: Position): Promise<Position | undefined> {
    const isProgram = status.isFile() && (status.mode & 0o100) !== 0
    const isInstalled = position.isWhole && (PACKAGE_DIRECTORY.test(real) || (position.tree !== null && isProgram))
    const directory = status.isDirectory() ? real : dirname(real)
    const top = findTop(directory)
    const whole = { ...position, isWhole: true }
    if (isInstalled || top === undefined) return whole
    const own = this.#commit === undefined ? undefined : { top: this.#checkout!.top, commit: this.#commit }
    const commit = own && (await findRecordedCommit(top, own))
    const isWanted = (below: string): boolean => status.isDirectory() && this.#isWanted(`${path}/${below}`)
    const listing = await listFiles(directory, commit, isWanted)
    if (status.isDirectory()) {
      this.listing.add(path, listing)
      this.#addParents([...listing.unignored.keys()].map((below) => `${path}/${below}`))
    } else {
      const committed = listing.committed.get(basename(real))
      if (committed !== undefined) this.listing.committed.set(path, committed)
    }
    if (this.#included.has(path)) return whole
    const isListed = status.isDirectory() ? this.#parents.has(path) : listing.unignored.has(basename(real))
    if (isListed) return { ...position, isWhole: false, isIncluded: false, isInIncludedLink: position.isIncluded }
    // The repository may be one that ignores the application too.
    return this.#checkout === undefined && listing.unignored.size === 0 ? whole : undefined
  }

  async #add(path: string, status: Stats, position: Position, outside?: string): Promise<void> {
    const { isIncluded, tree, above } = position
    const origin = outside === undefined ? {} : { outside }
    if (status.isFile()) {
      const isTracked = this.listing.unignored.get(path) === true
      const isInstalled = tree !== null && position.isWhole && !isTracked
      const isOfRun = tree === null && !isTracked && !isIncluded && this.paths.isScratch(path)
      const mode = (status.mode & 0o100) === 0 ? PLAIN : EXECUTABLE
      if (isEnvironmentFile(path) || (outside !== undefined && isEnvironmentFile(outside))) {
        if (!isInstalled) this.environments.push(path)
      } else if (!isOfRun)
        this.files.push({ path, type: 'file', bytes: status.size, mode, tree, stamp: stampFile(status), ...origin })
    }
    // Sockets and FIFOs are only meaningful to the process that created them.
    if (!status.isDirectory()) return
    const real = outside ?? join(above.at(-1)!, basename(path))
    if (outside !== undefined && above.some((one) => one === real || isInside(real, one)))
      throw new Refusal('UnsafePath', `${path} is a symlink to one of its own parent directories`, {
        fix: `remove the symlink, or add it to "exclude" in ${this.#service.path}`
      })
    const names = readdirSync(real).sort()
    const inner = tree ?? (holdsPackages(path, names) && !this.paths.containsData(path) ? path : null)
    const count = this.files.push({ path, type: 'directory', bytes: 0, mode: EXECUTABLE, tree: inner, ...origin })
    const below = { ...position, tree: inner, above: [...above, real] }
    for (const name of names) await this.#visit(`${path}/${name}`, below)
    // A directory that holds only leftovers, such as bytecode, would hide a Python module of the same name.
    if (this.files.length === count && names.length > 0 && !this.paths.isScratch(path)) this.files.pop()
  }
}
