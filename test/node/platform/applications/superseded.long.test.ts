/** Superseded releases and the current release on two real peers (SPEC L48, U40, U41). Each test depends on those before it. */

import assert from 'node:assert/strict'
import { until } from '../../../harness/fleet.ts'
import { type Till, TillFleet } from '../../../harness/till-fleet.ts'

describe('releases that never ran, on real peers', function () {
  this.timeout(600_000)
  let fleet: TillFleet
  let first: Till
  let second: Till

  before(async () => {
    fleet = new TillFleet()
    await fleet.start([[], []], { UPSTART_TEST_SPEED: '5' })
    ;[first, second] = fleet.tills as [Till, Till]
  })
  after(() => fleet.close())

  async function deploy(release: number, schedule: 'immediately' | 'manual'): Promise<string> {
    fleet.commit(release, `hosts: each\nrehearse: none\nschedule: ${schedule}`)
    const { code, out, error } = await fleet.sign('deploy', '--accept-absent')
    assert.equal(code === 0, schedule === 'immediately', error + out)
    return error + out
  }

  it('L48: a returning host takes the current release while two later ones await their approval', async () => {
    await deploy(1, 'immediately')
    await fleet.sell(second)
    await fleet.switchOff(second, 'SIGTERM')
    await deploy(2, 'immediately')
    await deploy(3, 'manual')
    assert.match(await deploy(4, 'manual'), /restores version 2.*supersedes version 3,/s)
    await fleet.switchOn(second)
    await fleet.untilServes(second, 2)
    const stages = (await fleet.status([first])).log.map(({ release }) => release?.stage)
    assert.deepEqual(stages, ['cleared', 'current', 'superseded', 'waiting'])
  })

  it('U40: undo passes both of them, also on a host that has missed the undone release', async () => {
    await fleet.switchOff(second, 'SIGTERM')
    assert.match(await deploy(5, 'immediately'), /restores version 2.*supersedes versions 3.*4,/s)
    await fleet.untilServes(first, 5)
    await fleet.sell(first)
    assert.equal((await fleet.sign('undo')).code, 0)
    await fleet.switchOn(second)
    const { code, out, error } = await fleet.upstart('wait', '6')
    assert.equal(code, 0, error + out)
    for (const till of fleet.tills) {
      await fleet.untilServes(till, 2)
      assert.deepEqual([till.sales.length, await fleet.listLost(till)], [1, []])
    }
  })

  it('L46: a corrected release is no longer current, although a version of another service follows it', async () => {
    const findCurrent = async () =>
      (await fleet.status([second])).log.find(({ release }) => release?.stage === 'current')?.version
    await deploy(7, 'immediately')
    fleet.commitFiles(8, { 'upstart-service.yaml': 'name: Side\ncommand: node server.cjs\nhosts: each\n' })
    assert.equal((await fleet.sign('deploy')).code, 0)
    assert.equal(await findCurrent(), 7)
    assert.equal((await fleet.sign('abort', '7')).code, 0)
    assert.match(await deploy(9, 'manual'), /corrects version 7/)
    await until('version 6 is current again', async () => (await findCurrent()) === 6, 60_000)
  })
})

describe('a first release that never ran, on a real peer', function () {
  this.timeout(300_000)
  let fleet: TillFleet
  before(async () => {
    fleet = new TillFleet()
    await fleet.start([[]], { UPSTART_TEST_SPEED: '5' })
  })
  after(() => fleet.close())

  it('U41: undo does not restore it', async () => {
    assert.equal((await fleet.sign('hold', 'till-1')).code, 0)
    for (const release of [1, 2]) {
      fleet.commit(release, 'hosts: each\nrehearse: none\nschedule: immediately')
      const { error } = await fleet.sign('deploy', '--for', '1ms')
      if (release === 2) assert.match(error, /restores version 1 .*, once that has passed its trial/)
    }
    assert.equal((await fleet.sign('unhold', 'till-1')).code, 0)
    await fleet.untilServes(fleet.tills[0]!, 2)
    const { code, error } = await fleet.sign('undo')
    assert.notEqual(code, 0)
    assert.match(error, /no earlier release of Till has served/)
  })
})
