/** The 'upstart-peer/files' entry point, which lets migrations use the peer's own file copier (SPEC H8). */
import type { LinkState } from '../../../src/versions/author-api.ts'
import { HOST_COPIER, type WithCopier } from '../../../src/versions/host-copier.ts'
import { copyInto } from '../../base/files/mirror.ts'
import { hasDirectory } from './adapter-state.ts'

/**
 * Copies the files of one state into another, for example `copyFiles(context.old, context.new)`. Files that exist only in the
 * target are kept. Unlike `cpSync`, this function preserves hard links, sparse files, timestamps, extended attributes and file
 * names that are not UTF-8.
 * @returns a warning for each kind of metadata that the operating system did not allow it to preserve
 */
export function copyFiles(from: LinkState, to: LinkState): string[] {
  if (!hasDirectory(from)) return []
  // A state that no peer has made, such as one in a test, has no copier of its own.
  const copy = (from as WithCopier)[HOST_COPIER] ?? copyInto
  return copy(from.directory, to.directory)
}
