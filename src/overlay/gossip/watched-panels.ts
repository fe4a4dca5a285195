/**
 * The panels of the newest schedules of a log: the sets of peers that they look at, such as canaries or those with a label (SPEC O9, S43).
 * `judged-peers.ts` says whose records are pinned for them.
 */
import {
  combinedCondition,
  conditionsOf,
  type Filter,
  type FirstWave,
  firstWaveIn,
  panelsOf
} from '../../schedule/schedule.ts'
import type { Entry } from '../../upgrade/manifest.ts'
import type { Schema } from '../../upgrade/version-schema.ts'

/** Schedules of the log's newest upgrades whose peers are pinned, of all classes together. */
const MAX_SCHEDULES = 4

/** The version of an upgrade's entry, of one object. */
export interface Judged {
  entry: Entry
  object: string
}

/** What the newest schedules of a log look at. */
export interface Watched {
  panels: readonly (Judged & { filter: Filter; firstWave: FirstWave })[]
  /** Upgrades whose schedules count the peers that are ready. */
  readiness: readonly Judged[]
}

/** Peers that share a schema share this. */
const WATCHED = new WeakMap<Schema, Watched>()

export function watchedBy(schema: Schema): Watched {
  const known = WATCHED.get(schema)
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
  WATCHED.set(schema, found)
  return found
}
