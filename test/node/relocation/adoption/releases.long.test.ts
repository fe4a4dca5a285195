/** SPEC J3, Z6: adoptions that an earlier release started. */
import assert from 'node:assert/strict'
import { chmodSync, existsSync } from 'node:fs'
import { dirname } from 'node:path'
import { FrozenRelease, releasesSince } from '../../../harness/frozen-release.ts'
import { Host } from './host.ts'

for (const name of releasesSince('0.1.0-a584021c'))
  describe(`J3: adoptions that release ${name} began (real peers)`, function () {
    this.timeout(240_000)
    let release: FrozenRelease
    let host: Host | undefined
    before(() => {
      release = new FrozenRelease(name, {})
    })
    afterEach(async () => {
      await host?.end()
      host = undefined
    })
    after(() => release.remove())

    async function begin(users: [user?: number] = []): Promise<Host> {
      host = await Host.begin('files', users, release.old.release)
      await host.writer.more()
      return host
    }

    it('the current command returns and adopts data for a peer of that release, and the current peer returns that data', async () => {
      const host = await begin()
      assert.equal((await host.adopt(...host.service.flags))['state'], 'adopted')
      await host.check()
      host.replaceCommand()
      await host.checkReturn()
      assert.equal((await host.adopt(...host.service.flags))['state'], 'adopted')
      await host.check()
      await host.replaceRelease()
      await host.checkReturn()
    })

    it('an adoption that was killed after the service stopped is completed', async () => {
      const host = await begin()
      const corrected = await host.killedAt('--stop', 'after', host.service.flags)
      await host.replaceRelease()
      assert.equal((await host.adopt(...corrected))['state'], 'adopted')
      await host.check()
      await host.checkReturn()
    })

    it("Z11: root does not run commands that the peer's account could have written", async function () {
      if (process.getuid?.() !== 0 || !existsSync('/usr/bin/setpriv')) this.skip() // lacks: root and setpriv
      // That user must be able to run the release too.
      chmodSync(dirname(dirname(release.old.release)), 0o755)
      const host = await begin([1234])
      const { flags } = host.service
      assert.equal((await host.adopt(...flags))['state'], 'adopted')
      await host.replaceRelease()
      // Later releases keep root's journal where the peer's account cannot write, so the flags need not be repeated.
      const isExposed = name === '0.1.0-a584021c'
      if (isExposed) {
        const { error } = await host.adopt('--undo')
        assert.match(error?.message, /other users can change the journal.*: --from .* --start /)
      }
      assert.equal((await host.adopt('--undo', ...(isExposed ? flags : [])))['state'], 'returned')
      await host.check()
    })
  })
