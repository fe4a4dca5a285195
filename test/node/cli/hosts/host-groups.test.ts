import assert from 'node:assert/strict'
import { assignGroups } from '../../../../node/cli/hosts/host-groups.ts'
import { groupSchema } from '../../../../src/names.ts'

const hostsIn = <Group>(group: Group, length: number) => Array.from({ length }, () => ({ group }))
const countByGroup = (hosts: readonly { group: string }[]) =>
  [...Map.groupBy(hosts, ({ group }) => group)].map(([group, members]) => `${group}: ${members.length}`)

describe('the groups of new hosts', () => {
  it('fills the group of the fleet, and then further groups, none of which exceeds a roster', () => {
    const added = assignGroups('shop', hostsIn(undefined, 140), [...hostsIn('shop', 60), ...hostsIn('db', 3)])
    assert.deepEqual(countByGroup(added), ['shop: 4', 'shop-2: 64', 'shop-3: 64', 'shop-4: 8'])
  })

  it('keeps the group of a host that has one, and counts that host first', () => {
    const hosts = [...hostsIn(undefined, 1), ...hostsIn('shop', 1)]
    assert.deepEqual(countByGroup(assignGroups('shop', hosts, hostsIn('shop', 63))), ['shop-2: 1', 'shop: 1'])
  })

  it('makes a valid name from the longest name of a fleet', () => {
    const fleet = 'x'.repeat(64)
    groupSchema.parse(assignGroups(fleet, hostsIn(undefined, 1), hostsIn(fleet, 64))[0]!.group)
  })
})
