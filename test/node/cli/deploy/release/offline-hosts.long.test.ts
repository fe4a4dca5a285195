/** Releases from a service file to real peers, of which one is switched off (SPEC S53, S54). Each test depends on those before it. */
import assert from 'node:assert/strict'
import { NO_SANDBOX } from '../../../../harness/fleet.ts'
import { type Till, TillFleet } from '../../../../harness/till-fleet.ts'

const SETTINGS = 'hosts: { label: role=till }\nschedule: { canary: { count: 1, soak: 2s } }'
const FOLLOWS = /version 2 runs on 2 of 3 peers; till-3 \S+ cannot be reached, and will follow when it returns/

describe('a release while a host is switched off', function () {
  this.timeout(900_000)
  let fleet: TillFleet
  let first: Till
  let second: Till
  let closed: Till
  let office: Till

  before(async () => {
    fleet = new TillFleet()
    const flags = ['till', 'till', 'till', 'office'].map((role) => [...NO_SANDBOX, '--label', `role=${role}`])
    await fleet.start(flags, { UPSTART_TEST_SPEED: '5' })
    ;[first, second, closed, office] = fleet.tills as [Till, Till, Till, Till]
  })
  after(() => fleet.close())

  it('U32: the service runs on each host with the label', async () => {
    fleet.commit(1, SETTINGS)
    const { code, out, error } = await fleet.sign('deploy')
    assert.equal(code, 0, error + out)
    assert.match(out, /version 1 runs on 3 of 3 peers/)
    const { peers } = await fleet.status()
    assert.equal(peers.find(({ name }) => name === office.name)!.objects['Till']?.version ?? 0, 0)
    for (const till of [first, second, closed]) await fleet.sell(till)
  })

  it('S53: deploy exits with 6 once the reachable hosts are done, and names the host that will follow', async () => {
    await fleet.switchOff(closed)
    fleet.commit(2, SETTINGS)
    const { code, out, error } = await fleet.sign('deploy')
    assert.equal(code, 6, error + out)
    assert.match(out, FOLLOWS)
    assert.doesNotMatch(error + out, /cannot be completed|counts as down|time is over/)
    for (const till of [first, second]) assert.ok(await fleet.serves(till, 2))
  })

  it('S53: status says the same, and wait keeps waiting for that host', async () => {
    const { forecast } = await fleet.status()
    assert.deepEqual([forecast!.state, forecast!.following], ['waiting', [closed.daemon.peer]])
    assert.match((await fleet.upstart('status')).out, FOLLOWS)
    const waited = await fleet.upstart('wait', '2', '--for', '1s', '--json')
    assert.deepEqual([waited.code, JSON.parse(waited.out).outcome], [6, 'time is over'])
  })

  it('S53: wait exits with 0 under --accept-absent, and names that host', async () => {
    const { code, out, error } = await fleet.upstart('wait', '2', '--accept-absent', '--json')
    assert.equal(code, 0, error + out)
    const { outcome, following } = JSON.parse(out)
    assert.deepEqual([outcome, following], ['continues', [{ peer: closed.daemon.peer, name: closed.name }]])
    assert.match((await fleet.upstart('wait', '2', '--accept-absent')).out, FOLLOWS)
    assert.equal((await fleet.upstart('wait', '3', '--accept-absent', '--for', '1s')).code, 6)
  })

  it('S53: deploy exits with 0 under --accept-absent', async () => {
    fleet.commit(3, SETTINGS)
    const { code, out, error } = await fleet.sign('deploy', '--accept-absent', '--json')
    assert.equal(code, 0, error + out)
    const { outcome, following } = JSON.parse(out)
    assert.deepEqual([outcome, following], ['continues', [{ peer: closed.daemon.peer, name: closed.name }]])
  })

  it('S53: the host catches up when it returns, and no write is lost', async () => {
    await fleet.switchOn(closed)
    await fleet.untilServes(closed, 3)
    assert.equal((await fleet.upstart('wait', '3')).code, 0)
    for (const till of [first, second, closed])
      assert.deepEqual([till.sales.length, await fleet.listLost(till)], [1, []])
  })
})
