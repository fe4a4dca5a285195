/**
 * A future adapter that stores its table of colours in files, for an object that also uses files. Each write is durable
 * immediately, and a crash can occur between any two writes.
 *
 * This design is correct because an insertion writes the colour first, and a deletion removes the element first. At worst, a
 * crash leaves a colour for an absent element, and the next insertion replaces that colour.
 */
import { existsSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { StateWrite, Value } from 'upstart-peer'
import FutureColorSet from '../../v2/future-color-set.ts'

export default class FileTable extends FutureColorSet {
  static override intercepts = ['insert'] as never
  override async insertColor(x: number, color: string) {
    this.put(x, color)
    await this.context.delegate.insert(x)
  }
  override async delete(x: number) {
    await this.context.delegate.delete(x)
    this.forget(x)
  }
  override async getColor(x: number) {
    if (!(await this.contains(x))) return null
    return existsSync(this.#path(x)) ? readFileSync(this.#path(x), 'utf8') : 'blue'
  }
  override async intercept(_method: string, [x]: Value[]): Promise<StateWrite[]> {
    if (!(await this.contains(x as number))) this.forget(x as number)
    return []
  }
  protected put(x: number, color: string) {
    // Without the rename, a crash between creating and writing the file would leave an element without a colour.
    const path = this.#path(x)
    writeFileSync(`${path}.new`, color)
    renameSync(`${path}.new`, path)
  }
  protected forget(x: number) {
    rmSync(this.#path(x), { force: true })
  }
  #path(x: number): string {
    return join(this.context.directory, String(x))
  }
}
