/** Lost state on real peers. The tests continue each other. */

import assert from 'node:assert/strict'
import { copyFileSync, cpSync, existsSync, globSync, renameSync, rmSync, truncateSync } from 'node:fs'
import { join } from 'node:path'
import { openFilesBelow } from '../../../../node/base/os/open-files.ts'
import { readLoss } from '../../../../node/peer/store/rescue-files.ts'
import { freePort } from '../../../harness/daemons.ts'
import { LiveFleet, until } from '../../../harness/fleet.ts'
import { SqlitePeer } from '../../base/sqlite/sqlite-peer.ts'
import { inProcess } from '../../cli/in-process.ts'

describe('lost state (SPEC D44; real peers)', function () {
  this.timeout(400_000)
  const fleet = LiveFleet.ofSuite()
  let peer: SqlitePeer
  let backups = 0
  const upstart = (name: string, ...args: string[]) =>
    inProcess(fleet.directory, [name, '--data', 'p0', ...args], 'upstart')
  const backUp = () => upstart('backup', `backup-${++backups}`, '--every', '1d', '--at-most', '20s')
  const find = (pattern: string): string[] => globSync(join(peer.data, 'objects/Shop', pattern))
  const kinds = (): string[] =>
    fleet.peers[0]!.status().fleetProblems!.flatMap(({ kind }) =>
      /^(deleted|displaced|restored|backup-)/.test(kind) ? kind : []
    )
  const untilShown = (...wanted: string[]) =>
    until(`the other peer shows [${wanted}]`, () => `${kinds()}` === `${wanted}`, 120_000, kinds)
  const untilWhole = () =>
    until('all writes are there', async () => (await peer.call('receipts').catch(String)) === peer.written, 120_000)
  async function deleteAndWrite(pattern = '*/files/object/app.db*'): Promise<void> {
    assert.notEqual(find(pattern).length, 0)
    for (const path of find(pattern)) rmSync(path, { recursive: true })
    await write()
  }
  async function write(): Promise<void> {
    await peer.call('write')
    peer.written += 1
  }
  const untilSeen = async () => assert.equal(await rescue(), 'intact')
  async function rescue(...flags: string[]): Promise<string> {
    const { code, out, error } = await upstart('rescue', 'Shop', '--json', '--for', '2m', ...flags)
    assert.equal(code, 0, out + error)
    return JSON.parse(out).outcome
  }

  before(async () => {
    peer = await SqlitePeer.start(fleet, [
      '--report-interval',
      '500ms',
      '--listen',
      `/ip4/127.0.0.1/tcp/${await freePort()}`
    ])
    await fleet.rosters(fleet.clients[0]!, 1)
    await fleet.embed('p1', null, { reportIntervalMs: 500, classes: ['Other'] })
  })

  it('VACUUM raises nothing in either journal mode, although the file shrinks', async () => {
    await peer.fill(8)
    await peer.call('run', 'DELETE FROM item WHERE id > 200; PRAGMA wal_checkpoint(TRUNCATE)')
    assert.equal((await backUp()).code, 0)
    await peer.call('run', `PRAGMA temp_store_directory = '${find('*/files/object')}'; PRAGMA temp.cache_size = 1`)
    await peer.call('run', 'CREATE TEMP TABLE spilled AS SELECT * FROM item')
    for (const mode of ['DELETE', 'WAL']) {
      let isOver = false
      const outcome = rescue().finally(() => (isOver = true))
      while (!isOver) await peer.call('run', `PRAGMA main.journal_mode = ${mode}; VACUUM`)
      assert.equal(await outcome, 'intact')
    }
    assert.equal((await backUp()).code, 0)
    assert.deepEqual(
      peer.daemon.stderr.filter((line) => line.includes('deleted')),
      []
    )
  })

  it('D44: backups, maintenance and an upgrade wait for a rescue, which loses no write', async () => {
    const next = await peer.packNext()
    await deleteAndWrite()
    const upgraded = peer.upgrade(next)
    for (const { code, error } of [await backUp(), await upstart('maintain', '--', 'true')]) {
      assert.notEqual(code, 0)
      assert.match(error, /upstart rescue Shop/)
    }
    assert.equal(existsSync(join(fleet.directory, `backup-${backups}`)), false)
    await untilShown('deleted')
    await peer.writeDuring(10, async () => assert.equal(await rescue(), 'rescued'))
    await upgraded
    await untilWhole()
    await untilShown()
  })

  it('D44: a backup notices a database that has just been moved, and the rescue says what it has verified', async () => {
    await untilSeen()
    renameSync(find('*/files/object/app.db')[0]!, join(fleet.directory, 'moved.db'))
    await write()
    assert.match((await backUp()).error, /moved or replaced: app\.db.*upstart rescue Shop/)
    await untilShown('deleted')
    const { code, out } = await upstart('rescue', 'Shop', '--for', '2m')
    assert.match(out, /^put back: app\.db\nverified: app\.db passes .* rows\nShop has restarted and is serving\n/)
    assert.equal(code, 0)
    await untilWhole()
  })

  it('D44: a rescue fails with the name of a file that was not open', async () => {
    const index = `${find('*/files/object')}/index.manifest`
    copyFileSync(import.meta.filename, index)
    await untilSeen()
    rmSync(index)
    await deleteAndWrite()
    const { code, out } = await upstart('rescue', 'Shop', '--for', '2m')
    assert.match(out, /\ncould not bring back: index\.manifest\nincomplete: .*restore BACKUP --service Shop/)
    assert.equal(code, 1)
    await untilWhole()
  })

  it('D44: the files survive a crash of the program, and a whole state survives a stop of the peer', async () => {
    const [program] = openFilesBelow(find('*/files/object/app.db'), true)
    await deleteAndWrite()
    await untilShown('deleted')
    process.kill(program!.pid, 'SIGKILL')
    await untilShown()
    await untilWhole()
    await deleteAndWrite('*')
    await fleet.processes.stop(peer.daemon, 'SIGTERM')
    await fleet.processes.restart(peer.daemon)
    await untilWhole()
  })

  it('D44: after a crash of the peer, the object waits until the operator accepts the last copy', async () => {
    await deleteAndWrite()
    const writtenAt = Date.now()
    await until('there is a copy', () => (readLoss(peer.data, 'Shop')?.copy?.at ?? 0) > writtenAt, 120_000)
    await fleet.processes.stop(peer.daemon, 'SIGKILL')
    await fleet.processes.restart(peer.daemon)
    assert.match((await upstart('rescue', 'Shop')).error, /--use-copy/)
    assert.deepEqual(find('*/files/object/app.db'), [])
    assert.equal(await rescue('--use-copy'), 'rescued')
    await untilWhole()
  })

  it('D44: data that is given up makes every backup incomplete, until the operator accepts that', async () => {
    await deleteAndWrite()
    assert.equal(await rescue('--discard'), 'discarded')
    peer.written = 0
    await untilWhole()
    for (const { code, error } of [await backUp(), await backUp()]) {
      assert.notEqual(code, 0)
      assert.match(error, /Shop has shrunk/)
    }
    await untilShown('backup-incomplete')
    rmSync(join(peer.data, 'backup-contents.json'))
    await untilShown()
  })

  it('a backup that lacks a database is incomplete', async () => {
    const other = `${find('*/files/object')}/other`
    await peer.call('run', `VACUUM INTO '${other}'`)
    assert.equal((await backUp()).code, 0)
    renameSync(other, join(fleet.directory, 'other'))
    assert.match((await backUp()).error, /Shop lacks other/)
    renameSync(join(fleet.directory, 'other'), other)
    assert.equal((await backUp()).code, 0)
    await untilShown()
  })

  it('D34, D35: the remedy for a damaged database restores the service, which then upgrades again', async () => {
    const good = join(fleet.directory, `backup-${backups}`)
    const saved = peer.written
    const next = await peer.packNext()
    await peer.upgrade(next)
    await write()
    await peer.call('run', 'PRAGMA wal_checkpoint(TRUNCATE)')
    truncateSync(find('*/files/object/app.db')[0]!, 4096)
    assert.match((await backUp()).error, /Shop has a damaged database: app\.db/)
    await untilShown('backup-damaged')
    const problem = fleet.peers[0]!.status().fleetProblems!.find(({ kind }) => kind === 'backup-damaged')
    const [, name, ...flags] = problem!.remedy![0]!.steps[0]!.command!.argv
    assert.deepEqual([name, ...flags], ['restore', good, '--service', 'Shop', '--replace'])
    await fleet.processes.stop(peer.daemon, 'SIGTERM')
    assert.equal((await upstart(name!, ...flags)).code, 0)
    await fleet.processes.restart(peer.daemon)
    peer.written = saved
    await untilWhole()
    await peer.upgrade(next)
    await untilWhole()
    await untilShown('restored')
    rmSync(join(peer.data, 'restored.json'))
    await untilShown()
  })

  it('a peer that returns to a snapshot of the same run reports a restore', async () => {
    const copy = join(fleet.directory, 'snapshot')
    peer.daemon.process.kill('SIGSTOP')
    cpSync(peer.data, copy, { recursive: true, filter: (path) => !/\/p0\/(host|compiled|ballast)$/.test(path) })
    peer.daemon.process.kill('SIGCONT')
    // By the time the other peer shows this problem, it has also seen the marks of the writes before it.
    await peer.writeDuring(5, async () => {
      await rescue()
      for (const path of find('*/files/object/app.db*')) rmSync(path)
      await untilShown('deleted')
    })
    await fleet.processes.stop(peer.daemon, 'SIGTERM')
    rmSync(peer.data, { recursive: true })
    renameSync(copy, peer.data)
    await fleet.processes.restart(peer.daemon)
    await untilShown('restored')
    rmSync(join(peer.data, 'restored.json'))
    await untilShown()
  })
})
