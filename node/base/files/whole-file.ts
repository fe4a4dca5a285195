/** Atomic writes. After a crash at any instant, a file has either its old contents or all of its new contents. */
import {
  closeSync,
  fchmodSync,
  fchownSync,
  fsync,
  fsyncSync,
  linkSync,
  openSync,
  realpathSync,
  renameSync,
  statSync,
  writeFileSync
} from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { dirname } from 'node:path'
import { promisify } from 'node:util'
import { unlessCode } from '../../../src/error-codes.ts'
import { unwritable } from '../os/system-errors.ts'
import { syncNow } from './file-sync.ts'
import { NEW_FILE } from './held-directory.ts'
import type { Owner } from './owner-rights.ts'
import { removeFile } from './removed-trees.ts'

export interface DraftInit {
  /** The permissions of the file, regardless of the umask. @default 0o644, subject to the umask */
  mode?: number | undefined
  /** The owner to give the file if this process runs as root. @default root */
  owner?: Owner | undefined
  /** Whether the file has to survive a power failure. If false, a power failure may leave the file empty. @default true */
  isDurable?: boolean
  /**
   * Whether to keep an existing file instead of replacing it. If several processes write concurrently, the first one wins.
   * @default false
   */
  keepsExisting?: boolean
  /** The suffix of the temporary name. @default PARTIAL */
  suffix?: string
}

/** The suffix of a file or directory that is not complete yet. */
export const PARTIAL = '.partial'

/**
 * A file that is written under a temporary name and renamed when it is complete. Most callers use `writeAtomically` instead.
 *
 * The draft is always created as a new file, so it never writes through a symlink that another user has planted. An unpublished
 * draft is deleted on disposal, so that it does not use up the last free space on a full disk.
 */
export class Draft implements Disposable {
  readonly path: string
  readonly #target: string
  readonly #init: DraftInit
  /** The file descriptor, or -1 after closing, so that a late write fails instead of going to another file. */
  #descriptor: number
  #isRenamed = false

  constructor(target: string, init: DraftInit = {}) {
    this.#target = target
    this.#init = init
    this.path = init.keepsExisting === true ? `${target}.${process.pid}.new` : target + (init.suffix ?? PARTIAL)
    // A crash may have left a draft with the same name, because containers reuse PIDs.
    removeFile(this.path)
    this.#descriptor = openSync(this.path, NEW_FILE, init.mode ?? 0o644)
  }

  /** Appends to the draft. If the write fails, the draft is deleted immediately. */
  write(contents: string | Uint8Array): this {
    try {
      writeFileSync(this.#descriptor, contents)
      return this
    } catch (error) {
      this[Symbol.dispose]()
      throw error
    }
  }

  /** Syncs the contents without blocking the event loop, so that a later `publish` or `rename` is quick. */
  async sync(): Promise<void> {
    await promisify(fsync)(this.#descriptor)
  }

  /** Gives the draft its permissions and its real name, and makes both durable. */
  publish(): void {
    const { mode, owner, isDurable = true } = this.#init
    if (owner !== undefined && process.geteuid?.() === 0) fchownSync(this.#descriptor, owner.uid, owner.gid)
    if (mode !== undefined) fchmodSync(this.#descriptor, mode)
    if (isDurable) fsyncSync(this.#descriptor)
    this.rename()
    if (isDurable) syncNow(dirname(this.#target))
  }

  /**
   * Renames the draft without syncing. The caller must sync the contents before the rename and the directory after it. One sync
   * may cover many files.
   */
  rename(): void {
    if (this.#init.keepsExisting !== true) {
      renameSync(this.path, this.#target)
      this.#isRenamed = true
      return
    }
    // A hard link, unlike a rename, does not replace an existing file. ENOENT is expected too, because the process that won the
    // race may have deleted this draft.
    unlessCode(() => linkSync(this.path, this.#target), undefined, 'EEXIST', 'ENOENT')
  }

  [Symbol.dispose](): void {
    if (this.#descriptor === -1) return
    closeSync(this.#descriptor)
    this.#descriptor = -1
    if (!this.#isRenamed) removeFile(this.path)
  }
}

/** Writes a file atomically. It is synchronous, so that it can run with the permissions of another user. */
export function writeAtomically(path: string, contents: string | Uint8Array, init?: DraftInit): void {
  using draft = new Draft(path, init).write(contents)
  draft.publish()
}

/**
 * Writes a file that a user has specified on the command line. An existing file keeps its permissions and its owner, and a symlink keeps its
 * target. Devices and pipes, such as `/dev/stdout`, are written to directly.
 *
 * @param mode the permissions of a new file, regardless of the umask
 * @throws Refusal if the file cannot be written
 */
export async function writeWhole(path: string, bytes: Uint8Array, mode?: number): Promise<void> {
  try {
    const known = statSync(path, { throwIfNoEntry: false })
    if (known === undefined) writeAtomically(path, bytes, { mode })
    else if (known.isFile()) writeAtomically(realpathSync(path), bytes, { mode: known.mode & 0o777, owner: known })
    else await writeFile(path, bytes)
  } catch (error) {
    unwritable(path)(error)
  }
}
