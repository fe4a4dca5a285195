/** Decides from a peer's labels whether a schedule is meant for that peer, whenever its turn may come. */
import { memoize } from '../caches.ts'
import { PEER_LABEL, withPeerLabel } from './peer-label.ts'
import { branchOf, type Condition, placesOf, type Schedule } from './schedule.ts'

type Labels = Readonly<Record<string, string>>

const selectionOf = memoize(placesOf)

export function selectsPeer(when: Condition, peer: { peer: string; labels: Labels }): boolean {
  const selection = selectionOf(when)
  return selection.kind === 'immediately' || matches(selection, withPeerLabel(peer))
}

/** Reduces a schedule to the condition that selects which peers it applies to. */
export const placesIn = memoize(({ when, constraints }: Schedule): Condition => {
  const exceptions = constraints.flatMap((one): Condition[] =>
    one.kind === 'notWhile' ? [{ kind: 'not', of: one.condition }] : []
  )
  return placesOf({ kind: 'all', of: [when, ...exceptions] })
})

/** Whether the version of a class is meant for a peer. Unlike `selectsPeer`, this also reads `notWhile` and `byClass`. */
export function isMeantFor(
  { schedule, from, to }: { schedule: Schedule; from: string | null; to: string },
  peer: { peer: string; labels: Labels }
): boolean {
  const selection = placesIn(schedule)
  return selection.kind === 'immediately' || matches(selection, withPeerLabel(peer), [to, from ?? to])
}

/** Whether a schedule selects its peers by their ids, as that of a service for one host does. */
export function namesPeers(when: Condition): boolean {
  const selection = selectionOf(when)
  const parts = selection.kind === 'all' ? selection.of : [selection]
  return parts.some((one) => one.kind === 'where' && Object.hasOwn(one.labels, PEER_LABEL))
}

/** @param classes the names of the class, without which every branch of `byClass` is taken to match */
function matches(selection: Condition, labels: Labels, classes?: readonly string[]): boolean {
  switch (selection.kind) {
    case 'where':
      return Object.entries(selection.labels).every(([label, values]) => values.includes(labels[label] ?? ''))
    case 'never':
      return false
    case 'not':
      return !matches(selection.of, labels, classes)
    case 'any':
      return selection.of.some((one) => matches(one, labels, classes))
    case 'all':
      return selection.of.every((one) => matches(one, labels, classes))
    case 'byClass':
      return classes === undefined || matches(branchOf(selection, classes)[1], labels, classes)
    default:
      return true
  }
}
