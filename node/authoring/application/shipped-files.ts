/** Checks the files of a release, and says how they differ from its commit (SPEC U31). */

import { existsSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { UsageRefusal } from '../../../src/errors.ts'
import { describeFiles } from '../pack/checks/secrets.ts'
import { checkSizes, type FoundFile } from '../pack/programs/file-trees.ts'
import { compareWithCommit } from './commit-differences.ts'
import { FileCache } from './file-cache.ts'
import { listParents, PLAIN, Selection } from './file-selection.ts'
import type { Checkout } from './git.ts'
import { collectInitialFiles, type InitialFiles, measureInitialFiles } from './initial-files.ts'
import { refuseLfsPointers } from './lfs-pointers.ts'
import type { ReleaseFile } from './release-files.ts'
import type { ServiceFile } from './service-file.ts'
import { screenSecrets } from './shipped-secrets.ts'
import { checkVolumeParents, describeVolumes } from './shipped-volumes.ts'
import { findUnchosen, type UnchosenFiles } from './unchosen-files.ts'

export interface ShippedFiles {
  /** Each directory comes before its entries. */
  files: ReleaseFile[]
  initial: InitialFiles
  /** The paths that differ from the commit. The output of the build is not expected to be committed. */
  uncommitted: string[]
  unchosen: UnchosenFiles
  notes: string[]
}

const ENVIRONMENT_FILE = 'an environment file'

/** The modules of a release and of its rollback need far less. */
const MODULES_BYTES = 16 * 2 ** 20
/** An entry has a header, padding, an extended header if its path is long, and a row in the list. */
const ENTRY_BYTES = 1200
const LONG_PATH = 99
const LONG_ENTRY_BYTES = 1536

/** @throws Refusal Oversize unless the files fit into one bundle, which a release needs whenever it cannot refer to earlier ones */
function checkBundleSize({ path: definedIn }: ServiceFile, files: readonly FoundFile[]): void {
  let added = MODULES_BYTES
  for (const { path, target = '' } of files) {
    const length = Buffer.byteLength(path + target)
    added += ENTRY_BYTES + 2 * length + (length > LONG_PATH ? LONG_ENTRY_BYTES : 0)
  }
  checkSizes(files, definedIn, added)
}

/** The command's connections need a turn of the event loop this often. */
const BUSY_MS = 20

/** Examines the files, except for the environment files that only a symlink reveals. */
async function examineFiles(selection: Selection, cache: FileCache, left: Map<string, string>): Promise<ReleaseFile[]> {
  const files: ReleaseFile[] = []
  let busySince = performance.now()
  for (const one of selection.files) {
    if (one.type !== 'file') files.push(one as ReleaseFile)
    else if (selection.linkedEnvironments.has(one.path)) left.set(one.path, ENVIRONMENT_FILE)
    else files.push(cache.examine(one, selection.listing.committed.get(one.path)?.id))
    if (performance.now() - busySince < BUSY_MS) continue
    await nextTurn()
    busySince = performance.now()
  }
  return files
}

/** Lists the symlinks that work on this machine, but whose targets the hosts will not have. */
function listBrokenSymlinks({ directory }: ServiceFile, selection: Selection, files: readonly FoundFile[]): string[] {
  if (selection.symlinks.length === 0) return []
  const types = new Map(files.map(({ path, type }) => [path, type]))
  const { paths } = selection
  const isOnHosts = (path: string): boolean =>
    types.has(path) ||
    listParents(path).some((parent) => types.get(parent) === 'symlink') ||
    paths.isData(path) ||
    selection.isInVolume(path) ||
    paths.containsData(path)
  return files.flatMap(({ path, target }) => {
    if (target === undefined || target.startsWith('/') || !existsSync(join(directory, path))) return []
    const inner = join(dirname(path), target)
    return inner === '.' || isOnHosts(inner) || selection.isExcluded(inner) ? [] : [`${path} → ${inner}`]
  })
}

function listNotes(
  service: ServiceFile,
  selection: Selection,
  files: readonly ReleaseFile[],
  left: ReadonlyMap<string, string>
): string[] {
  const databases = files.filter(({ tree, facts }) => tree === null && facts?.isDatabase)
  const broken = listBrokenSymlinks(service, selection, files)
  return [
    ...describeVolumes(service, selection),
    left.size > 0 &&
      `not shipped: ${describeFiles(left)}. Give the service its secrets with "secrets", and list these files in "exclude". If a file has only the name of a secrets file, list it in "include"`,
    selection.ignored.length > 0 &&
      `not shipped, because git ignores them behind a symlink: ${selection.ignored.join(', ')}. List each of them in "include" or in "exclude"`,
    broken.length > 0 && `the targets of these symlinks are not shipped: ${broken.join(', ')}`,
    databases.length > 0 &&
      `every release replaces the SQLite database ${databases.map(({ path }) => path).join(', ')}. If the service writes to it, add it to "data". If the service does not need it, add it to "exclude"`
  ].filter((note) => note !== false)
}

/**
 * @param checkout undefined if the application is not in git
 * @param commit undefined if there is no commit to compare the files with
 */
export async function collectFiles(
  service: ServiceFile,
  checkout: Checkout | undefined,
  commit: string | undefined
): Promise<ShippedFiles> {
  const selection = new Selection(service, checkout, commit)
  await selection.walk()
  checkVolumeParents(service, selection)
  checkBundleSize(service, [...selection.files, ...(await measureInitialFiles(selection))])
  const left = new Map(selection.environments.map((path) => [path, ENVIRONMENT_FILE]))
  const cache = new FileCache(service, selection.files)
  const examined = await examineFiles(selection, cache, left)
  const ofCache = cache.save()
  const screened = screenSecrets(service, examined, left)
  const name = basename(service.path)
  const unshipped = { path: name, type: 'file', bytes: 0, mode: PLAIN, tree: null } as const
  const { mode: _, ...settings } = cache.examine(unshipped, selection.listing.committed.get(name)?.id)
  const { files, uncommitted, notes } =
    commit === undefined
      ? { files: screened.files, uncommitted: [], notes: [] }
      : await compareWithCommit(selection, screened.files, settings, left)
  if (files.every(({ type }) => type === 'directory'))
    throw new UsageRefusal('CannotShip', `${service.path}: there are no files to ship`, { fix: 'correct "exclude"' })
  const initial = await collectInitialFiles(service, selection, left)
  refuseLfsPointers(service, [...files, ...initial.files])
  const all = [...notes, ...listNotes(service, selection, files, left), ...initial.notes, ...screened.notes, ...ofCache]
  return { files, initial, uncommitted, unchosen: findUnchosen(service, selection, files), notes: all }
}
