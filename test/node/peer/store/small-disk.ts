/** An in-memory file system for one test, which can be filled up to an exact number of pages. */
import { execFileSync } from 'node:child_process'
import { appendFileSync, mkdtempSync, rmSync, statSync, truncateSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

/** The allocation unit of the file system, in bytes. */
export const PAGE_BYTES = 4096

export interface SmallDisk {
  directory: string
  /** Fills the disk until only the given number of pages is free. */
  fill(pages: number): void
  /** Frees what `fill` took. */
  free(): void
  remove(): void
}

/** Returns undefined if mounting is not allowed. @param files the maximum number of files. By default, only space limits them. */
export function smallDisk(mib: number, files?: number): SmallDisk | undefined {
  const directory = mkdtempSync(join(tmpdir(), 'upstart-small-'))
  // The root directory uses one inode.
  const options = [`size=${mib}m`, 'mode=0700', ...(files === undefined ? [] : [`nr_inodes=${files + 1}`])]
  try {
    execFileSync('mount', ['-t', 'tmpfs', '-o', options.join(), 'tmpfs', directory], { stdio: 'pipe' })
  } catch {
    rmSync(directory, { recursive: true })
    return undefined
  }
  const rubbish = join(directory, 'rubbish')
  return {
    directory,
    fill(pages) {
      const chunk = Buffer.alloc(256 * PAGE_BYTES, 1)
      try {
        for (;;) appendFileSync(rubbish, chunk)
      } catch {
        truncateSync(rubbish, statSync(rubbish).size - pages * PAGE_BYTES)
      }
    },
    free: () => rmSync(rubbish, { force: true }),
    remove() {
      execFileSync('umount', ['--lazy', directory])
      rmSync(directory, { recursive: true })
    }
  }
}
