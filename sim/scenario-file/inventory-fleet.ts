/** Builds a scenario's fleet from an inventory. A fleet that is scaled up or down keeps the proportions of each kind of peer. */
import type { Condition } from '../../src/schedule/schedule.ts'
import type { Inventory, ListedPeer } from '../environment.ts'
import type { PeerList } from './inventory.ts'
import { simple } from './inventory-cells.ts'

/** Peers that are kept together when the fleet is scaled: a whole group, or a single peer without a group. */
interface Unit {
  members: ListedPeer[]
  /** A key that is equal for units whose peers have the same properties. */
  kind: string
}

const kindOf = ({ name: _, group: __, ...rest }: ListedPeer): string => JSON.stringify(rest)

function unitsOf(peers: readonly ListedPeer[]): Unit[] {
  const units = Map.groupBy(peers, ({ group }, index) => group ?? index)
  return [...units.values()].map((members) => ({ members, kind: members.map(kindOf).sort().join() }))
}

/** Returns how many copies of each unit a fleet of `wanted` peers contains. Sorting by kind gives each kind its proportional share. */
function copiesOf(units: readonly Unit[], size: number, wanted: number): number[] {
  const copies = new Array<number>(units.length).fill(0)
  const order = units
    .map((_, index) => index)
    .sort((a, b) => (units[a]!.kind < units[b]!.kind ? -1 : units[a]!.kind > units[b]!.kind ? 1 : a - b))
  let due = 0
  let taken = 0
  for (const index of order) {
    const { length } = units[index]!.members
    due += (length * wanted) / size
    while (due - taken >= length / 2) {
      copies[index]! += 1
      taken += length
    }
  }
  return copies
}

/** @param wanted the number of peers in the fleet; the last group is truncated if necessary */
export function buildInventory({ peers }: Pick<PeerList, 'peers'>, wanted: number): Inventory {
  const units = unitsOf(peers)
  const copies = wanted === peers.length ? units.map(() => 1) : copiesOf(units, peers.length, wanted)
  // Rounding may leave the fleet up to half a group short, so add peers to make up the difference.
  const chosen = units.flatMap((unit, index) => new Array<Unit>(copies[index]!).fill(unit))
  for (let missing = wanted - chosen.reduce((sum, { members }) => sum + members.length, 0); missing > 0;) {
    const unit = chosen.at(-1) ?? units[0]!
    chosen.push(unit)
    missing -= unit.members.length
  }
  const rows: ListedPeer[] = []
  const indexes = new Map<ListedPeer, number>()
  const rowOf: number[] = []
  const groupOf: number[] = []
  const groups: [number, number][] = []
  for (const { members } of chosen) {
    const there = members.slice(0, wanted - rowOf.length)
    const isGroup = members[0]!.group !== null && there.length > 0
    if (isGroup) groups.push([rowOf.length, there.length])
    for (const peer of there) {
      rowOf.push(indexes.getOrInsertComputed(peer, () => rows.push(peer) - 1))
      groupOf.push(isGroup ? groups.length - 1 : -1)
    }
  }
  return { rows, rowOf, groupOf, groups }
}

// ---- labels

/**
 * Collects the labels by which a scenario selects peers. Other labels are dropped, because a record holds at most 16 labels.
 * @param plain any plain data that contains conditions or selectors, such as a document or a schedule
 */
export function labelsNamedIn(plain: unknown, found = new Set<string>()): Set<string> {
  if (Array.isArray(plain)) for (const one of plain) labelsNamedIn(one, found)
  if (typeof plain !== 'object' || plain === null || Array.isArray(plain)) return found
  const map = plain as Record<string, unknown> & Partial<Condition>
  for (const selection of [map['kind'] === 'where' ? map['labels'] : map['where'], map['from']])
    if (typeof selection === 'object' && selection !== null)
      for (const label of Object.keys(selection)) found.add(label)
  if (typeof map['sites'] === 'string') found.add(map['sites'])
  if (map.kind === 'domains') found.add(map.by!)
  for (const one of Object.values(map)) labelsNamedIn(one, found)
  return found
}

/** Keeps only the labels that the scenario uses, in the scenario's spelling: a column "Region" becomes the label "region". */
export function withLabels({ peers, labels, ...others }: PeerList, named: ReadonlySet<string>): PeerList {
  const spelled = new Map([...named].map((label) => [simple(label), label]))
  const kept = labels.flatMap((label) => {
    const name = named.has(label) ? label : spelled.get(simple(label))
    return name === undefined ? [] : [[label, name] as const]
  })
  const seen = new Map<ListedPeer, ListedPeer>()
  const narrowed = (peer: ListedPeer): ListedPeer => {
    const pairs = kept.flatMap(([label, name]) =>
      peer.labels[label] === undefined ? [] : [[name, peer.labels[label]]]
    )
    return { ...peer, labels: Object.fromEntries(pairs) as Record<string, string> }
  }
  for (const peer of peers) if (!seen.has(peer)) seen.set(peer, narrowed(peer))
  return { peers: peers.map((peer) => seen.get(peer)!), labels, ...others }
}

export const listsRegions = (list: PeerList | undefined): boolean =>
  list?.labels.some((label) => label.toLowerCase() === 'region') === true
