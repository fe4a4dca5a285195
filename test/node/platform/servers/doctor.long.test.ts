import assert from 'node:assert/strict'
import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { hostFindings } from '../../../../node/cli/doctor/host-checks.ts'
import { peerFindings } from '../../../../node/cli/doctor/peer-checks.ts'
import { serverFindings } from '../../../../node/cli/doctor/server-checks.ts'
import { LiveFleet, until } from '../../../harness/fleet.ts'
import { inProcess } from '../../cli/in-process.ts'
import { freePort, JournalHost } from './journal-host.ts'

describe('what ready and doctor say of servers (SPEC X; real peers)', function () {
  this.timeout(400_000)
  const fleet = LiveFleet.ofEachTest()
  const host = new JournalHost(fleet)
  const ready = async (bound: string) =>
    (await inProcess(fleet.directory, ['ready', '--data', 'p0', '--for', bound], 'upstart')).code
  const findings = () => serverFindings(host.at('p0'))
  const untilFound = (grade: string, pattern: RegExp) => {
    const all = () => hostFindings(host.at('p0'))
    const isFound = async () =>
      (await all()).some((one) => one.grade === grade && pattern.test(`${one.text}; ${one.mend}`))
    return until(`doctor finds ${pattern}`, isFound, 120_000, all)
  }

  it('they follow a server through its start, a fault, a taken port and a crash of the peer', async () => {
    await host.start()
    assert.equal(await ready('1s'), 0, 'a peer without servers')
    assert.equal(existsSync(host.at('p0/servers.json')), false)
    writeFileSync(host.at('unready'), '')
    await host.inject(1)
    await untilFound('poor', /not ready/)
    assert.equal(await ready('1s'), 6)
    rmSync(host.at('unready'))
    assert.equal(await ready('2m'), 0)
    assert.deepEqual(
      (await findings()).map(({ grade }) => grade),
      ['good']
    )
    writeFileSync(host.at('unready'), '')
    await untilFound('bad', /"ready" .* 1/)
    rmSync(host.at('unready'))

    const port = await freePort()
    const other = createServer().listen(port, '127.0.0.1')
    try {
      await host.inject(2, { ports: { [port]: host.inner } })
      await untilFound('bad', new RegExp(`needs port ${port}, but process ${process.pid}`))
      await untilFound('bad', /version 2 of \w+ waits.*free up that port/)
    } finally {
      other.close()
    }
    await host.runs(2)
    await fleet.processes.stop(host.peer)
    assert.equal(await ready('1s'), 6, 'the report of a dead peer does not count')
    await fleet.processes.restart(host.peer)
    assert.equal(await ready('2m'), 0)
    await host.untilWritten(2, port)
  })

  it('doctor names a missing --allow network, on the host and by the status', async function () {
    if (!existsSync('/usr/bin/bwrap')) return this.skip() // lacks: bubblewrap
    await host.start('--sandbox', 'bwrap')
    await host.inject(1)
    await untilFound('bad', /--allow network/)
    const status = await host.client.status()
    const remote = await peerFindings({ own: { status, aheadMs: 0 }, neighbours: [], release: status.release })
    assert.ok(remote.some(({ grade, mend }) => grade === 'bad' && mend?.includes('--allow network')))
    assert.equal(await ready('1s'), 0, 'it is no member yet')
  })

  it('doctor names a kept state until it is deleted, also while no peer runs', async () => {
    const kept = host.at('p0/kept/Notes/version-2-attempt-3')
    mkdirSync(kept, { recursive: true })
    const [found, ...others] = await findings()
    assert.deepEqual([found!.about, found!.mend!.endsWith(`rm -r ${kept}`), others], ['kept state', true, []])
    rmSync(kept, { recursive: true })
    assert.deepEqual(await findings(), [])
  })
})
