/** SPEC J3, D7, C65: this release continues with the failed patch that an earlier release recorded. */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { cpSync, existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { PatchFiles } from '../../../../../node/platform/hosts/patching/patch-files.ts'
import * as steps from '../../../../../node/platform/hosts/patching/patch-steps.ts'
import { Daemons } from '../../../../harness/daemons.ts'
import { FrozenRelease, releasesSince } from '../../../../harness/frozen-release.ts'
import { PATCH_FILES, patchWith, startPatchedPeer } from '../../../../rigs/release-fixtures/patch.ts'
import { until, upstart } from '../../../../rigs/release-fixtures/programs.ts'
import { UNSHARE } from '../../../../rigs/release-fixtures/unit.ts'
import { AptHost } from './apt-host.ts'

const findFailure = ({ fleetProblems }: any) => fleetProblems.find(({ kind }: any) => kind === 'patch-failed')

for (const name of releasesSince('0.5.0-ed1b6303'))
  describe(`the patch that release ${name} recorded (SPEC J3, D7; a real peer)`, function () {
    this.timeout(300_000)

    it('C65: the failure and the last success are reported as before, until a patch repairs the host', async function () {
      if (spawnSync(UNSHARE[0], [...UNSHARE.slice(1), 'true']).status !== 0) this.skip() // lacks: user namespaces
      if (!existsSync('/usr/bin/apt-get')) this.skip() // lacks: apt
      await using stack = new AsyncDisposableStack()
      const release = stack.adopt(new FrozenRelease(name, ['patch']), (one) => one.remove())
      const host = stack.adopt(new AptHost(), (one) => one.remove())
      const place = { ...release.present, directory: release.file('patch'), environment: { UPSTART_ROOT: 'root.json' } }
      const daemons = stack.adopt(new Daemons(place.directory, 'root.json'), (all) => all.end('SIGTERM'))
      const stored = JSON.parse(readFileSync(join(place.directory, 'answers.json'), 'utf8')).status
      cpSync(join(place.directory, PATCH_FILES), join(host.root, PATCH_FILES), { recursive: true })
      await startPatchedPeer(daemons, place, host)

      await until('the failure is a problem', async () => findFailure(await upstart(place, 'status')) !== undefined)
      const status = await upstart(place, 'status')
      assert.ok(stored.peers[0].patch.patchedAt > 0)
      assert.partialDeepStrictEqual(status.peers[0].patch, stored.peers[0].patch)
      assert.equal(findFailure(status).key, findFailure(stored).key)

      // This host has version 1, so only the stored record can say that the failed patch began at version 2.
      host.install('library')
      host.publish('library', '4')
      await patchWith(steps, host)
      assert.partialDeepStrictEqual(new PatchFiles(host.root).read('record'), {
        stage: 'done',
        updates: [{ name: 'library', from: '2', to: '4' }]
      })
      await until('the host is patched', async () => {
        const later = await upstart(place, 'status')
        return later.peers[0].patch.last.state === 'patched' && findFailure(later) === undefined
      })
    })
  })
