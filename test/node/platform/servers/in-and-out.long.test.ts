import assert from 'node:assert/strict'
import { once } from 'node:events'
import { existsSync, linkSync, lstatSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { LiveFleet, until } from '../../../harness/fleet.ts'
import { settingsOf, startUnit } from '../export/systemd.ts'
import { JournalHost } from './journal-host.ts'

describe('servers come in and go out (SPEC X; real peers)', function () {
  this.timeout(400_000)
  afterEach(() => host.endOld())
  const fleet = LiveFleet.ofEachTest()
  const host = new JournalHost(fleet)
  const ADOPT = ['adopt', 'Journal', '--data', 'p0']
  const MIGRATION = `transform: { command: ['sh', '-c', 'cp -a "$UPSTART_OLD_STATE"/. "$UPSTART_NEW_STATE"'] },`

  it('adoption only checks, does not wait for ready, and --undo returns every write', async () => {
    await host.start('--adopt', 'Journal')
    const flags = await host.startOld()
    writeFileSync(host.at('unready'), '')
    await host.inject(1, { check: `test -s data/lines && ! test -e ${host.at('broken')}` })
    writeFileSync(host.at('broken'), '')
    assert.match((await host.upstart(...ADOPT, ...flags)).error.message, /fails its check.*nothing was stopped/)
    rmSync(host.at('broken'))
    assert.match((await host.upstart(...ADOPT, ...flags, '--trial', 'network')).error.message, /trial copy/)
    const other = createServer().listen(host.inner, '127.0.0.1')
    const { error } = await host.upstart(...ADOPT, ...flags).finally(() => other.close())
    assert.equal(error.name, 'AddressInUse')
    assert.deepEqual(host.lines(host.at('old'), 'events'), ['start 1'])

    const adopted = await host.underLoad(() => host.succeeds(...ADOPT, ...flags))
    assert.equal(adopted.server.ready, false)
    assert.match(adopted.notes.join(), /sees every client as local/)
    rmSync(host.at('unready'))
    await host.runs(1)
    assert.deepEqual(
      host.lines(host.files(), 'events'),
      ['start 1', 'stop 1', 'start 1'],
      'no trial, and the late write'
    )
    assert.equal((await host.succeeds(...ADOPT)).server.ready, true)
    await host.untilWritten(1)

    writeFileSync(host.at('old/data/stray'), 'written in the old place')
    assert.match((await host.upstart(...ADOPT, '--undo')).error.message, /stray /)
    rmSync(host.at('old/data/stray'))
    assert.equal((await host.underLoad(() => host.succeeds(...ADOPT, '--undo'))).state, 'returned')
    await host.untilWritten(1)
    host.checkWhole(host.at('old'))
    await host.succeeds(...ADOPT)
    await host.untilWritten(1)
    host.checkWhole(host.files())
  })

  it('a server that exits after its commit keeps the data, and what it wrote goes back with --undo', async () => {
    await host.start('--adopt', 'Journal')
    const flags = await host.startOld('127.0.0.2')
    await host.inject(1, { command: 'echo seen >> data/lines; echo bad flag; exit 1' })
    const { error, progress } = await host.upstart(...ADOPT, ...flags)
    await until('it crashes', async () => (await host.record()).crashes !== undefined)
    if (error !== undefined) assert.match(error.message, /bad flag/)
    assert.match(progress, /--ports-address 127\.0\.0\.2/)
    assert.equal(existsSync(host.at('old.pid')), false, 'the old service stays down')
    await host.succeeds(...ADOPT, '--undo')
    assert.ok(host.lines(host.at('old')).includes('seen'))
  })

  it('after an upgrade in place and a migration, the export runs alone and returns with its writes', async () => {
    await host.start('--adopt', 'Journal')
    const flags = await host.startOld()
    await host.inject(1)
    await host.succeeds(...ADOPT, ...flags)
    await host.inject(2)
    await host.underLoad(() => host.runs(2))
    assert.match((await host.upstart(...ADOPT, '--undo')).error.message, /version 2 of Journal/)
    await host.untilWritten(2)
    await host.inject(3, {}, MIGRATION)
    await host.runs(3)
    await until('the old state is gone', () => !existsSync(host.at('p0/objects/Journal/1')))
    linkSync(join(host.files(), 'data/lines'), join(host.files(), 'data/other-name'))

    const exited = once(host.peer.process, 'exit')
    await host.client.injectStatement(fleet.statement({ what: 'leave', peer: host.peer.peer }))
    const { objects, notes } = await host.underLoad(() =>
      host.succeeds('leave', '--export', 'out', '--data', 'p0', '--root', 'root.json')
    )
    await exited
    assert.deepEqual([objects[0].port, objects[0].ports], [host.inner, { [host.outer]: host.inner }])
    assert.match(notes.join(), new RegExp(`port ${host.inner}`))
    assert.equal(notes.filter((one: string) => /the fleet .*count/.test(one)).length, 1)
    const unit = settingsOf(objects[0].unit)
    assert.deepEqual([unit.get('KillSignal'), unit.get('TimeoutStopSec')], [['SIGINT'], ['90s']])
    assert.deepEqual(unit.get('OOMPolicy'), ['continue'])
    assert.ok(unit.get('Environment')!.includes('UPSTART_GROUP=g0'))
    const out = host.at('out/Journal')
    assert.equal(host.lines(out, 'events').at(-1), 'stop 3')
    assert.equal(statSync(join(out, 'data/other-name')).ino, statSync(join(out, 'data/lines')).ino)
    assert.ok(lstatSync(join(out, 'node_modules')).isDirectory())

    renameSync(host.at('p0'), host.at('away'))
    const service = await startUnit(objects[0].unit)
    try {
      await host.untilWritten(3, host.inner)
      renameSync(host.at('away'), host.at('p0'))
      assert.match((await host.upstart('return', '--data', 'p0', '--from', 'out')).error.message, /stop the service/)
    } finally {
      service.kill('SIGINT')
      await once(service, 'exit')
    }
    await host.succeeds('return', '--data', 'p0', '--from', 'out')
    await fleet.processes.restart(host.peer)
    await host.runs(3)
    await host.inject(4)
    await host.runs(4)
    await host.untilWritten(4)
    host.checkWhole(host.files())
    assert.equal(existsSync(join(host.files(), 'only-in-3')), false)
  })

  it('the export has the files of the committed version, although the peer stopped before it installed them', async () => {
    await host.start()
    await host.inject(1)
    await host.runs(1)
    const record = readFileSync(join(host.files(), '.upstart-files.json'))
    await host.inject(2)
    await host.runs(2)
    await fleet.processes.stop(host.peer, 'SIGTERM')
    // This is the directory as a crash just after the commit leaves it.
    writeFileSync(join(host.files(), '.upstart-files.json'), record)
    renameSync(join(host.files(), 'only-in-2'), join(host.files(), 'only-in-1'))
    await host.succeeds('leave', '--export', 'out', '--data', 'p0', '--root', 'root.json')
    const has = (name: string) => existsSync(host.at('out/Journal', name))
    assert.deepEqual([has('only-in-1'), has('only-in-2')], [false, true])
    assert.match(readFileSync(host.at('out/Journal/node_modules/release/index.js'), 'utf8'), /= 2/)
  })

  it('after a rollback the data can be exported, and can go back to the old service', async () => {
    await host.start('--adopt', 'Journal')
    const flags = await host.startOld()
    await host.inject(1)
    await host.succeeds(...ADOPT, ...flags)
    await host.inject(2, { stop: { signal: 'SIGINT', within: '7s' } })
    await host.untilWritten(2)
    await host.undo()
    await host.runs(3)
    await host.untilWritten(1)
    await fleet.processes.stop(host.peer, 'SIGTERM')
    const { objects } = await host.succeeds('leave', '--export', 'out', '--data', 'p0', '--root', 'root.json')
    assert.deepEqual(settingsOf(objects[0].unit).get('TimeoutStopSec'), ['90s'])
    assert.match(readFileSync(host.at('out/Journal/node_modules/release/index.js'), 'utf8'), /= 1/)
    const { notes } = await host.succeeds('return', '--data', 'p0', '--discard-changes')
    assert.match(notes.join(), /forgotten.* export/)
    await fleet.processes.restart(host.peer)
    await host.runs(3)
    assert.equal((await host.succeeds(...ADOPT, '--undo')).state, 'returned')
    await host.untilWritten(1)
    host.checkWhole(host.at('old'))
  })

  it('only the memory limit of servers applies, and the service is compared with it before it stops', async () => {
    await host.start('--adopt', 'Journal', '--server-memory-limit', '32')
    const flags = await host.startOld()
    await host.inject(1)
    assert.match((await host.upstart(...ADOPT, ...flags)).error.message, /--server-memory-limit/)
    assert.deepEqual(host.lines(host.at('old'), 'events'), ['start 1'])
    await fleet.processes.stop(host.peer, 'SIGTERM')
    await fleet.spawn('p0', 'g0', [], { flags: ['--memory-limit', '32'] })
    await host.succeeds(...ADOPT, ...flags)
    await host.succeeds('ready', '--data', 'p0', '--for', '2m')
    await host.untilWritten(1)
    assert.deepEqual(host.lines(host.files(), 'events'), ['start 1', 'stop 1', 'start 1'])
  })

  it('backups during upgrades in place are each one instant, and each restores to a server that runs', async () => {
    await host.start()
    await host.inject(1)
    await host.runs(1)
    await host.untilWritten(1)
    const backups: any[] = []
    const backUp = async () => {
      const before = [...host.acknowledged]
      backups.push({ before, ...(await host.succeeds('backup', `b${backups.length}`, '--data', 'p0')) })
    }
    await host.underLoad(async () => {
      await backUp()
      for (const version of [2, 3]) {
        await host.inject(version)
        do await backUp()
        while (backups.at(-1).objects.Journal.version < version)
      }
    })
    await fleet.processes.stop(host.peer, 'SIGTERM')
    assert.ok(backups[0].pauseMs > 0)
    for (const { path, objects, before } of backups) {
      const files = host.files(path)
      host.checkWhole(files, before)
      assert.ok([0, 1].includes(host.lines(files).length - host.lines(files, 'second').length))
      const started = Number(host.lines(files, 'events').at(-1)!.split(' ')[1])
      assert.ok(started <= objects.Journal.version, 'no version has run that the store does not know')
    }
    for (const { path, before } of [backups[1], backups.at(-1)]) {
      const { notes } = await host.succeeds('restore', path, '--data', 'p0', '--replace')
      assert.match(notes.join(), /forgotten/)
      await fleet.processes.restart(host.peer)
      await until('a server acknowledges', async () => (await host.write().catch(() => 0)) >= 2, 120_000)
      host.checkWhole(host.files(), before)
      await fleet.processes.stop(host.peer, 'SIGTERM')
    }
  })
})
