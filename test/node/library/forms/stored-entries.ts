/** Stateful classes for the tests of forms. */
import type { ObjectContext, Value } from '../../../../src/versions/author-api.ts'

/** A key that sorts after all other keys and is left out of listings. */
export const MARK_KEY = '~mark'

export class StoredEntries {
  static methods: Record<string, 'observer' | 'mutator'> = {
    get: 'observer',
    all: 'observer',
    put: 'mutator',
    remove: 'mutator',
    replace: 'mutator'
  }
  readonly context: ObjectContext
  constructor(context: ObjectContext) {
    this.context = context
  }
  get(key: string): Value {
    return this.context.state.get(key) ?? null
  }
  all(options?: any): [string, Value][] {
    return [...this.context.state.entries(options)].filter(([key]) => key !== MARK_KEY)
  }
  put(key: string, value: Value): void {
    this.context.state.put(key, value)
  }
  remove(key: string): void {
    this.context.state.delete(key)
  }
  changeAll(change: (value: any) => Value): void {
    for (const [key, value] of this.all()) this.context.state.put(key, change(value))
  }
  /**
   * Reads and writes several entries, yielding in between so that other calls could interleave. If `throws` is set, it throws
   * after writing.
   */
  async replace(key: string, value: Value, throws = false): Promise<Value> {
    const found = this.get(key)
    this.remove(key)
    await null
    this.put(key, value)
    if (throws) throw new Error('told to')
    return found
  }
}

/** A class that also stores one string, which the previous version cannot represent. */
export class MarkedEntries extends StoredEntries {
  static override methods: typeof StoredEntries.methods = {
    ...StoredEntries.methods,
    mark: 'mutator',
    marked: 'observer'
  }
  mark(text: string): void {
    this.put(MARK_KEY, text)
  }
  marked(): Value {
    return this.get(MARK_KEY)
  }
}
