/**
 * Uses the newest schedules to decide which information about other peers must spread quickly (SPEC O21, S22). It also lists
 * the schedules' panels, which are the sets of peers that a schedule depends on (O9). `judged-peers.ts` pins the records
 * of each panel.
 */

import { memoize } from '../../caches.ts'
import { shortHash } from '../../names.ts'
import type { Filter } from '../../schedule/peer-sample.ts'
import {
  type Condition,
  combinedCondition,
  conditionsOf,
  type FirstWave,
  firstWaveIn,
  panelsOf
} from '../../schedule/schedule.ts'
import type { ClassUpgrade, Entry } from '../../upgrade/manifest.ts'
import { decodeVersion } from '../../upgrade/version-facts.ts'
import type { Schema } from '../../upgrade/version-schema.ts'
import type { PeerRecord } from '../protocol/record.ts'
import { callsGotWorse, statusIn } from '../protocol/version-status.ts'
import { keyOf } from './census-line.ts'

/** Only this many of the newest upgrades of each kind are watched. */
const MAX_WATCHED = 4
/**
 * A count that grows by more than this fraction in one exchange is urgent. When a whole fleet upgrades at once, most exchanges
 * increase the count by more than this.
 */
const SUDDEN_NEWS = 0.02

/** Identifies one upgrade of one object. */
export interface Judged {
  entry: Entry
  object: string
}

interface Watched {
  /** The upgrades with a guard, which halts the rollout if the version fails on other peers. */
  readonly guarded: readonly Judged[]
  /**
   * The census lines that spread quickly, by key. The value is the fraction by which the count must grow to be urgent. It is 0
   * for guards and custom schedules, which read every change. The newest upgrade's line is also urgent if all peers start the
   * upgrade at once, but not when a single peer joins later. The lines of earlier upgrades are not urgent, because a new peer
   * may pass through those versions at any time.
   */
  readonly lines: ReadonlyMap<string, number>
  /** Whether any version has custom code in a condition. Older versions count too, because a neighbour may still wait for one. */
  readonly hasCustomCondition: boolean
}

/** Returns the fraction by which a census line must grow to spread quickly, or undefined if it never spreads quickly. */
export const urgentGrowthShare = (schema: Schema, key: string): number | undefined => watchedBy(schema).lines.get(key)

/** Whether a record shows a failure that may trigger a guard. */
export function isAlarming(schema: Schema, record: PeerRecord): boolean {
  for (const { object, entry } of watchedBy(schema).guarded) {
    const seen = record.objects[object]
    if (seen === undefined) continue
    const { state } = statusIn(record, object, entry)
    if (state === 'failed' || state === 'sick') return true
    if (seen.version === entry.version && callsGotWorse(seen.calls)) return true
  }
  return false
}

const isCustom = (condition: Condition): boolean => [...conditionsOf(condition)].some(({ kind }) => kind === 'custom')

export const hasCustomCondition = (schema: Schema): boolean => watchedBy(schema).hasCustomCondition

type Traits = Record<'isGuarded' | 'isCoded' | 'isSudden' | 'mayHavePanels' | 'mayCountReady', boolean>

/** Each schedule is read only once, because every new entry makes a new schema with all earlier versions. */
const traitsOf = memoize((upgrade: ClassUpgrade): Traits => {
  const { schedule } = decodeVersion(upgrade)
  const all = combineConditions(upgrade)
  return {
    isGuarded: schedule.constraints.some(({ kind }) => kind === 'guard'),
    isCoded: isCustom(combinedCondition(schedule)),
    isSudden: schedule.when.kind === 'immediately',
    mayHavePanels: panelsOf(all).length > 0,
    mayCountReady: isSignalled(all)
  }
})

function combineConditions({ schedule, simulate = schedule.when }: ClassUpgrade): Condition {
  return { kind: 'all', of: [combinedCondition(schedule), simulate] }
}

const isSignalled = (condition: Condition, classes?: readonly string[]): boolean =>
  [...conditionsOf(condition, classes)].some(({ kind }) => kind === 'signalled')

/** All simulated peers with the same schema share the result. */
const watchedBy = memoize((schema: Schema): Watched => {
  const newest = (trait: keyof Traits): Judged[] => {
    const listed: Judged[] = []
    for (const [object, versions] of schema.lineages)
      for (const { entry } of versions.filter(({ upgrade }) => traitsOf(upgrade)[trait]).slice(-MAX_WATCHED))
        listed.push({ object, entry })
    return listed.sort((a, b) => b.entry.version - a.entry.version).slice(0, MAX_WATCHED)
  }
  const guarded = newest('isGuarded')
  const coded = newest('isCoded')
  const sudden = newest('isSudden').filter(({ object, entry }) => schema.versions(object).at(-1)?.entry === entry)
  const linesOf = (listed: Judged[], share: number) =>
    listed.map(({ object, entry }): [string, number] => [keyOf(object, shortHash(entry.hash)), share])
  const lines = new Map([...linesOf(sudden, SUDDEN_NEWS), ...linesOf([...guarded, ...coded], 0)])
  const adapterConditions = [...schema.lineages.values()].flat().flatMap(({ upgrade }) => upgrade.simulate ?? [])
  return { guarded, lines, hasCustomCondition: coded.length > 0 || adapterConditions.some(isCustom) }
})

/** The maximum number of schedules whose peers are pinned, across all classes. The newest upgrades are chosen. */
const MAX_SCHEDULES = 4

/** The sets of peers that the newest schedules depend on. */
export interface WatchedPanels {
  panels: readonly (Judged & { filter: Filter; firstWave: FirstWave })[]
  /** The upgrades whose schedules count the peers that are ready. */
  readiness: readonly Judged[]
}

/** All peers with the same schema share the result. */
export const panelsWatchedBy = memoize((schema: Schema): WatchedPanels => {
  const schedules: (Judged & { filters: Filter[]; firstWave: FirstWave; countsReady: boolean })[] = []
  for (const [object, versions] of schema.lineages) {
    const classes = [...new Set(versions.map((one) => one.className))]
    let room = MAX_SCHEDULES
    for (const { entry, upgrade } of versions.toReversed()) {
      const { mayHavePanels, mayCountReady } = traitsOf(upgrade)
      const mayTakeRoom = mayHavePanels && room > 0
      if (!mayTakeRoom && !mayCountReady) continue
      const all = combineConditions(upgrade)
      const filters = panelsOf(all, classes)
      if (filters.length > 0) room -= 1
      const firstWave = firstWaveIn(all, classes)
      schedules.push({ entry, object, filters, firstWave, countsReady: isSignalled(all, classes) })
    }
  }
  schedules.sort((a, b) => b.entry.version - a.entry.version)
  const withPanels = schedules.filter(({ filters }) => filters.length > 0).slice(0, MAX_SCHEDULES)
  return {
    panels: withPanels.flatMap(({ entry, object, filters, firstWave }) =>
      filters.map((filter) => ({ entry, object, filter, firstWave }))
    ),
    readiness: schedules.filter(({ countsReady }) => countsReady).slice(0, MAX_SCHEDULES)
  }
})
