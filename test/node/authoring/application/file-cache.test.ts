/** SPEC U31: which files `deploy` reads, and that it misses no change. */
import assert from 'node:assert/strict'
import { generateKeyPairSync, hash } from 'node:crypto'
import {
  chownSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  statSync,
  truncateSync,
  utimesSync,
  writeFileSync
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { writeArchive } from '../../../../node/authoring/application/release-archive.ts'
import { buildContents } from '../../../../node/authoring/application/release-contents.ts'
import { readServiceFile } from '../../../../node/authoring/application/service-file.ts'
import { stampOf } from '../../../../node/base/files/copied-files.ts'
import { MAX_BUNDLE_BYTES } from '../../../../src/upgrade/manifest.ts'
import { until } from '../../../harness/fleet.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { Repository } from '../../../harness/repository.ts'

const FILE = 'upstart-service.yaml'
const MIB = 2 ** 20
const LARGE = Buffer.alloc(6 * MIB, 'a')
const KEY = generateKeyPairSync('ed25519').privateKey.export({ format: 'pem', type: 'pkcs8' }).toString()

const countRead = (): number => Number(/^rchar: (\d+)/.exec(readFileSync('/proc/thread-self/io', 'utf8'))![1])

describe('the cache of the files of a release', () => {
  let top: string
  let app: Repository
  const usual = { ...process.env }
  beforeEach(() => {
    top = mkdtempSync(join(tmpdir(), 'upstart-cache-'))
    process.env['XDG_CACHE_HOME'] = join(top, 'cache')
    app = new Repository(join(top, 'app'))
    app.write({ [FILE]: 'name: Desk\ncommand: node server.js\nhosts: one\n', 'server.js': 'one', large: LARGE })
  })
  afterEach(() => {
    for (const name of ['XDG_CACHE_HOME', 'HOME'])
      if (usual[name] === undefined) delete process.env[name]
      else process.env[name] = usual[name]
    removeDirectory(top)
  })

  const quiet = { progress: () => undefined, failure: () => undefined }
  async function build(file = FILE) {
    const hasStamp = (name: string): boolean => stampOf(statSync(app.path(name))) !== undefined
    const names = readdirSync(app.directory).filter((name) => statSync(app.path(name)).isFile())
    await until('the files are old enough to be cached', () => names.every(hasStamp))
    const before = countRead()
    const contents = await buildContents(await readServiceFile(app.path(file)), quiet)
    return { ...contents, hasReadLarge: countRead() - before >= LARGE.length }
  }

  it('U31: an unchanged file is read once, and the repository stays as it is', async () => {
    app.commit('first')
    const first = await build()
    const second = await build()
    assert.deepEqual([first.hasReadLarge, second.hasReadLarge], [true, false])
    assert.deepEqual([second.sha256, second.notes], [first.sha256, []])
    assert.equal(app.git('status', '--porcelain', '--ignored'), '')
  })

  it('U31: an edit that keeps the size and the modification time is noticed', async () => {
    app.commit('first')
    utimesSync(app.path('server.js'), 1000, 1000)
    await build()
    app.write({ 'server.js': 'two' })
    utimesSync(app.path('server.js'), 1000, 1000)
    const { files, notes, hasReadLarge } = await build()
    assert.equal(files.find(({ path }) => path === 'server.js')!.facts!.sha256, hash('sha256', 'two'))
    assert.deepEqual([notes, hasReadLarge], [['shipped with uncommitted changes: server.js'], false])
  })

  it('U31: a file that was cached before its commit counts as committed', async () => {
    await build()
    app.commit('first')
    assert.deepEqual((await build()).notes, [])
  })

  it('U31: a key is found at any place in a large file, and again through the cache', async () => {
    const contents = Buffer.from(LARGE)
    contents.write(KEY, 4 * MIB - 20)
    app.write({ large: contents })
    for (const isRead of [true, false]) {
      const { files, notes, hasReadLarge } = await build()
      assert.match(notes.join(), /not shipped: large \(a private key\)/)
      assert.deepEqual([files.some(({ path }) => path === 'large'), hasReadLarge], [false, isRead])
    }
  })

  it('a cache that is damaged or cannot be written only costs time', async () => {
    const { sha256, files } = await build()
    const directory = join(top, 'cache/upstart/files')
    const path = join(directory, readdirSync(directory)[0]!)
    const known = files.find((one) => one.path === 'large')!.facts!.sha256
    writeFileSync(path, readFileSync(path, 'utf8').replace(known, '0'.repeat(64)))
    assert.equal((await build()).sha256, sha256)
    process.env['XDG_CACHE_HOME'] = path
    assert.match((await build()).notes.join(), /reads every file again, .*ENOTDIR/)
  })

  it('U31: the cache is never inside the application, wherever CI has put the caches', async () => {
    app.commit('first')
    for (const home of [top, app.directory]) {
      Object.assign(process.env, { XDG_CACHE_HOME: app.path('caches'), HOME: home })
      const first = await build()
      const second = await build()
      assert.deepEqual([second.sha256, second.hasReadLarge], [first.sha256, home !== top])
      assert.equal(app.git('status', '--porcelain', '--ignored'), '')
    }
  })

  it('two service files in one directory keep their own hashes', async () => {
    app.write({ 'other.yaml': 'name: Other\ncommand: node server.js\nhosts: one\nexclude: [large]\n', other: LARGE })
    await build()
    await build('other.yaml')
    assert.equal((await build()).hasReadLarge, false)
  })

  it('U31: the cache of another user is not believed', async function () {
    if (process.geteuid?.() !== 0) this.skip() // lacks: root
    await build()
    const directory = join(top, 'cache/upstart/files')
    chownSync(join(directory, readdirSync(directory)[0]!), 1, 1)
    assert.equal((await build()).hasReadLarge, true)
  })

  it('U31: a small file is packed from the bytes that were checked, without a second read', async () => {
    app.write({ large: '', a: Buffer.alloc(60_000, 'a'), b: Buffer.alloc(60_000, 'b') })
    const { files } = await build()
    const before = countRead()
    await writeArchive(files, join(top, 'first.tar'))
    assert.ok(countRead() - before < 60_000)
    await writeArchive(files, join(top, 'second.tar'))
    assert.ok(countRead() - before > 120_000, 'the memory is released after the first use')
    assert.ok(readFileSync(join(top, 'first.tar')).equals(readFileSync(join(top, 'second.tar'))))
  })

  it('U31: a file that changes after its check is never packed', async () => {
    for (const name of ['server.js', 'large']) {
      const { files } = await build()
      writeFileSync(app.path(name), 'X', { flag: 'r+' })
      await assert.rejects(writeArchive(files, join(top, 'files.tar')), { name: 'FileChanged', message: RegExp(name) })
    }
  })

  it('U3: the files that are committed below "data" count towards the limit', async () => {
    const settings = 'name: Desk\ncommand: node server.js\nhosts: one\ndata: [seeds]\ninclude: [large]\n'
    app.commit('first', { [FILE]: settings, '.gitignore': 'large\n', 'seeds/rows': LARGE })
    truncateSync(app.path('large'), MAX_BUNDLE_BYTES - 20 * MIB)
    const before = countRead()
    await assert.rejects(build(), { name: 'Oversize' })
    assert.ok(countRead() - before < MIB)
  })

  it('U3: an application that exceeds the limit, even only by its headers, is refused before its files are read', async () => {
    for (const bytes of [2 * MAX_BUNDLE_BYTES, MAX_BUNDLE_BYTES - 1000]) {
      truncateSync(app.path('large'), bytes)
      const before = countRead()
      await assert.rejects(build(), { name: 'Oversize', message: /the largest are large / })
      assert.ok(countRead() - before < MIB)
    }
  })
})
