/** SPEC Y30: the files in `caches` outlive a release and a rollback. */
import assert from 'node:assert/strict'
import fs, { statfsSync, statSync, symlinkSync, truncateSync, utimesSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { mock } from 'node:test'
import { KeptCaches } from '../../../../node/platform/applications/sandbox/kept-caches.ts'
import { type Files, Site, writeFiles } from '../../library/program/application-fixture.ts'

const FIELDS = { data: ['db'], scratch: ['/var/compiled'], caches: ['/var/compiled'] }

describe('Y30: the caches of an application', function () {
  this.timeout(60_000)
  let site: Site
  const release = (files: Files) => site.version(files, FIELDS)
  beforeEach(async () => {
    site = new Site(true)
    await site.install(await release({ code: '1' }))
    site.write({ 'var/compiled/a/b': 'cached' })
  })
  afterEach(() => site.remove())

  it('outlive a release and its rollback with their times, unlike other scratch files', async () => {
    site.write({ 'tmp/cache/page': 'stale' })
    utimesSync(join(site.live, 'var/compiled/a/b'), 5, 5)
    const good = await release({ code: '2' })
    const faulty = await release({ code: '3' })
    await site.upgrade(good)
    assert.deepEqual(site.read(), { code: '2', 'var/compiled/a/b': 'cached' })
    assert.match(site.said.join('\n'), /were dropped: tmp\/cache\/page$/m)
    await site.upgrade(faulty)
    await site.rollBack(faulty, good)
    assert.deepEqual(site.read(), { code: '2', 'var/compiled/a/b': 'cached' })
    assert.equal(statSync(join(site.live, 'var/compiled/a/b')).mtimeMs, 5000)
  })

  it('are dropped by a release that does not list them', async () => {
    await site.upgrade(await site.version({ code: '2' }, { data: ['db'], scratch: FIELDS.scratch }))
    assert.deepEqual(site.read(), { code: '2' })
  })

  it('give way to the files that the release ships', async () => {
    site.write({ 'var/compiled/c': 'cached' })
    await site.upgrade(await release({ 'var/compiled/a': 'shipped', 'var/compiled/c': 'shipped' }))
    assert.deepEqual(site.read(), { 'var/compiled/a': 'shipped', 'var/compiled/c': 'shipped' })
  })

  it('are not written through a symlink of the release', async () => {
    const target = join(site.root, 'target')
    writeFiles(target, { 'uploads/': '', 'var/': '' })
    symlinkSync('../uploads', join(target, 'var/compiled'))
    await new KeptCaches({ ...FIELDS, original: site.live, log: assert.fail }).copyTo(target, ['var/compiled/a/b'])
    assert.throws(() => statSync(join(target, 'uploads/a')), { code: 'ENOENT' })
  })

  it('do not include a database, which may be in use', async () => {
    using database = new DatabaseSync(join(site.live, 'var/compiled/index'))
    database.exec('PRAGMA journal_mode = WAL; CREATE TABLE entries (key)')
    await site.upgrade(await release({ code: '2' }))
    assert.deepEqual(site.read(), { code: '2', 'var/compiled/a/b': 'cached' })
  })

  it('do not fail a release if one is named like the journal of a directory', async () => {
    site.write({ 'var/compiled/a-journal': 'cached' })
    await site.upgrade(await release({ code: '2' }))
    assert.equal(site.read()['var/compiled/a/b'], 'cached')
  })

  it('are dropped if the disk is nearly full', async () => {
    const nearlyFull = { ...statfsSync(site.root), bsize: 4096, bavail: 25_000, bfree: 25_000 }
    const next = await release({ code: '2' })
    mock.method(fs, 'statfsSync', () => nearlyFull)
    syncBuiltinESMExports()
    await site.upgrade(next).finally(() => {
      mock.restoreAll()
      syncBuiltinESMExports()
    })
    assert.deepEqual(site.read(), { code: '2' })
    assert.match(site.said.join('\n'), /"caches" are dropped, because the disk/)
  })

  it('start again from nothing once they are too large', async () => {
    truncateSync(join(site.live, 'var/compiled/a/b'), 513 * 1024 * 1024)
    await site.upgrade(await release({ code: '2' }))
    assert.deepEqual(site.read(), { code: '2' })
    assert.match(site.said.join('\n'), /"caches" are dropped, because they exceed/)
  })
})
