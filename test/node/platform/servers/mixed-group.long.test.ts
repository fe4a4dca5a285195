import assert from 'node:assert/strict'
import { join } from 'node:path'
import { LiveFleet, until } from '../../../harness/fleet.ts'
import { FrozenRelease } from '../../../harness/frozen-release.ts'
import { ToyOperator } from './toy-operator.ts'

describe('a group of servers with a peer of release 0.2.0 (SPEC X1, X19, X20; real peers)', function () {
  this.timeout(300_000)
  const fleet = LiveFleet.ofEachTest()
  const toy = new ToyOperator(fleet)
  const { cluster } = toy
  let release: FrozenRelease
  before(() => {
    release = new FrozenRelease('0.2.0-b996f7db', {})
  })
  after(() => release.remove())

  it('the old peer waits after a kill, during the minimum ready time, and for a recipe that it does not know', async () => {
    cluster.makeJournal()
    const present = await fleet.embed('new', 'g0', { hosted: 'in processes' })
    const program = join(release.old.release, 'node/bin/upstart-peer.js')
    const old = await fleet.spawn('old', 'g0', fleet.bootstrap, { program })
    const client = await fleet.client(old.addresses)
    await fleet.rosters(client, 2)
    /** The old peer knows a record of the new peer only if it has accepted all of its fields. */
    const seen = async (peer: string) => (await client.status()).peers.find((one) => one.peer === peer)!.objects['Toy']
    const sees = (what: string, peer: string, test: (record: any) => boolean) =>
      until(
        what,
        async () => test((await seen(peer)) ?? {}),
        120_000,
        () => seen(peer)
      )

    // The toy server does not exit on this signal.
    await toy.ship(1, { command: `trap '' USR1; exec ./server.sh`, stop: { signal: 'SIGUSR1', within: '1s' } })
    for (const peer of [present.id, old.peer]) await sees('version 1 serves', peer, ({ serving }) => serving)

    // The old peer cannot restart its server, but it grants the permit for a turn.
    assert.match(await toy.refused(`restart Toy ${toy.operator}`), /nothing was stopped.* earlier release/)
    const turn = await toy.upstart(`maintain --json --data ${join(fleet.directory, 'new')} -- true`)
    assert.equal(JSON.parse(turn).basis, 'permit')

    // The old peer goes last.
    const leader = `test $UPSTART_PEER = ${old.peer}`
    await toy.ship(2, { leader, minReady: '1d' })
    await sees('the kill is known', present.id, ({ why }) => why?.kind === 'killed')
    await sees('the old peer halts', old.peer, ({ why }) => why?.kind === 'guard')
    await toy.upstart(`retry 2 ${toy.operator}`)
    await sees('the minimum ready time is known', present.id, ({ why }) => why?.kind === 'minReady')
    await sees('the old peer waits for the permit', old.peer, ({ why }) => why?.kind === 'permit')
    assert.deepEqual(cluster.journal('start 2'), [present.id])

    await toy.ship(3, { timeouts: { ready: '20s' } }, 'ways: { 1: null }', 'replaces: [2],')
    await sees('the new peer runs version 3', present.id, ({ version, serving }) => version === 3 && serving)
    await sees('the old peer asks for a newer release', old.peer, ({ why }) => why?.kind === 'unknown')
    assert.deepEqual(cluster.journal('start 3'), [present.id])
  })
})

describe('a group of servers with a peer of release 0.3.0 (SPEC X5, X21, X23; real peers)', function () {
  this.timeout(400_000)
  const fleet = LiveFleet.ofEachTest()
  const toy = new ToyOperator(fleet)
  const { cluster } = toy
  let release: FrozenRelease
  before(() => {
    release = new FrozenRelease('0.3.0-300431a7', {})
  })
  after(() => release.remove())

  it('the members exclude each other, and the old member is neither ordered nor passed over while it is unready', async () => {
    cluster.makeJournal()
    const present = await fleet.embed('new', 'g0', { hosted: 'in processes' })
    const program = join(release.old.release, 'node/bin/upstart-peer.js')
    const old = await fleet.spawn('old', 'g0', fleet.bootstrap, { program })
    await fleet.rosters(await fleet.client(old.addresses), 2)
    const records = () => present.status().peers.map(({ objects }) => objects['Toy'])
    const allServe = (version: number) =>
      cluster.until(`all serve ${version}`, () => records().every((one) => one?.version === version && one.serving))
    await toy.ship(1, { drain: { within: '1m' } })
    await allServe(1)

    // The hook takes a lock that only a ready member gives back.
    const hooks = {
      beforeStop: 'mkdir $C/away || touch $C/overlap; touch $C/away/$UPSTART_PEER',
      ready: 'test -e $C/away/$UPSTART_PEER && rm -r $C/away; ! test -e $C/locked'
    }
    await toy.ship(2, hooks)
    await allServe(2)
    assert.equal(cluster.has('overlap'), false)

    cluster.set('locked')
    await cluster.until('both have a fault', () => records().every((one) => !one!.serving && one!.why === undefined))
    assert.match((await toy.run(`restart Toy ${toy.operator}`)).out, /its release would stop it without a permit/)
    assert.deepEqual(cluster.journal('stop 2'), [])

    await toy.upstart(`hold ${old.peer} ${toy.operator}`)
    assert.match(await toy.undo(), /an earlier release stops it without a permit/)
    const { code, out } = await toy.run('wait 3 --settle 2s')
    assert.deepEqual([code, cluster.journal('stop 2')], [5, []], out)
    // The two members have different causes, and the forecast names one of them.
    assert.match(out, /a hold .*upstart unhold|cannot get a permit .*upstart restart Toy --force/)
    assert.match((await toy.run('status')).out, /upstart restart Toy --force(?! --host)/)

    const forced = toy.run(`restart Toy --force ${toy.operator}`)
    await cluster.until('both have stopped', () => cluster.journal('stop 2').length === 2)
    cluster.set('locked', false)
    assert.deepEqual([(await forced).code, cluster.records[0]!.version], [0, 3])
  })
})
