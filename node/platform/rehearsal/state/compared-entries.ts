/** Compares the entries in the key-value stores of two states, by their keys. */
import { join } from 'node:path'
import { keyOf } from '../../../../src/spec/model/deep-equality.ts'
import { decodeStored } from '../../../base/encoding/value-codec.ts'
import { STATE_FILE } from '../../../base/sqlite/object-state.ts'
import { explainError, type Outcome, type Why } from '../coverage.ts'
import { changedPaths, prefixOf, shortened } from '../responses/fields.ts'
import { type Inventory, openCopy, ownEntries, REPLICATED } from './inventory.ts'
import { holdsJson } from './json-files.ts'
import { Tally } from './tally.ts'

const REWRITTEN: Why = { cause: 'scope', reason: 'a replicated class rewrites its entries, so they are only counted' }

interface EntryPair {
  key: string
  prefix: string
  was: Uint8Array
  now: Uint8Array | null
}

/** Visits each old entry that is gone or has other bytes, until `isDone`. Whatever cannot be read becomes a gap of the tally. */
export function visitChangedEntries(
  before: Inventory,
  after: Inventory,
  tally: Tally,
  visit: (pair: EntryPair) => void,
  isDone = (): boolean => false
): void {
  const prefixes = before.collections.filter(({ unit }) => unit === 'entry')
  if (prefixes.length === 0) return
  const query = `SELECT x.key, x.value AS was, y.value AS now FROM main.entry x LEFT JOIN back.entry y USING (space, key)
    WHERE ${ownEntries('x')} AND x.value IS NOT y.value`
  try {
    using database = openCopy(before.locate(join(before.directory, STATE_FILE)))
    database.prepare('ATTACH ? AS back').run(after.locate(join(after.directory, STATE_FILE)))
    for (const { key, was, now } of database.prepare(query).iterate() as Iterable<Omit<EntryPair, 'prefix'>>) {
      const prefix = prefixOf(key)
      if (now !== null && key.startsWith(REPLICATED)) tally.skip(prefix, REWRITTEN)
      else tally.attempt(prefix, () => visit({ key, prefix, was, now }))
      if (isDone()) return
    }
  } catch (error) {
    for (const { name } of prefixes) tally.skip(name, explainError(error))
  }
}

export function compareEntries(before: Inventory, after: Inventory): Outcome {
  const tally = new Tally(before, 'entry')
  visitChangedEntries(before, after, tally, ({ key, prefix, was, now }) => {
    if (now === null) return tally.add('gone', prefix, () => `the entry ${shortened(key)} is missing`)
    const values = [decodeStored(was), decodeStored(now)]
    const paths = changedPaths(values[0], values[1], true)
    const example = () => `${shortened(key)}: ${values.map((one) => shortened(keyOf(one))).join(' comes back as ')}`
    if (paths.length > 0) tally.add('overwritten', prefix, example, paths)
  })
  return tally.outcome
}

/** Whether each old entry is still there with all of its values. A migration that converts them is recognized by the first one. */
export function areEntriesKept(before: Inventory, after: Inventory): boolean {
  const tally = new Tally(before, 'entry')
  let isKept = true
  const visit = ({ was, now }: EntryPair): void => {
    isKept = now !== null && holdsJson(decodeStored(was), decodeStored(now))
  }
  visitChangedEntries(before, after, tally, visit, () => !isKept)
  return isKept && tally.outcome.gaps.every(({ cause }) => cause === 'scope')
}
