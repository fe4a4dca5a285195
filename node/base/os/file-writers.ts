/**
 * Asks the kernel who may write to a file. Unlike the descriptors in /proc/PID, which only root can read for all users, these two
 * sources also cover the processes of other users. Linux only.
 */
import { fstatSync, readFileSync } from 'node:fs'
import { constants } from 'node:os'
import { hasCode, unlessCode } from '../../../src/error-codes.ts'
import { loadCLibrary } from './c-library.ts'
import { readProcessFile } from './processes.ts'

const FCNTL = 'int fcntl(int, int, ...)'
const F_SETSIG = 10
const F_SETLEASE = 1024
const F_RDLCK = 0
const F_UNLCK = 2

/**
 * Returns whether any process has the file open for writing, which is when the kernel refuses a read lease. Returns undefined if
 * the file belongs to another user, or if its file system has no leases.
 * @param descriptor is open for reading only
 */
export function hasWriter(descriptor: number): boolean | undefined {
  const call = loadCLibrary()
  if (call === undefined) return undefined
  try {
    // A process that opens the file during the lease makes the kernel send a signal. The default, SIGIO, would kill this process.
    call(FCNTL, descriptor, F_SETSIG, 'int', constants.signals.SIGURG)
    call(FCNTL, descriptor, F_SETLEASE, 'int', F_RDLCK)
  } catch (error) {
    if (hasCode(error, 'EAGAIN')) return isLocal(descriptor) ? true : undefined
    if (hasCode(error, 'EACCES', 'EINVAL', 'ENOLCK', 'ENOSYS')) return undefined
    throw error
  }
  call(FCNTL, descriptor, F_SETLEASE, 'int', F_UNLCK)
  return false
}

/** Returns the fields of /proc/self/mountinfo for the mount through which a file was opened. */
function findMount(descriptor: number): string[] {
  const [, id] = /^mnt_id:\s+(\d+)/m.exec(readProcessFile('self', `fdinfo/${descriptor}`)) ?? []
  const mounts = readProcessFile('self', 'mountinfo').split('\n')
  return mounts.find((line) => line.startsWith(`${id} `))?.split(' ') ?? []
}

/** These file systems also refuse a lease if their server has not delegated the file. */
const REMOTE: ReadonlySet<unknown> = new Set(['nfs', 'nfs4', 'cifs', 'smb3'])

function isLocal(descriptor: number): boolean {
  const mount = findMount(descriptor)
  return !REMOTE.has(mount[mount.indexOf('-') + 1])
}

/** Returns the name of a file in /proc/locks. The device comes from the mount, because `stat` reports another one on Btrfs. */
export function lockKeyOf(descriptor: number): string {
  const [, , device = ''] = findMount(descriptor)
  const numbers = device.split(':').map((number) => Number(number).toString(16).padStart(2, '0'))
  return [...numbers, fstatSync(descriptor, { bigint: true }).ino].join(':')
}

/** Returns the processes that have a POSIX lock, by the `lockKeyOf` of the file. */
export function listLockers(): Map<string, Set<number>> {
  const lockers = new Map<string, Set<number>>()
  const table = unlessCode(() => readFileSync('/proc/locks', 'latin1'), '', 'ENOENT')
  for (const [, pid, key] of table.matchAll(/ POSIX +\w+ +\w+ +([1-9]\d*) (\S+) /g))
    lockers.set(key!, (lockers.get(key!) ?? new Set<number>()).add(Number(pid)))
  return lockers
}
