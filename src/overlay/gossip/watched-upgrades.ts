/**
 * What the newest schedules of a log watch on other peers: upgrades whose changes must spread fast (SPEC O21, S22), and panels, the sets of
 * peers that they look at (O9, S43). `judged-peers.ts` says whose records are pinned for a panel.
 */
import { shortHash } from '../../names.ts'
import {
  combinedCondition,
  conditionsOf,
  type Filter,
  type FirstWave,
  firstWaveIn,
  panelsOf,
  type Schedule
} from '../../schedule/schedule.ts'
import type { Entry } from '../../upgrade/manifest.ts'
import type { Schema } from '../../upgrade/version-schema.ts'
import type { PeerRecord } from '../protocol/record.ts'
import { gotWorse, statusIn } from '../protocol/version-status.ts'
import { keyOf } from './census-line.ts'

/** Of each kind only the newest upgrades are watched. */
const MAX_WATCHED = 4
/** While a fleet goes to another version at once, most exchanges of counts bring a larger share. */
const SUDDEN_NEWS = 0.02

interface Upgrade {
  readonly object: string
  readonly entry: Entry
}

interface Watched {
  /** Upgrades with guards, which halt them when they fail elsewhere. */
  readonly guarded: readonly Upgrade[]
  /**
   * Keys of the census's lines that spread fast, each with the least share of its count that has to be new for that. Guards and custom
   * schedules read every change. The newest upgrade spreads fast, too, if all peers begin it at once, but not each peer that joins
   * later. Those may pass through earlier ones at any time.
   */
  readonly lines: ReadonlyMap<string, number>
}

/** Simulated peers that share a schema share this. */
const WATCHED_BY = new WeakMap<Schema, Watched>()

/** Which share of the count of a census's line has to be new for it to spread fast; undefined if it never does. */
export const leastNews = (schema: Schema, key: string): number | undefined => watchedBy(schema).lines.get(key)

/** Whether a record shows a failure that a guard halts for. */
export function isAlarming(schema: Schema, record: PeerRecord): boolean {
  for (const { object, entry } of watchedBy(schema).guarded) {
    const seen = record.objects[object]
    if (seen === undefined) continue
    const { state } = statusIn(record, object, entry)
    if (state === 'failed' || state === 'sick') return true
    if (seen.version === entry.version && gotWorse(seen.calls)) return true
  }
  return false
}

function watchedBy(schema: Schema): Watched {
  const known = WATCHED_BY.get(schema)
  if (known !== undefined) return known
  const newest = (fits: (schedule: Schedule) => boolean): Upgrade[] => {
    const listed: Upgrade[] = []
    for (const [object, versions] of schema.lineages)
      for (const { entry, upgrade } of versions) if (fits(upgrade.schedule)) listed.push({ object, entry })
    return listed.sort((a, b) => b.entry.version - a.entry.version).slice(0, MAX_WATCHED)
  }
  const guarded = newest(({ constraints }) => constraints.some(({ kind }) => kind === 'guard'))
  const coded = newest((schedule) =>
    [...conditionsOf(combinedCondition(schedule))].some(({ kind }) => kind === 'custom')
  )
  const sudden = newest(({ when }) => when.kind === 'immediately').filter(
    ({ object, entry }) => schema.versions(object).at(-1)?.entry === entry
  )
  const linesOf = (listed: Upgrade[], share: number) =>
    listed.map(({ object, entry }): [string, number] => [keyOf(object, shortHash(entry.hash)), share])
  const watched = { guarded, lines: new Map([...linesOf(sudden, SUDDEN_NEWS), ...linesOf([...guarded, ...coded], 0)]) }
  WATCHED_BY.set(schema, watched)
  return watched
}

/** Schedules of the log's newest upgrades whose peers are pinned, of all classes together. */
const MAX_SCHEDULES = 4

/** The version of an upgrade's entry, of one object. */
export interface Judged {
  entry: Entry
  object: string
}

/** What the newest schedules of a log look at. */
export interface WatchedPanels {
  panels: readonly (Judged & { filter: Filter; firstWave: FirstWave })[]
  /** Upgrades whose schedules count the peers that are ready. */
  readiness: readonly Judged[]
}

/** Peers that share a schema share this. */
const PANELS_BY = new WeakMap<Schema, WatchedPanels>()

export function panelsWatchedBy(schema: Schema): WatchedPanels {
  const known = PANELS_BY.get(schema)
  if (known !== undefined) return known
  const schedules: (Judged & { filters: Filter[]; firstWave: FirstWave; countsReady: boolean })[] = []
  for (const [object, versions] of schema.lineages) {
    const classes = versions.map((one) => one.className)
    for (const { entry, upgrade } of versions) {
      const { schedule, simulate = schedule.when } = upgrade
      const all = { kind: 'all' as const, of: [combinedCondition(schedule), simulate] }
      const countsReady = [...conditionsOf(all, classes)].some(({ kind }) => kind === 'signalled')
      const firstWave = firstWaveIn(all, classes)
      schedules.push({ entry, object, filters: panelsOf(all, classes), firstWave, countsReady })
    }
  }
  schedules.sort((a, b) => b.entry.version - a.entry.version)
  const withPanels = schedules.filter(({ filters }) => filters.length > 0).slice(0, MAX_SCHEDULES)
  const found = {
    panels: withPanels.flatMap(({ entry, object, filters, firstWave }) =>
      filters.map((filter) => ({ entry, object, filter, firstWave }))
    ),
    readiness: schedules.filter(({ countsReady }) => countsReady).slice(0, MAX_SCHEDULES)
  }
  PANELS_BY.set(schema, found)
  return found
}
