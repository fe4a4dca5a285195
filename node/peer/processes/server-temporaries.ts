/** Provides the temporary directories that a server shares with the hooks of the next version (SPEC X2). */
import { chmodSync, mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { makeDirectories } from '../../base/files/directories.ts'
import { removeTree } from '../../base/files/removed-trees.ts'
import { WORK_PREFIX } from './process-mark.ts'
import { TEMPORARY, temporarySource } from './sandbox-mounts.ts'

export interface HeldTemporary {
  directory: string
  /** Deletes the directory if no other process uses it. Call it once, after the process has exited. */
  release(): Promise<void>
}

/**
 * The hooks that run before an upgrade have a sandbox of their own, but must reach the Unix socket that the running server has
 * in /tmp or /run. Two sandboxes can share only a directory of the host, so these directories are on disk.
 *
 * A directory exists for as long as any process uses it. A server therefore starts with empty directories, unless it restarts
 * while such hooks are waiting. In that case it gets the same directories again, and the hooks find its new socket.
 */
export class ServerTemporaries {
  readonly #parent: string
  readonly #used = new Map<string, { directory: string; users: number }>()
  readonly #removals = new Set<Promise<void>>()

  /** @param parent the host's private directory */
  constructor(parent: string) {
    this.#parent = parent
  }

  acquire(object: string, version: number): HeldTemporary {
    const key = `${object}@${version}`
    const used = this.#used.getOrInsertComputed(key, () => ({ directory: this.#create(), users: 0 }))
    used.users += 1
    const release = async (): Promise<void> => {
      used.users -= 1
      if (used.users > 0) return
      this.#used.delete(key)
      const removal = removeTree(used.directory)
      this.#removals.add(removal)
      await removal.finally(() => this.#removals.delete(removal))
    }
    return { directory: used.directory, release }
  }

  /** Resolves when all released directories have been deleted. */
  async settle(): Promise<void> {
    await Promise.allSettled(this.#removals)
  }

  #create(): string {
    makeDirectories(this.#parent)
    // With this prefix, the next daemon deletes the directory after a crash.
    const directory = mkdtempSync(join(this.#parent, `${WORK_PREFIX}tmp-`))
    for (const path of TEMPORARY) {
      makeDirectories(temporarySource(directory, path))
      chmodSync(temporarySource(directory, path), path === '/run' ? 0o755 : 0o1777)
    }
    return directory
  }
}
