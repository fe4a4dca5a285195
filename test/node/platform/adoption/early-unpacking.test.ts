/** SPEC Z17: the code of an adopted service is unpacked before its data arrives. */
import assert from 'node:assert/strict'
import { existsSync, readdirSync, renameSync, rmSync, statSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { PACKAGES } from '../../../../node/base/files/state-files.ts'
import { installerOf } from '../../../../node/library/program/installation.ts'
import { objectOf } from '../../../../node/library/program/object.ts'
import { reuseTriedCode } from '../../../../node/peer/daemon/objects/tried-code.ts'
import { keepTriedCode } from '../../../../node/platform/adoption/daemon/keep-tried-code.ts'
import { applicationOf } from '../../../../node/platform/applications/sandbox/application.ts'
import { UNPACK_EARLY } from '../../../../src/http-method.ts'
import { Site, shell, type Version, writeFiles } from '../../library/program/application-fixture.ts'

describe('Z17: the code of an adopted service', function () {
  this.timeout(30_000)
  const CODE = { 'a.js': '1', 'lib/b.js': '2', 'var/c.js': '3' }
  const DATA = { db: 'rows\n', 'var/media/cat.png': 'cat' }
  const FIELDS = { data: ['db', 'var/media/'], migrate: shell('echo step >> db') }
  const ADOPTED = { ...CODE, ...DATA, db: 'rows\nstep\n' }
  let site: Site
  let version: Version

  async function unpack(Class: object): Promise<void> {
    await Reflect.get(Class, UNPACK_EARLY)({ directory: site.live })
    assert.equal(existsSync(site.live), false, 'the place of the data is free')
  }

  beforeEach(async () => {
    site = new Site(true)
    version = await site.version(CODE, FIELDS)
  })
  afterEach(() => site.remove())

  it('an application is installed without its archive, and takes the next release', async () => {
    await unpack(version.Class)
    rmSync(version.bundle, { recursive: true })
    site.write(DATA)
    await site.install(version)
    assert.deepEqual(site.read(), ADOPTED)
    assert.equal(existsSync(site.live + PACKAGES), false)
    await site.upgrade(await site.version({ 'a.js': '4' }, { data: FIELDS.data }))
    assert.deepEqual(site.read(), { 'a.js': '4', ...DATA, db: ADOPTED.db })
  })

  it('names a shipped file that the adopted data hides', async () => {
    await unpack(version.Class)
    site.write({ ...DATA, 'var/c.js': 'older', 'a.js': '1' })
    await site.install(version)
    assert.deepEqual(site.read(), { ...ADOPTED, 'var/c.js': 'older' })
    assert.match(site.said.join('\n'), /the service has its own files there: var\/c\.js$/m)
  })

  it('refuses an adopted file in the place of a shipped directory', async () => {
    await unpack(version.Class)
    site.write({ ...DATA, lib: 'a file' })
    await assert.rejects(site.install(version), /lib is a directory in the new version/)
  })

  it('the files of a trial are reused, but not what the trial has written', async () => {
    const copy = join(site.root, 'adoption/data')
    writeFiles(copy, { ...CODE, ...DATA, 'db-wal': '', 'a.js': '9', 'lib/cache': 'of the trial' })
    const { ino, birthtimeMs } = statSync(join(copy, 'lib/b.js'))
    await keepTriedCode(copy, FIELDS.data)
    assert.deepEqual(readdirSync(copy).sort(), ['db', 'db-wal', 'var'])
    reuseTriedCode(copy, site.live)
    await unpack(version.Class)
    site.write(DATA)
    await site.install(version)
    assert.deepEqual(site.read(), ADOPTED)
    assert.partialDeepStrictEqual({ ...statSync(join(site.live, 'lib/b.js')) }, { ino, birthtimeMs })
  })

  it('nothing is moved if a trial has replaced its directory with a symlink', async () => {
    writeFiles(join(site.root, 'other'), { key: '' })
    symlinkSync('other', join(site.root, 'data'))
    await keepTriedCode(join(site.root, 'data'), FIELDS.data)
    assert.deepEqual(readdirSync(join(site.root, 'other')), ['key'])
  })

  it('a program is installed without its archive', async () => {
    const installer = installerOf(version.packed, version.bundle)
    await unpack(objectOf(version.program, version.bundle, installer))
    rmSync(version.bundle, { recursive: true })
    site.write(DATA)
    await installer.installIn(site.live, site.live + PACKAGES)
    assert.deepEqual(site.read(), { ...CODE, ...DATA })
  })

  const ENTRIES = ['a.js', 'lib', 'var/c.js']
  for (let moved = 0; moved <= ENTRIES.length; moved++)
    for (const isUnpackedAgain of [false, true])
      it(`a crash after ${moved} entries is completed ${isUnpackedAgain ? 'with' : 'without'} early unpacking`, async () => {
        await unpack(version.Class)
        site.write(DATA)
        for (const path of ENTRIES.slice(0, moved)) renameSync(join(site.live + PACKAGES, path), join(site.live, path))
        const Class = applicationOf(version.program, version.bundle, version.packed)
        if (isUnpackedAgain) await Reflect.get(Class, UNPACK_EARLY)({ directory: site.live })
        await site.install({ ...version, Class })
        assert.deepEqual(site.read(), ADOPTED)
      })

  it('the code of an earlier attempt is replaced', async () => {
    const earlier = await site.version({ 'a.js': '0', gone: '0' }, { data: FIELDS.data })
    site.write(DATA)
    await site.install(earlier)
    await Reflect.get(version.Class, UNPACK_EARLY)({ directory: site.live })
    await site.install(version)
    assert.deepEqual(site.read(), ADOPTED)
  })
})
