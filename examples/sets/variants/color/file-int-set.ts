/** An IntSet that stores its elements in files, so no transaction covers both the elements and an adapter's table. */
import { existsSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ObjectContext } from 'upstart-peer'

export default class FileIntSet {
  static methods = { insert: 'mutator', delete: 'mutator', contains: 'observer' } as const
  readonly context: ObjectContext
  constructor(context: ObjectContext) {
    this.context = context
  }
  insert(x: number) {
    writeFileSync(this.#path(x), '')
  }
  delete(x: number) {
    rmSync(this.#path(x), { force: true })
  }
  contains(x: number) {
    return existsSync(this.#path(x))
  }
  #path(x: number): string {
    return join(this.context.directory, String(x))
  }
}
