import { closeSync, existsSync, fsyncSync, openSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ObjectContext } from '../../../../../src/index.ts'

const textOf = (number: number): string => `note ${number}\n`.repeat(100)

/** Keeps numbers in the store. It also writes files, and records each file in the store. */
export default class Notes {
  static methods = { insert: 'mutator', file: 'mutator', numbers: 'observer', lostFiles: 'observer' } as const
  readonly context: ObjectContext
  #files: number[] = []
  constructor(context: ObjectContext) {
    this.context = context
  }
  insert(number: number): void {
    this.context.state.put(`note/${number}`, { number })
  }
  /** Writes one file now, and another file when the object stops, which is after the last round of a copy. */
  file(now: number, atStop: number): void {
    this.#write(now)
    this.#files.push(atStop)
  }
  stop(): void {
    for (const number of this.#files) this.#write(number)
  }
  #write(number: number): void {
    writeFileSync(join(this.context.directory, `${number}`), textOf(number), { flush: true })
    const directory = openSync(this.context.directory, 'r')
    fsyncSync(directory)
    closeSync(directory)
    this.context.state.put(`file/${number}`, number)
  }
  numbers(): number[] {
    return [...this.context.state.entries({ prefix: 'note/' })].map(([, note]) => (note as { number: number }).number)
  }
  lostFiles(): number[] {
    const known = [...this.context.state.entries({ prefix: 'file/' })].map(([, number]) => number as number)
    return known.filter((number) => {
      const path = join(this.context.directory, `${number}`)
      return !existsSync(path) || readFileSync(path, 'utf8') !== textOf(number)
    })
  }
}
