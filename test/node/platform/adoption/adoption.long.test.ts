/** SPEC Z: adoptions that take longer than those in adoption.test.ts. */
import assert from 'node:assert/strict'
import { existsSync, readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { Host } from './host.ts'

describe('adoption of a running service (SPEC Z; real peers)', function () {
  this.timeout(240_000)
  let host: Host

  describe('with its data in SQLite', () => {
    before(async () => {
      host = await Host.begin('sqlite')
    })
    after(async () => await host.end())

    it('adoption and undo lose nothing while a client writes continuously', async () => {
      await host.checkRoundTrip()
    })
  })

  it("root adopts one user's service for another user's peer, and each user can read the data that it receives", async function () {
    if (process.getuid?.() !== 0 || !existsSync('/usr/bin/setpriv')) {
      console.log('      skipped: only root can start a peer as another user, with setpriv')
      this.skip() // lacks: root and setpriv
    }
    host = await Host.begin('files', [1234, 2345])
    try {
      const adopted = await host.adopt(...host.service.flags)
      assert.equal(adopted['state'], 'adopted', JSON.stringify(adopted))
      await host.check()
      await host.checkReturn()
      const names = join(host.service.data, 'notes')
      const owners = readdirSync(names).map((name) => statSync(join(names, name)).uid)
      assert.deepEqual([statSync(names).uid, ...new Set(owners)], [0, 2345])
    } finally {
      await host.end()
    }
  })

  describe('a failure leaves the service unchanged', () => {
    before(async () => {
      host = await Host.begin('files')
    })
    after(async () => await host.end())

    it('Z5: if a service does not stop, its process is reported and the service is enabled again', async () => {
      const { flags } = host.service
      await host.checkRefused(
        /--stop failed \(exit code 3.*still in use/,
        ...flags.with(flags.indexOf('--stop') + 1, 'exit 3')
      )
    })

    it('data that vanishes when the service stops is not mistaken for empty data', async () => {
      const { flags, data } = host.service
      const stop = flags.indexOf('--stop') + 1
      const start = flags.indexOf('--start') + 1
      const unmount = `${flags[stop]}; sleep 0.2; mv ${data} ${data}.away; mkdir ${data}`
      const mount = `rmdir ${data}; mv ${data}.away ${data}; ${flags[start]}`
      await host.checkRefused(/was empty after the service stopped/, ...flags.with(stop, unmount).with(start, mount))
    })

    it('a single-instance service is adopted on only one host', async () => {
      const second = await host.fleet.spawn('p1', 'g0', host.fleet.bootstrap, { flags: ['--adopt', 'Notes'] })
      assert.equal((await host.adopt(...host.service.flags))['state'], 'adopted')
      const { error } = await host.adoptAt('p1', ...host.service.flags)
      assert.match(error?.message, /Notes.*--each-host/)
      assert.equal((await host.adoptAt('p1', '--empty'))['state'], 'empty')
      assert.match((await host.adoptAt('p1'))['error']?.message, /is not waiting for the data of Notes/)
      await host.check()
      await host.checkReturn()
      await host.fleet.processes.stop(second)
    })

    it('if the object does not start, the service keeps its data, and the next attempt succeeds', async () => {
      // The service lists its notes when it starts, and finds a directory among them.
      const { data } = host.service
      const spoil = `mkdir ${join(data, 'notes', 'zzz')}`
      const { flags } = host.service
      const stop = flags.indexOf('--stop') + 1
      const mend = `rmdir ${join(data, 'notes', 'zzz')}; ${flags[flags.indexOf('--start') + 1]}`
      const spoiled = flags.with(stop, `${flags[stop]}; ${spoil}`).with(flags.indexOf('--start') + 1, mend)
      await host.checkRefused(/did not start.*the service is running again/, ...spoiled)
      const adopted = await host.adopt(...flags)
      assert.equal(adopted['state'], 'adopted', JSON.stringify(adopted))
      await host.check()
      await host.checkReturn()
    })
  })
})
