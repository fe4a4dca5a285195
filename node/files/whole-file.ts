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
import { hasCode } from '../../src/error-codes.ts'
import { unwritable } from '../os/system-errors.ts'
import { syncNow } from './file-sync.ts'
import { NEW_FILE } from './held-directory.ts'
import type { Owner } from './owner-rights.ts'
import { removeFile } from './removed-trees.ts'

export interface DraftInit {
  /** The permissions of the file, regardless of the umask. @default what the umask leaves of 644 */
  mode?: number | undefined
  /** The owner of the file, if root writes it. @default root */
  owner?: Owner | undefined
  /** Whether the file has to survive a power failure. If not, such a failure may leave it empty. @default true */
  isDurable?: boolean
  /** Whether an existing file is kept. Several processes may then write at the same time, and the first one wins. @default false */
  keepsExisting?: boolean
  /** The suffix of the temporary name. @default PARTIAL */
  suffix?: string
}

/** The suffix of a file or directory that is not complete yet. */
export const PARTIAL = '.partial'

/**
 * A file that is written under a temporary name, and gets its real name when it is complete. Most callers use `writeAtomically` instead.
 *
 * The draft is always a new file, so nothing is written through a symlink that another user has put at its name. A draft that was not
 * published is removed when it is disposed, because it could take the last free space of a full disk.
 */
export class Draft implements Disposable {
  readonly path: string
  readonly #target: string
  readonly #init: DraftInit
  /** This is -1 once the draft is closed, so that a late write fails instead of reaching another file. */
  #descriptor: number
  #isRenamed = false

  constructor(target: string, init: DraftInit = {}) {
    this.#target = target
    this.#init = init
    this.path = init.keepsExisting === true ? `${target}.${process.pid}.new` : target + (init.suffix ?? PARTIAL)
    // A crash may have left a draft, and containers reuse process ids.
    removeFile(this.path)
    this.#descriptor = openSync(this.path, NEW_FILE, init.mode ?? 0o644)
  }

  /** Appends to the draft. A draft that cannot be written is disposed at once. */
  write(contents: string | Uint8Array): this {
    try {
      writeFileSync(this.#descriptor, contents)
      return this
    } catch (error) {
      this[Symbol.dispose]()
      throw error
    }
  }

  /** Syncs the contents without blocking the event loop, after which `publish` or `rename` has little to wait for. */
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

  /** Only gives the draft its real name. The caller syncs the contents before and the directory afterwards, perhaps once for many files. */
  rename(): void {
    if (this.#init.keepsExisting !== true) {
      renameSync(this.path, this.#target)
      this.#isRenamed = true
      return
    }
    try {
      // A hard link, unlike a rename, does not replace an existing file.
      linkSync(this.path, this.#target)
    } catch (error) {
      // The process that came first may also have removed this draft.
      if (!hasCode(error, 'EEXIST', 'ENOENT')) throw error
    }
  }

  [Symbol.dispose](): void {
    if (this.#descriptor === -1) return
    closeSync(this.#descriptor)
    this.#descriptor = -1
    if (!this.#isRenamed) removeFile(this.path)
  }
}

/** Writes a whole file. It is synchronous, so that it can run with the permissions of another user. */
export function writeAtomically(path: string, contents: string | Uint8Array, init?: DraftInit): void {
  using draft = new Draft(path, init).write(contents)
  draft.publish()
}

/**
 * Writes a file that a user has named on the command line. An existing file keeps its permissions and its owner, and a symlink keeps its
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
