/** Identifies a database that a process has open, so that the peer can follow both after the file is gone (SPEC Y41). Linux only. */
import { type BigIntStats, fstatSync, readdirSync, statSync } from 'node:fs'
import { basename } from 'node:path'
import { listLockers, lockKeyOf } from '../../../../base/os/file-writers.ts'
import { bootId, nameOf, readProcessLink, statusOf, unlessUnreadable } from '../../../../base/os/processes.ts'

export interface OpenDatabase {
  pid: number
  name: string
  /** The boot and the start time, since the system reuses process IDs. */
  started: string
  database: string
  /** The device and the inode of the file. */
  file: string
  lockKey: string
}

const startOf = (pid: number): string => `${bootId()}/${statusOf(pid)?.started}`
const identify = ({ dev, ino }: BigIntStats): string => `${dev} ${ino}`

/** @param descriptor the peer's own descriptor of the database */
export function describeOpen(pid: number, database: string, descriptor: number): OpenDatabase {
  const file = identify(fstatSync(descriptor, { bigint: true }))
  return { pid, name: nameOf(pid), started: startOf(pid), database, file, lockKey: lockKeyOf(descriptor) }
}

/** The descriptors of another account are hidden, but its locks are not. A connection in WAL mode holds one until it is closed. */
export function isStillOpen({ pid, started, database, file, lockKey }: OpenDatabase): boolean {
  if (startOf(pid) !== started) return false
  const isOfDatabase = (descriptor: string): boolean => {
    // Any other file may be on a mount that hangs.
    if (!readProcessLink(pid, `fd/${descriptor}`).includes(basename(database))) return false
    const status = unlessUnreadable(() => statSync(`/proc/${pid}/fd/${descriptor}`, { bigint: true }))
    return status !== null && identify(status) === file
  }
  const descriptors = unlessUnreadable(() => readdirSync(`/proc/${pid}/fd`)) ?? []
  return descriptors.some(isOfDatabase) || listLockers().get(lockKey)?.has(pid) === true
}
