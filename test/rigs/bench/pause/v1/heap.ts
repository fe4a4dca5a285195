import { randomBytes } from 'node:crypto'
import { appendFileSync, closeSync, openSync, readSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ObjectContext } from '../../../../../src/index.ts'

const MIB = 2 ** 20

/** An object that holds any requested amount of state, either in the store or in files. */
export default class Heap {
  static methods = {
    change: 'mutator',
    changes: 'observer',
    store: 'mutator',
    counts: 'observer',
    append: 'mutator',
    writeAtStop: 'mutator',
    heads: 'observer'
  } as const
  readonly context: ObjectContext
  #atStop: { names: string[]; contents: Buffer } | undefined
  constructor(context: ObjectContext) {
    this.context = context
  }
  /** Changes one entry. */
  change(at: number): void {
    const entry = this.context.state.get(`entry/${at}`) as { text: string; changes: number } | undefined
    this.context.state.put(`entry/${at}`, { text: entry?.text ?? '', changes: (entry?.changes ?? 0) + 1 })
  }
  /** Returns the total number of changes to a range of entries. */
  changes(from: number, to: number): number {
    let changes = 0
    for (let at = from; at < to; at++)
      changes += (this.context.state.get(`entry/${at}`) as { changes: number } | undefined)?.changes ?? 0
    return changes
  }
  /** Stores entries of 1 KB. */
  store(from: number, to: number): void {
    const text = randomBytes(490).toString('hex')
    for (let at = from; at < to; at++) this.context.state.put(`entry/${at}`, { text, changes: 0 })
  }
  /** Returns the number of changes to each of the given entries, or -1 for a missing entry. */
  counts(places: number[]): number[] {
    return places.map((at) => (this.context.state.get(`entry/${at}`) as { changes: number } | undefined)?.changes ?? -1)
  }
  append(name: string, mib: number): void {
    const contents = randomBytes(MIB)
    for (let done = 0; done < mib; done++) appendFileSync(join(this.context.directory, name), contents)
  }
  /** Overwrites the first MiB of each given file when the object stops, which is after the last round of any copy. */
  writeAtStop(names: string[], head: string): void {
    const contents = randomBytes(MIB)
    contents.write(head)
    this.#atStop = { names, contents }
  }
  stop(): void {
    if (this.#atStop === undefined) return
    const { names, contents } = this.#atStop
    for (const name of names) writeFileSync(join(this.context.directory, name), contents, { flag: 'r+' })
  }
  /** Returns the first `length` bytes of each file as a string. */
  heads(names: string[], length: number): string[] {
    return names.map((name) => {
      const file = openSync(join(this.context.directory, name), 'r')
      const head = Buffer.alloc(length)
      readSync(file, head)
      closeSync(file)
      return head.toString()
    })
  }
}
