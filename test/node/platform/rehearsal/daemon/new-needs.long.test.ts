/** A version that cannot start in a rehearsal, because it is the first to need the network. Its migration must still be tested. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, type Server } from 'node:http'
import { trySandbox } from '../../../../../node/peer/processes/sandbox.ts'
import { freePort } from '../../../../harness/free-port.ts'
import { ask, Site } from './site.ts'

describe('upstart deploy, with a version that needs the network to start', function () {
  this.timeout(600_000)
  let site: Site | undefined
  let rates: Server | undefined

  beforeEach(async function () {
    if ((await trySandbox()).bwrap === null) return this.skip() // lacks: bubblewrap
    Object.assign(process.env, { UPSTART_SETTLE: '1s' })
    const port = await freePort()
    const ratesPort = await freePort()
    rates = createServer((_, response) => response.end()).listen(ratesPort, '127.0.0.1')
    await once(rates, 'listening')
    site = await Site.create()
    await site.copyJournal()
    await site.start('a', ['--proxy', `Journal@1=127.0.0.1:${port}`, '--allow', 'network'])
    await site.upstart('deploy journal/v1')
    for (const name of ['first', 'second']) await ask(port, 'PUT', `/entries/${name}`, { euros: 12.34 })
    await site.edit('journal/v2/upgrade.ts', "past: 'subtype',", "past: 'subtype', needs: { network: true },")
    const start = `await fetch('http://127.0.0.1:${ratesPort}')\nconst database =`
    await site.edit('journal/v2/server.mjs', 'const database =', start)
  })
  afterEach(async () => {
    delete process.env['UPSTART_SETTLE']
    await site?.close()
    rates?.close()
  })

  it('halts before the commit if the migration loses rows', async () => {
    await site!.edit('journal/v2/migrate.mjs', 'cents * 100)', 'cents * 100); DELETE FROM entries WHERE rowid = 1')
    assert.match(await site!.upstart('deploy journal', 3), /cause: .*entries.*1 of 2 rows/)
    assert.equal((await site!.client.status()).objects['Journal']!.version, 1)
  })

  it('goes on otherwise, and says what was not compared', async () => {
    const said = await site!.upstart('deploy journal')
    assert.match(said, /^checked: .*2 rows, with the rollback/m)
    assert.match(said, /^not checked: .*responses of \w+, because the upgrade failed/m)
  })
})
