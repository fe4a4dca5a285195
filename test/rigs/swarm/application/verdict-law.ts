/**
 * Law 12: once a cleared release has stayed up and served requests, no traffic and no outage changes its standing. The law takes the
 * peer's word that the release is cleared, and needs no knowledge of which faults were injected.
 */
import type { Machine } from '../../../../sim/machine/machine.ts'
import type { Premise } from '../../../../sim/swarm/premises.ts'
import type { Standing } from '../../../../src/upgrade/standing/standing.ts'
import type { ShippedRelease } from './chronicle.ts'
import type { Observations } from './observations.ts'

/** Records that a release fails on a host whose peer is bound by the law. */
export function meetVerdict(
  { told, journal }: Observations,
  { index }: Machine,
  release: ShippedRelease,
  premise: Premise
): void {
  if (told[index]!.verdicts.has(release)) journal.meet(premise)
}

export function judgeVerdict(seen: Observations, machine: Machine, release: ShippedRelease, standing: Standing): void {
  const { steady, answered, verdicts } = seen.told[machine.index]!
  if (standing === 'good' && steady.has(release) && answered.has(release)) verdicts.add(release)
  if (!verdicts.has(release) || standing === 'good' || standing === 'withdrawn') return
  if (seen.chronicle.listAborts(release).length > 0) return
  seen.journal.report('law 12', `${machine.id} calls version ${release.version} ${standing}, although it has worked`)
}
