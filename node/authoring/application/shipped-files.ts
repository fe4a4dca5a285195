/**
 * Reads the files of a release, and says how they differ from its commit (SPEC U31). Each file is read once, so the bytes that were
 * checked are the bytes that are signed.
 */
import { existsSync, readFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { UsageRefusal } from '../../../src/errors.ts'
import { obstacle } from '../../os/system-errors.ts'
import { checkSizes, type FoundFile } from '../pack/file-trees.ts'
import { describeFiles } from '../pack/secrets.ts'
import { compareWithCommit } from './commit-differences.ts'
import { listParents, Selection } from './file-selection.ts'
import type { Checkout } from './git.ts'
import { collectInitialFiles, type InitialFiles, isSqliteDatabase } from './initial-files.ts'
import { refuseLfsPointers } from './lfs-pointers.ts'
import type { ServiceFile } from './service-file.ts'
import { screenSecrets } from './shipped-secrets.ts'

export interface ShippedFiles {
  /** Each directory comes before its entries. */
  files: FoundFile[]
  initial: InitialFiles
  /** Whether the files differ from the commit. The output of the build is not expected to be committed. */
  hasUncommitted: boolean
  notes: string[]
}

const ENVIRONMENT_FILE = 'an environment file'

function readContents({ directory, path: file }: ServiceFile, path: string): Buffer {
  try {
    return readFileSync(join(directory, path))
  } catch (cause) {
    throw new UsageRefusal('CannotShip', `${path} cannot be shipped: ${obstacle(cause)}`, {
      fix: `make it readable, or add it to "exclude" in ${file}`,
      cause
    })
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

/** Lists the symlinks that work on this machine, but whose targets the hosts will not have. */
function listBrokenSymlinks({ directory }: ServiceFile, selection: Selection, files: readonly FoundFile[]): string[] {
  const types = new Map(files.map(({ path, type }) => [path, type]))
  const { paths } = selection
  const isOnHosts = (path: string): boolean =>
    types.has(path) ||
    listParents(path).some((parent) => types.get(parent) === 'symlink') ||
    paths.isData(path) ||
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
  files: readonly FoundFile[],
  left: ReadonlyMap<string, string>
): string[] {
  const databases = files.filter(({ tree, contents }) => tree === null && isSqliteDatabase(contents))
  const broken = listBrokenSymlinks(service, selection, files)
  return [
    left.size > 0 &&
      `not shipped: ${describeFiles(left)}. Give the service its secrets with "secrets", and list these files in "exclude". If a file has only the name of a secrets file, list it in "include"`,
    selection.ignored.length > 0 &&
      `not shipped, because git ignores them behind a symlink: ${selection.ignored.join(', ')}. List each of them in "include" or in "exclude"`,
    broken.length > 0 && `the targets of these symlinks are not shipped: ${broken.join(', ')}`,
    databases.length > 0 &&
      `every release replaces the SQLite database ${databases.map(({ path }) => path).join(', ')}. If the service writes to it, add it to "data"`
  ].filter((note) => note !== false)
}

/**
 * @param checkout undefined if the application is not in git, in which case nothing is ignored
 * @param commit undefined if there is no commit to compare the files with
 */
export async function collectFiles(
  service: ServiceFile,
  checkout: Checkout | undefined,
  commit: string | undefined
): Promise<ShippedFiles> {
  const selection = new Selection(service, checkout, commit)
  await selection.walk()
  checkSizes(selection.files, service.path)
  const left = new Map(selection.environments.map((path) => [path, ENVIRONMENT_FILE]))
  const screened = screenSecrets(service, readFiles(service, selection, left), left)
  const name = basename(service.path)
  const settings = { path: name, contents: readContents(service, name) }
  const { files, hasUncommitted, notes } =
    commit === undefined
      ? { files: screened.files, hasUncommitted: false, notes: [] }
      : await compareWithCommit(selection, screened.files, settings, left)
  if (files.every(({ type }) => type === 'directory'))
    throw new UsageRefusal('CannotShip', `${service.path}: there are no files to ship`, { fix: 'correct "exclude"' })
  const initial = await collectInitialFiles(service, selection, left)
  refuseLfsPointers(service, [...files, ...initial.files])
  const all = [...notes, ...listNotes(service, selection, files, left), ...initial.notes, ...screened.notes]
  return { files, initial, hasUncommitted, notes: all }
}
