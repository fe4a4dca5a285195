/**
 * Exports an object's key-value store as JSON Lines for other programs. One file has the entries of the class, and a
 * second file has the data that is visible only to callers of other versions.
 */

import { writeFileSync } from 'node:fs'
import type { KeyValueStore, Value } from '../../../src/versions/author-api.ts'
import { CHAIN_SPACE, QuarantineMarks, simulationSpace, spaceOf } from '../../../src/versions/state-store.ts'
import { removeFile } from '../../base/files/removed-trees.ts'
import { ObjectState } from '../../base/sqlite/object-state.ts'
import { ownEntries, SideRows } from '../../library/forms/side-rows.ts'
import { readableJson, withAllDigits } from '../../library/program/json-values.ts'
import { groupsIn, isOfGroups, StateCells } from '../../library/replicated/state-cells.ts'
import type { StoredEntry } from '../../library/replicated/values.ts'
import { type ClassCode, convertValues } from './replicated-values.ts'

/** The number of characters to buffer before writing. */
const BATCH = 1024 * 1024
/** The number of values that are held in memory and converted by one child process. */
const VALUES_AT_A_TIME = 20_000

export interface WrittenEntries {
  /** The number of lines in each file. The file for other versions is not created if it would be empty. */
  entries: number
  others: number
  /** How many lines in the second file are replicated values that the current version cannot read. */
  unreadable: number
  /** The groups that replicate some of the entries. Their other members may have newer values. */
  groups: string[]
}

interface Line {
  key: string
  value: Value
  /** For a replicated class, the group and the ballot. The value with the highest ballot across all members is the newest. */
  group?: string | null
  ballot?: string
  /** The version whose callers see this entry. */
  version?: number
  /** For a value that the current version cannot read, the form in which it is stored. `failure` gives the reason. */
  form?: string
  failure?: string
}

/**
 * Writes both files.
 * @param attempt a directory with a copy of the store
 * @param to the output paths. `entries` is undefined for a program, which has no entries of its own.
 */
export function writeEntries(
  attempt: string,
  { version, code }: { version: number; code: ClassCode },
  to: { entries: string | undefined; others: string }
): WrittenEntries {
  using state = new ObjectState(attempt, { bulk: true })
  const own = state.space(spaceOf('current', 0))
  const groups = groupsOf(own)
  const unreadable: Line[] = []
  const entries = to.entries === undefined ? 0 : writeLines(to.entries, readClassEntries(own, groups, code, unreadable))
  return {
    entries,
    others: writeLines(to.others, readOtherEntries(state, own, version, unreadable), false),
    unreadable: unreadable.length,
    groups: groups.filter((one) => one !== null)
  }
}

/** Returns the groups for which a replicated class has stored values. Null stands for a peer that is in no group. */
export const groupsOf = (own: KeyValueStore): (string | null)[] => [
  ...groupsIn(own),
  ...(new StateCells(own, null).stage === 'empty' ? [] : [null])
]

/** Yields the entries of the class. @param unreadable collects the values that cannot be converted to the current form */
function* readClassEntries(
  own: KeyValueStore,
  groups: readonly (string | null)[],
  code: ClassCode,
  unreadable: Line[]
): Iterable<Line> {
  for (const [key, value] of ownEntries(own)) if (groups.length === 0 || !isOfGroups(key)) yield { key, value }
  const form = groups.length === 0 ? undefined : convertValues(code, []).form
  for (const group of groups) {
    const rows = new StateCells<StoredEntry>(own, group).rows('', '')
    for (const batch of inBatches(rows)) {
      const isCurrent = ({ forms, stamp }: StoredEntry): boolean => forms[form ?? '']?.stamp === stamp
      const stale = batch.map(([, { entry }]) => entry).filter((entry) => !isCurrent(entry))
      const converted = (stale.length === 0 ? [] : convertValues(code, stale).values).values()
      for (const [key, { ballot, entry }] of batch) {
        const found = isCurrent(entry) ? { value: entry.forms[form!]!.value } : converted.next().value!
        if ('value' in found) {
          if (found.value !== undefined) yield { key, value: found.value, group, ballot }
          continue
        }
        const written = Object.entries(entry.forms).filter(([, { stamp }]) => stamp === entry.stamp)
        for (const [stored, { value }] of written)
          unreadable.push({ key, value, group, ballot, form: stored, ...found })
      }
    }
  }
}

function* inBatches<Item>(items: Iterable<Item>): Iterable<Item[]> {
  let batch: Item[] = []
  for (const item of items) {
    if (batch.push(item) < VALUES_AT_A_TIME) continue
    yield batch
    batch = []
  }
  yield batch
}

/** Yields the unreadable values, the state of simulation objects, and the extra data that replicated values carry for other versions. */
function* readOtherEntries(
  state: ObjectState,
  own: KeyValueStore,
  version: number,
  unreadable: readonly Line[]
): Iterable<Line> {
  yield* unreadable
  for (const simulated of new QuarantineMarks(state.space(CHAIN_SPACE)).started())
    for (const [key, value] of state.space(simulationSpace(simulated)).entries())
      yield { version: simulated, key, value }
  const rows = new SideRows(own, version)
  for (const space of rows.spaces())
    if (/^\d+\/[^<]*$/.test(space))
      for (const [key, value] of rows.entries(space)) yield { version: Number.parseInt(space, 10), key, value }
}

/** Writes the lines and returns their number. @param isExpected whether to create the file even if there are no lines */
function writeLines(file: string, lines: Iterable<Line>, isExpected = true): number {
  let count = 0
  let text = ''
  const write = (): void => {
    writeFileSync(file, text, { flag: 'a', mode: 0o600 })
    text = ''
  }
  removeFile(file)
  for (const line of lines) {
    text += `${readableJson(line, withAllDigits)}\n`
    count += 1
    if (text.length >= BATCH) write()
  }
  if (text !== '' || (count === 0 && isExpected)) write()
  return count
}
