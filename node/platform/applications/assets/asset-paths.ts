/**
 * Decides which files of a release are assets, and which request asks for which (SPEC Y42). A request is only ever looked up among
 * the paths that were found here, so nothing that a client sends becomes a part of a file name.
 */

import type { AssetsDescription } from '../../../../src/upgrade/application/application-description.ts'
import { isWithin } from '../../../base/files/byte-paths.ts'

/** Returns the paths at which clients get a regular file of a release. @param file its path in the application's directory */
export function listAssetPaths({ directories, symlinks = [] }: AssetsDescription, file: string): string[] {
  const paths = Object.entries(directories).flatMap(([prefix, directory]) => {
    if (!file.startsWith(`${directory}/`)) return []
    const below = file.slice(directory.length + 1)
    const isHidden = below.split('/').some((name) => name.startsWith('.'))
    return isHidden ? [] : [prefix + below]
  })
  return paths.length > 0 && symlinks.some((symlink) => isWithin(file, symlink)) ? [] : paths
}

/** Returns the decoded path of a request, or undefined if the request cannot be for an asset. */
export function readRequestedPath(method: unknown, target: string): string | undefined {
  if (method !== 'GET' && method !== 'HEAD') return undefined
  try {
    return decodeURIComponent(target.split('?', 1)[0]!)
  } catch (error) {
    if (error instanceof URIError) return undefined
    throw error
  }
}
