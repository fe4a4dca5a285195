import assert from 'node:assert/strict'
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseServiceFile } from '../../../../node/authoring/application/service-file.ts'
import { checkHostNeeds } from '../../../../node/cli/deploy/release/deploy-needs.ts'
import { allAt, FIXTURES, LiveFleet, until } from '../../../harness/fleet.ts'
import { inProcess } from '../../cli/in-process.ts'

describe('a peer whose host has no bubblewrap', function () {
  this.timeout(180_000)
  const fleet = LiveFleet.ofEachTest()

  it('H9: it serves what it has, and runs no new code until its operator allows that', async () => {
    // The PATH lacks bubblewrap, but the watchdog of a rehearsal's snapshot needs sleep.
    symlinkSync('/bin/sleep', join(fleet.directory, 'sleep'))
    const choosing = (sandbox?: string) => ({ PATH: fleet.directory, UPSTART_PEER_SANDBOX: sandbox })
    await fleet.processes.spawnAll([{ name: 'p0', group: 'g0', environment: choosing('auto') }])
    const daemon = fleet.daemons[0]!
    const restart = async (sandbox?: string) => {
      await fleet.processes.stop(daemon)
      await fleet.processes.restart(daemon, choosing(sandbox))
      return await fleet.client()
    }
    let client = await fleet.client()
    const call = (version: number, method: string, ...args: number[]) =>
      client.call({ class: 'IntSet', version, method, args, timeoutMs: version === 1 ? 30_000 : 2_000 })
    await client.injectUpgrade(await fleet.pack('', join(FIXTURES, 'v1')))
    await call(1, 'insert', 7)

    client = await restart()
    const upstart = (...args: string[]) =>
      inProcess(fleet.directory, [...args, '--root', 'root.json', '--peer', daemon.addresses[0]!], 'upstart')
    mkdirSync(join(fleet.directory, 'set/v2'), { recursive: true })
    const sameAsDirect = `export { default } from ${JSON.stringify(join(FIXTURES, 'direct/upgrade.ts'))}`
    writeFileSync(join(fleet.directory, 'set/v2/upgrade.ts'), sameAsDirect)
    assert.match((await upstart('deploy', 'set')).error, /nothing was built, because bubblewrap is missing or broken/)
    await client.injectUpgrade(await fleet.pack('', join(FIXTURES, 'direct')))
    await until('it waits', async () => (await client.status()).objects['IntSet']!.why?.kind === 'provision')
    assert.equal(await call(1, 'contains', 7), true)
    await assert.rejects(call(2, 'contains', 7), { name: /Unavailable|Timeout|Misplaced/ })
    const status = await client.status()
    assert.partialDeepStrictEqual(status.objects['IntSet'], { version: 1, highest: 1, serving: true })
    assert.match((await upstart('status')).out, /installs no version without a sandbox.*sandbox=auto/s)
    const service = parseServiceFile('file', Buffer.from('name: Desk\ncommand: x\nhosts: each'))
    const checked = checkHostNeeds(
      { options: {} } as never,
      service,
      { status: await client.status() } as never,
      {} as never
    )
    await assert.rejects(checked, { name: 'HostNotPrepared', message: /bubblewrap is missing or broken/ })

    client = await restart('auto')
    await until('version 2 serves', async () => allAt(await client.status(), 'IntSet', 2, 1))
  })
})
