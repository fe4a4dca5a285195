/** SPEC J3, Z6: adoptions that an earlier release started. */
import assert from 'node:assert/strict'
import { chmodSync, existsSync } from 'node:fs'
import { dirname } from 'node:path'
import { FrozenRelease, releasesSince } from '../../../harness/frozen-release.ts'
import { Host } from './host.ts'

const CAN_SWITCH_USER = process.getuid?.() === 0 && existsSync('/usr/bin/setpriv')
const PEER_USER = 1234

for (const name of releasesSince('0.1.0-a584021c'))
  describe(`J3: adoptions that release ${name} began (real peers)`, function () {
    this.timeout(240_000)
    let release: FrozenRelease
    let host: Host | undefined
    before(() => {
      release = new FrozenRelease(name, {})
      // Another user must be able to run the release too.
      chmodSync(dirname(dirname(release.old.release)), 0o755)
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

    // Later releases keep root's journal where the peer's account cannot write, so no flags have to be repeated.
    const isExposed = name === '0.1.0-a584021c'

    it('an adoption that was killed after the service stopped is completed', async () => {
      const host = await begin(CAN_SWITCH_USER && !isExposed ? [PEER_USER] : [])
      const corrected = await host.killedAt('--stop', 'after', host.service.flags)
      await host.replaceRelease()
      assert.equal((await host.adopt(...corrected))['state'], 'adopted')
      await host.check()
      await host.checkReturn()
    })

    if (isExposed)
      it("Z11: root does not run commands that the peer's account could have written", async function () {
        if (!CAN_SWITCH_USER) this.skip() // lacks: root and setpriv
        const host = await begin([PEER_USER])
        const { flags } = host.service
        assert.equal((await host.adopt(...flags))['state'], 'adopted')
        await host.replaceRelease()
        const { error } = await host.adopt('--undo')
        assert.match(error?.message, /other users can change the journal.*: --from .* --start /)
        assert.equal((await host.adopt('--undo', ...flags))['state'], 'returned')
        await host.check()
      })
  })
