/** SPEC J3, D7: this release continues with the server, the context file and the backup that an earlier release stored. */

import assert from 'node:assert/strict'
import { cpSync, existsSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { FleetContext } from '../../../../node/cli/context/context-file.ts'
import { Daemons } from '../../../harness/daemons.ts'
import { until } from '../../../harness/fleet.ts'
import { FrozenRelease, PROGRAMS, releasesSince } from '../../../harness/frozen-release.ts'
import { askLedger, LEDGER_DATA, LEDGER_ENTRIES, ledgerDirectory } from '../../../rigs/release-fixtures/ledger.ts'
import { launchPeer, type Place } from '../../../rigs/release-fixtures/programs.ts'
import { inProcess } from '../../cli/in-process.ts'

for (const name of releasesSince('0.2.0-b996f7db'))
  describe(`the server that release ${name} stored (SPEC J3, D7; real peers)`, function () {
    this.timeout(240_000)
    let release: FrozenRelease
    let directory: string
    let daemons: Daemons
    const file = (path: string): string => join(directory, path)
    const ask = (added?: string) => askLedger(file(LEDGER_DATA), added)

    before(() => {
      release = new FrozenRelease(name, ['ledger'])
    })
    beforeEach(() => {
      directory = release.copyOf('ledger')
      daemons = new Daemons(file('.'), '.upstart/root.json')
    })
    afterEach(() => daemons.end('SIGTERM'))
    after(() => release.remove())

    /** Runs the current `upstart`. Only the context file provides the root, the ticket, the keys and the peer's address. */
    async function run(...args: string[]): Promise<any> {
      const { code, out, error } = await inProcess(file('.'), [...args, '--json'], 'upstart')
      assert.equal(code, 0, `upstart ${args.join(' ')}: ${out}${error}`)
      return JSON.parse(out)
    }

    /** Starts the peer, and records its new port in the context file. */
    async function start(place: Place, configuration = 'peer.yaml'): Promise<void> {
      const { peer, addresses } = await launchPeer(
        daemons,
        { ...place, directory: file('.') },
        'ledger-1',
        '--config',
        configuration
      )
      const context = await FleetContext.read(file('upstart-fleet.yaml'))
      const [host] = context.hosts
      assert.ok(host!.address.endsWith(`/p2p/${peer}`))
      await context.saveHosts({ ...host!, address: addresses[0]! })
    }

    async function reaches(what: string, holds: (record: any) => boolean): Promise<void> {
      let record: unknown
      const isSo = async () => {
        record = (await run('status')).objects.Ledger
        return record !== undefined && holds(record)
      }
      await until(what, isSo, 120_000, () => record)
    }
    const serves = (version: number) =>
      reaches(`version ${version} is ready`, (record) => record.version === version && record.serving)

    it('it keeps its data, takes an upgrade that the release packed, and is rolled back', async () => {
      await start(release.present)
      await serves(2)
      assert.deepEqual(await ask(), { code: 2, entries: LEDGER_ENTRIES })
      await run('wait', '2')
      await run('ready', '--data', LEDGER_DATA)

      await run('inject', 'v3.upgrade')
      await serves(3)
      const entries = [...LEDGER_ENTRIES, 'as JSON']
      assert.deepEqual(await ask('as JSON'), { code: 3, entries })
      await run('undo')
      await serves(4)
      assert.deepEqual(await ask(), { code: 2, entries })

      // A host may return to the release that it ran before.
      await daemons.end('SIGTERM')
      await start(release.old)
      await serves(4)
      assert.deepEqual(await ask(), { code: 2, entries })
    })

    it('a member that was killed before it was ready completes its upgrade, and takes a recipe written for the release', async () => {
      rmSync(file(LEDGER_DATA), { recursive: true })
      cpSync(file('unready'), file(LEDGER_DATA), { recursive: true, verbatimSymlinks: true })
      await start(release.present)
      await reaches('it catches up', ({ version, serving }) => version === 2 && !serving)
      rmSync(join(ledgerDirectory(file(LEDGER_DATA)), 'catching-up'))
      await serves(2)
      const entries = LEDGER_ENTRIES.slice(0, -1)
      assert.deepEqual(await ask(), { code: 2, entries })

      const parents = ['--parent', 'v1.upgrade', '--parent', 'v2.upgrade']
      await run('pack', join(PROGRAMS, 'ledger/v3'), '-o', 'next.upgrade', '--sign', '.upstart/release', ...parents)
      await run('inject', 'next.upgrade')
      await serves(3)
      assert.deepEqual(await ask(), { code: 3, entries })
      await run('finish', '--wait')
      assert.ok(existsSync(join(ledgerDirectory(file(LEDGER_DATA)), 'data/finished')))
    })

    it('D34: its backup restores the data and the configuration files, and the server is rolled back in place', async () => {
      assert.equal(JSON.parse(readFileSync(file('backup/backup.json'), 'utf8')).format, 3)
      rmSync(file(LEDGER_DATA), { recursive: true })
      await run('restore', 'backup', '--data', LEDGER_DATA, '--configuration', 'etc')
      const originals = {
        'peer.yaml': 'peer.yaml',
        'root.json': '.upstart/root.json',
        'peer.ticket': `${LEDGER_DATA}.ticket`
      }
      for (const [restored, original] of Object.entries(originals))
        assert.deepEqual(readFileSync(file(`etc/${restored}`)), readFileSync(file(original)))
      await start(release.present, 'etc/peer.yaml')
      await serves(2)
      assert.deepEqual(await ask(), { code: 2, entries: LEDGER_ENTRIES })
      await run('undo')
      await serves(3)
      assert.deepEqual(await ask(), { code: 1, entries: LEDGER_ENTRIES })
      await run('backup', 'later', '--data', LEDGER_DATA)
    })
  })
