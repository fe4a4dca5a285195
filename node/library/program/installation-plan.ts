/**
 * Decides what happens to each file when a version is installed in the directory in which a service also writes its data (SPEC
 * Y21). The decision depends on what the old version shipped, what the new version ships, and what the service did in between.
 *
 * A plan always resolves its conflicts, so that a rollback or a committed version can always be installed. An upgrade that can
 * still be refused checks `conflicts` first.
 */
import { lstatSync, readdirSync, statSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { unlessCode } from '../../../src/error-codes.ts'
import {
  fingerprint,
  type InstallationRecord,
  type Installed,
  isMissing,
  parentsOf,
  readInstalled,
  statusOf,
  toRecord
} from './installation-record.ts'
import { isPythonCache, PYTHON_CACHES } from './python-caches.ts'

/**
 * How the new version's file relates to the old version's file. `first` takes the place of `added` if the data comes from an
 * adoption or a migration, whose files are meant to take precedence.
 */
type Shipped = 'first' | 'added' | 'same' | 'changed' | 'dropped'
/** What the service did at the path. `untouched` includes a path at which there has never been a file. */
type Done = 'untouched' | 'changed' | 'deleted' | 'created'
/** `leave` also leaves a deleted file deleted. `save` moves the service's file to `SAVED`, and installs the shipped file. */
type Action = 'install' | 'remove' | 'leave' | 'save'

interface Rule {
  action: Action
  /** Why an upgrade is refused, in words that follow the path. A rollback takes the action regardless. */
  conflict?: string
}

const OR_EXCLUDE = 'or add it to "exclude" in upgrade.ts'
const INSTALL: Rule = { action: 'install' }
const LEAVE: Rule = { action: 'leave' }

/** No rule is needed if the service's file is identical to the new version's file. */
const RULES: Readonly<Record<Shipped, Partial<Record<Done, Rule>>>> = {
  first: { untouched: INSTALL, created: LEAVE },
  added: {
    untouched: INSTALL,
    created: {
      action: 'save',
      conflict: `is new in this version, but the service has created its own file with that name; rename the new file, ${OR_EXCLUDE}`
    }
  },
  same: { changed: LEAVE, deleted: LEAVE },
  changed: {
    untouched: INSTALL,
    changed: {
      action: 'save',
      conflict: `was modified by the service and also differs in the new version; ship the file unchanged, generate it in a migration, ${OR_EXCLUDE}`
    },
    deleted: {
      action: 'leave',
      conflict: `was deleted by the service and differs in the new version; ship the file unchanged or under another name, ${OR_EXCLUDE}`
    }
  },
  dropped: { untouched: { action: 'remove' }, changed: LEAVE, deleted: LEAVE }
}

/** A version cannot start without its own programs, so these rules replace `leave` for a program that the recipe runs. */
const MISSING_PROGRAM = INSTALL
const OTHER_PROGRAM: Rule = {
  action: 'save',
  conflict:
    "is a program of the new version, but the service's directory has a different file with that name; remove that file, and make sure that a migration copies only the data"
}
const RETYPED = 'is a directory in only one of the two versions; rename it in the new version'
const NO_DIRECTORY =
  "is a directory in the new version, but the service's directory has a file with that name; rename one of the two"

/** The directory that keeps the service's files that a rollback has replaced. Each rollback gets a numbered subdirectory. */
export const SAVED = '.upstart-saved'
/** The number of archives to which a program's rollback can be recognized. */
const MAX_HISTORY = 8
/** The number of paths that a message lists. */
export const MAX_LISTED = 10
/** Archives do not store these permission bits. */
const UNSTORED_MODES = 0o7022

/** The changes that installing an archive makes to a directory. Paths are relative to that directory. */
export interface Installation {
  /** The directories to create or to change, with their permissions. Each directory comes before its entries. */
  directories: Map<string, number>
  replaced: string[]
  removed: string[]
  /** The directories that are no longer shipped and that `removed` leaves empty. Each directory comes after its entries. */
  emptied: string[]
  /** The service's files that are moved to `savedIn`, because they are in the way. */
  saved: string[]
  savedIn: string
  /** The archive's paths that are not installed, because the service has its own, different file there. */
  kept: string[]
  /** The archive's paths that are not installed, because the service has deleted them. */
  deleted: string[]
  /** The files that the two versions do not ship alike. The plan is outdated once the service changes one of these files. */
  differing: string[]
  /** The reasons to refuse an upgrade. Each reason names a file and a fix. */
  conflicts: string[]
  /** Whether the archive was installed before the current archive, which is how a program recognizes its rollback. */
  isReturn: boolean
  /** The records to write before and after the changes. They are undefined if the archive is already installed. */
  records?: { during: InstallationRecord; after: InstallationRecord }
}

/** An archive that has been unpacked. */
export interface UnpackedArchive {
  unpacked: string
  sha256: string
  trees: readonly string[]
  /** The files that the recipe runs. @default none */
  programs?: readonly string[]
}

/** Returns the target for a package symlink. It is relative because the state directory moves with each upgrade. */
export const symlinkTarget = (unpacked: string, tree: string, directory: string): string =>
  relative(dirname(join(directory, tree)), join(unpacked, tree))

/** The plan for a directory in which the archive is already installed. */
export const noChanges = (): Installation => ({
  ...{ directories: new Map(), replaced: [], removed: [], emptied: [], saved: [], savedIn: SAVED },
  ...{ kept: [], deleted: [], differing: [], conflicts: [], isReturn: false }
})

/** Computes the changes without applying them. Planning again after an interrupted installation leads to the same result. */
export function planInstallation(archive: UnpackedArchive, directory: string): Installation {
  const { unpacked, sha256, trees, programs = [] } = archive
  const before = readInstalled(directory)
  const { files, directories } = listShipped(unpacked, new Set(trees))
  const position = before.history.indexOf(sha256)
  const plan = { ...noChanges(), isReturn: position >= 0 && position < before.history.length - 1 }
  const obstacles = new Set([...directories.keys()].filter((path) => isObstacle(directory, path, before)))
  const dropped = new Map([...before.dropped].filter(([path]) => !files.has(path)))
  for (const path of new Set([...files.keys(), ...before.files.keys()])) {
    if (trees.includes(path) || (before.files.has(path) && obstacles.has(path))) continue
    const wanted = files.get(path)
    const found = parentsOf(path).some((one) => obstacles.has(one)) ? null : fingerprint(join(directory, path))
    if (wanted !== before.files.get(path)) plan.differing.push(path)
    if (found === wanted) continue
    if (isPythonCache(path) && found !== 'other') {
      // Python rewrites and deletes its caches, so a change is not the service's data.
      if (wanted === undefined && found !== null) plan.removed.push(path)
      if (wanted !== undefined && wanted !== before.files.get(path)) plan.replaced.push(path)
      continue
    }
    const { action, conflict } = findRule(path, { found, wanted, before, isProgram: programs.includes(path) })
    const isRetyped = found === 'other' && before.directories.has(path)
    if (conflict !== undefined) plan.conflicts.push(`${path} ${isRetyped ? RETYPED : conflict}`)
    if (action === 'save') plan.saved.push(path)
    if (action === 'remove') plan.removed.push(path)
    else if (action !== 'leave') plan.replaced.push(path)
    else if (wanted === undefined) dropped.set(path, before.files.get(path)!)
    else plan[found === null ? 'deleted' : 'kept'].push(path)
  }
  planDirectories(plan, directories, obstacles, before, directory)
  const isObsolete = (path: string): boolean =>
    !directories.has(path) && [path, ...parentsOf(path)].every((one) => !files.has(one) && !trees.includes(one))
  planEmptied(plan, [...before.directories.keys()].filter(isObsolete), directory)
  plan.savedIn = nextSavedDirectory(directory)

  for (const tree of trees) files.set(tree, `link ${symlinkTarget(unpacked, tree, directory)}`)
  const history = extendHistory(before.history, sha256)
  const gone = [...before.directories].filter(([path]) => isMissing(directory, path))
  const after = toRecord({ archive: sha256, files, directories: new Map([...gone, ...directories]), dropped, history })
  const during = {
    ...toRecord({ ...before, archive: '', dropped: new Map([...before.dropped, ...dropped]) }),
    ...{ pending: after.files, replacing: before.archive, saving: plan.saved, emptying: plan.emptied }
  }
  return { ...plan, records: { during, after } }
}

/** Returns the history after an archive has been installed. A return to an earlier archive removes the archives that it undoes. */
export function extendHistory(history: readonly string[], archive: string): string[] {
  const position = history.indexOf(archive)
  return [...(position < 0 ? history : history.slice(0, position)), archive].slice(-MAX_HISTORY)
}

/** Returns the first numbered subdirectory of `SAVED` that does not exist yet. */
export function nextSavedDirectory(directory: string): string {
  let number = 1
  while (!isMissing(directory, join(SAVED, String(number)))) number++
  return join(SAVED, String(number))
}

/**
 * Adds the obsolete directories in which the service has written nothing to a plan that already has the files. An empty directory
 * is not harmless: Python takes it for a package, or for a package's metadata, and it can hide the real one.
 */
function planEmptied(plan: Installation, obsolete: readonly string[], directory: string): void {
  const gone = new Set(plan.removed)
  const entriesOf = (path: string): string[] | undefined =>
    statusOf(join(directory, path))?.isDirectory() === true
      ? readdirSync(join(directory, path)).map((name) => join(path, name))
      : undefined
  const isCache = (path: string): boolean => isPythonCache(path) && statusOf(join(directory, path))?.isFile() === true
  const withCaches = new Set(obsolete.flatMap((path) => [path, join(path, PYTHON_CACHES)]))
  for (const path of [...withCaches].sort().reverse()) {
    const left = entriesOf(path)?.filter((one) => !gone.has(one))
    if (left?.every(isCache) !== true) continue
    plan.removed.push(...left)
    plan.emptied.push(path)
    gone.add(path)
  }
}

interface FileFacts {
  /** The fingerprints of the file in the service's directory and of the new version's file. They differ. */
  found: string | null
  wanted: string | undefined
  before: Installed
  isProgram: boolean
}

function findRule(path: string, { found, wanted, before, isProgram }: FileFacts): Rule {
  // A file that comes back unchanged, as it does in a rollback, is treated as if it had been shipped all along.
  const old = before.files.get(path) ?? (before.dropped.get(path) === wanted ? wanted : undefined)
  if (wanted !== undefined && found !== null && isCopiedLink(path, found, old)) return INSTALL
  const added = before.archive === '' ? 'first' : 'added'
  const shipped = old === undefined ? added : wanted === undefined ? 'dropped' : old === wanted ? 'same' : 'changed'
  const done =
    found === (old ?? null) ? 'untouched' : found === null ? 'deleted' : old === undefined ? 'created' : 'changed'
  const usual = RULES[shipped][done]!
  // Earlier releases forgot a file once it was no longer shipped. The service's file may therefore be its live data, which began
  // as the file that a rollback now brings back.
  const rule: Rule = before.isEarlier && shipped === 'added' && done === 'created' ? { ...usual, ...LEAVE } : usual
  if (!isProgram || wanted === undefined || rule.action !== 'leave') return rule
  return found === null ? MISSING_PROGRAM : OTHER_PROGRAM
}

/**
 * Whether the file is a copy that a transform function made of an installed relative symlink. By default, Node's copy functions
 * turn a relative symlink into an absolute one, which then points into the old version's state.
 */
const isCopiedLink = (path: string, found: string, installed = ''): boolean =>
  found.startsWith('link /') &&
  /^link [^/]/.test(installed) &&
  found.endsWith(`/${join(dirname(path), installed.slice('link '.length))}`)

/** Whether something else is where the new version has a directory. The service's own symlink to a directory is acceptable. */
function isObstacle(directory: string, path: string, before: Installed): boolean {
  const status = statusOf(join(directory, path))
  if (status === undefined || status.isDirectory()) return false
  const target = unlessCode(() => statSync(join(directory, path)), undefined, 'ENOENT', 'ENOTDIR', 'ELOOP')
  return before.files.has(path) || target?.isDirectory() !== true
}

/**
 * Adds the directories to a plan that already has the files. A directory that the service has deleted stays deleted, unless a
 * new entry has to be installed in it.
 */
function planDirectories(
  plan: Installation,
  shipped: ReadonlyMap<string, number>,
  obstacles: ReadonlySet<string>,
  before: Installed,
  directory: string
): void {
  const added = [...shipped.keys()].filter((path) => !before.directories.has(path))
  const needed = new Set([...added, ...[...added, ...plan.replaced].flatMap(parentsOf)])
  for (const [path, mode] of shipped) {
    const status = parentsOf(path).some((one) => obstacles.has(one)) ? undefined : statusOf(join(directory, path))
    if (status !== undefined && !obstacles.has(path)) {
      const old = before.directories.get(path) ?? null
      const found = status.mode & 0o7777
      // The service may have restricted the permissions on purpose, and may refuse to start with wider ones. They are therefore
      // never widened by a rollback, or if the old permissions are unknown.
      const next = old === mode ? found : old === null || plan.isReturn ? found & (mode | UNSTORED_MODES) : mode
      if (next !== found && status.isDirectory()) plan.directories.set(path, next)
    } else if (!needed.has(path)) plan[status === undefined ? 'deleted' : 'kept'].push(path)
    else {
      plan.directories.set(path, mode)
      if (status === undefined) continue
      plan.saved.push(path)
      plan.conflicts.push(`${path} ${before.files.has(path) ? RETYPED : NO_DIRECTORY}`)
    }
  }
}

/** Lists the fingerprints of the files and the permissions of the directories, skipping the packages. */
export function listShipped(unpacked: string, trees: ReadonlySet<string>) {
  const files = new Map<string, string>()
  const directories = new Map<string, number>()
  const list = (prefix: string): void => {
    for (const entry of readdirSync(join(unpacked, prefix), { withFileTypes: true })) {
      const path = `${prefix}${entry.name}`
      if (trees.has(path)) continue
      if (entry.isDirectory()) {
        directories.set(path, lstatSync(join(unpacked, path)).mode & 0o777)
        list(`${path}/`)
      } else files.set(path, fingerprint(join(unpacked, path))!)
    }
  }
  list('')
  return { files, directories }
}

/** @throws Error if the plan has a conflict */
export function refuseConflicts({ conflicts: [first, ...others] }: Installation): void {
  if (first === undefined) return
  throw new Error(others.length === 0 ? first : `${first} (${others.length + 1} files have conflicts)`)
}

/** Lists the first few paths for a message. */
export function listPaths(paths: readonly string[], most = MAX_LISTED): string {
  const more = paths.length > most ? `, and ${paths.length - most} more` : ''
  return `${paths.slice(0, most).join(', ')}${more}`
}

/** Returns the log messages about every shipped file that is not installed, and every file of the service that is replaced. */
export function describeInstallation({ kept, deleted, saved, savedIn }: Installation): string[] {
  const say = (text: string, paths: readonly string[]): string[] =>
    paths.length === 0 ? [] : [`${text}: ${listPaths(paths)}`]
  return [
    ...say('these files of the version were not installed, because the service has its own files there', kept),
    ...say('these files of the version were not installed, because the service has deleted them', deleted),
    ...say(`these files of the service were replaced, and have been saved in ${savedIn}`, saved)
  ]
}
