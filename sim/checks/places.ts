/** Decides for which machines a version is meant (SPEC M98). It does not share the code of the peers, which it checks. */
import { withPeerLabel } from '../../src/schedule/peer-label.ts'
import type { Condition } from '../../src/schedule/schedule.ts'
import type { Entry } from '../../src/upgrade/manifest.ts'
import { objectOfClass } from '../names.ts'
import { matches } from '../network/topology.ts'

type Labels = Readonly<Record<string, string>>

/** Returns whether a condition can never hold for a peer with these labels. */
export function isForOthers(condition: Condition, labels: Labels): boolean {
  const isHere = (one: Condition) => !isForOthers(one, labels)
  switch (condition.kind) {
    case 'never':
      return true
    case 'where':
      return !matches(labels, condition.labels)
    case 'any':
      return !condition.of.some(isHere)
    case 'all':
    case 'sequence':
      return !condition.of.every(isHere)
    default:
      return false
  }
}

/** Whether the labels of a peer exclude it from a version. A plain `never()` names no hosts, so `hasten` may override it. */
export function isExcluded(entry: Entry | undefined, object: string, peer: { peer: string; labels: Labels }): boolean {
  const when = entry?.manifest.classes.find(({ to }) => objectOfClass(to) === object)?.schedule.when
  return when !== undefined && when.kind !== 'never' && isForOthers(when, withPeerLabel(peer))
}
