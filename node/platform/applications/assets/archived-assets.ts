/**
 * Reads the assets of a release from the archive in its bundle (SPEC Y42). The directory of the running service is never read,
 * because the service keeps its data there and can change any file.
 */
import { existsSync } from 'node:fs'
import { readdir } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { text as readText } from 'node:stream/consumers'
import { pipe } from 'it-pipe'
import {
  type AssetsDescription,
  DESCRIPTION_FILE,
  findWrittenDescription
} from '../../../../src/upgrade/application/application-description.ts'
import type { ClassUpgrade } from '../../../../src/upgrade/manifest.ts'
import { archiveOf, isRestoredArchive, toArchive } from '../../../../src/upgrade/module-names.ts'
import { followOrigin, openArchive } from '../../../library/program/archived-files.ts'
import { type Chunks, findText, toEntries } from '../../../peer/bundles/archive-stages.ts'
import { streamRollback } from '../../../peer/bundles/rollback-code.ts'
import { listAssetPaths } from './asset-paths.ts'

export interface ArchivedAsset {
  /** The paths at which clients get the file. There is at least one. */
  paths: string[]
  /** The contents are skipped unless they are read before the next file. */
  contents: Chunks
}

async function* selectAssets(archive: Chunks, assets: AssetsDescription): AsyncGenerator<ArchivedAsset> {
  for await (const { header, contents } of toEntries(archive)) {
    const paths = header.type === 'file' ? listAssetPaths(assets, header.name) : []
    if (paths.length > 0) yield { paths, contents }
  }
}

/** Returns undefined if the version is no application, and so has no archive. */
async function findArchive(module: string, className: string): Promise<string | undefined> {
  const bundle = dirname(module)
  const own = archiveOf(basename(module))
  if (existsSync(join(bundle, own))) return own
  const restored = (await readdir(bundle, { recursive: true })).find((path) => isRestoredArchive(className, path))
  return restored && toArchive(restored)
}

/** Yields the assets of a release or a rollback. @param module the absolute path of its module in the unpacked bundle */
export async function* readAssets(
  module: string,
  className: string,
  assets: AssetsDescription
): AsyncGenerator<ArchivedAsset> {
  const archive = await findArchive(module, className)
  if (archive !== undefined) yield* readArchived(join(dirname(module), archive), assets)
}

async function* readArchived(path: string, assets: AssetsDescription): AsyncGenerator<ArchivedAsset> {
  const archived = await openArchive(dirname(path), { archive: basename(path) })
  for (const file of archived.files) {
    const paths = file.type === 'file' ? listAssetPaths(assets, file.path) : []
    if (paths.length > 0) yield { paths, contents: archived.read(file) }
  }
}

/**
 * Yields the assets of the release that a bundle's rollback restores. A host that is new, or that has skipped that release, has no
 * other copy of them.
 * @param bundle the directory of the unpacked bundle
 * @param rollback the class in the manifest of its rollback
 */
export async function* readRestoredAssets(bundle: string, rollback: ClassUpgrade): AsyncGenerator<ArchivedAsset> {
  const text = await pipe(streamRollback(bundle), toEntries, findText(DESCRIPTION_FILE))
  const assets = text === undefined ? undefined : findWrittenDescription(text, rollback.object)?.assets
  if (assets === undefined) return
  for await (const { header, contents } of toEntries(streamRollback(bundle))) {
    if (!isRestoredArchive(rollback.to, header.name)) continue
    if (header.name.endsWith('.tar')) return yield* selectAssets(contents, assets)
    return yield* readArchived(followOrigin(bundle, await readText(contents)), assets)
  }
}
