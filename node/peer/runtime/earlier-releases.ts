/** Compatibility with state that earlier releases wrote (SPEC J3). */
import { basename, dirname, join } from 'node:path'

/**
 * Returns the directories of all previous attempts. Earlier releases did not redirect absolute symlinks when they copied the
 * state, so a symlink may still point into one of these directories.
 */
export function staleSymlinkTargets(attemptDirectory: string): string[] {
  const object = dirname(attemptDirectory)
  const attempt = Number(basename(attemptDirectory))
  return Number.isInteger(attempt) ? Array.from({ length: attempt }, (_, one) => join(object, String(one))) : []
}
