/** Directories for code that keeps files, in a temporary one that goes with the test. */
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { NodeFiles } from '../../src/spec/memory-stage.ts'
import { makeTemporaryDirectory, type TemporaryDirectory } from '../files/temporary-directories.ts'
import { upgradeDirectories } from '../files/upgrade-directories.ts'

export class TestFiles {
  #root: TemporaryDirectory | undefined

  /** @param object its own part of them */
  of(object: string): NodeFiles {
    return upgradeDirectories(() => join(this.#directory, object))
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
