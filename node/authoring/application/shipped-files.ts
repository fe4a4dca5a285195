/**
 * Chooses and reads the files of a release (SPEC U31): those that git does not ignore, plus `include`, minus `exclude`. Data and
 * secrets are never among them. Each file is read once, so the bytes that were checked are the bytes that are signed.
 */
import {
  globSync,
  lstatSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  realpathSync,
  type Stats,
  statSync
} from 'node:fs'
import { basename, dirname, join, matchesGlob, relative, resolve } from 'node:path'
import { hasCode, isSystemError } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { formatSome } from '../../../src/format.ts'
import { ApplicationPaths, withoutTrailingSlash } from '../../../src/upgrade/application-paths.ts'
import { obstacle } from '../../os/system-errors.ts'
import {
  checkSizes,
  type FoundFile,
  isFile,
  isInside,
  NEVER_PACKED,
  NOT_UTF8,
  PYTHON_ENVIRONMENT,
  SYSTEM
} from '../pack/file-trees.ts'
import { isEnvironmentFile, isTemplate, PROGRAM } from '../pack/secrets.ts'
import type { Checkout } from './git.ts'
import type { ServiceFile } from './service-file.ts'
import { screenSecrets } from './shipped-secrets.ts'

export interface ShippedFiles {
  /** Each directory comes before its entries. */
  files: FoundFile[]
  /** Whether the files differ from the commit. The output of the build is not expected to be committed. */
  hasUncommitted: boolean
  notes: string[]
}

/** Python's bytecode differs in every build, and the other files belong to the fleet, not to the application. */
const NOT_OF_APPLICATION = /^(__pycache__|\.upstart-saved|upstart-fleet\.yaml)$/
/** A run on this machine may leave anything in these directories. Unlike on a host, leaving them out deletes nothing. */
const OF_LOCAL_RUNS = ['/tmp', '/log', '/logs']
const UPGRADE_FILE = /^(v\d+|undo-\d+|rival-\w+)\.upgrade(\.\w+)*$/
/** An application's own migration may have a name such as `v2.upgrade.sql`. */
const isUpgradeFile = (name: string): boolean =>
  UPGRADE_FILE.test(name) && !PROGRAM.test(name) && !name.endsWith('.sql')
/** Git records only whether a file is executable. Any other bit would depend on the umask of the checkout. */
const [EXECUTABLE, PLAIN] = [0o755, 0o644]
const ENVIRONMENT_FILE = 'an environment file'
const SQLITE_HEADER = 'SQLite format 3\0'

