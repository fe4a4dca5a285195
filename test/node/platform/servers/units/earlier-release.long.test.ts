import assert from 'node:assert/strict'
import { join } from 'node:path'
import { LiveFleet, until } from '../../../../harness/fleet.ts'
import { FrozenRelease } from '../../../../harness/frozen-release.ts'
import { ToyOperator } from '../toy-operator.ts'

describe('a server under its own unit, and a peer of release 0.2.0 (SPEC X30; a real peer)', function () {
  this.timeout(300_000)
  const fleet = LiveFleet.ofEachTest()
  const toy = new ToyOperator(fleet)
  let release: FrozenRelease
  before(() => {
    release = new FrozenRelease('0.2.0-b996f7db', {})
  })
  after(() => release.remove())

  it('X30: the peer learns of the version, starts nothing, and asks for a newer release', async () => {
    toy.cluster.makeJournal()
    const present = await fleet.embed('new', 'g0', { hosted: 'in processes' })
    const old = await fleet.spawn('old', 'g0', fleet.bootstrap, {
      program: join(release.old.release, 'node/bin/upstart-peer.js')
    })
    const client = await fleet.client(old.addresses)
    await toy.pack(1, { unit: 'toy.service', stop: undefined })
    assert.match(await toy.refused(`inject 1.upgrade --peer ${old.addresses[0]}`), /UnknownStrategy/)
    // The new peer only passes the version on. It must not look for an agent on the machine that runs this test.
    await toy.upstart(`hold ${present.id} ${toy.operator}`)
    await toy.upstart('inject 1.upgrade')
    const seen = async () => (await client.status()).objects['Toy']
    const waits = async () =>
      /does not know the schedule "unit".*install a newer release/.test((await seen())?.reason ?? '')
    await until('the peer waits', waits, 120_000, seen)
    assert.equal((await seen())!.version, 0)
    assert.deepEqual(toy.cluster.journal('start 1'), [])
  })
})
