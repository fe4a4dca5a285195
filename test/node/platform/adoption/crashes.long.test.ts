/** SPEC Z6: `upstart adopt`, its peer and their host are killed at each step, under a client that writes all the time. */
import assert from 'node:assert/strict'
import { until } from '../../../harness/fleet.ts'
import { Host } from './host.ts'

describe('Z6: after a kill at any step, running the command again completes or undoes the adoption', function () {
  this.timeout(240_000)
  let host: Host
  before(async () => {
    host = await Host.begin('files')
  })
  after(async () => await host.end())

  const isAdopted = async (answer: Record<string, any>): Promise<void> => {
    assert.equal(answer['state'], 'adopted', JSON.stringify(answer))
    assert.equal(host.service.isRunning, false)
    await host.check()
    await host.checkReturn()
  }

  for (const flag of ['--disable', '--stop'])
    for (const where of ['before', 'after'] as const)
      it(`the command, ${where} ${flag}`, async () => {
        const corrected = await host.killedAt(flag, where, host.service.flags)
        assert.equal(host.step, 'stopping')
        await isAdopted(await host.adopt(...corrected))
      })

  it('the command, after --stop: with --undo the service starts again', async () => {
    const corrected = await host.killedAt('--stop', 'after', host.service.flags)
    const returned = await host.adopt('--undo', ...corrected)
    assert.equal(returned['state'], 'returned', JSON.stringify(returned))
    assert.equal(host.service.isRunning, true)
    await host.check()
  })

  for (const flag of ['--enable', '--start'])
    it(`the undo command, after ${flag}`, async () => {
      assert.equal((await host.adopt(...host.service.flags))['state'], 'adopted')
      await host.writer.more()
      const corrected = await host.killedAt(flag, 'after', ['--undo'])
      assert.equal(host.step, 'restarting')
      assert.equal((await host.adopt(...corrected))['state'], 'returned')
      await host.check()
    })

  for (const command of ['warm', 'transform', 'prove', 'serve', 'clean'])
    it(`the peer, when it begins to ${command}`, async () => {
      // The last steps are so short that the kill may come while the command probes the service's address. The command does not
      // report success if that probe fails.
      const first = await host.killPeerAt(command)
      if (first['error'] !== undefined) assert.match(first['error'].message, /has the data.*127\.0\.0\.1/)
      await isAdopted(first['error'] === undefined ? first : await host.adopt())
    })

  it('a second run of a completed adoption says that it has not tried the addresses', async () => {
    const first = await host.adopt(...host.service.flags)
    assert.match(await host.adoptAsText(), /addresses were not tried/)
    await isAdopted(first)
  })

  for (const command of ['drain', 'abandon'])
    it(`the peer, when it begins to ${command} during an undo`, async () => {
      assert.equal((await host.adopt(...host.service.flags))['state'], 'adopted')
      const returned = await host.killPeerAt(command, ['--undo'])
      assert.equal(returned['state'], 'returned', JSON.stringify(returned))
      assert.equal(host.service.isRunning, true)
      await host.check()
    })

  for (const step of ['stopping', 'installing'] as const)
    it(`the whole host, while the command is ${step}`, async () => {
      await host.losePowerAt(step, host.service.flags)
      const said = /upstart adopt\W+ was interrupted: /
      await until('the peer goes on, or says that the command has to', async () => {
        const status = await host.client.status()
        return status.objects['Notes']?.version === 1 || said.test(JSON.stringify(status))
      })
      await isAdopted(await host.adopt())
    })

  it('the whole host, while the data is being returned', async () => {
    assert.equal((await host.adopt(...host.service.flags))['state'], 'adopted')
    await host.losePowerAt('returning', ['--undo'])
    await host.checkReturn()
  })
})
