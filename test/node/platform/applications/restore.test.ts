/** SPEC L31: a return to kept data uses the installer of releases. */
import assert from 'node:assert/strict'
import { readFileSync, statSync, utimesSync } from 'node:fs'
import { join } from 'node:path'
import parkState from '../../../../node/platform/applications/sandbox/parked-state.ts'
import { type Files, Site, shell } from '../../library/program/application-fixture.ts'

for (const kind of ['whole', 'parked'])
  describe(`L31: the restore of a ${kind} state`, function () {
    this.timeout(60_000)
    let site: Site
    beforeEach(() => {
      site = new Site(true)
    })
    afterEach(() => site.remove())

    const release = (code: string, files: Files = {}, more = {}) =>
      site.version({ code, ...files }, { data: ['db'], migrate: shell('cat code >> db'), ...more })
    const timeOf = (path: string): number => statSync(join(site.live, path)).mtimeMs / 1000
    const setTime = (path: string, seconds: number): void => utimesSync(join(site.live, path), seconds, seconds)
    async function findKept(): Promise<string> {
      if (kind === 'parked') await parkState(site.replaced[0]!)
      return site.replaced[0]!
    }

    it('installs exactly a release that the host has skipped, and migrates to it', async () => {
      await site.install(await release('1', { '.next/page': '1', '.next/same': 's', 'old/file': '' }))
      site.write({ '.next/page': 'regenerated', '.next/same': 'regenerated', '.next/added': '1' })
      const skipped = await release('2', { '.next/page': '2', '.next/same': 's' })
      site.skip(skipped)
      await site.upgrade(await release('3'))
      await site.restore(skipped, await findKept())
      await site.install(skipped)
      assert.deepEqual(site.read(), { code: '2', db: '12', '.next/page': '2', '.next/same': 's' })
    })

    it('brings back what the release has generated without "migrate", and turns no time back', async () => {
      const more = { scratch: ['/static'], migrate: shell('mkdir log static; cp code static; cat code >> db') }
      const good = await release('1', { same: 's' }, more)
      await site.install(good)
      for (const path of ['code', 'same', 'static/code', 'db']) setTime(path, 1000)
      await site.upgrade(await release('2', { same: 's' }, more))
      for (const path of ['code', 'same', 'static/code']) setTime(path, 2000)
      await site.restore(good, await findKept())
      assert.deepEqual(site.read(), { code: '1', same: 's', db: '1', 'log/': '', 'static/code': '1' })
      assert.deepEqual([timeOf('same'), timeOf('db')], [2000, 1000])
      assert.ok(Math.min(timeOf('code'), timeOf('static/code')) > 2000)
    })

    it('keeps in place what the undone release was the first to list, and saves other stray files', async () => {
      await site.install(await release('1', { settings: 'shipped' }))
      site.write({ settings: 'own', 'uploads/a': 'a', 'uploads/b.log': 'b', 'junk/c': 'c' })
      const skipped = await release('2', { settings: 'shipped' })
      await site.upgrade(await release('3', {}, { data: ['db', 'uploads/', 'settings'], scratch: ['junk'] }))
      await site.restore(skipped, await findKept())
      const own = { settings: 'own', 'uploads/a': 'a', 'uploads/b.log': 'b', '.upstart-saved/1/junk/c': 'c' }
      assert.deepEqual(site.read(), { code: '2', db: '12', ...own })
    })

    it('brings back a shipped file as "migrate" has rewritten it', async () => {
      const more = { scratch: ['/manifest'], migrate: shell('cp code manifest') }
      const good = await release('1', { manifest: '' }, more)
      await site.install(good)
      await site.upgrade(await release('2', { manifest: '' }, more))
      await site.restore(good, await findKept())
      assert.deepEqual(site.read(), { code: '1', manifest: '1' })
    })

    it('lends "migrate" the data that the skipped release drops, and then saves it', async () => {
      await site.install(await release('1', {}, { data: ['db', 'conf'] }))
      site.write({ conf: 'own' })
      const more = { scratch: ['/conf'], migrate: shell('cat conf >> db') }
      await site.upgrade(await release('3', { conf: '3' }, more))
      await site.restore(await release('2', { conf: '2' }, more), await findKept())
      assert.deepEqual(site.read(), { code: '2', conf: '2', db: '1own', '.upstart-saved/1/conf': 'own' })
    })

    it('migrates to a skipped release that has the files of an earlier one', async () => {
      const first = await release('1')
      await site.install(first)
      for (const code of ['2', '4']) await site.upgrade(await release(code))
      await site.restore(first, site.replaced[1]!)
      assert.equal(site.read()['db'], '121')
    })

    it('leaves both states intact if it fails, and needs nothing of the undone version', async () => {
      const good = await release('1')
      await site.install(good)
      await site.upgrade(await release('3'))
      const kept = await findKept()
      const failing = await release('2', {}, { migrate: shell('echo > db; false') })
      await assert.rejects(site.restore(failing, kept), /"migrate" failed/)
      assert.deepEqual([site.read()['db'], readFileSync(join(kept, 'files/object/db'), 'utf8')], ['13', '1'])
      site.write({ '.upstart-files.json': 'damaged' })
      await site.restore(good, kept)
      assert.deepEqual(site.read(), { code: '1', db: '1' })
    })
  })
