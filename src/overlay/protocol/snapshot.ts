/** The keys of a peer's durable snapshot, and functions that read signed data and object states from it (SPEC O1, T6). */
import { SmallMap } from '../../small-map.ts'
import type { Head, UpgradeLog } from '../../upgrade/log.ts'
import { emptyObject, type ObjectState } from './lifecycle.ts'

/** Signed data is stored under its hash. The keys of entries and roots also sort by version. */
export const entryKey = ({ version, hash }: Head): string => `entry/${padded(version)}/${hash}`
export const rootKey = ({ version, hash }: Head): string => `root/${padded(version)}/${hash}`
export const statementKey = (hash: string): string => `statement/${hash}`
/** The prefixes of signed data, which can be fetched again from other peers. Roots come first, because they verify the rest. */
export const SIGNED_KEYS = ['root/', 'entry/', 'statement/']
/** The reports of other hosts against releases, all other reports, and the times at which reports were found damaged (SPEC S58). */
export const HALT_KEYS = 'halt/'
export const FAULT_KEYS = 'fault/'
export const LOST_REPORT_KEYS = 'lost-report/'
export const REPORT_KEYS = [HALT_KEYS, FAULT_KEYS, LOST_REPORT_KEYS]
/** The known hosts (O31) and the served, cleared and steady releases (L46, L52). Gossip brings them back. */
export const HOST_KEYS = 'known-hosts/'
export const RELEASE_FACTS = 'release-facts'
export const STEADY_RELEASES = 'steady-releases'
const isUnder = (prefixes: readonly string[], key: string): boolean => prefixes.some((one) => key.startsWith(one))
const isHearsay = (key: string): boolean => isUnder([...REPORT_KEYS, HOST_KEYS, RELEASE_FACTS, STEADY_RELEASES], key)
export const isReplaceable = (key: string): boolean => isUnder(SIGNED_KEYS, key) || isHearsay(key)

/**
 * Returns the write that discards the damaged values which a running peer learns again. A report leaves a note of its loss.
 * @param time the Unix time in milliseconds
 */
export function discardDamaged(
  damaged: readonly string[],
  time: number
): { put: [string, number][]; delete: string[] } {
  const notes = damaged.filter((key) => isUnder(REPORT_KEYS, key)).map((key) => key.replace(/^.*?\//, LOST_REPORT_KEYS))
  return {
    put: notes.map((key) => [key, time]),
    delete: damaged.filter((key) => isHearsay(key) && !notes.includes(key))
  }
}

export const TRAFFIC_KEYS = 'traffic/'
/** The faults that this peer has found in the code of versions, and the calls with which it compares that code (SPEC S68). */
export const CODE_FAULTS = 'code-faults'
export const CALL_BASELINES = 'call-baselines'
/** Whether a peer with a full disk may skip writing a key. That is the case if no effect depends on the key's value being durable. */
export const isExpendable = (key: string): boolean => isUnder([TRAFFIC_KEYS, HOST_KEYS, CALL_BASELINES], key)
const padded = (version: number): string => String(version).padStart(7, '0')

/** The key-value pairs that earlier steps persisted. An implementation can provide `under` to avoid a scan of all keys. */
export interface Snapshot extends ReadonlyMap<string, unknown> {
  /** Returns the entries whose keys start with the prefix. Snapshots with the same entries may share the list. */
  under?(prefix: string): Entries
}
type Entries = readonly (readonly [key: string, value: unknown])[]

/** Returns the entries whose keys start with the prefix, in no particular order. */
export const entriesUnder = (snapshot: Snapshot, prefix: string): Entries =>
  snapshot.under?.(prefix) ?? [...snapshot].filter(([key]) => key.startsWith(prefix))

/** Returns the stored state of each object. */
export function keptObjects(snapshot: Snapshot): SmallMap<string, ObjectState> {
  const states = new SmallMap<string, ObjectState>()
  for (const [, value] of entriesUnder(snapshot, 'object/')) {
    const state = value as ObjectState
    states.set(state.object, state)
  }
  return states
}

/** Returns the values whose keys start with the prefix, sorted by key. */
export const keptBytes = (snapshot: Snapshot, prefix: string): Uint8Array[] =>
  [...entriesUnder(snapshot, prefix)].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, value]) => value as Uint8Array)

/** Returns the highest version of any entry in the snapshot, or 0 if there is none. */
export const newestStoredVersion = (snapshot: Snapshot): number =>
  entriesUnder(snapshot, 'entry/').reduce((newest, [key]) => Math.max(newest, Number(key.split('/', 2)[1])), 0)

/** Yields the state of each object that a peer with these classes hosts, including objects that are new in the upgrade log. */
export function* hostedStates(
  states: ReadonlyMap<string, ObjectState>,
  log: UpgradeLog,
  classes: readonly string[] | null
): IterableIterator<ObjectState> {
  for (const object of new Set([...states.keys(), ...log.schema.lineages.keys()])) {
    const state = states.get(object) ?? emptyObject(object)
    // The class may come from a branch of a fork that is now in dispute. An object that already runs the class keeps serving
    // (T6).
    const schema = state.current === null ? log.schema : log.schemaOf(state.current.entry)
    if (schema.versions(object).some((one) => classes?.includes(one.className) ?? true)) yield state
  }
}

/** The key of the removed objects whose processes have ended, together with the incarnation that last confirmed this. */
export const ENDED = 'removed'

export interface EndedObjects {
  /** The objects that were removed from the whole fleet. */
  readonly ended: readonly string[]
  /** The objects that were removed from this peer only. Releases up to 0.8.0 ignore the field. */
  readonly takenOff?: readonly string[]
}

/**
 * Returns the removed objects that have not run since they were ended. An earlier release runs them again, and it leaves the lists
 * as they are while it raises the incarnation.
 */
export function readEnded(snapshot: ReadonlyMap<string, unknown>): EndedObjects {
  const stored = snapshot.get(ENDED) as (EndedObjects & { incarnation: number }) | undefined
  const peer = snapshot.get('peer') as { incarnation: number } | undefined
  return stored !== undefined && stored.incarnation === peer?.incarnation ? stored : { ended: [] }
}

export function endedObjects(snapshot: ReadonlyMap<string, unknown>): readonly string[] {
  const { ended, takenOff = [] } = readEnded(snapshot)
  return [...ended, ...takenOff]
}
