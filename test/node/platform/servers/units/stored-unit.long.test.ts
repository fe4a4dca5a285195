/** SPEC J3, X34: this release's peer and agent continue with the files that an earlier release wrote for a managed unit. */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { cpSync, globSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Daemons } from '../../../../harness/daemons.ts'
import { FrozenRelease, PROGRAMS, releasesSince } from '../../../../harness/frozen-release.ts'
import { listenAsAgent, startUnitPeer, UNSHARE } from '../../../../rigs/release-fixtures/unit.ts'
import { inProcess } from '../../../cli/in-process.ts'
import { FakeHost, UNIT } from '../root-agent/fake-host.ts'

for (const name of releasesSince('0.3.0-300431a7'))
  describe(`the managed unit that release ${name} stored (SPEC J3, X34; a real peer)`, function () {
    this.timeout(300_000)

    it('X34: the unit keeps running, is rolled back, and takes a recipe written for the release', async function () {
      if (spawnSync(UNSHARE[0], [...UNSHARE.slice(1), 'true']).status !== 0) this.skip() // lacks: user namespaces
      await using stack = new AsyncDisposableStack()
      const release = stack.adopt(new FrozenRelease(name, ['unit']), (one) => one.remove())
      const host = stack.adopt(new FakeHost(), (one) => one.remove())
      const directory = release.file('unit')
      cpSync(join(directory, 'host'), host.root, { recursive: true })
      const dropIn = host.dropIn.replaceAll(readFileSync(join(directory, 'host-root'), 'utf8'), host.root)
      writeFileSync(host.path(`etc/systemd/system/${UNIT}.d/upstart-peer.conf`), dropIn)
      host.reboot()
      // Only the agent's stored copy of the first package is left.
      host.listed = ['2']
      host.published = ['2']
      const installed = globSync('opt/**', { cwd: host.root })

      stack.use(await listenAsAgent(host))
      const daemons = stack.adopt(new Daemons(directory, 'root.json'), (all) => all.end('SIGTERM'))
      const { addresses } = await startUnitPeer(daemons, { ...release.present, directory }, host)
      const run = async (...args: string[]): Promise<any> => {
        const at = ['--root', 'root.json', ...(args[0] === 'pack' ? [] : ['--peer', addresses[0]!])]
        const { code, out, error } = await inProcess(directory, [...args, ...at, '--json'], 'upstart')
        assert.equal(code, 0, `upstart ${args.join(' ')}: ${out}${error}`)
        return JSON.parse(out)
      }
      const serves = (version: string) => run('wait', version, '--for', '2m')

      await serves('2')
      assert.deepEqual(host.events.splice(0), ['start drop-in'])
      assert.deepEqual([host.dropIn, globSync('opt/**', { cwd: host.root })], [dropIn, installed])

      await run('undo', '--sign', 'me')
      await serves('3')
      assert.deepEqual([host.dropIn, host.events.splice(0)], ['', ['stop', 'start 1']])

      await run('fetch', '3', '-o', 'v3.upgrade')
      const parents = [1, 2, 3].flatMap((version) => ['--parent', `v${version}.upgrade`])
      await run('pack', join(PROGRAMS, 'unit/v4'), '--sign', 'me', ...parents)
      await run('inject', 'v4.upgrade')
      await serves('4')
      await run('undo', '--sign', 'me')
      await serves('5')
      assert.deepEqual(host.events, ['stop', 'install 2', 'start 2', 'stop', 'install 1', 'start 1'])
    })
  })
