/** What a backup has to know about earlier releases: which file names they can restore, and how to find their processes (SPEC J3). */
import { isUtf8 } from 'node:buffer'
import { join } from 'node:path'
import { systemPath } from '../../base/files/byte-paths.ts'
import { openFilesBelow } from '../../base/os/open-files.ts'

/**
 * Returns whether earlier releases can read this name from a checksum list. They assume UTF-8, and treat U+2028 and U+2029 as
 * line ends.
 */
export const isReadableByEarlierReleases = (path: string): boolean =>
  isUtf8(systemPath(path)) && !/\xe2\x80[\xa8\xa9]/.test(path)

/** Earlier releases do not mark the processes of objects, so detached processes are found by the files that they have open for writing. */
export const findUnmarkedProcesses = (data: string): number[] =>
  openFilesBelow([join(data, 'objects')], true).map(({ pid }) => pid)
