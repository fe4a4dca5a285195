/** What authors import from 'upstart-peer/files': the copier of peers, for migrations (SPEC H8). */
import type { LinkState } from '../../../src/versions/author-api.ts'
import { HOST_COPIER, type WithCopier } from '../../../src/versions/host-copier.ts'
import { copyInto } from '../../files/mirror.ts'
import { hasDirectory } from './adapter-state.ts'

/**
 * Copies the files of one state into another, for example `copyFiles(context.old, context.new)`. Files that only the target has are kept.
 * Unlike `cpSync`, it keeps hard links, holes, times, extended attributes and file names that are not UTF-8.
 *
 * @returns one sentence for each kind of metadata that the system did not let the copy have
 */
export function copyFiles(from: LinkState, to: LinkState): string[] {
  if (!hasDirectory(from)) return []
  // Peers of earlier releases offer no copier, so the bundle includes its own.
  const copy = (from as WithCopier)[HOST_COPIER] ?? copyInto
  return copy(from.directory, to.directory)
}
