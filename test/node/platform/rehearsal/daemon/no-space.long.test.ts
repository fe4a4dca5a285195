/** A real peer whose disk has the space for an upgrade, but not for its rehearsal (SPEC L23). */
import assert from 'node:assert/strict'
import { trySandbox } from '../../../../../node/peer/processes/sandbox.ts'
import { Site } from './site.ts'

const SMALL_DISK = `import fs from 'node:fs'
  import { syncBuiltinESMExports } from 'node:module'
  fs.statfsSync = () => ({ bavail: 127, blocks: 256, bsize: 2 ** 20 })
  syncBuiltinESMExports()`

describe('upstart deploy, on a host without the space for a rehearsal', function () {
  this.timeout(600_000)
  let site: Site | undefined
  after(async () => {
    delete process.env['UPSTART_SETTLE']
    await site?.close()
  })

  it('warns before it signs, and migrates only once the operator has accepted that', async function () {
    if ((await trySandbox()).bwrap === null) return this.skip() // lacks: bubblewrap
    Object.assign(process.env, { UPSTART_SETTLE: '1s' })
    site = await Site.create()
    await site.copyJournal()
    await site.start('a', [], undefined, {
      NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(SMALL_DISK)}`
    })
    await site.upstart('deploy journal/v1')
    await site.until('the lack is reported', ({ peers }) => peers[0]!.rehearsalNeedsMib !== undefined)
    const said = await site.upstart('deploy journal --undo-on-failure', 5)
    assert.match(said, /too little disk space to rehearse Journal on a .* 130 MiB/s)
    const { head, objects } = await site.client.status()
    assert.deepEqual([head.version, objects['Journal']!.version], [2, 1])
    const command = 'accept 2 --only Journal:not-compared:space --wait'
    assert.ok(said.includes(`upstart ${command}`), said)
    assert.match(await site.upstart(`${command} --settle 1m`), /version 2 runs on 1 of 1 peer/)
  })
})
