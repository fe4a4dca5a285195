/** Lists entries in the order that their keys have after a form has renamed some prefixes (SPEC V15). */
import type { KeyValueStore, Value } from '../../../src/versions/author-api.ts'
import { type Conversion, misplaced } from './form.ts'
import { LAST } from './side-rows.ts'

type Rule = Conversion['rules'][number]
type Query = NonNullable<Parameters<KeyValueStore['entries']>[0]>
type Entries = Iterable<[key: string, value: Value]>
/** The key in the target, the key in the source, and the value in the source. */
export type RenamedEntry = [key: string, source: string, value: Value]

/** Compares keys by their UTF-8 bytes, as the host's store does. */
const isBefore = (a: string, b: string): boolean => Buffer.compare(Buffer.from(a), Buffer.from(b)) < 0

/** Yields the source's entries together with their target keys, sorted by target key. */
export function* renamedEntries(
  source: Pick<KeyValueStore, 'entries'>,
  { rules }: Conversion,
  { prefix = '', after = '' }: Query
): Iterable<RenamedEntry> {
  const whole = rules.find(({ target }) => prefix.startsWith(target))
  if (whole !== undefined) return yield* entriesOfRule(source, whole, prefix, after)
  const within = rules
    .filter(({ target }) => target.startsWith(prefix))
    .sort((a, b) => (isBefore(a.target, b.target) ? -1 : 1))
  if (within.length === 0 && rules.some((rule) => prefix.startsWith(rule.source))) return
  let from = after
  for (const rule of within) {
    const { target } = rule
    if (isBefore(from, target)) yield* unmatchedEntries(source, rules, { prefix, after: from }, target)
    if (isBefore(from, target) || from.startsWith(target)) {
      checkNoCollision(source, rules, rule)
      yield* entriesOfRule(source, rule, target, after)
      from = target + LAST
    }
  }
  yield* unmatchedEntries(source, rules, { prefix, after: from })
}

function* entriesOfRule(
  store: Pick<KeyValueStore, 'entries'>,
  { source, target }: Rule,
  prefix: string,
  after: string
): Iterable<RenamedEntry> {
  if (!after.startsWith(target) && isBefore(target, after)) return
  const query: Query = { prefix: source + prefix.slice(target.length) }
  if (after.startsWith(target)) query.after = source + after.slice(target.length)
  for (const [key, value] of store.entries(query)) yield [target + key.slice(source.length), key, value]
}

/** Yields the entries that match no rule, stopping before the key `until`. */
function* unmatchedEntries(
  store: Pick<KeyValueStore, 'entries'>,
  rules: readonly Rule[],
  query: Query,
  until?: string
): Iterable<RenamedEntry> {
  for (let after = query.after, behind: string | undefined; ; after = behind) {
    let next: string | undefined
    for (const [key, value] of entriesAfter(store, query, after)) {
      if (until !== undefined && !isBefore(key, until)) return
      const named = rules.find(({ source, target }) => key.startsWith(source) || key.startsWith(target))
      if (named === undefined) {
        yield [key, key, value]
        continue
      }
      // Skip the whole prefix, since it may have many entries. The check below avoids an endless loop with the in-memory stores
      // of earlier releases, which sort the highest code points differently.
      next = (key.startsWith(named.source) ? named.source : named.target) + LAST
      if (next !== behind) break
      next = undefined
    }
    if (next === undefined) return
    behind = next
  }
}

const entriesAfter = (store: Pick<KeyValueStore, 'entries'>, { prefix }: Query, after: string | undefined): Entries =>
  store.entries({
    ...(prefix === undefined ? {} : { prefix }),
    ...(after === undefined || after === '' ? {} : { after })
  })

/** @throws Error if the source has an entry that matches no rule but has the rule's target prefix */
function checkNoCollision(store: Pick<KeyValueStore, 'entries'>, rules: readonly Rule[], rule: Rule): void {
  const { source, target } = rule
  if (source === target || rules.some((other) => target.startsWith(other.source))) return
  for (const [key] of store.entries({ prefix: target }))
    if (!rules.some((other) => key.startsWith(other.source))) throw misplaced(key, rule)
}
