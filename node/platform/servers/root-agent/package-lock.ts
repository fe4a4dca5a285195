/** Finds the program that holds a lock of dpkg or apt, without taking that lock (SPEC X33). */
import { readdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { Correctable } from './correctable.ts'
import type { System } from './system.ts'

export const LOCKS = ['var/lib/dpkg/lock-frontend', 'var/lib/dpkg/lock', 'var/cache/apt/archives/lock']
const RETRY_MS = 200

const statusOf = (path: string) => statSync(path, { bigint: true, throwIfNoEntry: false })

/** Returns the name and the id of the process, or undefined if an installation could begin now. */
export function findLockHolder({ root }: System, paths = LOCKS): string | undefined {
  const files = paths.flatMap((path) => statusOf(join(root, path)) ?? [])
  if (files.length === 0) return undefined
  const locks = readFileSync(join(root, 'proc/locks'), 'utf8')
  for (const [, pid = '', inode] of locks.matchAll(/^\d+: POSIX +\w+ +\w+ +(\d+) \w+:\w+:(\d+) /gm)) {
    const file = files.find(({ ino }) => String(ino) === inode)
    if (file === undefined) continue
    const holder = join(root, 'proc', pid)
    try {
      // On btrfs and overlayfs, the list may name another device than `stat` does, so the process's open files decide.
      const open = readdirSync(join(holder, 'fd')).map((name) => statusOf(join(holder, 'fd', name)))
      if (open.some((one) => one?.ino === file.ino && one.dev === file.dev))
        return `${readFileSync(join(holder, 'comm'), 'utf8').trim()} (process ${pid})`
    } catch (error) {
      // A process that has exited holds no lock.
      if (!['ENOENT', 'ESRCH'].includes((error as NodeJS.ErrnoException).code!)) throw error
    }
  }
  return undefined
}

/** Locks that cannot be read count as held. */
export function mayBeLocked(system: System): boolean {
  try {
    return findLockHolder(system) !== undefined
  } catch {
    return true
  }
}

/** Another program is installing packages. Neither the host nor the version is at fault. */
export class PackagesLocked extends Correctable {}

/** @throws PackagesLocked if the lock is still held after a short wait */
export async function awaitPackageLock(system: System, paths = LOCKS): Promise<void> {
  for (const bound = performance.now() + system.lockWaitMs; ; await delay(RETRY_MS)) {
    const holder = findLockHolder(system, paths)
    if (holder === undefined) return
    if (performance.now() >= bound)
      throw new PackagesLocked(`${holder} holds the lock of dpkg`, 'wait until that program has finished')
  }
}
