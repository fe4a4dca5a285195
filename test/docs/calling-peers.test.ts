/** Runs the example of peers that call each other in docs/tasks/classes.md, across its incompatible upgrade. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { createTestGroup, type TestGroup, type TestUpgrade } from '../../node/authoring/testing/index.ts'
import { blocksUnder, readPage } from './pages.ts'
import { Reader } from './reader.ts'

const PAGE = 'docs/tasks/classes.md'

describe('the example of peers that call each other', () => {
  let reader: Reader
  before(async () => {
    reader = await Reader.begin(PAGE, { awaited: /^$/, ports: [] })
    await reader.followBlocks(blocksUnder(readPage(PAGE), 'Peers that call each other'))
  })
  after(() => reader.close())

  const load = async (file: string): Promise<any> => (await import(join(reader.directory, `stock/${file}.ts`))).default

  /** Starts three peers at version 1, each with one pen. */
  async function start(adapters: Pick<TestUpgrade, 'past' | 'future'>): Promise<TestGroup> {
    const upgrades = [{ object: await load('v2/stock'), ...adapters }]
    const Stock = { object: await load('v1/stock'), state: { 'item/pen': 1 }, upgrades }
    return createTestGroup({ peers: 3, classes: { Stock } })
  }

  it('every peer sees the writes on all peers, at both versions and at each stage of the roll-out', async () => {
    await using group = await start({ past: await load('v2/past'), future: await load('v2/future') })
    const objects = group.peers.flatMap((peer) => [peer.object('Stock', 1), peer.object('Stock', 2)])
    const assertTotals = async (expected: number): Promise<void> => {
      for (const total of await Promise.all(objects.map((one) => one.total('pen')))) assert.equal(total, expected)
    }
    await assertTotals(3)
    for (const [at, peer] of group.peers.entries()) {
      await peer.object('Stock', 2).set('pen', 2)
      await peer.upgrade('Stock')
      await assertTotals(4 + 10 * at)
      await peer.object('Stock', 1).set('pen', 11)
      await assertTotals(13 + 10 * at)
    }
  })

  it('V19: totals that are in progress succeed while their peer upgrades', async () => {
    await using group = await start({ past: await load('v2/past'), future: await load('v2/future') })
    const last = group.peers.at(-1)!
    const total = last.object('Stock').total('pen')
    await last.object('Stock').count('pen')
    assert.deepEqual(await Promise.all([total, last.upgrade('Stock')]), [3, undefined])
  })

  it('without the past adapter, an old peer cannot call an upgraded one', async () => {
    await using group = await start({ future: await load('v2/future') })
    await group.peers[0]!.upgrade('Stock')
    assert.equal(await group.peers[0]!.object('Stock').total('pen'), 3)
    await assert.rejects(group.peers[1]!.object('Stock').total('pen'), { name: 'ApplicationError' })
  })

  it('without the future adapter, an upgraded peer cannot call an old one', async () => {
    await using group = await start({ past: await load('v2/past') })
    await group.peers[0]!.upgrade('Stock')
    assert.equal(await group.peers[1]!.object('Stock').total('pen'), 3)
    await assert.rejects(group.peers[0]!.object('Stock').total('pen'), { name: 'ApplicationError' })
  })

  /** Returns a future adapter that calls the second peer instead of its delegate. */
  async function makeCallingAdapter(): Promise<any> {
    return class extends (await load('v2/future')) {
      total(item: string): Promise<number> {
        const context = this['context']
        return context.object('Stock', { to: { peer: context.members()[1].peer } }).count(item)
      }
      counts([item]: [string]): Promise<number> {
        return this.total(item)
      }
    }
  }

  it('V6: an adapter may call its own service, and holds the lock unless its method is concurrent', async () => {
    await using group = await start({ future: Object.assign(await makeCallingAdapter(), { calls: { Stock: 1 } }) })
    await group.peers[1]!.object('Stock').set('pen', 7)
    const adapter = group.peers[0]!.object('Stock', 2)
    assert.equal(await adapter.total('pen'), 7)
    await assert.rejects(adapter.counts(['pen']), { name: 'WouldBlock' })
  })

  it('an adapter does not inherit "calls" from the class that it serves', async () => {
    await using group = await start({ future: await makeCallingAdapter() })
    await assert.rejects(group.peers[0]!.object('Stock', 2).total('pen'), /static calls/)
  })
})
