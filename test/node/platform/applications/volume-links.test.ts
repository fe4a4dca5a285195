/** Volumes in the steps of a release, without a sandbox, where a symlink that is followed would reach the real directory. */
import assert from 'node:assert/strict'
import { existsSync, readdirSync, readlinkSync, rmSync, statSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { removeGradually } from '../../../../node/base/files/gradual-removal.ts'
import { listVolumeLinks, VOLUME_RECORD } from '../../../../node/library/program/volume-record.ts'
import { removeStaleFiles } from '../../../../node/platform/applications/sandbox/stale-files.ts'
import { linkVolumes } from '../../../../node/platform/applications/sandbox/volume-links.ts'
import { Site, shell, writeFiles } from '../../library/program/application-fixture.ts'

describe('the symlink of a volume', function () {
  this.timeout(60_000)
  let site: Site
  let volume: string
  let volumes: Record<string, string>
  let untouched: string[]
  const stamp = (): string[] =>
    ['.', ...readdirSync(volume)].map((name) => `${name} ${statSync(join(volume, name)).ctimeMs}`)
  const start = (): void => linkVolumes(site.live, volumes)

  beforeEach(() => {
    site = new Site(true)
    volume = join(site.root, 'mount')
    volumes = { 'public/files': volume }
    writeFiles(volume, { photo: 'stored', 'upload.pid': '1', 'upload.log': '' })
    untouched = stamp()
  })
  afterEach(() => {
    const found = stamp()
    site.remove()
    assert.deepEqual(found, untouched)
  })

  it('Y60: "migrate" and "revert" find an empty directory, and no step changes the volume', async () => {
    const command = shell('test -d public/files && test ! -e public/files/photo && echo ran >> db')
    const keys = { data: ['db'], volumes, migrate: command, revert: command }
    const first = await site.version({ code: '1' }, keys)
    const second = await site.version({ code: '2' }, keys)
    const steps = [
      () => site.install(first),
      () => site.upgrade(second),
      () => site.rollBack(second, first),
      () => site.restore(first, site.replaced[0]!)
    ]
    for (const step of steps) {
      await step()
      start()
      await removeStaleFiles(site.live, assert.fail)
      assert.equal(readlinkSync(join(site.live, 'public/files')), volume)
      assert.ok(!existsSync(join(site.live, '.upstart-saved')))
    }
    for (const state of site.replaced) await removeGradually(state)
  })

  it('Y60: a release may put code or data in the place of a former volume', async () => {
    await site.install(await site.version({ code: '1' }, { data: [], volumes }))
    start()
    await site.upgrade(await site.version({ 'public/files/photo': 'shipped' }, { data: [] }))
    await site.upgrade(await site.version({ code: '3' }, { data: [], volumes }))
    start()
    await site.upgrade(
      await site.version({ code: '4' }, { data: ['public/files/'], migrate: shell('touch public/files/own') })
    )
    assert.deepEqual(readdirSync(join(site.live, 'public/files')), ['own'])
  })

  it('Y60: it hides no former data until the service file says so, and then saves it', async () => {
    await site.install(await site.version({ code: '1' }, { data: ['public/files/'] }))
    site.write({ 'public/files/old.log': 'stored' })
    const refusal = { name: 'StrayFiles', message: /would hide .*copy public\/files from each host to / }
    await assert.rejects(site.upgrade(await site.version({ code: '2' }, { data: [], volumes })), refusal)
    await site.upgrade(await site.version({ code: '3' }, { data: [], volumes, scratch: ['/public/files'] }))
    start()
    assert.ok(existsSync(join(site.live, '.upstart-saved/1/public/files/old.log')))
  })

  it('Y60: stray files and caches in its place are saved too', async () => {
    await site.install(await site.version({ code: '1' }, { data: [] }))
    const patterns = ['/public/files']
    const next = await site.version({ code: '2' }, { data: [], volumes, scratch: patterns, caches: patterns })
    site.write({ 'public/files/early': '' })
    await site.upgrade(next, () => site.write({ 'public/files/late': '' }))
    start()
    assert.deepEqual(readdirSync(join(site.live, '.upstart-saved/1/public/files')), ['early', 'late'])
  })

  it('Y60: a rollback to it saves the data that has taken its place', async () => {
    const first = await site.version({ code: '1' }, { data: [], volumes })
    const second = await site.version({ code: '2' }, { data: ['public/files/'] })
    await site.install(first)
    await site.upgrade(second)
    site.write({ 'public/files/new': '' })
    await site.rollBack(second, first)
    start()
    assert.ok(existsSync(join(site.live, '.upstart-saved/1/public/files/new')))
  })

  it('Y60: a rollback saves the uploads in its place, although they are listed as scratch', async () => {
    const first = await site.version({ code: '1' }, { data: [], volumes, scratch: ['/public/files'] })
    const second = await site.version({ code: '2' }, { data: [] })
    await site.install(first)
    await site.upgrade(second)
    site.write({ 'public/files/new': '' })
    await site.rollBack(second, first)
    assert.ok(existsSync(join(site.live, '.upstart-saved/1/public/files/new')))
  })

  it('Y60: "migrate" may leave only scratch files in its place', async () => {
    const writing = (name: string) =>
      site.version({ name }, { data: ['db'], volumes, migrate: shell(`touch public/files/${name}`) })
    await site.install(await writing('boot.log'))
    start()
    await assert.rejects(site.upgrade(await writing('thumbnail')), { name: 'StrayFiles', message: /migrateOnce/ })
  })

  it('Y60: it replaces empty directories, but no file', () => {
    site.write({ 'public/files/a/b/': '', 'public/files/c/written': '' })
    assert.throws(start, { name: 'StrayFiles', message: /public\/files\/c\/written/ })
    rmSync(join(site.live, 'public/files/c/written'))
    start()
    assert.deepEqual(listVolumeLinks(site.live), ['public/files'])
  })

  it('Y60: it is never made through another symlink', () => {
    site.write({ code: '' })
    symlinkSync(volume, join(site.live, 'public'))
    assert.throws(start, { name: 'StrayFiles' })
  })

  it('Y60: a start repairs whatever a crash or another host has left', () => {
    site.write({ code: '' })
    for (const record of ['', 'null', '{"links":["../..",7,"public/files"]}']) {
      linkVolumes(site.live, { 'public/files': '/application-volumes/public/files' })
      site.write({ [VOLUME_RECORD]: record })
      start()
      assert.equal(readlinkSync(join(site.live, listVolumeLinks(site.live).join())), volume)
    }
  })

  it('Y30: the advice for the stray files of a service with a shared database is a volume', async () => {
    const keys = { data: [], migrateOnce: ['true'] }
    await site.install(await site.version({ 'files/README': '' }, keys))
    site.write({ '.config/tool': '', 'files/2026/10/photo.png': '' })
    await assert.rejects(site.upgrade(await site.version({ code: '2' }, keys)), /"volumes: \{ files: \/mnt/)
  })
})