function listParents(path: string): string[] {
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
  basename(path) === 'node_modules' || names.some((name) => name === PYTHON_ENVIRONMENT || name.endsWith('.dist-info'))

/** Where the walk is, and what the directories above have decided. */
interface Position {
  /** Whether everything here is shipped, whatever git says. */
  isWhole: boolean
  tree: string | null
  /** The real paths of the directories above, which a symlink must not lead back to. */
  above: readonly string[]
  /** The application's directory, or else the nearest directory that is shipped in place of a symlink. */
  root: { path: string; real: string }
}

/** Walks through the application's directory. It is synchronous, because that is several times faster for many small files. */
class Selection {
  readonly files: FoundFile[] = []
  /** The environment files that were left out. */
  readonly environments: string[] = []
  /** The targets of the symlinks among them. The walk may have passed such a file already. */
  readonly linkedEnvironments = new Set<string>()
  readonly included: ReadonlySet<string>
  readonly #service: ServiceFile
  readonly #paths: ApplicationPaths
  #listed: ReadonlyMap<string, boolean> | undefined
  /** The directories that lead to a listed or an included path. */
  #parents: ReadonlySet<string> = new Set()

  constructor(service: ServiceFile) {
    this.#service = service
    this.#paths = new ApplicationPaths({
      data: service.settings.data,
      scratch: [...OF_LOCAL_RUNS, ...service.settings.scratch]
    })
    this.included = new Set(service.settings.include.flatMap((pattern) => this.#expand(pattern)))
  }

  #expand(pattern: string): string[] {
    const { directory, placeOf, settings } = this.#service
    const plain = withoutTrailingSlash(pattern)
    const isLiteral = lstatSync(join(directory, plain), { throwIfNoEntry: false }) !== undefined
    const refuse = (problem: string, fix: string): never => {
      throw new Refusal('Usage', `${placeOf('include')}: include: ${pattern} ${problem}`, { fix })
    }
    if (this.#paths.isData(plain)) refuse('is data, which is never shipped', 'remove it from one of the two lists')
    if (plain.split('/').some((name) => NEVER_PACKED.has(name))) refuse('is never shipped', 'remove it from the list')
    const isEnvironment = isEnvironmentFile(plain) && !(isLiteral && statSync(join(directory, plain)).isDirectory())
    if (isEnvironment) refuse('is never shipped, because every peer would get it', 'use "secrets" or "variables"')
    const found = isLiteral ? [plain] : globSync(plain, { cwd: directory })
    if (found.length > 0) return found
    return settings.build === undefined
      ? refuse('does not exist', 'correct the path, or add a "build" that creates it')
      : refuse('does not exist after the build', 'correct the path, or let "build" create it')
  }

  /** Whether a path is left out wherever it is listed. */
  isOmitted(path: string): boolean {
    const name = basename(path)
    if (NEVER_PACKED.has(name) || NOT_OF_APPLICATION.test(name) || isUpgradeFile(name)) return true
    if (this.#paths.isData(path)) return true
    return this.#service.settings.exclude.some((pattern) => matchesPattern(path, pattern))
  }

  isBelowOmitted(path: string): boolean {
    return [path, ...listParents(path)].some((one) => this.isOmitted(one))
  }

  isIncluded(path: string): boolean {
    return [path, ...listParents(path)].some((one) => this.included.has(one))
  }

  /** @param listed the files that git does not ignore, and whether it tracks them, or undefined without git */
  walk(listed: ReadonlyMap<string, boolean> | undefined): void {
    this.#listed = listed
    this.#parents = new Set([...(listed?.keys() ?? []), ...this.included].flatMap(listParents))
    const { directory } = this.#service
    const real = realpathSync(directory)
    const top = { isWhole: listed === undefined, tree: null, above: [real], root: { path: '.', real } }
    for (const name of readdirSync(directory).sort()) this.#visit(name, top)
  }

  #visit(path: string, position: Position): void {
    const isWhole = position.isWhole || this.included.has(path)
    if (!isWhole && !this.#listed!.has(path) && !this.#parents.has(path)) return
    if (this.isOmitted(path)) return
    try {
      const full = join(this.#service.directory, path)
      const status = lstatSync(full)
      if (status.isSymbolicLink()) this.#addSymlink(path, position)
      else this.#add(path, status, { ...position, isWhole })
    } catch (cause) {
      if (!isSystemError(cause)) throw cause
      const missing = path.includes(NOT_UTF8)
        ? 'its name is not UTF-8'
        : 'it is a dangling symlink, or was just deleted'
      throw new Refusal('Usage', `${path} cannot be shipped: ${hasCode(cause, 'ENOENT') ? missing : obstacle(cause)}`, {
        fix: `repair the file, or add it to "exclude" in ${this.#service.path}`,
        cause
      })
    }
  }

  /** A symlink stays one if it will work on the hosts. Otherwise its target is shipped in its place. */
  #addSymlink(path: string, position: Position): void {
    const { directory, placeOf } = this.#service
    if (this.#paths.containsData(path))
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
    const whole = resolve(above.at(-1)!, written)
    const isInner = whole === root.real || isInside(root.real, whole)
    if (isInner || SYSTEM.test(written)) {
      const target = isInner ? relative(dirname(path), join(root.path, relative(root.real, whole))) || '.' : written
      this.files.push({ path, type: 'symlink', bytes: 0, mode: EXECUTABLE, target, tree: position.tree })
      return
    }
    const real = realpathSync(full)
    if (real.split('/').some((name) => NEVER_PACKED.has(name))) return
    this.#add(path, statSync(real), { ...position, isWhole: true, root: { path, real } }, real)
  }

  #add(path: string, status: Stats, { isWhole, tree, above, root }: Position, outside?: string): void {
    const origin = outside === undefined ? {} : { outside }
    if (status.isFile()) {
      const isOfRun = this.#paths.isScratch(path) && !this.#listed?.get(path) && !this.isIncluded(path)
      const mode = (status.mode & 0o100) === 0 ? PLAIN : EXECUTABLE
      if ([path, outside ?? ''].some(isEnvironmentFile)) {
        if (tree === null) this.environments.push(path)
      } else if (tree !== null || !isOfRun)
        this.files.push({ path, type: 'file', bytes: status.size, mode, tree, ...origin })
    }
    // Sockets and FIFOs are only meaningful to the process that created them.
    if (!status.isDirectory()) return
    const real = outside ?? join(above.at(-1)!, basename(path))
    if (above.some((one) => one === real || isInside(real, one)))
      throw new Refusal('UnsafePath', `${path} is a symlink to one of its own parent directories`, {
        fix: `remove the symlink, or add it to "exclude" in ${this.#service.path}`
      })
    const names = readdirSync(real).sort()
    const inner = tree ?? (holdsPackages(path, names) && !this.#paths.containsData(path) ? path : null)
    const count = this.files.push({ path, type: 'directory', bytes: 0, mode: EXECUTABLE, tree: inner, ...origin })
    for (const name of names) this.#visit(`${path}/${name}`, { isWhole, tree: inner, above: [...above, real], root })
    // A directory that holds only leftovers, such as bytecode, would hide a Python module of the same name.
    if (this.files.length === count && names.length > 0 && !this.#paths.isScratch(path)) this.files.pop()
  }
}

/** Reads the files, except for the environment files that only a symlink reveals. */
function readFiles(service: ServiceFile, selection: Selection, left: Map<string, string>): FoundFile[] {
  return selection.files.flatMap((one) => {
    if (one.type !== 'file') return [one]
    if (!selection.linkedEnvironments.has(one.path)) return [{ ...one, contents: readContents(service, one.path) }]
    left.set(one.path, ENVIRONMENT_FILE)
    return []
  })
}

function readContents({ directory, path: file }: ServiceFile, path: string): Buffer {
  try {
    return readFileSync(join(directory, path))
  } catch (cause) {
    throw new Refusal('Usage', `${path} cannot be shipped: ${obstacle(cause)}`, {
      fix: `make it readable, or add it to "exclude" in ${file}`,
      cause
    })
  }
}

function listNotes(files: readonly FoundFile[], left: ReadonlyMap<string, string>): string[] {
  const secrets = [...left].map(([path, what]) => `${path} (${what})`)
  const databases = files
    .filter(({ tree, contents }) => tree === null && contents?.toString('latin1', 0, 16) === SQLITE_HEADER)
    .map(({ path }) => path)
  return [
    secrets.length > 0 &&
      `not shipped: ${formatSome(secrets)}. Give the service its secrets with "secrets", and list these files in "exclude"`,
    databases.length > 0 &&
      `every release replaces the SQLite database ${formatSome(databases)}. If the service writes to it, add it to "data"`
  ].filter((note) => note !== false)
}

/** @param checkout undefined if the application is not in git, in which case nothing is ignored */
export async function collectFiles(service: ServiceFile, checkout: Checkout | undefined): Promise<ShippedFiles> {
  const selection = new Selection(service)
  const listed = await checkout?.listFiles((path) => !selection.isBelowOmitted(path))
  selection.walk(listed)
  checkSizes(selection.files, service.path)
  const left = new Map(selection.environments.map((path) => [path, ENVIRONMENT_FILE]))
  const { files, notes } = screenSecrets(service, readFiles(service, selection, left), left)
  if (files.every(({ type }) => type === 'directory'))
    throw new Refusal('Usage', `${service.path}: there are no files to ship`, { fix: 'correct "exclude"' })
  const hasCommit = (await checkout?.readCommit()) !== undefined
  const changed = hasCommit ? await checkout!.listChanged() : []
  const hasUncommitted =
    changed.some((path) => path === basename(service.path) || !selection.isBelowOmitted(path)) ||
    files.some(({ path }) => listed?.get(path) === false && !selection.isIncluded(path))
  return { files, hasUncommitted, notes: [...listNotes(files, left), ...notes] }
}
