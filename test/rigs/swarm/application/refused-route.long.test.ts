/** A release that refuses every order, on simulated peers with the product's own status and commands (SPEC S65). */
import assert from 'node:assert/strict'
import { isBlamed } from '../../../../node/cli/deploy/deploy-halt.ts'
import { readOutcome } from '../../../../node/peer/status/rollout/outcome.ts'
import { OBJECT } from './chronicle.ts'
import { ApplicationCommands } from './commands.ts'
import { ApplicationSite } from './site.ts'

describe('S65: a route that the canary always refuses', function () {
  this.timeout(120_000)

  it('halts the roll-out, causes no rollback, and goes on after a retry', async () => {
    const site = new ApplicationSite({ seed: 1, hosts: 3, steps: [] })
    const commands = new ApplicationCommands(site)
    const served = () => site.running.map(({ host }) => host.servedVersion(OBJECT)).sort()
    site.wait(5000)
    await commands.run('deploy')
    site.wait(60_000)

    commands.plan = { schedule: 'default', fault: 'refuses' }
    await commands.run('deploy')
    site.wait(150_000)
    const waited = readOutcome(site.status(), '2')
    assert.deepEqual([served(), waited.outcome], [[1, 1, 2], 'waits for you'])
    assert.match(waited.text, /refused with status .*, although the old version still accepts them/)
    assert.equal(isBlamed({ ...waited, outcome: waited.outcome!, reason: waited.text }), false)

    await commands.run('retry', '2')
    site.wait(150_000)
    assert.deepEqual([served(), site.status().log[1]!.standing, site.journal.breaches], [[2, 2, 2], 'good', []])
  })
})
