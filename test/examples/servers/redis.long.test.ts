import assert from 'node:assert/strict'
import { join } from 'node:path'
import { assertNothingLost, assertRelease, exportAll, findLeader } from './operator.ts'
import { abortWrongHook, adoptUnderLoad, rollOutUnderFaults, siteOfSuite, tidyWithoutAlarm } from './story.ts'
import { REDIS, redisCli } from './systems.ts'

const HAND_OVER = join(import.meta.dirname, '../../../examples/redis/v2/service/hand-over.sh')

describe('examples/redis: a primary and two replicas lose no acknowledged write', function () {
  this.timeout(900_000)
  const site = siteOfSuite(REDIS)

  it('when they are adopted', async () => {
    await adoptUnderLoad(site())
    await assertRelease(site(), /^7\./)
  })

  it('when a member rewrites its files', () =>
    tidyWithoutAlarm(site(), async (member) => {
      const isIdle = async () =>
        !/(_in_progress|_scheduled):1/.test(await redisCli(member, site(), 'info', 'persistence'))
      for (const command of ['bgrewriteaof', 'save']) {
        await site().until('it is not saving', isIdle)
        await redisCli(member, site(), command)
      }
    }))

  it('when the primary is killed after a failover, before its new role is in its file', async () => {
    const former = await findLeader(site())
    await redisCli(former, site(), 'failover')
    await site().until('it is a replica', async () => /no-failover/.test(await redisCli(former, site(), 'info')))
    const killed = former.daemon.process
    killed.kill('SIGKILL')
    await site().until('its peer is back', () => former.daemon.process !== killed)
    await site().allRun(1)
    assert.equal(await REDIS.leads(former, site()), false)
    await assertNothingLost(site())
  })

  it('when the hook runs on a member that replicates from another replica', async () => {
    const primary = await findLeader(site())
    const [middle, last] = site().members.filter((member) => member !== primary)
    await redisCli(middle!, site(), 'replicaof', primary.address, '6379')
    await redisCli(last!, site(), 'replicaof', middle!.address, '6379')
    const members = `MEMBERS=${site()
      .members.map(({ address }) => address)
      .join(' ')}`
    const unlessPostponed = (error: { code?: number }): false => {
      if (error.code !== 75) throw error
      return false
    }
    await site().until('the hook succeeds', () =>
      site()
        .run(last!.host.inside, members, HAND_OVER)
        .then(() => true, unlessPostponed)
    )
    assert.equal(await REDIS.leads(primary, site()), true)
    assert.match(await redisCli(last!, site(), 'role'), new RegExp(`^slave\\n${primary.address}\\n`))
    await assertNothingLost(site())
  })

  it('when a version with a wrong hook halts at the first replica, is aborted, and cannot be undone', async () => {
    // The hook passes its trial, because it works with the old release.
    const typo = `ready: 'redis-cli info | grep redis_version:7', beforeStop:`
    const first = await abortWrongHook(site(), (text) => text.replace('beforeStop:', typo))
    assert.match(await REDIS.release(first, site()), /^8\./)
    await assert.rejects(site().undo(), /cannot be undone/)
  })

  it('when the network splits during the corrected upgrade, and the peer of the primary is killed at each step', async () => {
    const replacing = (text: string) =>
      text.replace('classes:', 'replaces: [2], classes:').replace('undo:', 'ways: { 1: null }, undo:')
    // Warming can finish within milliseconds, so a delayed kill would hit a later step.
    const steps = { warm: 0, 'hand-over': 30, drain: 5, transform: 0, prove: 0, serve: 0, start: 500 }
    await rollOutUnderFaults(site(), await site().pack('v2', 3, replacing), 3, steps)
    await assertRelease(site(), /^8\./)
  })

  it('when they are exported', async () => {
    await exportAll(site())
    await assertRelease(site(), /^8\./)
    await assertNothingLost(site())
  })
})
