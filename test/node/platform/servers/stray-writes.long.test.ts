import assert from 'node:assert/strict'
import { copyFileSync, existsSync } from 'node:fs'
import { join } from 'node:path'
import { trySandbox } from '../../../../node/peer/processes/sandbox.ts'
import { frozenKeys, LiveFleet, until } from '../../../harness/fleet.ts'
import { packedBy } from '../../../harness/frozen-release.ts'
import { JournalHost } from './journal-host.ts'

const { bwrap } = await trySandbox()
const SANDBOX = ['--sandbox', 'bwrap', '--allow', 'network']

describe('servers that write outside of their directory (SPEC H9; real peers)', function () {
  this.timeout(400_000)
  afterEach(() => host.endOld())
  const fleet = LiveFleet.ofEachTest(frozenKeys())
  const host = new JournalHost(fleet)

  it('H9: a version that 0.2.0 packed runs and is reported, also after a rollback, and a new version fails', async function () {
    if (bwrap === null) return this.skip() // lacks: bubblewrap
    await host.start(...SANDBOX)
    const server = {
      command: 'mkdir -p /var/lib/journal && echo > /var/lib/journal/lines && echo up > /tmp/socket && exec sleep 3600',
      ready: 'test -e /tmp/socket'
    }
    // That release has packed this recipe.
    copyFileSync(packedBy('0.2.0-b996f7db', 'stray-writes/v1.upgrade', fleet.directory), host.at('1.upgrade'))
    await host.client.injectUpgrade(host.at('1.upgrade'))
    await host.runs(1)

    // The upgrade begins only if its hook sees the /tmp of the running server.
    await host.inject(2, { ...server, beforeStop: 'grep up /tmp/socket', ports: {} })
    const hasFailed = async () => (await host.record()).reason.includes('Read-only file system')
    await until('the write of version 2 fails', hasFailed, 120_000, () => host.record())

    await host.undo()
    await host.runs(3)
    const faults = async () => (await host.client.status()).peers[0]!.faults ?? []
    const findReport = async () => (await faults()).find(({ kind }) => kind === 'volatile')
    await until('the file is reported', async () => (await findReport()) !== undefined, 120_000, faults)
    const { text, fix } = (await findReport())!
    assert.match(text, /\/var\/lib\/journal\/lines$/)
    assert.ok(existsSync(join(/\/proc\/\S+/.exec(fix)![0], 'var/lib/journal/lines')), fix)
  })

  it('adopt refuses a server that names its old data path, or that creates it anew', async function () {
    if (bwrap === null) return this.skip() // lacks: bubblewrap
    await host.start('--adopt', 'Journal', ...SANDBOX)
    const adopt = ['adopt', 'Journal', '--data', 'p0']
    const flags = await host.startOld()
    const old = host.at('old/data')
    await host.inject(1, {
      command: `mkdir -p ${old}; touch ${old}/lines; exec sleep 3600`,
      ready: `test -e ${old}/lines`
    })
    assert.match((await host.upstart(...adopt, ...flags)).error.message, /"command" refers to .*nothing was stopped/)
    assert.deepEqual(host.lines(host.at('old'), 'events'), ['start 1'])

    // On a slow host the first run may return before the server has written, so only the second run is examined.
    await host.upstart(...adopt, ...flags, '--trial', 'none')
    await until('the server is ready', async () => (await host.record()).serving)
    assert.match((await host.upstart(...adopt)).error.message, /has created .*old\/data\/lines in its sandbox/)
    await host.succeeds(...adopt, '--undo')
    await host.untilWritten(1)
    host.checkWhole(host.at('old'))
  })
})
