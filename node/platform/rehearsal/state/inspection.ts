/**
 * Reads the states of a rehearsal, in a sandboxed process. The rehearsed code has written these files, and SQLite follows what it
 * finds in them: a journal can name another file to delete, and a directory can be a symlink that leads out of the copy.
 */

import { filesOf, ObjectState } from '../../../base/sqlite/object-state.ts'
import { ChangeWatch } from '../../applications/sandbox/change-watch.ts'
import parkState from '../../applications/sandbox/parked-state.ts'
import { listLaterWrites } from '../applications/later-writes.ts'
import type { Outcome } from '../coverage.ts'
import type { Finding } from '../findings.ts'
import { type FormResult, REHEARSED } from '../form-trial.ts'
import type { CollectionCounts } from '../report.ts'
import { type Inventory, listUnmatched, type Reading, takeInventory } from './inventory.ts'
import { compareConverted, compareCounts, compareStates, countCollections, type StoredUnit } from './losses.ts'
import {
  RealChanges,
  type RealOutcome,
  type RealReading,
  type StatePair,
  takeWrittenPages,
  watchDatabases
} from './real-changes.ts'
import { findSchemaChanges } from './sqlite-schemas.ts'
import { type Converted, listWritten, type Written } from './written-values.ts'

export interface Counted extends Pick<Outcome, 'findings' | 'gaps'> {
  collections: CollectionCounts[]
  /** For a release from a service file, what its old code would miss in the new schemas. */
  schemas?: Pick<Outcome, 'findings' | 'gaps'>
}

/** A state no longer changes once it is first compared, or else it is not compared again. */
const inventories = new Map<string, Inventory>()

const inventoryOf = (state: string, reading: Reading): Inventory =>
  inventories.getOrInsertComputed(state, () => takeInventory(state, reading))

const watches = new Map<string, ChangeWatch>()

/** The comparison of a host's real data, by the directory of its old state. */
const comparisons = new Map<string, { changes: RealChanges; isRelease: boolean; withOriginals?: () => RealChanges }>()

/** By the directory of the new state. */
const databaseWatches = new Map<string, ReturnType<typeof watchDatabases>>()

function comparisonOf({ before }: StatePair) {
  const comparison = comparisons.get(before)
  if (comparison === undefined) throw new Error('the data has not been compared by this process')
  return comparison
}

const INSPECTIONS = {
  async beginWatch(state: string, data: readonly string[]): Promise<null> {
    // A database that cannot be checkpointed counts as changed if the start checkpoints it.
    watches.set(state, await ChangeWatch.begin(filesOf(state, 'object'), { data, scratch: [] }, () => undefined))
    return null
  },
  /** Returns whether the data has changed since `beginWatch`. */
  async endWatch(state: string): Promise<boolean> {
    const watch = watches.get(state)
    if (watch === undefined) throw new Error('the data was not being watched')
    watches.delete(state)
    return await watch.end()
  },
  count(snapshot: string, upgraded: string, reading: Reading): Counted {
    const before = inventoryOf(snapshot, reading)
    const after = takeInventory(upgraded, reading)
    const { findings, gaps } = (reading.data === undefined ? compareConverted : compareCounts)(before, after)
    // A table that could not be counted must not be shown as absent.
    const collections = countCollections(before, after).filter(
      (one) => one.unit !== 'row' || !gaps.some(({ kind, name }) => kind === 'table' && name === one.name)
    )
    gaps.push(...listUnmatched(reading.scratchTables ?? [], [before, after]))
    return { findings, gaps, collections, ...(reading.data && { schemas: findSchemaChanges(before, after) }) }
  },
  compare: (snapshot: string, restored: string, unit: StoredUnit, reading: Reading, onlyLosses: boolean): Outcome =>
    compareStates(inventoryOf(snapshot, reading), inventoryOf(restored, reading), unit, onlyLosses),
  listWritten: (snapshot: string, written: string, reading: Reading, converted: Converted): Written =>
    listWritten(inventoryOf(snapshot, reading), takeInventory(written, reading), converted),
  watchDatabases(states: StatePair, data: readonly string[]): null {
    databaseWatches.set(states.after, watchDatabases(states, data))
    return null
  },
  compareReal(states: StatePair, reading: RealReading): RealOutcome {
    const written = takeWrittenPages(states, databaseWatches.get(states.after) ?? new Map())
    databaseWatches.delete(states.after)
    const changes = new RealChanges(states, { ...reading, written })
    const isRelease = reading.data !== undefined
    comparisons.set(states.before, { changes, isRelease })
    if (isRelease) return changes.compare('losses')
    return changes.compare(reading.entries === 'migrated' ? 'survey' : 'counts')
  },
  countReal: (states: StatePair): RealOutcome => comparisonOf(states).changes.compare('counts'),
  mayHaveCopy: (states: StatePair): boolean => comparisonOf(states).changes.mayHaveCopy(),
  compareRestored(states: StatePair, restored: string): RealOutcome {
    const { changes, isRelease } = comparisonOf(states)
    return changes.withOther(restored).compare(isRelease ? 'losses' : 'values')
  },
  keepOriginals(states: StatePair, places: readonly Pick<Finding, 'unit' | 'subject'>[]): null {
    const comparison = comparisonOf(states)
    comparison.withOriginals = comparison.changes.keepOriginals(places)
    return null
  },
  compareOriginals(states: StatePair): RealOutcome {
    const { withOriginals } = comparisonOf(states)
    if (withOriginals === undefined) throw new Error('the original data was not kept')
    return withOriginals().compare('losses')
  },
  listLaterWrites,
  parkState,
  readForm(directory: string): FormResult | null {
    using store = new ObjectState(directory)
    return (store.space('object').get(REHEARSED) as unknown as FormResult | undefined) ?? null
  }
}

export type Inspections = typeof INSPECTIONS

export default function inspect(name: keyof Inspections, ...args: unknown[]): unknown {
  return Reflect.apply(INSPECTIONS[name], undefined, args)
}
