/** A small, compressing disk for one test, with a directory that has a quota (btrfs on a loop device). */
import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

const DISK_MIB = 256

export interface QuotaDisk {
  /** The directory with the quota. */
  directory: string
  remove(): void
}

/** Returns undefined if the machine lacks btrfs-progs, a loop device or permission to mount. */
export function quotaDisk(quotaMib: number): QuotaDisk | undefined {
  const base = mkdtempSync(join(tmpdir(), 'upstart-quota-'))
  const image = join(base, 'image')
  const mount = join(base, 'mount')
  const directory = join(mount, 'limited')
  const run = (command: string, ...args: string[]) => execFileSync(command, args, { stdio: 'pipe' })
  const remove = () => {
    try {
      run('umount', '--lazy', mount)
    } finally {
      rmSync(base, { recursive: true, force: true })
    }
  }
  writeFileSync(image, '')
  truncateSync(image, DISK_MIB * 1024 * 1024)
  mkdirSync(mount)
  try {
    run('mkfs.btrfs', '--quiet', image)
    run('mount', '-o', 'loop,compress-force=zstd', image, mount)
  } catch {
    rmSync(base, { recursive: true, force: true })
    return undefined
  }
  try {
    run('btrfs', 'quota', 'enable', mount)
    run('btrfs', 'subvolume', 'create', directory)
    run('btrfs', 'qgroup', 'limit', `${quotaMib}M`, directory)
    return { directory, remove }
  } catch (error) {
    remove()
    throw error
  }
}
