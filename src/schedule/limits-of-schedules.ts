/**
 * Produces warnings about a schedule before it is used (SPEC S47). The warnings list the problems that the schedule cannot
 * detect, and labels that no peer has.
 */

import { didYouMean } from '../did-you-mean.ts'
import { formatDuration } from './duration.ts'
import { PEER_LABEL } from './peer-label.ts'
import { type Condition, childrenOf, combinedCondition, conditionsOf, type Schedule } from './schedule.ts'
import { hasUnguardedWaves } from './wave-guards.ts'

/** Returns the longest soak time of any canaries, waves or domains in the condition, or undefined if it has none of them. */
function longestSoak(when: Condition): number | undefined {
  const soaks = [...conditionsOf(when)].flatMap((one) =>
    one.kind === 'canary' ? [one.soakMs] : one.kind === 'waves' || one.kind === 'domains' ? [one.everyMs] : []
  )
  return soaks.length === 0 ? undefined : Math.max(...soaks)
}

/** Lists the problems that would not stop the rollout under this schedule. The list is never empty. */
export function blindSpots({ when, constraints }: Schedule): string[] {
  const guards = constraints.flatMap((one) => (one.kind === 'guard' ? [one] : []))
  const soakMs = longestSoak(when)
  const spots: string[] = []
  if (soakMs === undefined && !guards.some((one) => one.failedPerMillion !== undefined))
    spots.push('peers that roll back')
  if (soakMs === undefined && !guards.some((one) => one.unhealthyPerMillion !== undefined))
    spots.push('peers that crash repeatedly')
  if (hasUnguardedWaves({ when, constraints }))
    spots.push('peers that roll back, unless they are among the first 64 in their wave')
  if (!guards.some((one) => one.worse !== undefined)) spots.push('calls that fail more often than before')
  if (soakMs === undefined) spots.push('faults that appear only after all peers have started upgrading')
  else spots.push(`faults that take longer than ${formatDuration(soakMs)} to appear, such as a leak`)
  return [...spots, 'wrong responses']
}

/** A set of peers that a schedule selects by the values of a label. */
export interface NamedPeers {
  label: string
  values: readonly string[]
  /** Whether the other peers wait for this set. If not, the set marks the peers to which a part of the schedule applies. */
  goFirst: boolean
}

/**
 * Returns all sets that the schedule selects by label, without duplicates. Sets under a `not` are skipped, since they may well
 * be empty.
 */
export function namedPeers(schedule: Schedule): NamedPeers[] {
  const found = new Map<string, NamedPeers>()
  const visit = (condition: Condition): void => {
    if (condition.kind === 'not') return
    const sets =
      condition.kind === 'domains'
        ? condition.order.map((values) => ({ label: condition.by, values, goFirst: true }))
        : condition.kind === 'where'
          ? Object.entries(condition.labels).map(([label, values]) => ({ label, values, goFirst: false }))
          : []
    for (const one of sets) {
      const key = `${one.label}=${one.values.join('|')}`
      if (found.get(key)?.goFirst !== true) found.set(key, one)
    }
    for (const part of childrenOf(condition)) visit(part)
  }
  visit(combinedCondition(schedule))
  return [...found.values()]
}

/** Returns a warning for each set that matches none of the given peers. It lists the values that do exist. */
export function unknownPeers(schedule: Schedule, labels: readonly Readonly<Record<string, string>>[]): string[] {
  return namedPeers(schedule).flatMap(({ label, values, goFirst }) => {
    if (labels.some((one) => values.includes(one[label] ?? ''))) return []
    const known = [...new Set(labels.flatMap((one) => (one[label] === undefined ? [] : [`${label}=${one[label]}`])))]
    const others =
      known.length === 0
        ? `no peer has a label ${label}${didYouMean(
            label,
            [...new Set(labels.flatMap(Object.keys))].filter((one) => one !== PEER_LABEL)
          )}`
        : `the known labels are ${known.sort().slice(0, 8).join(', ')}`
    const effect = goFirst
      ? 'the peers that wait for that label will not upgrade'
      : 'that part of the schedule applies to no peer'
    return [`no known peer has ${label}=${values.join('|')} (${others}), so ${effect}`]
  })
}
