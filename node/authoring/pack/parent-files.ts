/** Reads and unpacks the upgrade files of earlier versions, which commands receive as `--parent`. */
import type { Envelope } from '../../../src/trust/signed-metadata.ts'
import { UpgradeLog } from '../../../src/upgrade/log.ts'
import type { Entry, Manifest } from '../../../src/upgrade/manifest.ts'
import type { Ancestry } from '../../../src/upgrade/replacement.ts'
import { Schema } from '../../../src/upgrade/version-schema.ts'
import { unpackBundle } from '../../peer/bundles/archive.ts'
import { openUpgradeFile, readEntry } from '../../peer/bundles/upgrade-file.ts'

/** The entry of an upgrade file, with the path of that file. */
export type Parent = Envelope<Manifest> & { path: string }

const byVersion = (a: Envelope<Manifest>, b: Envelope<Manifest>): number => a.content.version - b.content.version

/** Reads the entries of the given upgrade files, and returns them in ascending order of version. */
export async function readParents(paths: readonly string[]): Promise<Parent[]> {
  const parents = await Promise.all(paths.map(async (path) => ({ ...(await readEntry(path)), path })))
  return parents.sort(byVersion)
}

/** Unpacks the bundle of an upgrade file into `directory`, unless that directory already exists. */
export async function unpackUpgrade(path: string, directory: string): Promise<void> {
  await using file = await openUpgradeFile(path)
  await unpackBundle(file.bundle(), directory, file.envelope.content.bundle)
}

export function toLogEntry({ hash, bytes, content }: Envelope<Manifest>): Entry {
  return { hash, bytes, version: content.version, parent: content.parent, manifest: content }
}

/** Builds an upgrade log from entries in any order. Their signatures are not verified. */
export function buildLog(fleet: string, entries: readonly Envelope<Manifest>[]): UpgradeLog {
  const log = new UpgradeLog(fleet)
  for (const one of entries.toSorted(byVersion)) {
    // An entry that has resolved a fork also replaces abandoned entries, whose files later versions do not need.
    const replaces = one.content.replaces?.filter((hash) => log.has(hash))
    log.add(toLogEntry(replaces === undefined ? one : { ...one, content: { ...one.content, replaces } }))
  }
  return log
}

/** Stands in for an upgrade log without a fork, of which the settled releases are left out. @param chain oldest first */
export function buildAncestry(chain: readonly Envelope<Manifest>[]): Ancestry {
  const entries = chain.map(toLogEntry)
  const get = (hash: string): Entry | undefined => entries.findLast((one) => one.hash === hash)
  const schema = entries.reduce((before, entry) => before.after(entry), new Schema())
  return { get, schemaAt: (hash) => schema.rewindTo(entries.slice(0, entries.indexOf(get(hash)!) + 1)) }
}
