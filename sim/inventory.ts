/**
 * Looks up a peer's inventory row and its group. Without an inventory, groups are computed from the peer's index and
 * the group size.
 */
import type { ListedPeer } from './environment.ts'
import type { Scenario } from './scenario.ts'

type Grouped = Pick<Scenario, 'peers' | 'groupSize' | 'groups' | 'inventory'>

export const listedPeer = ({ inventory }: Pick<Scenario, 'inventory'>, node: number): ListedPeer | undefined =>
  inventory?.rows[inventory.rowOf[node]!]

/** Returns the index of a peer's group, or −1 if the peer has no group. */
export function groupOf(scenario: Grouped, node: number): number {
  const { groupSize, inventory } = scenario
  if (inventory !== undefined) return inventory.groupOf[node]!
  return groupSize > 0 ? Math.min(Math.floor(node / groupSize), groupCount(scenario) - 1) : -1
}

export function groupCount({ peers, groupSize, groups, inventory }: Grouped): number {
  if (inventory !== undefined) return inventory.groups.length
  return groupSize > 0 ? (groups ?? Math.ceil(peers / groupSize)) : 0
}

/** Returns the indexes of a group's members, or an empty array if the group does not exist. */
export function membersOf(scenario: Grouped, group: number): number[] {
  const { peers, groupSize, inventory } = scenario
  const count = groupCount(scenario)
  if (group < 0 || group >= count) return []
  const size = group === count - 1 ? peers - group * groupSize : groupSize
  const [first, members] = inventory === undefined ? [group * groupSize, size] : inventory.groups[group]!
  return Array.from({ length: members }, (_, member) => first + member)
}

/** Returns the indexes of the other members of a peer's group. */
export const otherMembers = (scenario: Grouped, node: number): number[] =>
  membersOf(scenario, groupOf(scenario, node)).filter((member) => member !== node)

/** Returns a peer's group, its zero-based position in the group and the group's size, or undefined if it has no group. */
export function seatOf(scenario: Grouped, node: number): { group: number; member: number; of: number } | undefined {
  const group = groupOf(scenario, node)
  if (group < 0) return undefined
  const { groupSize, inventory } = scenario
  const [first, of] = inventory === undefined ? [group * groupSize, groupSize] : inventory.groups[group]!
  return { group, member: node - first, of }
}
