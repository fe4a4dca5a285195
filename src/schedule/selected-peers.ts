/** Decides from a peer's labels whether a schedule is meant for that peer, whenever its turn may come. */
import { memoize } from '../caches.ts'
import { PEER_LABEL, withPeerLabel } from './peer-label.ts'
import { type Condition, placesOf } from './schedule.ts'

type Labels = Readonly<Record<string, string>>

const selectionOf = memoize(placesOf)

export function selectsPeer(when: Condition, peer: { peer: string; labels: Labels }): boolean {
  const selection = selectionOf(when)
  return selection.kind === 'immediately' || matches(selection, withPeerLabel(peer))
}

/** Whether a schedule selects its peers by their ids, as that of a service for one host does. */
export function namesPeers(when: Condition): boolean {
  const selection = selectionOf(when)
  const parts = selection.kind === 'all' ? selection.of : [selection]
  return parts.some((one) => one.kind === 'where' && Object.hasOwn(one.labels, PEER_LABEL))
}

function matches(selection: Condition, labels: Labels): boolean {
  switch (selection.kind) {
    case 'where':
      return Object.entries(selection.labels).every(([label, values]) => values.includes(labels[label] ?? ''))
    case 'never':
      return false
    case 'not':
      return !matches(selection.of, labels)
    case 'any':
      return selection.of.some((one) => matches(one, labels))
    case 'all':
      return selection.of.every((one) => matches(one, labels))
    default:
      return true
  }
}
