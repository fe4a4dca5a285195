/** SPEC E13: one member, two members or the whole group start from restored backups. */
import assert from 'node:assert/strict'
import { distrust, merge } from '../../../../node/library/replicated/restored-copies.ts'
import { MemoryCells, type Node, World } from './world.ts'

const change = (node: Node, key: string, value: string) =>
  node.values!.change(`${key}=${value}`, key, (found) => [value, found ?? null])

async function untilVoting(world: World, nodes: readonly Node[]): Promise<void> {
  while (!nodes.every(({ votes }) => votes)) await world.pause(50)
}

/** Creates a group of three and a backup of each disk. Each backup lacks a change of `k` that the next backup has. */
async function copiedGroup(): Promise<{ world: World; copies: MemoryCells[] }> {
  const world = new World(7, 3)
  for (const node of world.nodes) node.start()
  const copies: MemoryCells[] = []
  await world.run(
    (async () => {
      await untilVoting(world, world.nodes)
      for (const [at, node] of world.nodes.entries()) {
        await change(node, `early ${at}`, 'kept')
        await change(node, 'k', `${at}`)
        copies.push(node.cells.copy())
        // Wait longer than a member reserves ahead, so that the backups contain different bounds.
        await world.pause(30_000)
      }
      await change(world.nodes[2]!, 'k', 'newest')
    })()
  )
  return { world, copies }
}

describe('restored copies of a replicated group', () => {
  it('E13: two members that are restored while the third is down do not vote', async () => {
    for (const isTrusted of [false, true]) {
      const { world, copies } = await copiedGroup()
      const [first, second, third] = world.nodes as [Node, Node, Node]
      for (const node of world.nodes) node.kill()
      // Both backups are from the same moment, so neither knows of a later vote by the other.
      first.cells = copies[0]!.copy()
      second.cells = Object.assign(copies[0]!.copy(), { reserved: copies[0]!.reserved })
      first.cells.bounds = second.cells.bounds = { m0: copies[0]!.reserved, m1: copies[0]!.reserved }
      if (!isTrusted) for (const node of [first, second]) distrust(node.cells)
      first.start()
      second.start()
      await world.run(world.pause(60_000))
      assert.deepEqual([first.votes, second.votes], [isTrusted, isTrusted], 'as restored copies they would')
      if (isTrusted) continue
      assert.match(first.failure, /start m2/)
      third.start()
      await world.run(untilVoting(world, [third]))
    }
  })

  it('E13: a restored member recovers the latest values from the others', async () => {
    const { world, copies } = await copiedGroup()
    const [first] = world.nodes as [Node]
    first.kill()
    first.cells = copies[0]!.copy()
    distrust(first.cells)
    first.start()
    await world.run(untilVoting(world, [first]))
    assert.equal(await world.run(first.values!.read('k')), 'newest')
  })

  it('E13: a fully restored group votes on the union of its backups, regardless of their age', async () => {
    const { world, copies } = await copiedGroup()
    for (const [at, node] of world.nodes.entries()) {
      node.kill()
      node.cells = copies[at]!.copy()
      const taken = merge(
        node.cells,
        copies.filter((_, other) => other !== at)
      )
      assert.equal(taken > 0, at < 2, 'the newest copy has all that the others have')
    }
    for (const node of world.nodes) node.start()
    await world.run(untilVoting(world, world.nodes))
    for (const node of world.nodes) {
      assert.equal(await world.run(node.values!.read('k')), '2', 'the last one that a copy has')
      for (const at of [0, 1, 2]) assert.equal(await world.run(node.values!.read(`early ${at}`)), 'kept')
    }
    const [first] = world.nodes as [Node]
    await world.run(change(first, 'k', 'after'))
    assert.equal(await world.run(world.nodes[1]!.values!.read('k')), 'after')
  })

  it('E13: a member without a backup recovers from the others if they form a majority', async () => {
    const { world, copies } = await copiedGroup()
    const [first, second, third] = world.nodes as [Node, Node, Node]
    for (const node of world.nodes) node.kill()
    const [one, other] = copies as [MemoryCells, MemoryCells]
    Object.assign(first, { cells: one.copy() })
    Object.assign(second, { cells: other.copy() })
    merge(first.cells, [other])
    merge(second.cells, [one])
    third.cells = new MemoryCells()
    for (const node of world.nodes) node.start()
    await world.run(untilVoting(world, world.nodes))
    assert.equal(await world.run(third.values!.read('k')), '1')
  })

  it('E13: a restored group that was never founded starts as a new group', () => {
    const world = new World(1, 2)
    const [one, other] = world.nodes as [Node, Node]
    assert.equal(merge(one.cells, [other.cells]), 0)
    assert.equal(one.cells.stage, 'empty')
  })
})
