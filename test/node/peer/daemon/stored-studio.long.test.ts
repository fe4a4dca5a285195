/**
 * SPEC J3, D7: this release continues with the workers, assets, shared code, runs of `migrateOnce` and orders to restore data that an
 * earlier release stored. The tests continue each other.
 */

import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { readEntry } from '../../../../node/peer/bundles/upgrade-file.ts'
import { untilLasting } from '../../../harness/fleet.ts'
import { FrozenRelease, PROGRAMS, releasesSince } from '../../../harness/frozen-release.ts'
import { listPictures, STUDIO_VERSIONS, Studio, type StudioHost } from '../../../rigs/release-fixtures/studio.ts'

const FINISHED_RUN = 2
const SHARING_RELEASE = 6
const UNKNOWN_RUN = 7

for (const name of releasesSince('0.6.0-5b01b704'))
  describe(`the studio that release ${name} stored (SPEC J3, D7; real peers)`, function () {
    this.timeout(600_000)
    this.bail(true)
    let release: FrozenRelease
    let studio: Studio
    let stored: any
    /** How often the worker `jobs` of host a had started when the fleet was stored, as a line with the edition for each start. */
    let storedStarts: string

    const readAll = (pattern: string): string[] =>
      globSync(release.file(`studio/${pattern}`)).map((path) => readFileSync(path, 'utf8').trim())
    const readAsset = (host: StudioHost, edition: string) => studio.ask(host, 'Gallery', `static/${edition}.txt`)

    async function assertAssets(host: StudioHost, ...editions: string[]): Promise<void> {
      for (const edition of editions) {
        await studio.untilResponds(host, 'Gallery', `static/${edition}.txt`, `the asset of the ${edition} edition\n`)
      }
    }

    async function assertPictures(host: StudioHost, edition: string): Promise<void> {
      const hashOf = (text: string): string => createHash('sha256').update(text).digest('hex')
      const expected = Object.entries(listPictures(edition)).map(([file, text]) => [file, hashOf(text)])
      assert.deepEqual(JSON.parse((await studio.ask(host, 'Gallery', 'files'))!), expected)
    }

    const untilJobsRun = (host: StudioHost, edition: string): Promise<void> =>
      untilLasting(`the worker of the ${edition} edition runs on ${host}`, async () =>
        (await studio.ask(host, 'Gallery', 'store/jobs'))!.endsWith(edition)
      )

    async function listSharedHashes(path: string): Promise<unknown> {
      const { content } = await readEntry(release.file(`studio/${path}`))
      const constraints: { kind: string; files?: unknown }[] = content.classes[0]!.schedule.constraints
      return constraints.find(({ kind }) => kind === 'sharesCode')?.files
    }

    before(async () => {
      release = new FrozenRelease(name, ['studio'])
      stored = JSON.parse(readAll('answers.json')[0]!).status
      storedStarts = readAll('a/objects/Gallery/*/files/object/store/jobs')[0]!
      studio = new Studio({ ...release.present, directory: release.file('studio') }, join(PROGRAMS, 'studio'))
      await studio.open()
      await studio.start('a')
      await studio.start('b')
      await studio.untilEdition('Gallery', 'second', 'a')
      await studio.untilEdition('Gallery', 'first', 'b')
    })
    after(async () => {
      await studio.close()
      release.remove()
    })

    it('Y39: starts each worker once, on the hosts that its label selects', async () => {
      await studio.untilResponds('a', 'Gallery', 'store/jobs', `${storedStarts}\nsecond`)
      await studio.untilResponds('b', 'Gallery', 'store/jobs', 'first\nfirst')
      const listRunning = async (host: StudioHost): Promise<string> => {
        const { workers } = (await studio.status(host)).peers.find(({ self }: any) => self)
        const running = workers.Gallery.filter(({ state }: any) => state === 'running')
        return running
          .map(({ name, version }: any) => `${name}@${version}`)
          .sort()
          .join(' ')
      }
      await untilLasting('both workers run on a', async () => (await listRunning('a')) === 'clock@6 jobs@6')
      await untilLasting('one worker runs on b', async () => (await listRunning('b')) === 'jobs@1')
      assert.equal(await studio.ask('b', 'Gallery', 'store/clock'), undefined)
    })

    it('serves the assets of the previous, the running and the next release', async () => {
      await assertAssets('a', 'first', 'second')
      await assertAssets('b', 'first', 'second')
      assert.equal(await readAsset('a', 'third'), undefined)
    })

    it('L31: keeps the data that a finished restore has given up', async () => {
      await studio.untilResponds('a', 'Diary', 'entries', 'first on a')
      assert.deepEqual(readAll('a/previous/Diary/*-given-up-*/files/object/store/entries'), ['first on a\nsecond on a'])
      const { givenUpStates } = (await studio.status('a')).peers.find(({ self }: any) => self)
      assert.deepEqual(
        givenUpStates.map(({ object, version }: any) => [object, version]),
        [['Diary', 4]]
      )
    })

    it('L31: carries out the stored order to restore data when the hold ends', async () => {
      await studio.untilResponds('b', 'Diary', 'entries', 'first on b\nsecond on b')
      await studio.run('unhold', 'b', '--sign', 'me')
      await studio.untilEdition('Diary', 'first', 'b')
      assert.equal(await studio.ask('b', 'Diary', 'entries'), 'first on b')
      const listGivenUp = () => readAll('b/previous/Diary/*-given-up-*/files/object/store/entries')
      await untilLasting(
        'b has set its newer data aside',
        async () => listGivenUp().join() === 'first on b\nsecond on b'
      )
    })

    it('U36: installs the release that refers to the files of the previous one', async () => {
      assert.deepEqual(await listSharedHashes(`v${SHARING_RELEASE}.upgrade`), [stored.log[0].hash])
      await studio.untilEdition('Gallery', 'second', 'b')
      for (const host of ['a', 'b'] as const) await assertPictures(host, 'second')
      await untilJobsRun('b', 'second')
      assert.equal(await studio.ask('b', 'Gallery', 'store/welcome'), 'initial contents')
    })

    it('L41, L43: reports the finished and the unknown run as before, and repeats neither', async () => {
      await studio.untilEdition('Till', 'first', 'a', 'b')
      for (const host of ['a', 'b'] as const) {
        const { log, fleetProblems } = await studio.status(host)
        assert.equal(log[FINISHED_RUN - 1].migrateOnce.state, 'succeeded')
        assert.equal(log[UNKNOWN_RUN - 1].migrateOnce.state, 'unknown')
        for (const version of [FINISHED_RUN, UNKNOWN_RUN])
          assert.deepEqual(log[version - 1].migrateOnce, stored.log[version - 1].migrateOnce)
        const unknown = fleetProblems.find(({ kind }: any) => kind === 'migration-unknown')
        assert.match(unknown.fix, /upstart migrate-again 7/)
      }
      assert.deepEqual(studio.database.runs, [])
    })

    it('L44: migrate-again repeats only the unknown run, and a host of the previous release follows', async () => {
      await studio.start('b', release.old.release)
      await studio.run('migrate-again', String(UNKNOWN_RUN), '--sign', 'me')
      await studio.untilEdition('Till', 'second', 'a', 'b')
      assert.deepEqual(studio.database.runs, ['second'])
    })

    it('U36: the next deploy refers to the stored files, and reaches the hosts of both releases', async () => {
      const { version } = await studio.run('deploy', studio.commit('Gallery', 'third'), '--sign', 'me', '--for', '5m')
      assert.equal(version, STUDIO_VERSIONS + 1)
      await studio.run('fetch', String(version), '-o', 'next.upgrade')
      assert.deepEqual(await listSharedHashes('next.upgrade'), [stored.log[0].hash])
      for (const host of ['a', 'b'] as const) {
        await studio.untilEdition('Gallery', 'third', host)
        await assertPictures(host, 'third')
        await assertAssets(host, 'second', 'third')
        await untilJobsRun(host, 'third')
      }
    })

    it('U36: undo restores the release that the earlier release packed, with the files that it refers to', async () => {
      await studio.run('undo', 'Gallery', '--sign', 'me')
      await studio.untilEdition('Gallery', 'second', 'a', 'b')
      for (const host of ['a', 'b'] as const) await assertPictures(host, 'second')
      assert.deepEqual(studio.database.runs, ['second'])
    })
  })
