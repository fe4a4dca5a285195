/**
 * SPEC J3, D7: this release continues with the applications that an earlier release stored, next to a host of that release. The tests
 * of each fleet continue each other.
 */

import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { isPortTaken } from '../../../../node/base/os/listening-ports.ts'
import { FrozenRelease, PROGRAMS, releasesSince } from '../../../harness/frozen-release.ts'
import { Desk, type DeskHost, deskEntry } from '../../../rigs/release-fixtures/desk.ts'

const STORED = ['tickets', 'upload', 'labels', 'notes']
const PUNCTUAL = ['a', 'b'] as const
const ALL = [...PUNCTUAL, 'late'] as const

for (const name of releasesSince('0.5.0-ed1b6303')) {
  let release: FrozenRelease
  let desk: Desk

  async function open(): Promise<void> {
    release = new FrozenRelease(name, ['desk'])
    desk = new Desk({ ...release.present, directory: release.file('desk') }, PROGRAMS)
    await desk.start('a')
    await desk.start('b', release.old.release)
    await desk.untilEdition('Desk', 'corrected', ...PUNCTUAL)
  }

  async function close(): Promise<void> {
    await desk.close()
    release.remove()
  }

  /** Checks that each of these tables and files has exactly the entry that was written on its host. */
  async function assertEntries(host: DeskHost, ...written: string[]): Promise<void> {
    for (const one of written) assert.deepEqual([await desk.read(host, one)].flat(), [deskEntry(host, one)])
  }

  describe(`the applications that release ${name} stored (SPEC J3, D7; real peers)`, function () {
    this.timeout(600_000)
    const readAll = (pattern: string): string[] =>
      globSync(release.file(`desk/${pattern}`)).map((one) => readFileSync(one, 'utf8'))
    const readStarts = (): string[] => readAll('a/objects/Board/*/files/object/starts/all')

    before(open)
    after(close)

    it('L26, L30: a late host catches up with its data, and the removed service runs on no host', async () => {
      await desk.start('late')
      await desk.untilEdition('Desk', 'corrected', ...ALL)
      await assertEntries('late', 'tickets', 'upload')
      assert.deepEqual([await desk.read('late', 'labels'), await desk.read('late', 'notes')], [[], []])
      const hasEnded = ({ directives }: any): boolean => directives.length === 1 && directives[0].pending.length === 0
      await desk.untilStatus('a', 'all hosts have ended Board', hasEnded)
      for (const host of ALL) assert.equal(await isPortTaken(desk.portOf(host, 'Board')), false)
      assert.deepEqual(readStarts(), ['started\n'])
      await desk.run('discard', 'Board', '--data', 'a')
      assert.deepEqual(readStarts(), [])
    })

    it('U34: serves the correction with every write, and has nothing to deploy for its commit', async () => {
      await assertEntries('a', ...STORED)
      const again = await desk.run('deploy', 'repository', '--sign', 'me', '--for', '2m')
      const status = await desk.run('status')
      assert.deepEqual([again.version, status.head.hash], [5, JSON.parse(readAll('answers.json')[0]!).status.head.hash])
    })

    it('U30, Y31: a further release migrates the data on the hosts of both releases', async () => {
      const deployed = await desk.run('deploy', desk.commit('Desk', 'further'), '--sign', 'me', '--for', '5m')
      assert.equal(deployed.version, 6)
      await desk.untilEdition('Desk', 'further', ...ALL)
      for (const host of ALL) assert.deepEqual(await desk.read(host, 'teams'), [])
      for (const host of PUNCTUAL) await assertEntries(host, ...STORED)
    })

    it('Y32: undo reverses only that release, and restores the code that the earlier release packed', async () => {
      await desk.run('undo', 'Desk', '--sign', 'me')
      await desk.untilEdition('Desk', 'corrected', ...ALL)
      for (const host of ALL) assert.equal(await desk.read(host, 'teams'), undefined)
      for (const host of PUNCTUAL) await assertEntries(host, ...STORED)
      await assertEntries('late', 'tickets', 'upload')
    })

    it('a host that is downgraded afterwards serves the same data', async () => {
      await desk.start('a', release.old.release)
      await desk.untilEdition('Desk', 'corrected', ...ALL)
      await assertEntries('a', ...STORED)
    })
  })

  describe(`the correction that release ${name} stored (SPEC J3, D7; real peers)`, function () {
    this.timeout(600_000)
    before(open)
    after(close)

    it('U34, Y32: undo restores the last good release, and keeps what was written under it', async () => {
      await desk.run('undo', 'Desk', '--sign', 'me')
      await desk.untilEdition('Desk', 'labels', ...PUNCTUAL)
      for (const host of PUNCTUAL) {
        await assertEntries(host, 'tickets', 'upload', 'labels')
        assert.equal(await desk.read(host, 'notes'), undefined)
      }
    })
  })
}
