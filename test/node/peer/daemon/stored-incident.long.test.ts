/** SPEC J3, D7: this release continues with the turn, the halt, the acceptance and the history that an earlier release stored. */

import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Client, Status } from '../../../../node/index.ts'
import { TURN_FILES } from '../../../../node/peer/store/data-directory.ts'
import { readBootIdentity } from '../../../../node/platform/hosts/turn-files.ts'
import { LiveFleet, untilLasting } from '../../../harness/fleet.ts'
import { FrozenRelease, releasesSince } from '../../../harness/frozen-release.ts'
import { JOURNAL_ENTRY, startJournal } from '../../../rigs/release-fixtures/journal.ts'
import { inProcess } from '../../cli/in-process.ts'
import { ask } from '../../platform/rehearsal/daemon/site.ts'

const member = ({ peers }: Status, name: string) => peers.find((one) => one.name === name)

for (const name of releasesSince('0.3.0-300431a7'))
  describe(`the incident that release ${name} stored (SPEC J3, D7; real peers)`, function () {
    this.timeout(300_000)
    const hasFindingIds = releasesSince('0.4.0-538c682e').includes(name)
    let release: FrozenRelease
    let directory: string
    let fleet: LiveFleet
    let client: Client
    const file = (...path: string[]): string => join(directory, ...path)
    const read = (...path: string[]): any => JSON.parse(readFileSync(file(...path), 'utf8'))

    before(() => {
      release = new FrozenRelease(name, ['journal'])
    })
    beforeEach(() => {
      directory = release.copyOf('journal')
      fleet = LiveFleet.in(file())
    })
    afterEach(() => fleet.close())
    after(() => release.remove())

    async function run(line: string, expected = 0): Promise<any> {
      const at = line.includes('--data') ? [] : ['--root', 'root.json', '--peer', fleet.bootstrap[0]!]
      const { code, out, error } = await inProcess(file(), [...line.split(' '), ...at, '--json'], 'upstart')
      assert.equal(code, expected, `upstart ${line}: ${out}${error}`)
      return JSON.parse(out)
    }

    const reaches = (what: string, holds: (status: Status) => boolean) =>
      untilLasting(
        what,
        async () => holds(await client.status()),
        120_000,
        async () => (await client.status()).peers
      )

    /**
     * Starts the group, with `c` on the previous release. Without a sandbox no peer rehearses, so until a retry a finding can
     * come only from the store.
     * @param boot the boot in which `b` is taken to have asked for its turn
     */
    async function start(boot: string): Promise<number> {
      writeFileSync(file('b', TURN_FILES.request), JSON.stringify({ ...read('b', TURN_FILES.request), boot }))
      const placeOf = (one: string) => ({ ...(one === 'c' ? release.old : release.present), directory: file() })
      const port = await startJournal(fleet.processes, placeOf, '--sandbox', 'none')
      client = await fleet.client(fleet.daemons[0]!.addresses)
      await reaches('all serve', ({ peers }) => peers.filter(({ objects }) => objects['Journal']?.serving).length === 3)
      return port
    }

    /** Only the finding that has no stored acceptance has to be accepted. */
    async function assertStoredAcceptanceCounts(): Promise<void> {
      const stored = read('answers.json')
      assert.equal(stored.history.acceptances.length, 1)
      assert.deepEqual((await client.history()).acceptances, stored.history.acceptances)

      const { ranked } = member(await client.status(), 'a')!.rehearsals!['Journal']!
      const open = ranked!.filter(({ accepted }) => accepted !== true)
      assert.deepEqual(
        open.map(({ rank }) => rank),
        ['data']
      )
      assert.equal(ranked!.length, 1 + stored.history.acceptances[0].ids.length)
      await run(`accept 2 --only ${open[0]!.id} --sign me`)
      await reaches(
        'version 2 serves',
        ({ objects }) => objects['Journal']!.version === 2 && objects['Journal']!.serving
      )
    }

    it('X24, L24: the turn holds the other members back until the operator ends it, and a stored acceptance still counts', async () => {
      await start(readBootIdentity())
      assert.deepEqual(member(await client.status(), 'b')!.turn, member(read('answers.json').status, 'b')!.turn)
      assert.match((await run('maintain --data a --for 5s true', 6)).reason, /permit/)
      await run('maintain --data b --end')
      assert.partialDeepStrictEqual(await run('maintain --data a true'), { outcome: 'done', basis: 'permit' })
      if (hasFindingIds) await assertStoredAcceptanceCounts()
    })

    it('the reboot ends the turn, the history is whole, and the halt stays until its finding is accepted', async () => {
      const { events } = read('a/history.json')
      const stored = read('answers.json')
      const port = await start('an earlier boot')
      const euros = async () => JSON.parse(await ask(port, 'GET', JOURNAL_ENTRY.path)).result.euros
      await reaches('the turn is over', (status) => member(status, 'b')!.turn === undefined)

      const history = await run('history --last 1000')
      assert.deepEqual(history.items, stored.history.items)
      assert.deepEqual(
        history.events.slice(0, events.length),
        events.toSorted((a: any, b: any) => a.at.localeCompare(b.at))
      )

      const status = await run('status')
      assert.deepEqual(member(status, 'a')!.rehearsals, member(stored.status, 'a')!.rehearsals)
      await run('wait 2', 3)
      assert.equal(await euros(), JOURNAL_ENTRY.euros)

      const needsRetry = !hasFindingIds
      if (needsRetry) {
        // The findings of 0.3.0 have no ids, and an acceptance without them would also cover the unseen losses of other hosts.
        const { remedy } = await run('accept 2 --sign me', 3)
        assert.deepEqual(remedy[0].steps[0].command.argv, ['upstart', 'retry', '2'])
        await run('retry 2 --sign me')
        await reaches(
          'the comparison finds the loss again',
          (status) => member(status, 'a')!.rehearsals!['Journal']!.comparison === 'done'
        )
      }
      await run('accept 2 --sign me')
      await reaches(
        'version 2 serves',
        ({ objects }) => objects['Journal']!.version === 2 && objects['Journal']!.serving
      )
      assert.equal(await euros(), Math.floor(JOURNAL_ENTRY.euros))
      // The problem that the earlier release saw begin is the one that ends now.
      const { id } = events.find(({ event, version }: any) => event === 'began' && version === 2)
      const ofHalt = async () => (await client.history()).events!.flatMap((one) => (one.id === id ? [one.event] : []))
      await untilLasting('the halt has ended', async () => (await ofHalt()).at(-1) === 'ended', 120_000, ofHalt)
      const seen = await ofHalt()
      // Between a retry and the new finding, the peer may see the problem end.
      assert.match(seen.join(), needsRetry ? /^began,ended(,began,ended)?$/ : /^began,ended$/)
    })
  })
