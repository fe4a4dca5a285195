import assert from 'node:assert/strict'
import { setTimeout as pause } from 'node:timers/promises'
import { allAt, LiveFleet, until } from '../../../harness/fleet.ts'

/** The pause between the rounds of a lane. A few hundred calls per second leave CPU time for the upgrade. */
const PAUSE_MS = 10

describe('a live fleet upgrades itself (real peers, real children)', function () {
  this.timeout(120_000)
  const fleet = LiveFleet.ofEachTest()

  it('installs v1 and upgrades to v2 under calls at both versions, with no failed call and no lost data', async () => {
    for (let i = 0; i < 3; i++) await fleet.embed(`p${i}`, 'g0', { hosted: 'in processes' })
    const client = await fleet.client()
    await fleet.rosters(client, 3)
    await client.injectUpgrade(await fleet.pack('kv/v1'))
    const explain = () => fleet.peers.map((peer) => peer.status().objects)
    await until('all run v1', () => fleet.peers.every((peer) => allAt(peer.status(), 'KV', 1, 3)), 30_000, explain)
    const to = (key: string) => ({ group: 'g0', key })
    for (let i = 0; i < 50; i++)
      await client.call({ class: 'KV', version: 1, method: 'put', args: [`k${i}`, `v${i}`], to: to(`k${i}`) })

    await client.injectUpgrade(await fleet.pack('kv/v2'))
    let upgraded = false
    const failures: string[] = []
    let calls = 0
    const down: number[] = []
    const load = Array.from({ length: 4 }, async (_, lane) => {
      for (let i = 0; !upgraded; i++) {
        const key = `k${(i * 4 + lane) % 50}`
        try {
          const old = await fleet.peers[lane % 3]!.call({
            class: 'KV',
            version: 1,
            method: 'get',
            args: [key],
            to: to(key),
            id: `a${lane}-${i}`
          })
          assert.equal(old, key.replace('k', 'v'))
          const now = (await client.call({
            class: 'KV2',
            version: 2,
            method: 'get',
            args: ['default', key],
            to: to(key),
            id: `b${lane}-${i}`
          })) as { value: string }
          assert.equal(now.value, key.replace('k', 'v'))
          calls += 2
        } catch (error) {
          failures.push(`${(error as Error).name}: ${(error as Error).message}`)
        }
        down.push(fleet.peers.filter((peer) => !peer.status().objects['KV']!.serving).length)
        await pause(PAUSE_MS)
      }
    })
    await until('all run v2', () => fleet.peers.every((peer) => allAt(peer.status(), 'KV', 2, 3)), 60_000, explain)
    upgraded = true
    await Promise.all(load)
    assert.deepEqual(failures, [])
    assert.ok(calls > 50, `only ${calls} calls were made`)
    assert.ok(Math.max(...down) <= 1, 'more than one member was down at once')
    for (const peer of fleet.peers) assert.equal(peer.status().objects['KV']!.unavailableMs.length, 1)
  })

  it('a pause stops a rollout on every peer, and a resume lets it continue', async () => {
    for (let i = 0; i < 3; i++) await fleet.embed(`p${i}`)
    const client = await fleet.client()
    await fleet.rosters(client, 3)
    await client.injectUpgrade(await fleet.pack('kv/v1'))
    await until('all run v1', () => fleet.peers.every((peer) => allAt(peer.status(), 'KV', 1, 3)))
    const said = await client.injectStatement(fleet.statement({ what: 'pause', target: null }))
    assert.match(said, /pause/)
    await until('all know the pause', () => fleet.peers.every((peer) => peer.status().pauses.length === 1))
    await client.injectUpgrade(await fleet.pack('kv/v2'))
    await until('all wait for it', () =>
      fleet.peers.every((peer) => peer.status().objects['KV']!.why?.kind === 'pause')
    )
    assert.ok(fleet.peers.every((peer) => peer.status().objects['KV']!.version === 1))
    const { hash } = fleet.peers[0]!.status().pauses[0]!
    await client.injectStatement(fleet.statement({ what: 'resume', lifts: hash }))
    await until('all run v2', () => fleet.peers.every((peer) => allAt(peer.status(), 'KV', 2, 3)), 60_000)
  })

  it('a peer that joins later learns the log and installs the newest version at once', async () => {
    await fleet.embed('p0', null)
    const client = await fleet.client()
    await client.injectUpgrade(await fleet.pack('kv/v1'))
    await until('the first runs v1', () => allAt(fleet.peers[0]!.status(), 'KV', 1, 1))
    const late = await fleet.embed('p1', null)
    await until('the late one runs v1', () => late.status().objects['KV']?.serving === true)
    assert.equal(late.status().head.version, 1)
  })

  it('a peer that hosts none of the classes of an upgrade only forwards it', async () => {
    await fleet.embed('p0', null)
    const relay = await fleet.embed('p1', null, { classes: ['Other'] })
    const client = await fleet.client(relay.addresses())
    await client.injectUpgrade(await fleet.pack('kv/v1'))
    await until('the other runs v1', () => allAt(fleet.peers[0]!.status(), 'KV', 1, 1))
    assert.deepEqual(relay.status().objects, {})
    const call = { class: 'KV', version: 1, method: 'get', args: ['a'], to: { peer: relay.id } }
    await assert.rejects(client.call(call), { name: 'Unavailable', message: /configured to host no object, not KV/ })
    assert.equal(client.refusals(), 1, 'it is not repeated')
  })
})
