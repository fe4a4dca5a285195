/** Checks the directories of `assets` against the files of a release (SPEC Y42). */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { formatSome } from '../../../src/format.ts'
import { listAssetPaths } from '../../platform/applications/assets/asset-paths.ts'
import type { FoundFile } from '../pack/programs/file-trees.ts'
import type { ServiceFile } from './service-file.ts'

const isBelow = (path: string, directory: string): boolean => path.startsWith(`${directory}/`)

/** Lists the symlinks that are in the directories, or that lead to them. */
function listSymlinks(directories: readonly string[], files: readonly FoundFile[]): FoundFile[] {
  const concerns = (path: string): boolean =>
    directories.some((one) => path === one || isBelow(path, one) || isBelow(one, path))
  return files.filter(({ path, type, outside }) => (type === 'symlink' || outside !== undefined) && concerns(path))
}

/** Lists the symlinks whose targets are shipped in their place. A peer cannot tell those from regular files. */
export const listReplacedSymlinks = (assets: Record<string, string>, files: readonly FoundFile[]): string[] =>
  listSymlinks(Object.values(assets), files).flatMap(({ path, outside }) => (outside === undefined ? [] : [path]))

/**
 * Returns notes on the assets that the peers will not send.
 * @throws Refusal AssetsNotShipped if a directory exists, but is not in the release
 */
export function checkAssets(
  { settings, directory: root, placeOf }: ServiceFile,
  files: readonly FoundFile[]
): string[] {
  const { assets = {} } = settings
  const symlinks = listSymlinks(Object.values(assets), files).map(({ path }) => path)
  const notes = symlinks.length === 0 ? [] : [`assets: the peers do not follow the symlinks ${formatSome(symlinks)}`]
  for (const [prefix, directory] of Object.entries(assets)) {
    const described = { directories: { [prefix]: directory } }
    if (files.some(({ path, type }) => type === 'file' && listAssetPaths(described, path).length > 0)) continue
    const isShipped = files.some(({ path }) => path === directory) || listSymlinks([directory], files).length > 0
    if (!isShipped && existsSync(join(root, directory)))
      throw new Refusal(
        'AssetsNotShipped',
        `${placeOf('assets')}: assets: ${directory} is not among the shipped files`,
        {
          fix: 'add it to "include", or remove it from "exclude"'
        }
      )
    notes.push(`assets: ${directory} has no files, so the peers send nothing for ${prefix}`)
  }
  return notes
}
