/**
 * Turns the files that are committed below `data` into the initial contents of a release, and names those that will not arrive on a
 * host (SPEC U31). The bytes come from the commit, because the developer's own server writes to the work tree.
 */
import { hash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { withoutCompanionSuffix } from '../../../src/upgrade/application/application-paths.ts'
import { INITIAL_DIRECTORY, initialPath, PRESUMED_FILE } from '../../../src/upgrade/application/initial-contents.ts'
import { describeFiles, isEnvironmentFile } from '../pack/checks/secrets.ts'
import { type FoundFile, isFile } from '../pack/programs/file-trees.ts'
import { withContents } from './file-examination.ts'
import { EXECUTABLE, listParents, PLAIN, type Selection } from './file-selection.ts'
import { type Checkout, isRegular, listTree, MODES, measureBlobs, readBlobs, resolveCommit } from './git.ts'
import type { CommittedFile } from './git-files.ts'
import { readLfsPointer } from './lfs-pointers.ts'
import type { ReleaseRecord } from './packed-release.ts'
import type { ReleaseFile } from './release-files.ts'
import type { ServiceFile } from './service-file.ts'
import { screenSecrets } from './shipped-secrets.ts'

export interface InitialFiles {
  /** The files, at the paths that they get on a host. */
  files: ReleaseFile[]
  committed: ReadonlyMap<string, CommittedFile>
  notes: string[]
}

/** The commit has only a pointer to a file of Git LFS. The work tree has the file, unless it has been changed. */
function resolvePointer(blob: Buffer, { directory, path }: CommittedFile): Buffer {
  const wanted = readLfsPointer(blob)
  if (wanted === undefined || !isFile(join(directory, path))) return blob
  const contents = readFileSync(join(directory, path))
  return hash('sha256', contents) === wanted ? contents : blob
}

async function readCommitted(entries: readonly [string, CommittedFile][]): Promise<InitialFiles['files']> {
  const files: InitialFiles['files'] = []
  for (const [directory, group] of Map.groupBy(entries, ([, { directory }]) => directory)) {
    const blobs = await readBlobs(
      directory,
      group.map(([, { id }]) => id)
    )
    for (const [path, entry] of group) {
      const blob = blobs.get(entry.id)
      if (blob === undefined)
        throw new Refusal('IncompleteCheckout', `this clone lacks the committed contents of ${path}`, {
          fix: 'deploy from a complete clone'
        })
      const mode = entry.mode === MODES.executable ? EXECUTABLE : PLAIN
      files.push(withContents({ path, type: 'file' as const, mode, tree: null }, resolvePointer(blob, entry)))
    }
  }
  return files
}

function findObstacle(path: string, { mode }: CommittedFile, selection: Selection): string | undefined {
  if (!isRegular(mode)) return mode === MODES.symlink ? 'a symlink' : 'a submodule'
  if (withoutCompanionSuffix(path) !== path) return 'the companion file of a SQLite database'
  if (isEnvironmentFile(path)) return 'an environment file'
  return selection.isNeverShipped(path) ? 'never shipped' : undefined
}

const listCommittedData = (selection: Selection): [string, CommittedFile][] =>
  [...selection.listing.committed].filter(([path]) => selection.paths.isData(path) && !selection.isExcluded(path))

/** Returns the files that `collectInitialFiles` would read, with their sizes in the commit. */
export async function measureInitialFiles(selection: Selection): Promise<FoundFile[]> {
  const wanted = listCommittedData(selection).filter(([path, one]) => findObstacle(path, one, selection) === undefined)
  const files: FoundFile[] = []
  for (const [directory, group] of Map.groupBy(wanted, ([, { directory }]) => directory)) {
    const ids = group.map(([, { id }]) => id)
    for (const [at, bytes] of (await measureBlobs(directory, ids)).entries())
      files.push({ path: group[at]![0], type: 'file', bytes, mode: PLAIN, tree: null })
  }
  return files
}

/** @param left receives the files that hold secrets, each with a description */
export async function collectInitialFiles(
  service: ServiceFile,
  selection: Selection,
  left: Map<string, string>
): Promise<InitialFiles> {
  const committed = new Map(listCommittedData(selection))
  const omitted = new Map<string, string>()
  for (const [path, entry] of committed) {
    const obstacle = findObstacle(path, entry, selection)
    if (obstacle !== undefined) omitted.set(path, obstacle)
  }
  const read = await readCommitted([...committed].filter(([path]) => !omitted.has(path)))
  for (const { path, facts } of read) if (facts?.isDatabase) omitted.set(path, 'a SQLite database')
  const { files } = screenSecrets(
    service,
    read.filter(({ path }) => !omitted.has(path)),
    left
  )
  const note = `committed below "data", but no host gets them: ${describeFiles(omitted)}. Let "migrate" create what the service needs, and list them in "exclude"`
  return { files, committed, notes: omitted.size === 0 ? [] : [note] }
}

/** The version that a release follows. Its record is undefined if it does not come from a service file. */
export interface Predecessor {
  record: ReleaseRecord | undefined
}

type InitialRecord = NonNullable<ReleaseRecord['initial']>

/** Hosts that run a release of upstart-peer 0.5.0 have no record of what they have received, so its commit stands for one. */
function findPresumption(previous: Predecessor | undefined): InitialRecord['presumed'] {
  if (previous === undefined) return 'none'
  return previous.record?.initial?.presumed ?? previous.record?.commit ?? 'all'
}

/** Returns undefined if this clone does not have the commit. */
async function listIfKnown(checkout: Checkout, commit: string | null | undefined) {
  if (commit == null || (await resolveCommit(checkout.top, commit)) === undefined) return undefined
  return await listTree(checkout.directory, commit)
}

async function listPresumed(paths: string[], presumed: string, checkout: Checkout | undefined): Promise<string[]> {
  if (presumed === 'none') return []
  const tree = presumed === 'all' || checkout === undefined ? undefined : await listIfKnown(checkout, presumed)
  return tree === undefined ? paths : paths.filter((path) => isInTree(tree, path))
}

/** A file of a submodule counts if the submodule does. */
const isInTree = (tree: ReadonlyMap<string, unknown>, path: string): boolean =>
  [path, ...listParents(path)].some((one) => tree.has(one))

/** Names the files whose new contents will not reach the hosts that already have the service. */
async function listWithheld(
  { files, committed }: InitialFiles,
  presumed: readonly string[],
  checkout: Checkout,
  { record }: Predecessor
): Promise<string[]> {
  // Later releases need not repeat this, because the first one with initial contents has said it.
  const missed = new Set(record?.initial?.sha256 == null ? presumed : [])
  const rest = files.map(({ path }) => path).filter((path) => !missed.has(path))
  const tree = await listIfKnown(checkout, record?.commit)
  const changed = rest.filter((path) => tree?.has(path) && tree.get(path)!.id !== committed.get(path)!.id)
  const unknown = tree === undefined ? rest : []
  return [
    missed.size > 0 &&
      `existing hosts count these committed files below "data" as received, so only new hosts get them: ${[...missed].join(', ')}`,
    changed.length > 0 &&
      `a release replaces no file below "data", so only new hosts get the changes to ${changed.join(', ')}`,
    unknown.length > 0 &&
      `a release replaces no file below "data", so a host that has received one of these gets no change to it: ${unknown.join(', ')}`
  ].filter((note) => note !== false)
}

/** Returns the entries that carry the initial contents in the archive, and what the record of the release says about them. */
export async function packInitialFiles(
  initial: InitialFiles,
  checkout: Checkout | undefined,
  previous: Predecessor | undefined
): Promise<{ files: ReleaseFile[]; record: InitialRecord; notes: string[] }> {
  const presumption = findPresumption(previous)
  if (checkout === undefined || initial.files.length === 0)
    return { files: [], record: { sha256: null, presumed: presumption }, notes: [] }
  const paths = initial.files.map(({ path }) => path)
  const presumed = await listPresumed(paths, presumption, checkout)
  const contents = Buffer.from(JSON.stringify(presumed))
  const files: ReleaseFile[] = [
    ...initial.files.map((one) => ({ ...one, path: initialPath(one.path) })),
    withContents({ path: PRESUMED_FILE, type: 'file' as const, mode: PLAIN, tree: null }, contents)
  ]
  const directories = [...new Set(files.flatMap(({ path }) => listParents(path)))]
    .sort()
    .map((path): ReleaseFile => ({ path, type: 'directory', bytes: 0, mode: EXECUTABLE, tree: null }))
  const sha256 = hash('sha256', JSON.stringify(paths.map((path) => [path, initial.committed.get(path)!.id])))
  const isNew = previous !== undefined && previous.record?.initial?.sha256 !== sha256
  const notes = isNew ? await listWithheld(initial, presumed, checkout, previous) : []
  return { files: [...directories, ...files], record: { sha256, presumed: presumption }, notes }
}

/** What the hosts count as received depends on the history of their fleet, so a release from another fleet gets its own list. */
export async function promoteInitialFiles(
  shipped: readonly ReleaseFile[],
  record: InitialRecord | undefined,
  checkout: Checkout | undefined,
  previous: Predecessor | undefined
): Promise<{ files: ReleaseFile[]; initial: InitialRecord }> {
  const presumed = findPresumption(previous)
  const paths = shipped
    .filter(({ path, type }) => type === 'file' && path.startsWith(`${INITIAL_DIRECTORY}/`))
    .map(({ path }) => path.slice(INITIAL_DIRECTORY.length + 1))
  const contents = Buffer.from(JSON.stringify(await listPresumed(paths, presumed, checkout)))
  const files = shipped.map((one) => (one.path === PRESUMED_FILE ? withContents(one, contents) : one))
  return { files, initial: { sha256: record?.sha256 ?? null, presumed } }
}
