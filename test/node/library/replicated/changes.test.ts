/** SPEC E14: a reader that follows the changes misses none, regardless of which members respond. */
import assert from 'node:assert/strict'
import { Acceptor } from '../../../../node/library/replicated/acceptor.ts'
import { Clock } from '../../../../node/library/replicated/ballot.ts'
import { changedCells } from '../../../../node/library/replicated/changes.ts'
import { Register } from '../../../../node/library/replicated/register.ts'
import { absentEntry, type StoredEntry } from '../../../../node/library/replicated/values.ts'
import { earlierCode } from './earlier-release.ts'
import { runSchedule } from './history.ts'
import { MemoryCells, type Node, World } from './world.ts'

const SCHEDULES = 30
const followers = 2
const BUSY_SCHEDULES = 3

/** Starts a group and waits until all members vote. */
async function startGroup(size: number): Promise<World> {
  const world = new World(1, size)
  for (const node of world.nodes) node.start()
  await world.run(settled(world))
  return world
}

async function settled(world: World): Promise<void> {
  while (!world.nodes.every(({ votes }) => votes)) await world.pause(50)
  // Wait until the members have rebuilt their arrival logs.
  await world.pause(10)
}

const write = (node: Node, key: string, value = 'there') =>
  node.values!.change(`${key} ${value}`, key, () => [value, 0])

/** Follows changes over a slow network while the members are partitioned one at a time. Each key has one writer, which counts upwards. */
async function followBusyKeys(seed: number): Promise<void> {
  const world = new World(seed, 3)
  const { nodes, prng } = world
  for (const node of nodes) node.start()
  await world.run(settled(world))
  world.slowRate = 0.3
  const keys = ['a', 'b', 'c']
  const acknowledged = new Map<string, number>()
  const copy = new Map<string, number>()
  let isOver = false
  const count = async (key: string) => {
    for (let value = 1; !isOver; value++) {
      const written = () => prng.pick(nodes).values!.change(`${key}${value}`, key, () => [`${value}`, null])
      while ((await written().catch(() => 'unknown')) === 'unknown');
      acknowledged.set(key, value)
      await world.pause(prng.fraction() * 500)
    }
  }
  const follow = async () => {
    let after: string | undefined
    for (let question = 0; question < 200; question++) {
      const before = new Map(acknowledged)
      const news = await prng.pick(nodes).changes!(after).catch(() => undefined)
      if (news === undefined) continue
      const listed = news.listAgain ? await prng.pick(nodes).list!().catch(() => undefined) : []
      if (listed === undefined) continue
      for (const [key, value] of [...listed, ...news.changed]) copy.set(key, Number(value))
      after = news.after
      for (const [key, value] of before)
        assert.ok(
          (copy.get(key) ?? 0) >= value,
          `seed ${seed}, question ${question}: ${key} is ${value}, not ${copy.get(key)}`
        )
      if (question % 20 === 0) {
        const { peer } = prng.pick(nodes)
        world.isLost = (from, to) => question % 40 === 0 && [from, to].includes(peer)
      }
    }
    isOver = true
    world.isLost = () => false
  }
  await world.run(Promise.all([follow(), ...keys.map(count)]))
}

