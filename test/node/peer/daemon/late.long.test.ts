import assert from 'node:assert/strict'
import { join } from 'node:path'
import type { Client, RunningPeer } from '../../../../node/index.ts'
import { allAt, assertUnavailable, FIXTURES, LiveFleet, until } from '../../../harness/fleet.ts'

const OBJECT = 'IntSet'
const at = (peer: RunningPeer) => peer.status().objects[OBJECT]!
/** One observer for each version, with its expected answer for the set {1, 2, 3}. */
const OBSERVERS = [
  { class: 'IntSet', version: 1, method: 'contains', args: [2], answer: true },
  { class: 'ColorSet', version: 2, method: 'getColor', args: [3], answer: 'red' },
  { class: 'ColorSet', version: 3, method: 'count', args: [], answer: 3 },
  { class: 'ColorSet', version: 4, method: 'sum', args: [], answer: 6 }
]

describe('late and returning peers (SPEC L1, L8, R6; real peers)', function () {
  this.timeout(90_000)
  const fleet = LiveFleet.ofEachTest()
  let client: Client

  async function inject(...fixtures: string[]): Promise<void> {
    for (const fixture of fixtures) await client.injectUpgrade(await fleet.pack('', join(FIXTURES, fixture)))
  }
  const settled = (peer: RunningPeer, version: number) => () =>
    at(peer)?.version === version && at(peer).phase === 'idle' && at(peer).serving
  async function fill(peer: RunningPeer): Promise<void> {
    const to = { peer: peer.id }
    for (const x of [1, 2]) await client.call({ class: 'IntSet', version: 1, method: 'insert', args: [x], to })
  }

  it('a peer three versions behind upgrades from v1 to v4, one TF at a time, and answers calls at 1 to 4 throughout', async () => {
    const stays = await fleet.embed('stays', null)
    let late = await fleet.embed('late', null)
    client = await fleet.client()
    await inject('v1')
    for (const peer of [stays, late]) await until('version 1 serves', settled(peer, 1))
    await fill(late)
    const addresses = stays.addresses()
    await late.close()
    await inject('v2', 'v3', 'v4')
    await until('the other one is at version 4', settled(stays, 4))

    late = await fleet.embed('late', null, { bootstrap: addresses })
    const to = { peer: late.id }
    await client.call({ class: 'ColorSet', version: 2, method: 'insertColor', args: [3, 'red'], to, timeoutMs: 20_000 })
    const seen = new Set<number>()
    let answered = 0
    const calling = Promise.all(
      OBSERVERS.map(async ({ answer, ...call }) => {
        while (!settled(late, 4)()) {
          assert.equal(await client.call({ ...call, to, timeoutMs: 20_000 }), answer)
          seen.add(at(late).version)
          answered += 1
        }
        assert.equal(await client.call({ ...call, to }), answer)
      })
    )
    await until('it is at version 4', settled(late, 4), 60_000, () => at(late))
    await calling
    assert.ok(answered >= OBSERVERS.length, `${answered} calls were answered on the way`)
    assert.equal(at(late).unavailableMs.length, 3, 'one TF for each version')
    assert.deepEqual([at(late).lowest, at(late).highest], [1, 4])
  })

  it('a peer without state makes its calls wait, and writes nothing to the state of another peer', async () => {
    const first = await fleet.embed('first', null)
    client = await fleet.client()
    await inject('v1')
    await until('the first is at version 1', settled(first, 1))
    const pause = fleet.statement({ what: 'pause', target: null })
    await client.injectStatement(pause)
    const joins = await fleet.embed('joins', null)
    await until('it waits with version 1', () => at(joins)?.phase === 'waiting')
    const insert = { class: OBJECT, version: 1, method: 'insert', args: [7] }
    await assertUnavailable(() => joins.call({ ...insert, timeoutMs: 1_000 }), /paused/)
    const written = joins.call({ ...insert, timeoutMs: 30_000 })
    await client.injectStatement(fleet.statement({ what: 'resume', lifts: fleet.keys.trust.openStatement(pause).hash }))
    await written
    const contains = { class: OBJECT, version: 1, method: 'contains', args: [7] }
    assert.equal(await joins.call(contains), true)
    assert.equal(await first.call(contains), false)
  })

  it('a new peer installs the newest version, and its past SOs start with their initial state', async () => {
    const first = await fleet.embed('first', null)
    client = await fleet.client()
    await inject('v1', 'trivial', 'v3')
    await until('the first is at version 3', settled(first, 3))
    const joins = await fleet.embed('joins', null)
    await until('it is at version 3', settled(joins, 3))
    assert.equal(at(joins).unavailableMs.length, 0, 'without any TF')
    const to = { peer: joins.id }
    await client.call({ class: 'IntSet', version: 1, method: 'insert', args: [5], to })
    // The past simulation object of version 2 throws unless its state was initialized.
    assert.equal(await client.call({ class: 'ColorSet', version: 2, method: 'getColor', args: [5], to }), 'blue')
  })

  it('R6: a peer that returns after its next version was retired still upgrades, and calls at retired versions are refused', async () => {
    const stays = await fleet.embed('stays', null)
    let late = await fleet.embed('late', null)
    client = await fleet.client()
    await inject('v1')
    for (const peer of [stays, late]) await until('version 1 serves', settled(peer, 1))
    await fill(late)
    const addresses = stays.addresses()
    await late.close()
    await inject('trivial', 'v3')
    await until('the other one is at version 3', settled(stays, 3))
    assert.equal(
      await client.call({ class: 'IntSet', version: 1, method: 'contains', args: [2], to: { peer: stays.id } }),
      false
    )
    await client.injectStatement(fleet.statement({ what: 'retire', target: fleet.entries[1]!.hash, callers: false }))
    await until('its past SOs are gone', () => at(stays).lowest === 3)
    const retired = { class: 'IntSet', version: 1, method: 'contains', args: [2], to: { peer: stays.id } }
    await assert.rejects(client.call(retired), { name: 'Retired', message: /ColorSet@3/ })

    late = await fleet.embed('late', null, { bootstrap: addresses })
    await until('it is at version 3', settled(late, 3), 30_000, () => at(late))
    assert.equal(at(late).unavailableMs.length, 2)
    assert.equal(at(late).lowest, 3)
    const count = { class: 'ColorSet', version: 3, method: 'count', args: [], to: { peer: late.id } }
    assert.equal(await client.call(count), 2)
    await assert.rejects(client.call({ ...retired, to: { peer: late.id } }), { name: 'Retired' })
    await until('the other one knows', () => allAt(stays.status(), OBJECT, 3, 2))
  })
})
