/** SPEC Z: a real peer adopts a running service and its data, and then returns the data, while a client writes continuously. */
import assert from 'node:assert/strict'
import { existsSync, readlinkSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { until } from '../../../harness/fleet.ts'
import { notes } from '../../../harness/notes-service.ts'
import { Host } from './host.ts'

describe('adoption of a running service (SPEC Z; real peers)', function () {
  this.timeout(240_000)
  let host: Host

  describe('with its data in files', () => {
    before(async () => {
      host = await Host.begin('files')
    })
    after(async () => await host.end())

    it('adoption and undo lose nothing while a client writes continuously', async () => {
      const target = join(host.service.data, 'notes')
      const link = join(host.service.data, 'latest')
      symlinkSync(target, link)
      await host.checkRoundTrip(() =>
        assert.equal(readlinkSync(join(host.adopted, 'latest')), join(host.adopted, 'notes'))
      )
      assert.equal(readlinkSync(link), target)
    })

    it('requests that arrive while the data is being returned wait, and the service answers them @long', async () => {
      const { flags, port } = host.service
      assert.equal((await host.adopt(...flags))['state'], 'adopted')
      const { failures } = host.writer
      const { error } = await host.adopt('--undo', '--at-most', '15ms')
      assert.match(error?.message ?? 'no error', /--at-most/)
      await host.check()
      assert.equal(host.writer.failures, failures, 'the object has served all that came while it was stopped')

      const mark = join(host.fleet.directory, 'enabling')
      const enable = `touch ${mark}; sleep 1; ${flags[flags.indexOf('--enable') + 1]}`
      const returned = host.adopt('--undo', '--enable', enable)
      await until('the data is back', () => existsSync(mark), 60_000)
      const answer = await fetch(`http://127.0.0.1:${port}/notes`, { method: 'POST', body: 'meanwhile' })
      assert.equal(answer.status, 200, await answer.text())
      assert.equal((await returned)['state'], 'returned')
      assert.ok((await notes(port)).includes('meanwhile'))
    })
  })

  describe('a failure leaves the service unchanged @long', () => {
    before(async () => {
      host = await Host.begin('files')
    })
    after(async () => await host.end())

    it('calls wait for the data, and their error names the command that supplies it', async () => {
      const list = {
        class: 'Notes',
        version: 1,
        method: 'http',
        args: [],
        to: { peer: host.peer.peer },
        timeoutMs: 2_000
      }
      // On a busy machine the last attempt may time out, but the error still includes the answer to the previous attempt.
      await assert.rejects(host.client.call(list), { message: /^Notes .* which "upstart adopt" copies/ })
      const problem = (await host.client.status()).problems?.[0]
      assert.equal(problem?.source, '--adopt')
      assert.match(problem?.fix ?? '', /^on its host, run: upstart adopt Notes --data /)
    })

    it('a wrong command line, a dry run, and a pause that would be too long change nothing', async () => {
      const { flags } = host.service
      await host.checkRefused(/--from DIR is missing/)
      const others = /add --disable COMMAND --enable COMMAND --start COMMAND, with "true"/
      await host.checkRefused(others, '--from', host.service.data, '--stop', 'true')
      await host.checkRefused(/no listener for port 9/, ...flags, '--port', '9')
      await host.checkRefused(/overlaps the peer's data directory/, ...flags.with(1, host.fleet.directory))
      const twice = ['a', 'b'].flatMap((name) => ['--from', `${host.service.data}=${name}`])
      await host.checkRefused(/=b and --from .*=a overlap/, ...twice)
      await host.checkRefused(/has not been adopted/, '--undo')
      const { state, sources } = await host.adopt(...flags, '--dry-run')
      assert.deepEqual([state, sources], ['planned', [{ path: host.service.data, name: '' }]])
      await host.checkRefused(/exceeds --at-most/, ...flags, '--trial', 'none', '--at-most', '1ms')
      assert.equal(host.step, 'copying')
    })

    it('a class that does not start on a copy of the data is refused while the service runs', async () => {
      // At startup, the service would mistake this empty file for its database.
      const spoiled = join(host.service.data, 'notes.sqlite')
      const { pid } = host.service
      writeFileSync(spoiled, '')
      const { error } = await host.adopt(...host.service.flags, '--trial', 'network')
      rmSync(spoiled)
      assert.match(error?.message, /Notes does not start on a copy of the data: .*nothing was stopped/)
      assert.equal(host.service.pid, pid)
      await host.check()
    })
  })
})