describe('the change feed of a replicated group', () => {
  it('E14: following the feed is equivalent to reading each key, across faults, restarts, upgrades and rollbacks', async () => {
    const earlier = await earlierCode()
    let answers = 0
    let listings = 0
    for (let seed = 1; seed <= SCHEDULES; seed++) {
      const outcome = await runSchedule(seed, { followers, earlier })
      assert.equal(outcome.wrong, undefined)
      answers += outcome.answers
      listings += outcome.listings
    }
    assert.ok(listings < answers / 2, `${listings} of ${answers} answers were no help`)
  })

  it('E14: the test detects an implementation that asks only one member', async () => {
    for (let seed = 1; seed <= SCHEDULES * 4; seed++)
      if ((await runSchedule(seed, { followers, defect: 'changes are asked of one member' })).wrong !== undefined)
        return
    assert.fail('not found')
  })

  it('E14: a polling reader sees every change that was acknowledged before its request', async () => {
    for (let seed = 1; seed <= BUSY_SCHEDULES; seed++) await followBusyKeys(seed)
  })

  it('E14: a reader does not have to list all keys again while members restart one after another', async () => {
    const world = await startGroup(3)
    const { nodes } = world
    await world.run(
      (async () => {
        let { after, listAgain } = await nodes[0]!.changes!(undefined)
        assert.equal(listAgain, true)
        const seen = new Set<string>()
        for (const [round, restarted] of nodes.entries()) {
          restarted.kill()
          const others = nodes.filter((node) => node !== restarted)
          await write(others[0]!, `k${round}`)
          restarted.start()
          await settled(world)
          for (let poll = 0; poll < 10; poll++) {
            const news = await nodes[poll % 3]!.changes!(after)
            assert.equal(news.listAgain, false)
            for (const [key] of news.changed) seen.add(key)
            after = news.after
            await world.pause(1_000)
          }
        }
        assert.deepEqual([...seen].sort(), ['k0', 'k1', 'k2'])
      })()
    )
  })

  it('E7: listings and requests for changes wait for a majority that is briefly missing, but not forever', async () => {
    const world = await startGroup(3)
    const [a, b, c] = world.nodes as [Node, Node, Node]
    await world.run(
      (async () => {
        await write(a, 'k')
        for (const node of [b, c]) node.kill()
        await assert.rejects(a.list!(), { name: 'OutcomeUnknown' })
        await assert.rejects(a.changes!(undefined), { name: 'OutcomeUnknown' })
        const restart = world.pause(500).then(() => [b, c].map((node) => node.start()))
        const [listed, { listAgain }] = await Promise.all([a.list!(), a.changes!(undefined), restart])
        assert.deepEqual([listed, listAgain], [[['k', 'there']], true])
      })()
    )
  })

  it('E7: members that respond but do not vote yet are no majority for a request for changes', async () => {
    const news = (peer: string, votes: boolean) => Promise.resolve({ peer, votes, log: null, more: false })
    const ask = (votes: boolean) =>
      changedCells({}, {
        members: () => ['a', 'b', 'c'],
        askNews: () => [news('a', true), news('b', votes), news('c', false)],
        pause: async () => undefined
      } as any)
    await assert.rejects(ask(false), { name: 'OutcomeUnknown' })
    assert.equal((await ask(true)).cells, undefined)
  })

  it('E14: a response without changes reads no keys, however many there are', async () => {
    const world = await startGroup(3)
    const [a] = world.nodes as [Node]
    let reads = 0
    const readsOf = async (after: string): Promise<number> => {
      for (const { cells } of world.nodes) {
        const { get, rows } = cells
        cells.get = (cell) => [get.call(cells, cell), reads++][0] as ReturnType<typeof get>
        cells.rows = (prefix, from) => [rows.call(cells, prefix, from), reads++][0] as ReturnType<typeof rows>
      }
      reads = 0
      const { changed, deleted } = await a.changes!(after)
      assert.deepEqual([changed, deleted], [[], []])
      return reads
    }
    await world.run(
      (async () => {
        for (const count of [10, 1_000]) {
          const { after: before } = await a.changes!(undefined)
          await Promise.all(Array.from({ length: count }, (_, index) => write(a, `${count}-${index}`)))
          const seen = new Set<string>()
          let news = await a.changes!(before)
          for (; news.changed.length > 0; news = await a.changes!(news.after)) {
            for (const [key] of news.changed) seen.add(key)
            assert.ok(news.changed.length <= 500)
          }
          assert.ok(seen.size >= count, `${seen.size} of ${count} changes were told`)
          assert.equal(news.more, false)
          assert.equal(await readsOf(news.after), 0)
        }
      })()
    )
  })

  it('E14: large values are split over several responses, each of which fits into a call', async () => {
    const world = await startGroup(1)
    const [a] = world.nodes as [Node]
    await world.run(
      (async () => {
        let { after } = await a.changes!(undefined)
        const seen = new Set<string>()
        for (let at = 0; at < 100; at++) await write(a, `k${at}`, 'x'.repeat(100_000))
        for (let hasMore = true; hasMore;) {
          const news = await a.changes!(after)
          assert.ok(news.changed.length * 100_000 < 8 * 1024 * 1024, `${news.changed.length} values`)
          for (const [key] of news.changed) seen.add(key)
          after = news.after
          hasMore = news.more
        }
        assert.equal(seen.size, 100)
      })()
    )
  })

  it('E14: a position for another prefix, for a restarted member or for no member requires a new listing', async () => {
    const world = await startGroup(1)
    const [a] = world.nodes as [Node]
    await world.run(
      (async () => {
        const ask = (after?: string) => a.changes!(after)
        const { after } = await ask()
        assert.equal((await ask(after)).listAgain, false)
        const other = Buffer.from(after, 'base64url').toString().replace('""', '"seat/"')
        for (const unknown of ['', 'nonsense', 'bnVsbA', Buffer.from(other).toString('base64url'), 'x'.repeat(20_000)])
          assert.equal((await ask(unknown)).listAgain, true, unknown.slice(0, 100))
        await write(a, 'k')
        a.kill()
        a.start()
        await settled(world)
        const again = await ask(after)
        assert.deepEqual([again.listAgain, again.changed], [true, []])
        // The value may have been in flight to the other members when this member stopped.
        assert.deepEqual((await ask(again.after)).changed, [['k', 'there']])
        await world.pause(10 * 60_000)
        await write(a, 'later')
        assert.deepEqual((await ask((await ask()).after)).changed, [['later', 'there']])
      })()
    )
  })

  it('E14: positions in a log that a member has started since the last request do not count as seen', async () => {
    const ballot = new Clock('a', 1).next()
    const entry = absentEntry(ballot)
    const members = ['a', 'b']
    const row = { ballot, entry }
    const after = (b: string) =>
      Buffer.from(JSON.stringify(['', { a: ['of a', 5], b: [b, 900] }])).toString('base64url')
    const ask = (b: string) =>
      changedCells(
        { after: after(b) },
        {
          members: () => members,
          askNews: () =>
            members.map(async (peer) => {
              const log: [string, number] = peer === 'a' ? ['of a', 6] : ['of b', 901]
              return { peer, votes: true, log, changed: [['k', ballot] as [string, string]], more: false }
            }),
          // The second member upgrades before it responds to this request.
          askRows: () => [
            Promise.resolve({ peer: 'a', log: 'of a', rows: [[row, 6]] }),
            Promise.resolve({ peer: 'b', log: 'another', rows: [[row, 1]] })
          ],
          read: async () => entry,
          pause: async () => undefined
        }
      )
    assert.deepEqual((await ask('of b')).cells, [['k', entry]])
    assert.deepEqual((await ask('another')).cells, [], 'the reader has it from this log')
  })

  it('E14: a proposal that a reader has skipped at one member cannot be agreed on afterwards', async () => {
    const members = ['a', 'b', 'c'].map((peer) => new Acceptor<StoredEntry>(new MemoryCells(), new Clock(peer, 1)))
    const ballot = new Clock('writer', 1, () => Date.now() + 5_000).next()
    for (const member of members) member.prepare('k', ballot)
    members[2]!.accept('k', ballot, absentEntry(ballot))
    const reachable = async <Answer>(
      ask: (member: Acceptor<StoredEntry>) => Answer,
      index: number
    ): Promise<Answer> => {
      if (index === 2) throw new Error('away')
      return ask(members[index]!)
    }
    const all = <Answer>(ask: (member: Acceptor<StoredEntry>) => Answer) =>
      members.map((_, index) => reachable(ask, index))
    const register = new Register<StoredEntry>(
      new Clock('reader', 1),
      {
        prepare: (cell, ballot) => all((member) => member.prepare(cell, ballot)),
        accept: (cell, ballot, entry) => all((member) => member.accept(cell, ballot, entry)),
        read: (cell) => all((member) => member.read(cell))
      },
      absentEntry
    )
    assert.equal(await register.read('k', ballot), null)
    assert.equal(members[0]!.accept('k', ballot, absentEntry(ballot)).yes, false)
  })
})
