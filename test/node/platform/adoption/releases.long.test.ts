/** SPEC J3, Z6: adoptions that an earlier release started. */

import assert from 'node:assert/strict'
import { chmodSync, existsSync, mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { PREVIOUS, releasesSince, unpackFromHistory } from '../../../harness/frozen-release.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { Host } from './host.ts'

const CAN_SWITCH_USER = process.getuid?.() === 0 && existsSync('/usr/bin/setpriv')
const PEER_USER = 1234

for (const name of releasesSince('0.1.0-a584021c'))
  describe(`J3: adoptions that release ${name} began (real peers)`, function () {
    this.timeout(240_000)
    let directory: string
    let host: Host | undefined
    // A journal names the paths and processes of its host, so the release itself has to write it.
    before(function () {
      directory = mkdtempSync(join(tmpdir(), 'release-'))
      if (!unpackFromHistory(name, directory)) this.skip() // lacks: the git history
      // Another user must be able to run the release too.
      chmodSync(directory, 0o755)
    })
    afterEach(async () => {
      await host?.end()
      host = undefined
    })
    after(() => removeDirectory(directory))

    async function begin(users: [user?: number] = []): Promise<Host> {
      host = await Host.begin('files', users, join(directory, 'package'))
      await host.writer.more()
      return host
    }

    it('the current peer returns the data that was adopted', async () => {
      const host = await begin()
      assert.equal((await host.adopt(...host.service.flags))['state'], 'adopted')
      await host.check()
      await host.replaceRelease()
      await host.checkReturn()
    })

    if (name === PREVIOUS)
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
