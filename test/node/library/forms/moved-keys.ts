/** Hand-written adapters and migrations that rename keys without a form. This file is included in packed versions. */
import type { Row } from './form-changes.ts'
import { MARK_KEY, MarkedEntries, StoredEntries } from './stored-entries.ts'

interface Kind {
  was: string
  name: string
  from?(value: Row, last?: Row): Row
  to?(value: Row): Row
}

const reversed = (kinds: readonly Kind[]): Kind[] => kinds.map(({ was, name }) => ({ was: name, name: was }))

/** Returns the key in the newer version, and its kind. Keys of no known kind are returned unchanged. */
function moved(kinds: readonly Kind[], key: string): [string, Kind | undefined] {
  const kind = kinds.find(({ was }) => key.startsWith(was))
  return [kind === undefined ? key : kind.name + key.slice(kind.was.length), kind]
}

export const pastAdapter = (kinds: readonly Kind[]) =>
  class {
    static methods = StoredEntries.methods
    readonly context: any
    constructor(context: any) {
      this.context = context
    }
    async get(key: string) {
      const [place, kind] = moved(kinds, key)
      const value = await this.context.delegate.get(place)
      return value && (kind?.to?.(value) ?? value)
    }
    async all({ prefix = '', after = '', limit = Number.POSITIVE_INFINITY } = {}) {
      const keys: string[] = (await this.context.delegate.all()).map(
        ([key]: [string]) => moved(reversed(kinds), key)[0]
      )
      const found = []
      for (const key of keys.sort()) if (key.startsWith(prefix) && key > after) found.push([key, await this.get(key)])
      return found.slice(0, limit)
    }
    async put(key: string, value: Row) {
      const [place, kind] = moved(kinds, key)
      const last = (await this.context.delegate.get(place)) ?? undefined
      await this.context.delegate.put(place, kind?.from?.(value, last) ?? value)
    }
    remove(key: string) {
      return this.context.delegate.remove(moved(kinds, key)[0])
    }
    async replace(key: string, value: Row, throws: boolean) {
      const [place, kind] = moved(kinds, key)
      const found = await this.get(key)
      await this.context.delegate.replace(place, kind?.from?.(value) ?? value, throws)
      return found
    }
  }

export const futureAdapter = (kinds: readonly Kind[]) =>
  class extends pastAdapter(reversed(kinds)) {
    static override methods = MarkedEntries.methods
    mark(text: string) {
      // Use an alias, so that the source text does not reveal that the adapter stores anything.
      const store = this.context.state
      store['put'](MARK_KEY, text)
    }
    marked() {
      return this.context.state.get(MARK_KEY) ?? null
    }
  }

export const migration =
  (kinds: readonly Kind[]) =>
  ({ old, future, new: next }: any) => {
    for (const [key, value] of old.state.entries()) next.state.put(moved(kinds, key)[0], value)
    for (const [key, value] of future?.state.entries() ?? []) next.state.put(key, value)
  }

export const rollback =
  (kinds: readonly Kind[]) =>
  ({ old, past, new: next }: any) => {
    for (const [key, value] of old.state.entries())
      (key === MARK_KEY ? past : next).state.put(moved(reversed(kinds), key)[0], value)
  }
