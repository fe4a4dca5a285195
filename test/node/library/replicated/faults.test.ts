/** SPEC E: regression tests for what a group keeps and forgets under faults. */
import assert from 'node:assert/strict'
import { type RememberedCalls, remember, withoutExpired } from '../../../../node/library/replicated/repetitions.ts'
import { StateCells } from '../../../../node/library/replicated/state-cells.ts'
import { absentEntry, type StoredEntry } from '../../../../node/library/replicated/values.ts'
import { MemoryStore } from '../../../src/versions/memory-store.ts'
import { type Node, World } from './world.ts'

/** Starts a group and waits until all members vote. */
async function startGroup(size: number): Promise<World> {
  const world = new World(1, size)
  for (const node of world.nodes) node.start()
  await world.run(settled(world))
  return world
}

async function settled(world: World): Promise<void> {
  while (!world.nodes.every(({ votes }) => votes)) await world.pause(50)
}

const append = (node: Node, id: string, key = 'k') =>
  node.values!.change(id, key, (found = '') => [`${found}${id} `, found.length])

describe('a replicated group', () => {
  it('E11: a retry is recognized even if the key has changed many times since', async () => {
    const world = await startGroup(3)
    const [a, b] = world.nodes as [Node, Node]
    await world.run(
      (async () => {
        const first = await append(a, 'first')
        for (let call = 0; call < 40; call++) await append(a, `${call}`)
        const value = await a.values!.read('k')
        assert.equal(await append(b, 'first'), first)
        assert.equal(await b.values!.read('k'), value)
      })()
    )
  })

  it('E11: a retried call is executed only once, even if the results are too large to keep', async () => {
    const world = await startGroup(3)
    const [a, b] = world.nodes as [Node, Node]
    const write = (node: Node, id: string, bytes: number, key = 'k') =>
      node.values!.change(id, key, (found = '') => [`${found}${id} `, 'x'.repeat(bytes)])
    const longId = 'one'.repeat(60)
    await world.run(
      (async () => {
        await write(a, longId, 8192)
        for (let call = 0; call < 40; call++) await write(a, `${call}`, 8192)
        assert.equal(await write(b, '39', 8192), 'x'.repeat(8192), 'the last ones still have their answers')
        await assert.rejects(write(b, longId, 8192), {
          name: 'ApplicationError',
          message: /executed, the answer is no longer kept$/
        })
        assert.equal((await b.values!.read('k'))!.split(' ').length, 42)
        await write(a, 'huge', 5 * 1024 * 1024, 'other')
        await assert.rejects(write(b, 'huge', 1, 'other'), { name: 'ApplicationError', message: /"other": executed/ })
        assert.equal(await b.values!.read('other'), 'huge ')
      })()
    )
  })

  it('E11: calls whose results were dropped expire and are limited in number like other calls', () => {
    let known: RememberedCalls = { calls: [] }
    const ids = ({ calls, executed = [] }: RememberedCalls) => [
      ...executed.map(([id]) => id),
      ...calls.map(({ id }) => id)
    ]
    for (let call = 0; call < 1_200; call++)
      known = remember(known, { id: `${call}`, result: 'x'.repeat(400), at: call })
    assert.deepEqual(
      ids(known),
      Array.from({ length: 1_000 }, (_, index) => `${index + 200}`)
    )
    assert.ok(known.calls.length < 700)
    known = remember(known, { id: 'later', result: null, at: 6 * 60_000 })
    assert.equal(ids(known).length, 16)
    assert.deepEqual(withoutExpired(known, 12 * 60_000), { calls: [] })
    assert.equal(withoutExpired({ calls: [] }, 12 * 60_000), undefined)
  })

  it('E11: the stored results expire even if the key is never changed again', async () => {
    const world = await startGroup(3)
    const [a] = world.nodes as [Node]
    const remembered = () => world.nodes.map(({ cells }) => cells.get('k')!.entry.calls.length)
    await world.run(
      (async () => {
        await append(a, 'made')
        await a.values!.change('deleted', 'k', () => [undefined, 'a long result'])
        await world.pause(60_000)
        assert.deepEqual(remembered(), [2, 2, 2])
        await world.pause(6 * 60_000)
        assert.deepEqual(remembered(), [0, 0, 0])
        assert.equal(await a.values!.read('k'), undefined)
      })()
    )
  })

  it('E5: state that a node stored in another group, or without a group, is not used in this group', () => {
    const state = new MemoryStore().space('object')
    const alone = new StateCells<StoredEntry>(state, null)
    const ballot = '000000000000001.000000.m0'
    alone.put('k', { ballot, entry: absentEntry(ballot) })
    alone.reserve(ballot)
    alone.keep({ m1: ballot })
    alone.enter('joined')
    const inGroup = new StateCells<StoredEntry>(state, 'hall')
    assert.deepEqual(
      [inGroup.stage, inGroup.reserved, inGroup.bounds, [...inGroup.rows('', '')]],
      ['empty', '', {}, []]
    )
    assert.equal(inGroup.get('k'), undefined)
    assert.deepEqual(inGroup.others(), [null])
    inGroup.enter('joined')
    const again = new StateCells<StoredEntry>(state, null)
    assert.deepEqual([again.stage, again.get('k')?.ballot, again.others()], ['joined', ballot, ['hall']])
  })

  it('E9: a member catches up with the reachable members while another member is down', async () => {
    const world = await startGroup(4)
    const [first, late, other, another] = world.nodes as [Node, Node, Node, Node]
    await world.run(
      (async () => {
        world.isLost = (from, to) => [from, to].includes(late.peer)
        await append(other, 'missed')
        assert.equal(late.cells.get('k'), undefined)
        // Kill the member that the latecomer asks first.
        first.kill()
        world.isLost = () => false
        await world.pause(70_000)
        assert.equal(late.cells.get('k')?.ballot, another.cells.get('k')!.ballot)
      })()
    )
  })

  it('E1: no data is lost when successive rosters each remove one member', async () => {
    const world = await startGroup(3)
    const [last, second, third] = world.nodes as [Node, Node, Node]
    await world.run(
      (async () => {
        await world.pause(15_000)
        world.isLost = (from, to) => [from, to].includes(last.peer)
        await append(third, 'acknowledged')
        assert.equal(last.cells.get('k'), undefined)
        world.isLost = () => false
        const settledBefore = last.settledRosters
        last.roster = second.roster = [last.peer, second.peer]
        third.kill()
        while (last.settledRosters === settledBefore) await world.pause(1_000)
        last.roster = [last.peer]
        second.kill()
        assert.equal(await last.values!.read('k'), 'acknowledged ')
      })()
    )
  })

  it('E5: the error of a first start names the member that does not respond', async () => {
    const world = new World(1, 3)
    const [a, b, c] = world.nodes as [Node, Node, Node]
    a.start()
    b.start()
    await world.run(world.pause(10_000))
    for (const node of [a, b])
      assert.match(node.failure, /no state and cannot reach m2, .*upstart roster --group g --members m0,m1 --force/)
    c.start()
    await world.run(settled(world))
  })

  it('E6: a group that grows by two members at once suggests a recovery, and that recovery works', async () => {
    const world = new World(1, 3)
    const [a, b, c] = world.nodes as [Node, Node, Node]
    const state = async (...members: Node[]) => {
      for (const node of world.nodes) node.roster = members.map(({ peer }) => peer)
      while (!members.every(({ votes }) => votes)) await world.pause(50)
    }
    await world.run(
      (async () => {
        a.start()
        await state(a)
        await append(a, 'kept')
        b.start()
        c.start()
        for (const node of world.nodes) node.roster = ['m0', 'm1', 'm2']
        await world.pause(10_000)
        for (const node of [b, c])
          assert.match(
            node.failure,
            /2 voting members \(available: m0\); .*roster --group g --members m0;.* one member/
          )
        await assert.rejects(append(a, 'too early'), { name: 'OutcomeUnknown' })
        await state(a)
        await state(a, b)
        await state(a, b, c)
        assert.match((await c.values!.read('k'))!, /^kept /)
      })()
    )
  })
})
