/**
 * Writes the archive of a release, and leaves out the files that earlier bundles have (SPEC U36). A bundle that a release refers
 * to stays on every host, so the release refers only to a few, and only to those of which it uses a good part.
 */
import assert from 'node:assert/strict'
import { createHash, hash } from 'node:crypto'
import { createWriteStream, fstatSync } from 'node:fs'
import { pipeline } from 'node:stream/promises'
import type { Envelope } from '../../../src/trust/signed-metadata.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import { streamTar, type TarEntry } from '../../bundles/archive.ts'
import { readPart } from '../../files/file-contents.ts'
import { HeldFile } from '../../files/held-directory.ts'
import type { FileList, ListedFile } from '../../library/program/archived-files.ts'
import { namingFullDisk } from '../../os/system-errors.ts'
import { headerOf } from '../pack/programs/file-trees.ts'
import type { ReleaseFile } from './release-files.ts'
import { decodeBlock } from './remote-bundle.ts'

/** Fewer bytes are copied, because that costs less than depending on another bundle. */
export const LEAST_SHARED_BYTES = 2 ** 20
const MAX_SHARED_BUNDLES = 4
const BLOCK = 512

/** The list of an earlier release, and the entries that its version numbers refer to. */
export interface EarlierFiles {
  list: FileList
  chain: readonly Envelope<Manifest>[]
}

/** What a release takes from earlier bundles. */
export interface SharedFiles {
  archives: FileList['archives']
  /** The hashes of their entries. */
  entries: string[]
  /** The places of the contents, by their hash. */
  places: ReadonlyMap<string, ListedFile>
}

export const NOTHING_SHARED: SharedFiles = { archives: {}, entries: [], places: new Map() }

/** Returns the least size that files have in an archive. */
export const measureArchived = (files: readonly Pick<ReleaseFile, 'bytes'>[]): number =>
  files.reduce((sum, { bytes }) => sum + BLOCK + Math.ceil(bytes / BLOCK) * BLOCK, 0)

export function chooseShared(files: readonly ReleaseFile[], { list, chain }: EarlierFiles): SharedFiles {
  const known = new Map(list.files.map((one) => [one.sha256, one]))
  const found = files.flatMap(({ facts }) => (facts && known.get(facts.sha256)) ?? [])
  const worthwhile = [...Map.groupBy(found, ({ storedIn }) => storedIn!)]
    .map(([version, used]) => ({
      version,
      used,
      bytes: measureArchived(used),
      entry: chain.find(({ content }) => content.version === version)!
    }))
    .filter(({ bytes, entry }) => bytes >= Math.max(LEAST_SHARED_BYTES, entry.content.bundle.length / 2))
    .sort((a, b) => b.bytes - a.bytes)
    .slice(0, MAX_SHARED_BUNDLES)
  const archives = worthwhile.map(({ version, entry }) => [
    version,
    { bundle: entry.content.bundle.sha256, archive: list.archives[version]!.archive }
  ])
  return {
    archives: Object.fromEntries(archives),
    entries: worthwhile.map(({ entry }) => entry.hash),
    places: new Map(worthwhile.flatMap(({ used }) => used.map((one) => [one.sha256!, one] as const)))
  }
}

/** Returns what the release's own archive holds. If nothing is shared, that archive is complete even without the list. */
export const listOwnFiles = (files: readonly ReleaseFile[], { places }: SharedFiles): readonly ReleaseFile[] =>
  places.size === 0 ? files : files.filter(({ facts }) => facts !== undefined && !places.has(facts.sha256))

function* toTarEntries(files: readonly ReleaseFile[]): Iterable<TarEntry> {
  for (const file of files)
    yield { header: { ...headerOf(file, file.path), size: file.bytes }, contents: file.read?.() }
}

/** @throws Refusal FileChanged */
export async function writeArchive(files: readonly ReleaseFile[], path: string): Promise<void> {
  const target = createWriteStream(path, { mode: 0o600, highWaterMark: 2 ** 20 })
  await pipeline(streamTar(toTarEntries(files)), target).catch(namingFullDisk)
}

/** Returns where `writeArchive` has put the contents of each file. Only the headers are read. */
function findOffsets(files: readonly ReleaseFile[], path: string): Map<string, number> {
  using archive = new HeldFile(path)
  const offsets = new Map<string, number>()
  let at = 0
  for (const file of files) {
    const { length, isExtension } = decodeBlock(readPart(archive.descriptor, { at, end: at + BLOCK }))
    if (isExtension) at += measureArchived([{ bytes: length }])
    offsets.set(file.path, at + BLOCK)
    at += measureArchived([file])
  }
  // A wrong offset would be signed, and every host would then take the release for damaged.
  assert.equal(at + 2 * BLOCK, fstatSync(archive.descriptor).size, 'the archive has an unexpected layout')
  return offsets
}

/** @param own the archive that `writeArchive` has written at `path`, and its name in the bundle of `version` */
export function listRelease(
  files: readonly ReleaseFile[],
  shared: SharedFiles,
  own: { version: number; archive: string; path: string }
): FileList {
  const offsets = findOffsets(listOwnFiles(files, shared), own.path)
  const listed = files.map(({ path, type, mode, bytes, target, facts }): ListedFile => {
    if (facts === undefined) return { path, type, mode, bytes, ...(target !== undefined && { target }) }
    const { storedIn, offset } = shared.places.get(facts.sha256) ?? { storedIn: own.version, offset: offsets.get(path) }
    return { path, type, mode, bytes, sha256: facts.sha256, storedIn: storedIn!, offset: offset! }
  })
  return { archives: { ...shared.archives, [own.version]: { archive: own.archive } }, files: listed }
}

/** Identifies the files of a release, wherever their contents are stored. */
export const hashFiles = (files: readonly ReleaseFile[]): string =>
  hash(
    'sha256',
    JSON.stringify(files.map(({ path, type, mode, target, facts }) => [path, type, mode, facts?.sha256 ?? target]))
  )

/** Returns the hash by which upstart-peer 0.5.0 identified the same files. */
export async function hashAsArchive(files: readonly ReleaseFile[]): Promise<string> {
  const digest = createHash('sha256')
  for await (const chunk of streamTar(toTarEntries(files))) digest.update(chunk)
  return digest.digest('hex')
}
