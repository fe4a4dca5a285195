/**
 * Writes the archive of a release, and leaves out the files that earlier bundles have (SPEC U36). A bundle that a release refers
 * to stays on every host, so the release refers only to a few, and only to those of which it uses a good part.
 */
import assert from 'node:assert/strict'
import { createHash, hash } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { setImmediate as nextTurn } from 'node:timers/promises'
import type { Envelope } from '../../../src/trust/signed-metadata.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import { namingFullDisk } from '../../base/os/system-errors.ts'
import type { FileList, ListedFile } from '../../library/program/archived-files.ts'
import { END_OF_TAR, encodeHeader, paddingFor } from '../../peer/bundles/tar-blocks.ts'
import type { ReleaseFile } from './release-files.ts'

/** Fewer bytes are copied, because that costs less than depending on another bundle. */
export const LEAST_SHARED_BYTES = 2 ** 20
const MAX_SHARED_BUNDLES = 4
const BLOCK = 512
const CHUNK_BYTES = 2 ** 20

/** The positions of the contents in an archive, by path. */
type Offsets = ReadonlyMap<string, number>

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

/** Yields the archive in large chunks. @param offsets receives the position of the contents of each file */
function* encodeArchive(files: readonly ReleaseFile[], offsets = new Map<string, number>()): Iterable<Uint8Array> {
  const parts: Uint8Array[] = []
  let length = 0
  let yielded = 0
  const add = (part: Uint8Array): void => {
    parts.push(part)
    length += part.length
  }
  for (const { path, type, mode, bytes, target, read } of files) {
    add(encodeHeader({ name: path, type, mode, size: bytes, linkname: target }))
    offsets.set(path, length)
    const end = length + bytes
    for (const part of read?.() ?? []) {
      add(part)
      if (length - yielded < CHUNK_BYTES) continue
      yield Buffer.concat(parts.splice(0))
      yielded = length
    }
    // A wrong size would be signed, and every host would then take the release for damaged.
    assert.equal(length, end, 'a file of the archive has an unexpected size')
    add(paddingFor(bytes))
  }
  yield Buffer.concat([...parts, END_OF_TAR])
}

/** @throws Refusal FileChanged */
export async function writeArchive(files: readonly ReleaseFile[], path: string): Promise<Offsets> {
  const offsets = new Map<string, number>()
  await writeFile(path, encodeArchive(files, offsets), { mode: 0o600 }).catch(namingFullDisk)
  return offsets
}

/** @param own the name of the release's own archive in the bundle of `version`, and the result of `writeArchive` */
export function listRelease(
  files: readonly ReleaseFile[],
  shared: SharedFiles,
  own: { version: number; archive: string; offsets: Offsets }
): FileList {
  const { offsets } = own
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
  for (const chunk of encodeArchive(files)) {
    digest.update(chunk)
    // The command's connections have to respond meanwhile.
    await nextTurn()
  }
  return digest.digest('hex')
}
