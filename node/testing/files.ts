/**
 * Provides directories for code under test that keeps files. They are all inside one temporary directory, which is created on
 * first use and removed after the test.
 */
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { NodeFiles } from '../../src/spec/memory-stage.ts'
import { makeTemporaryDirectory, type TemporaryDirectory } from '../files/temporary-directories.ts'
import { upgradeDirectories } from '../files/upgrade-directories.ts'

export class TestFiles {
  #root: TemporaryDirectory | undefined

  /** Returns the directories for one object. @param object the name of the object's subdirectory */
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
