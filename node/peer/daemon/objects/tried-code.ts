/**
 * Passes the code of an application from its trial to the next start of its adoption (SPEC Z17). Removing tens of thousands of
 * files and unpacking them again takes minutes. The application has run in these files, so the peer only renames them, and the
 * process that gets them compares each one with the release.
 */
import { existsSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { unlessCode } from '../../../../src/error-codes.ts'
import { makeDirectories, move } from '../../../base/files/directories.ts'
import { PACKAGES } from '../../../base/files/state-files.ts'

/** The directory is next to the copy of the data. */
export const triedCodeOf = (copy: string): string => join(dirname(copy), 'tried-code')

/** What stays behind is unpacked again. The application may have locked a directory, or made a name that is not UTF-8. */
export const tryMove = (from: string, to: string): void =>
  unlessCode(() => move(from, to), undefined, 'EXDEV', 'EACCES', 'ENOENT', 'ENOTEMPTY', 'EEXIST')

/** Moves the code of the last trial, if there is any, to where a process unpacks. @param files the place of its data */
export function reuseTriedCode(copy: string, files: string): void {
  const kept = triedCodeOf(copy)
  if (!existsSync(kept)) return
  makeDirectories(dirname(files))
  tryMove(kept, files + PACKAGES)
}
