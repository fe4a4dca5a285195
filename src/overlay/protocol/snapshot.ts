/** What a snapshot holds of objects, and which of them a peer hosts (SPEC O1, T6). */
import { SmallMap } from '../../small-map.ts'
import type { Head, UpgradeLog } from '../../upgrade/log.ts'
import { emptyObject, type ObjectState } from './lifecycle.ts'

/** Where what is signed is kept: by its hash, and entries and roots in their order. */
export const entryKey = ({ version, hash }: Head): string => `entry/${padded(version)}/${hash}`
export const rootKey = ({ version, hash }: Head): string => `root/${padded(version)}/${hash}`
export const statementKey = (hash: string): string => `statement/${hash}`
/** Whether other peers can replace the value of a key: what is signed. Roots come first, since they verify the others. */
export const SIGNED_KEYS = ['root/', 'entry/', 'statement/']
export const isReplaceable = (key: string): boolean => SIGNED_KEYS.some((kind) => key.startsWith(kind))
export const TRAFFIC_KEYS = 'traffic/'
/** Whether no effect depends on the value of a key being durable, so that a peer with a full disk may skip the write. */
export const isExpendable = (key: string): boolean => key.startsWith(TRAFFIC_KEYS)
const padded = (version: number): string => String(version).padStart(7, '0')

/** What earlier steps persisted. A map that knows its keys by their beginnings saves a peer the way through all of them. */
export interface Snapshot extends ReadonlyMap<string, unknown> {
  /** The entries whose keys begin so; one list for all that begin with the same. */
  under?(prefix: string): Entries
}
type Entries = readonly (readonly [key: string, value: unknown])[]

/** The entries whose keys begin so, in any order. */
export const entriesUnder = (snapshot: Snapshot, prefix: string): Entries =>
  snapshot.under?.(prefix) ?? [...snapshot].filter(([key]) => key.startsWith(prefix))

/** By object. What a store of an earlier commit lacks has its default. */
export function keptObjects(snapshot: Snapshot): SmallMap<string, ObjectState> {
  const states = new SmallMap<string, ObjectState>()
  for (const [, value] of entriesUnder(snapshot, 'object/')) {
    const state = value as ObjectState
    states.set(state.object, { ...emptyObject(state.object), ...state })
  }
  return states
}

/** Values of the snapshot whose keys begin so, in the order of the keys. */
export const keptBytes = (snapshot: Snapshot, prefix: string): Uint8Array[] =>
  [...entriesUnder(snapshot, prefix)].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, value]) => value as Uint8Array)

/** The highest version of an upgrade in the snapshot; 0 if it has none. */
export const newestKeptEntry = (snapshot: Snapshot): number =>
  entriesUnder(snapshot, 'entry/').reduce((newest, [key]) => Math.max(newest, Number(key.split('/', 2)[1])), 0)

/** Objects that a peer of these classes hosts, those with state and those that the log brings. */
export function* hostedStates(
  states: ReadonlyMap<string, ObjectState>,
  log: UpgradeLog,
  classes: readonly string[] | null
): IterableIterator<ObjectState> {
  for (const object of new Set([...states.keys(), ...log.schema.lineages.keys()])) {
    const state = states.get(object) ?? emptyObject(object)
    // A class may have come with a branch that the fleet disputes since: what runs it stays in service (T6).
    const schema = state.current === null ? log.schema : log.schemaOf(state.current.entry)
    if (schema.versions(object).some((one) => classes?.includes(one.className) ?? true)) yield state
  }
}
