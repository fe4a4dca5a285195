/** An update replaces the agent at once, and the peer only at its restart. A downgrade does the same (SPEC X31). */

import assert from 'node:assert/strict'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { filesOf } from '../../../../../node/base/sqlite/object-state.ts'
import type { UnitRunner } from '../../../../../node/platform/servers/units/unit-runner.ts'
import { unitProgramSchema } from '../../../../../src/upgrade/unit-recipe.ts'
import { FrozenRelease, PREVIOUS } from '../../../../harness/frozen-release.ts'
import { FakeHost, UNIT } from '../root-agent/fake-host.ts'

describe('a host that mixes this release with the previous one', function () {
  this.timeout(120_000)
  let release: FrozenRelease
  let previous: string
  before(() => {
    release = new FrozenRelease(PREVIOUS, [])
    previous = release.installPrevious()
  })
  after(() => release.remove())

  for (const older of ['agent', 'peer'])
    it(`X31: with the older ${older}, a unit is upgraded and rolled back, and a refusal has its fix`, async () => {
      const load = (side: string, path: string) =>
        import(
          side === older
            ? join(previous, `dist/node/platform/servers/${path}.js`)
            : `../../../../../node/platform/servers/${path}.ts`
        )
      await using stack = new AsyncDisposableStack()
      const agent = { ...(await load('agent', 'root-agent/agent')), ...(await load('agent', 'units/hook-runner')) }
      const peer = { ...(await load('peer', 'units/managed-unit')), ...(await load('peer', 'units/unit-runner')) }
      const host = stack.adopt(new FakeHost(agent), (one) => one.remove())
      const unit = new peer.ManagedUnit({ name: UNIT, log: () => undefined, connect: host.connect })
      stack.defer(() => unit.close())
      const attemptDirectory = host.path('attempt')
      mkdirSync(filesOf(attemptDirectory, 'object'), { recursive: true })
      const common = {
        peer: 'peer',
        attemptDirectory,
        recipe: unitProgramSchema.parse({ unit: UNIT, ready: 'true' })
      }
      let running: UnitRunner | undefined
      for (const [at, db] of ['1', '2', '1'].entries()) {
        const installation = { packages: { db }, directory: null, command: null }
        const next: UnitRunner = new peer.UnitRunner(unit, { ...common, version: at + 1, installation })
        await next.stage()
        await running?.stop().then(() => next.prepareCommit())
        await next.launch()
        assert.equal((await next.run('ready')).code, 0)
        running = next
      }
      assert.deepEqual(host.events, ['stop', 'install 2', 'start 2', 'stop', 'install 1', 'start 1'])
      await assert.rejects(unit.request('keep', { packages: { curl: '1' } }), /does not list curl for \S+; \w/)
    })
})
