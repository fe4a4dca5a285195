/** Directories for code that keeps files, in a temporary one that goes with the test. */
import { cpSync, existsSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { NodeFiles } from '../../src/spec/memory-stage.ts'
import { makeDirectories } from '../files/directories.ts'
import { makeTemporaryDirectory, type TemporaryDirectory } from '../files/temporary-directories.ts'

export class TestFiles {
  #root: TemporaryDirectory | undefined

  /** @param object its own part of them */
  of(object: string): NodeFiles {
    const at = (upgrades: number, space: string): string => join(this.#directory, object, String(upgrades), space)
    return {
      directory: (upgrades, space) => {
        const path = at(upgrades, space)
        makeDirectories(path)
        return path
      },
      carry: (upgrades, space) => {
        const from = at(upgrades - 1, space)
        if (existsSync(from)) cpSync(from, at(upgrades, space), { recursive: true })
      }
    }
  }

  get #directory(): string {
    this.#root ??= makeTemporaryDirectory(join(tmpdir(), 'upstart-test-'))
    return this.#root.path
  }

  remove(): void {
    this.#root?.remove()
    this.#root = undefined
  }
}
