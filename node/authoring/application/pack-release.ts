/** Packs a release from a service file into an upgrade file, with its rollback (SPEC U12, U36). */
import { readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { MAX_CONSTRAINTS } from '../../../src/schedule/schedule.ts'
import { archiveOf, isProgramArchive } from '../../../src/upgrade/module-names.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import { withScratchDirectory } from '../../base/files/temporary-directories.ts'
import { encodeList, listOf, originOf } from '../../library/program/archived-files.ts'
import { RECORD_FILE } from '../../peer/bundles/release-record.ts'
import { ROLLBACK_MANIFEST } from '../../peer/bundles/rollback.ts'
import { findLogged } from '../../peer/status/report/logged-versions.ts'
import { type Packed, type PackOptions, pack } from '../pack/pack.ts'
import { type ClassInForce, type LoadedEntry, splitBundle } from '../pack/rollback/former-code.ts'
import { packWithRollback } from '../pack/rollback/pack-rollback.ts'
import { gatherPieces } from './packed-release.ts'
import { findBreaking, listSameApi } from './release-adapters.ts'
import {
  chooseShared,
  LEAST_SHARED_BYTES,
  listOwnFiles,
  listRelease,
  measureArchived,
  NOTHING_SHARED,
  type SharedFiles,
  writeArchive
} from './release-archive.ts'
import type { FleetUpgrades, ReleaseHistory, ServiceVersion } from './release-history.ts'
import type { Release } from './release-plan.ts'
import { openRemoteBundle } from './remote-bundle.ts'

export interface ReleasePacking extends Pick<PackOptions, 'fleet' | 'out' | 'expiresMs' | 'signers'> {
  hasRollback: boolean
}

type PackedRelease = Packed & { rollback: boolean }

/** A larger archive stays on disk, unless a rollback has to be described as ranges of it. */
const MAX_LOADED_BYTES = 16 * 2 ** 20

/** The schedule needs room for one more constraint, in addition to the guard that `pack` may add. */
const mayShare = ({ definition }: Release): boolean =>
  definition.classes[0]!.schedule.constraints.length + 2 <= MAX_CONSTRAINTS

async function findShared({ contents, history }: Release): Promise<SharedFiles> {
  const readable = await history.findReadable()
  const list = readable && (await history.listOf(readable))
  if (list === undefined) return NOTHING_SHARED
  const { status, chain } = history.fleet
  // A bundle may be forgotten because it holds a secret. No peer could delete it while new releases refer to it.
  const files = list.files.filter(({ storedIn = 0 }) => !findLogged(status, storedIn)?.ordered?.includes('forget'))
  return chooseShared(contents.files, { list: { ...list, files }, chain: chain.map(({ envelope }) => envelope) })
}

/** Whether the rollback leaves the files of the restored version in that version's bundle. */
async function mayRefer(release: Release, restored: ServiceVersion): Promise<boolean> {
  if (decodeVersion(restored.upgrade).sharedCode.files.length > 0) return true
  // The modules of upstart-peer 0.5.0, and those of other programs, look for their archive only next to themselves.
  return mayShare(release) && (await release.history.recordOf(restored))?.files !== undefined
}

/** Downloads the modules of a version. A large archive is replaced with the name of the place where the peers have it. */
async function loadModules({ entry, remote }: ServiceVersion): Promise<LoadedEntry> {
  const bundle = openRemoteBundle(remote)
  const files = await bundle.listFiles()
  const referred = [...files]
    .filter(([name, { length }]) => isProgramArchive(name) && (length >= LEAST_SHARED_BYTES || files.has(listOf(name))))
    .map(([name]) => name)
  const bundled = new Map<string, Uint8Array>()
  for (const archive of referred)
    bundled.set(originOf(archive), Buffer.from(JSON.stringify({ bundle: entry.content.bundle.sha256, archive })))
  const omitted = new Set(referred.flatMap((name) => [name, listOf(name)]))
  for (const [name, range] of files)
    if (!omitted.has(name) && !name.startsWith('undo/')) bundled.set(name, await bundle.read(range))
  return { ...entry, bundled, isReferredTo: referred.length > 0 }
}

/** Downloads the superseded version whose breaking change a release has inherited. */
async function loadInherited({ definition, history, skipped }: Release): Promise<ClassInForce | undefined> {
  const breaking = definition.classes[0]!.past === 'subtype' ? findBreaking(history, skipped) : undefined
  return breaking && { upgrade: breaking.upgrade, entry: await loadModules(breaking) }
}

/** Downloads the whole bundle of a version. @param similar bytes that need not be downloaded */
async function loadBundle({ entry, remote }: ServiceVersion, similar: Uint8Array): Promise<LoadedEntry> {
  return { ...entry, bundled: await splitBundle(Buffer.concat(await gatherPieces(remote, similar))) }
}

/** Downloads what a rollback that is built later needs of its target. It leaves the files in that version's bundle if its modules allow it. */
export async function loadRestored(history: ReleaseHistory, restored: ServiceVersion): Promise<LoadedEntry> {
  const isShared = decodeVersion(restored.upgrade).sharedCode.files.length > 0
  const isReferable = (await history.recordOf(restored))?.files !== undefined
  return isShared || isReferable ? await loadModules(restored) : await loadBundle(restored, new Uint8Array())
}

/**
 * Archives the files, and returns what `pack` needs in place of a directory.
 * @param path where to write the archive
 * @param mustLoad whether the archive is needed in memory, whatever its size
 */
async function archiveFiles(release: Release, path: string, mustLoad: boolean) {
  const { service, definition, contents, record, texts } = release
  const { files, sha256 } = contents
  const { object } = definition.classes[0]!
  const name = archiveOf(object)
  const hasList = mayShare(release) && measureArchived(files) >= LEAST_SHARED_BYTES
  const shared = hasList ? await findShared(release) : NOTHING_SHARED
  const stored = listOwnFiles(files, shared)
  const offsets = await writeArchive(stored, path)
  const own = { version: definition.version, archive: name, offsets }
  const list = hasList ? encodeList(listRelease(files, shared, own)) : undefined
  const { size } = await stat(path)
  const archive = mustLoad || size <= MAX_LOADED_BYTES ? await readFile(path) : undefined
  const collected = { files, stored, sha256, archive, list }
  const programs = { ...definition.programs, [object]: { ...definition.programs[object]!, collected } }
  const given: NonNullable<PackOptions['given']> = {
    definition: { ...definition, programs },
    directory: service.directory,
    texts,
    files: new Map([[RECORD_FILE, Buffer.from(JSON.stringify(record))]]),
    sharedEntries: shared.entries,
    ...(archive === undefined && { onDisk: new Map([[name, { path, length: size }]]) })
  }
  return { given, archive }
}

export async function packRelease(
  release: Release,
  { chain, rivals, status }: FleetUpgrades,
  { hasRollback, ...target }: ReleasePacking
): Promise<PackedRelease> {
  const restored = hasRollback ? release.restored : undefined
  const isContained = restored !== undefined && !(await mayRefer(release, restored))
  const needsRanges = isContained && restored.entry.content.bundle.length > MAX_LOADED_BYTES
  return await withScratchDirectory('release', async (scratch) => {
    const { given, archive } = await archiveFiles(release, join(scratch, 'files.tar'), needsRanges)
    const options: PackOptions = {
      ...target,
      source: release.service.path,
      given,
      parents: chain.map(({ envelope }) => envelope),
      hasGaps: status.omittedVersions !== undefined,
      rivals: rivals.map(({ envelope }) => envelope),
      retired: status.log.findLast(({ retired }) => retired)?.version,
      isRehearsed: true
    }
    if (restored === undefined) return { ...(await pack(options)), rollback: false }
    const entry = isContained ? await loadBundle(restored, archive ?? new Uint8Array()) : await loadModules(restored)
    const parents = options.parents.map((one) => (one === restored.entry ? entry : one))
    const { skipped } = release
    const breaking = await loadInherited(release)
    const corrected = { good: { ...restored, entry }, skipped, sameApi: listSameApi(restored, skipped), breaking }
    const packed = await packWithRollback({ ...options, parents, ...(skipped.length > 0 && { corrected }) })
    return { ...packed, rollback: packed.contents.some(({ path }) => path === ROLLBACK_MANIFEST) }
  })
}
