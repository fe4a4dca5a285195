/**
 * Plays the comparisons of the hosts without a sandbox, and judges law 19: such a host starts a release on data that its migration has
 * changed only after a clean comparison, an operator's command, or the rehearsal of a host with a sandbox (SPEC L55).
 */
import type { Machine } from '../../../../sim/machine/machine.ts'
import type { Event } from '../../../../src/overlay/protocol/events.ts'
import { type HaltingFinding, notComparedId } from '../../../../src/upgrade/peer-rehearsal.ts'
import { OBJECT, type ShippedRelease } from './chronicle.ts'
import type { Observations } from './observations.ts'

const LOST: HaltingFinding = {
  id: `${OBJECT}:lost:table:notes`,
  rank: 'data',
  level: 'data',
  text: 'rows went missing'
}
const AT_LIMIT: HaltingFinding = {
  id: notComparedId(OBJECT, 'time'),
  rank: 'unknown',
  level: 'data',
  text: 'the comparison ran out of time'
}

export const changesData = ({ version, fault }: ShippedRelease): boolean => fault === 'loses-data' || version % 2 === 0

/** Returns what a comparison will find. */
export function beginComparison(
  { chronicle, troubles }: Observations,
  machine: Machine,
  release: ShippedRelease
): HaltingFinding[] {
  release.wasCompared = true
  if (troubles.strike('no-copy', machine, release)) return [AT_LIMIT]
  return chronicle.faultOf(release.version) === 'loses-data' ? [LOST] : []
}

/** Records the results that a host's daemon has delivered. */
export function watchComparisons({ chronicle }: Observations, { index }: Machine, event: Event): void {
  if (event.type !== 'rehearsal' || event.result === undefined) return
  const { version, scope, comparison } = event.result
  const release = chronicle.get(version)
  if (release === undefined) return
  const ids = event.lists!.findings.map(({ id }) => id)
  if (scope !== 'conversions') release.wasRehearsed = true
  else if (comparison === undefined) release.comparisons.set(index, [...(release.comparisons.get(index) ?? []), ids])
}

export function judgeComparedStart(
  { chronicle, journal }: Observations,
  machine: Machine,
  release: ShippedRelease
): void {
  const hasData = (chronicle.installed.get(machine.index) ?? 0) > 0
  if (!hasData || !changesData(release)) return
  if (release.wasRehearsed || chronicle.isOrdered('hasten', release)) return
  const comparisons = release.comparisons.get(machine.index) ?? []
  const passed = comparisons.findLast((ids) => ids.every((id) => release.accepted.has(id)))
  if (passed?.length === 0) return journal.meet('law 19: a release starts after a clean comparison')
  if (passed !== undefined) return journal.meet('law 19: a release starts after its findings were accepted')
  const why = comparisons.length === 0 ? 'without a comparison' : 'although nobody has accepted its finding'
  journal.report('law 19', `${machine.id} starts version ${release.version} on migrated data ${why}`)
}
