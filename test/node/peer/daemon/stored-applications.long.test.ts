/**
 * SPEC J3, D7: this release continues with the applications that an earlier release stored, next to a host of that release. The tests
 * of each fleet continue each other.
 */

import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { isPortTaken } from '../../../../node/base/os/listening-ports.ts'
import { Daemons } from '../../../harness/daemons.ts'
import { FrozenRelease, PROGRAMS, releasesSince } from '../../../harness/frozen-release.ts'
import {
  askDesk,
  commitDirectory,
  type DeskHost,
  deskEntry,
  startDeskHost,
  untilEdition
} from '../../../rigs/release-fixtures/desk.ts'
import { type Place, until, upstart } from '../../../rigs/release-fixtures/programs.ts'

/** A copy of the stored fleet. */
class StoredDesk {
  readonly release: FrozenRelease
  readonly daemons: Daemons
  readonly hosts = new Map<string, DeskHost>()
  readonly answers: Record<string, any>
  readonly #environment: Record<string, string> = { UPSTART_ROOT: 'root.json', UPSTART_SETTLE: '2s' }

  constructor(name: string) {
    this.release = new FrozenRelease(name, {})
    this.daemons = new Daemons(this.file('.'), 'root.json')
    this.answers = JSON.parse(readFileSync(this.file('answers.json'), 'utf8'))
  }

  file(path: string): string {
    return join(this.release.file('desk'), path)
  }

  #place(which: 'old' | 'present'): Place {
    return { release: this.release[which].release, directory: this.file('.'), environment: this.#environment }
  }

  async start(name: string, which: 'old' | 'present'): Promise<DeskHost> {
    const running = this.hosts.get(name)
    if (running !== undefined) await this.daemons.stop(running.daemon, 'SIGTERM')
    const host = await startDeskHost(this.daemons, this.#place(which), name)
    this.hosts.set(name, host)
    if (name === 'a') this.#environment['UPSTART_PEER'] = host.daemon.addresses[0]!
    return host
  }

  run(...args: string[]): Promise<any> {
    return upstart(this.#place('present'), ...args)
  }

  /** Deploys the commit that the fixture leaves to the tests. */
  deployFurther(): Promise<any> {
    commitDirectory(this.file('repository'), join(PROGRAMS, 'desk/further'), 'further')
    return this.run('deploy', 'repository', '--sign', 'me', '--for', '5m')
  }

  untilEdition(edition: string): Promise<void> {
    return untilEdition([...this.hosts.values()], edition)
  }

  /** Checks that each of these tables and files has exactly the entry that was written on its host. */
  async assertEntries(name: string, ...written: string[]): Promise<void> {
    const host = this.hosts.get(name)!
    for (const one of written) assert.deepEqual([await askDesk(host, one)].flat(), [deskEntry(host, one)])
  }

  async close(): Promise<void> {
    await this.daemons.end('SIGTERM')
    this.release.remove()
  }
}

const STORED = ['tickets', 'upload', 'labels', 'notes']

for (const name of releasesSince('0.5.0-ed1b6303')) {
  describe(`the applications that release ${name} stored (SPEC J3, D7; real peers)`, function () {
    this.timeout(600_000)
    let fleet: StoredDesk
    const readStarts = (host: string): string[] =>
      globSync(fleet.file(`${host}/objects/Board/*/files/object/starts/all`)).map((one) => readFileSync(one, 'utf8'))

    before(async () => {
      fleet = new StoredDesk(name)
      await fleet.start('a', 'present')
      await fleet.start('b', 'old')
      await fleet.untilEdition('corrected')
    })
    after(() => fleet.close())

    it('L26, L30: a late host catches up with its data, and the removed service runs on no host', async () => {
      const late = await fleet.start('late', 'present')
      await fleet.untilEdition('corrected')
      await fleet.assertEntries('late', 'tickets', 'upload')
      assert.deepEqual([await askDesk(late, 'labels'), await askDesk(late, 'notes')], [[], []])
      await until('all hosts have ended Board', async () => {
        const { directives } = await fleet.run('status')
        return directives.length === 1 && directives[0].pending.length === 0
      })
      for (const { board } of fleet.hosts.values()) assert.equal(await isPortTaken(board), false)
      assert.deepEqual(readStarts('a'), ['started\n'])
      await fleet.run('discard', 'Board', '--data', 'a')
      assert.deepEqual(readStarts('a'), [])
    })

    it('U34: serves the correction with every write, and has nothing to deploy for its commit', async () => {
      await fleet.assertEntries('a', ...STORED)
      const again = await fleet.run('deploy', 'repository', '--sign', 'me', '--for', '2m')
      const status = await fleet.run('status')
      assert.deepEqual([again.version, status.head.hash], [5, fleet.answers['status'].head.hash])
    })

    it('U30, Y31: a further release migrates the data on the hosts of both releases', async () => {
      const deployed = await fleet.deployFurther()
      assert.equal(deployed.version, 6)
      await fleet.untilEdition('further')
      for (const host of fleet.hosts.values()) assert.deepEqual(await askDesk(host, 'teams'), [])
      for (const host of ['a', 'b']) await fleet.assertEntries(host, ...STORED)
    })

    it('Y32: undo reverses only that release, and restores the code that the earlier release packed', async () => {
      await fleet.run('undo', 'Desk', '--sign', 'me')
      await fleet.untilEdition('corrected')
      for (const host of fleet.hosts.values()) assert.equal(await askDesk(host, 'teams'), undefined)
      for (const host of ['a', 'b']) await fleet.assertEntries(host, ...STORED)
      await fleet.assertEntries('late', 'tickets', 'upload')
    })

    it('a host that is downgraded afterwards serves the same data', async () => {
      await fleet.start('a', 'old')
      await fleet.untilEdition('corrected')
      await fleet.assertEntries('a', ...STORED)
    })
  })

  describe(`the correction that release ${name} stored (SPEC J3, D7; real peers)`, function () {
    this.timeout(600_000)
    let fleet: StoredDesk

    before(async () => {
      fleet = new StoredDesk(name)
      await fleet.start('a', 'present')
      await fleet.start('b', 'old')
      await fleet.untilEdition('corrected')
    })
    after(() => fleet.close())

    it('U34, Y32: undo restores the last good release, and keeps what was written under it', async () => {
      await fleet.run('undo', 'Desk', '--sign', 'me')
      await fleet.untilEdition('labels')
      for (const [host, running] of fleet.hosts) {
        await fleet.assertEntries(host, 'tickets', 'upload', 'labels')
        assert.equal(await askDesk(running, 'notes'), undefined)
      }
    })
  })
}
