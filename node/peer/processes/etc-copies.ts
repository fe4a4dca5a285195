/**
 * Keeps copies of the files in /etc that the C library and language runtimes read, for sandboxes to mount (SPEC H9). A mount of
 * a single file keeps showing the old contents after the file has been replaced by a rename, and a mount of /etc would expose
 * keys and environment files. Sandboxes therefore mount a directory of copies, and the daemon keeps the copies up to date.
 */

import { existsSync, readFileSync, statSync } from 'node:fs'
import { hostname, userInfo } from 'node:os'
import { join } from 'node:path'
import { isSystemError, unlessCode } from '../../../src/error-codes.ts'
import { makeDirectories } from '../../base/files/directories.ts'
import { removeFile } from '../../base/files/removed-trees.ts'
import { writeAtomically } from '../../base/files/whole-file.ts'
import { repeat } from '../../base/os/repeating.ts'
import { listHostNames, withHostNames } from './host-names.ts'

/** The names of the copied files, by the subdirectory that holds them. None of these files contains secrets. */
export const ETC_FILES = {
  /** The files that every sandbox gets. */
  system: [
    ...['passwd', 'group', 'nsswitch.conf', 'services', 'protocols', 'rpc', 'netconfig', 'shells', 'locale.alias'],
    ...['hostname', 'hostid', 'timezone', 'os-release', 'mime.types']
  ],
  /** The files for a sandbox with network access. */
  network: ['hosts', 'resolv.conf', 'host.conf', 'gai.conf', 'networks'],
  /** The files for a sandbox without network access. They are generated, not copied. */
  offline: ['hosts']
} as const satisfies Record<string, readonly string[]>

export type EtcGroup = keyof typeof ETC_FILES

const POLL_MS = 2_000
/** A poll skips a file that has changed within this time, because its writer may have truncated it and not yet filled it. */
const SETTLE_MS = 200
const UNREADABLE = ['ENOENT', 'ENOTDIR', 'EISDIR', 'ELOOP', 'EACCES', 'EPERM']

/** The copies of one host. Each copy is replaced atomically, and only if its contents have changed. */
export class EtcCopies {
  readonly directory: string
  readonly #source: string
  /** The identity and change time that the source of each copy had when it was last copied. */
  readonly #copied = new Map<string, string>()
  /** The host names of sandboxes that the hosts files do not have yet. */
  readonly #newNames = new Set<string>()
  #endPolls: (() => void) | undefined

  constructor(directory: string, source = '/etc') {
    this.directory = directory
    this.#source = source
  }

  /** Updates the copies now, and keeps them up to date until `close`. @throws the system error if a copy cannot be written */
  update(): void {
    if (!existsSync(this.directory)) this.#copied.clear()
    this.#copyChanged(0)
    this.#endPolls ??= repeat(POLL_MS, () => this.#poll())
  }

  /** Makes the host name of a sandbox resolve. Call `update` first. */
  addHostName(name: string): void {
    this.#newNames.add(name)
    this.#poll()
  }

  close(): void {
    this.#endPolls?.()
  }

  #poll(): void {
    try {
      this.#copyChanged(SETTLE_MS)
      if (this.#newNames.size === 0) return
      for (const group of ['network', 'offline']) this.#copy(group, 'hosts', this.#newNames)
      this.#newNames.clear()
    } catch (error) {
      // On a full disk or at the open file limit, the old copy stays in place, and the next poll tries again.
      if (!isSystemError(error)) throw error
    }
  }

  #copyChanged(settleMs: number): void {
    for (const [group, names] of Object.entries(ETC_FILES))
      for (const name of names) {
        const source = join(this.#source, name)
        const copy = join(this.directory, group, name)
        const status = unlessCode(() => statSync(source, { throwIfNoEntry: false }), undefined, ...UNREADABLE)
        const stamp = `${status?.dev}:${status?.ino}:${status?.size}:${status?.ctimeMs}`
        if (this.#copied.get(copy) === stamp || Math.abs(Date.now() - (status?.ctimeMs ?? 0)) < settleMs) continue
        this.#copy(group, name)
        this.#copied.set(copy, stamp)
      }
  }

  #copy(group: string, name: string, newNames: Iterable<string> = []): void {
    const copy = join(this.directory, group, name)
    const contents = complete(name, group === 'offline' ? undefined : read(join(this.#source, name)))
    makeDirectories(join(this.directory, group))
    if (name !== 'hosts') return replace(copy, contents)
    // The names of an earlier daemon stay, so that a restart on a full disk has nothing to write.
    const names = new Set([...listHostNames(read(copy)?.toString('latin1') ?? ''), ...newNames])
    replace(copy, Buffer.from(withHostNames(contents!.toString('latin1'), [...names]), 'latin1'))
  }
}

const read = (path: string): Buffer | undefined => unlessCode(() => readFileSync(path), undefined, ...UNREADABLE)

function replace(copy: string, contents: Buffer | undefined): void {
  if (contents === undefined) removeFile(copy)
  // The copy need not be durable, because the next daemon compares it with its source again.
  else if (read(copy)?.equals(contents) !== true) writeAtomically(copy, contents, { isDurable: false })
}

/** Adds the entries that the host gets from name services that are not reachable in a sandbox. */
function complete(name: string, contents: Buffer | undefined): Buffer | undefined {
  if (name === 'hosts') return contents ?? Buffer.from(`127.0.0.1 localhost\n127.0.0.1 ${hostname()}\n`)
  return name === 'passwd' ? withOwnUser(contents ?? Buffer.alloc(0)) : contents
}

/** The peer's account may come from LDAP or from systemd's DynamicUser. PostgreSQL does not start if it cannot look up its user. */
function withOwnUser(passwd: Buffer): Buffer {
  const lines = passwd.toString('latin1').split('\n')
  if (lines.some((line) => line.split(':')[2] === String(process.getuid?.()))) return passwd
  const user = unlessCode(() => userInfo(), undefined, 'ERR_SYSTEM_ERROR')
  if (user === undefined) return passwd
  const { username, uid, gid, homedir, shell } = user
  return Buffer.concat([Buffer.from(`${username}:x:${uid}:${gid}::${homedir}:${shell ?? ''}\n`), passwd])
}
