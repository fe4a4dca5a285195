/** SPEC J3, Z6: adoptions that an earlier release started. */
import assert from 'node:assert/strict'
import { chmodSync, existsSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { FrozenRelease, releases } from '../../../harness/frozen-release.ts'
import { Host } from './host.ts'

for (const name of releases) {
  const release = new FrozenRelease(name, {})
  const { release: directory } = release.old
  // The first release did not support adoption.
  if (!existsSync(join(directory, 'dist/node/cli/adopt.js'))) {
    release.remove()
    continue
  }

  describe(`J3: adoptions that release ${name} began (real peers)`, function () {
    this.timeout(240_000)
    let host: Host
    beforeEach(async () => {
      host = await Host.begin('files', [], directory)
      await host.writer.more()
    })
    afterEach(async () => await host.end())
    after(() => release.remove())

    it('the data is returned', async () => {
      assert.equal((await host.adopt(...host.service.flags))['state'], 'adopted')
      await host.check()
      await host.replaceRelease()
      await host.checkReturn()
    })

    it('an adoption that was killed after the service stopped is completed', async () => {
      const corrected = await host.killedAt('--stop', 'after', host.service.flags)
      await host.replaceRelease()
      assert.equal((await host.adopt(...corrected))['state'], 'adopted')
      await host.check()
      await host.checkReturn()
    })

    it("Z11: root does not run commands that the peer's account could have written", async function () {
      if (process.getuid?.() !== 0 || !existsSync('/usr/bin/setpriv')) this.skip() // lacks: root and setpriv
      // That user must be able to run the release too.
      chmodSync(dirname(dirname(directory)), 0o755)
      const other = await Host.begin('files', [1234], directory)
      try {
        const { flags } = other.service
        assert.equal((await other.adopt(...flags))['state'], 'adopted')
        await other.replaceRelease()
        // Later releases keep root's journal where the peer's account cannot write, so the flags need not be repeated.
        const isExposed = name === '0.1.0-a584021c'
        if (isExposed) {
          const { error } = await other.adopt('--undo')
          assert.match(error?.message, /other users can change the journal.*: --from .* --start /)
        }
        assert.equal((await other.adopt('--undo', ...(isExposed ? flags : [])))['state'], 'returned')
        await other.check()
      } finally {
        await other.end()
      }
    })

    it('the current command adopts a service for a peer of that release', async () => {
      host.replaceCommand()
      assert.equal((await host.adopt(...host.service.flags))['state'], 'adopted')
      await host.check()
      await host.checkReturn()
    })
  })
}
