import assert from 'node:assert/strict'
import { generateKeyPairSync, hash } from 'node:crypto'
import { chmodSync, mkdtempSync, rmSync, symlinkSync, utimesSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Checkout } from '../../../../node/authoring/application/git.ts'
import { buildContents } from '../../../../node/authoring/application/release-contents.ts'
import { readWhole } from '../../../../node/authoring/application/release-files.ts'
import { readServiceFile } from '../../../../node/authoring/application/service-file.ts'
import type { Refusal } from '../../../../src/errors.ts'
import { initialPath, PRESUMED_FILE } from '../../../../src/upgrade/application/initial-contents.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { Repository } from '../../../harness/repository.ts'

const FILE = 'upstart-service.yaml'
const BASE = 'name: Desk\ncommand: node server.js\nhosts: one\n'
const KEY = generateKeyPairSync('ed25519').privateKey.export({ format: 'pem', type: 'pkcs8' }).toString()

describe('the contents of a release', () => {
  let top: string
  let app: Repository
  beforeEach(() => {
    top = mkdtempSync(join(tmpdir(), 'upstart-contents-'))
    app = new Repository(join(top, 'app')).write({ [FILE]: BASE, 'server.js': '' })
  })
  afterEach(() => removeDirectory(top))

  const quiet = { progress: () => undefined, failure: () => undefined }
  const build = async (of = app) => await buildContents(await readServiceFile(of.path(FILE)), quiet)
  const shipped = async (of = app): Promise<string[]> =>
    (await build(of)).files.flatMap(({ path, type }) =>
      type === 'directory' || path === FILE || path === 'server.js' ? [] : path
    )

  it('U31: it has the files that git tracks, plus "include", minus "exclude"', async () => {
    app.commit('first', {
      [FILE]: `${BASE}build: mkdir -p out/lib && echo x > out/lib/a.js && echo x > out/lib/a.map
include: [out/lib]\nexclude: ['*.map', /docs]`,
      '.gitignore': 'out\nignored\n',
      'docs/a.md': '',
      'src/docs/a.md': '',
      'gone.js': ''
    })
    app.write({ 'new file.js': '', ignored: '', 'out/other.js': '' }).git('add', 'new file.js')
    rmSync(app.path('gone.js'))
    assert.deepEqual(await shipped(), ['.gitignore', 'new file.js', 'out/lib/a.js', 'src/docs/a.md'])
  })

  it('Y42: a directory of assets must be shipped if it exists, and its symlinks get a note', async () => {
    const settings = `${BASE}assets: { /a/: out, /b/: none }\n`
    app.commit('first', { [FILE]: settings, '.gitignore': 'out\n', 'out/a.js': '' })
    await assert.rejects(build(), { code: 'AssetsNotShipped', message: /:4:1: assets: out is not among the shipped/ })
    symlinkSync('a.js', app.path('out/b.js'))
    app.commit('second', { [FILE]: `${settings}include: [out]` })
    assert.deepEqual((await build()).notes, [
      'assets: the peers do not follow the symlinks out/b.js',
      'assets: none has no files, so the peers send nothing for /b/'
    ])
  })

  for (const isInGit of [true, false])
    it(`U31: its code never has data, the fleet's files, environment files or private keys, ${isInGit ? 'even if they are committed' : 'without git'}`, async () => {
      const never = ['db.sqlite3', 'db.sqlite3-wal', 'media/a.png', '.upstart/release', 'upstart-fleet.yaml', '.env']
      const more = ['lib/.env.production', 'undo-2.upgrade', 'lib/__pycache__/a.pyc', 'lib/node_modules/a/.env']
      app.write(Object.fromEntries([...never, ...more].map((name) => [name, 'x'])))
      app.write({ [FILE]: `${BASE}data: [db.sqlite3, media]\ninclude: [lib, lib/innocent]`, '.env.example': '' })
      app.write({ 'lib/innocent': KEY, 'lib/node_modules/a/test.pem': KEY })
      new Repository(top).write({ 'outer.env': 'A=b' })
      symlinkSync('../outer.env', app.path('settings'))
      if (isInGit) app.commit('first')
      const initial = isInGit ? [initialPath('db.sqlite3'), initialPath('media/a.png'), PRESUMED_FILE] : []
      assert.deepEqual(await shipped(), [...initial, '.env.example'])
      assert.match((await build()).notes.join(), /not shipped: \.env \(an environment file\)/)
    })

  it('U31: it has no copy or variant of an environment file', async () => {
    const never = ['.env~', '#.env#', '.env-production', '.env_local', 'prod.env~']
    app.write(Object.fromEntries([...never, '.env-example', '.environment.js'].map((name) => [name, 'x'])))
    assert.deepEqual(await shipped(), ['.env-example', '.environment.js'])
  })

  it('U31: the target of a symlink named .env is an environment file, unless it is a template', async () => {
    app.write({ 'config/production': 'A=b', 'lib/.env.example': '' })
    symlinkSync('config/production', app.path('.env'))
    symlinkSync('.env.example', app.path('lib/.env'))
    assert.deepEqual(await shipped(), ['lib/.env.example'])
    assert.match((await build()).notes.join(), /config\/production \(an environment file\)/)
  })

  it('U31: it has sources that are named like an upgrade file, but not the files that a peer has saved', async () => {
    app.write({ 'db/v2.upgrade.sql': '', 'db/v3.upgrade.py': '', 'v2.upgrade': '', '.upstart-saved/1/upload': '' })
    assert.deepEqual(await shipped(), ['db/v2.upgrade.sql', 'db/v3.upgrade.py'])
  })

  it('U31: the wildcards of "exclude" match hidden files', async () => {
    const never = ['private/.token', 'dumps/.old/a', 'lib/.db.bak', '.config/.a']
    app.write(Object.fromEntries([...never, 'lib/.kept'].map((name) => [name, 'x'])))
    app.write({ [FILE]: `${BASE}exclude: ['/private/*', 'dumps/**', '*.bak', '.config/*']` })
    assert.deepEqual(await shipped(), ['lib/.kept'])
  })

  it('U31: a private key in source code is refused, and only that of a package can be included', async () => {
    app.write({ 'node_modules/ssh/keys.js': `exports.key = \`${KEY}\`` })
    await assert.rejects(build(), { name: 'Usage', message: /get node_modules\/ssh\/keys.js \(a private key/ })
    app.write({ [FILE]: `${BASE}include: [node_modules/ssh/keys.js, own.js]`, 'own.js': '' })
    assert.deepEqual(await shipped(), ['node_modules/ssh/keys.js', 'own.js'])
    app.write({ 'own.js': `exports.key = \`${KEY}\`` })
    await assert.rejects(build(), { name: 'Usage', message: /get own.js \(a private key\);/ })
  })

  const SOURCE = `key = \`${KEY}\``
  const wheel = (name: string, files: Record<string, string>): Record<string, string> => {
    const lines = Object.entries(files).map(
      ([path, text]) => `${path},sha256=${hash('sha256', text, 'base64url')},1\r\n`
    )
    const all = { ...files, [`${name}-1.0.dist-info/RECORD`]: lines.join('') }
    return Object.fromEntries(Object.entries(all).map(([path, text]) => [`packages/${path}`, text]))
  }

  it('U31: a package from npm, PyPI or RubyGems is shipped whole, with its test keys', async () => {
    const files = {
      'node_modules/@a/ssh/package.json': '{}',
      'node_modules/@a/ssh/lib/probe.js': SOURCE,
      'node_modules/@a/ssh/lib/server.js': "read('../default.key')",
      'node_modules/@a/ssh/default.key': KEY,
      'node_modules/@a/ssh/README.md': `An example:\n\n${KEY}`,
      'node_modules/@a/ssh/test/fixtures/id_rsa': KEY,
      'node_modules/.pnpm/mail@1/node_modules/mail/package.json': '{}',
      'node_modules/.pnpm/mail@1/node_modules/mail/tls.js': SOURCE,
      ...wheel('tls', { 'tls/testing.py': SOURCE, 'tls/server.pem': KEY }),
      'vendor/ruby/3.1.0/specifications/net-ssh-7.0.gemspec': '',
      'vendor/ruby/3.1.0/gems/net-ssh-7.0/lib/probe.rb': SOURCE,
      'vendor/ruby/3.1.0/gems/net-ssh-7.0/templates/credentials.yml': ''
    }
    app.write(files)
    assert.deepEqual((await shipped()).sort(), Object.keys(files).sort())
    assert.ok((await build()).files.some(({ tree }) => tree === 'vendor/ruby/3.1.0'))
    assert.match((await build()).notes.join(), /packages contain private keys.*: mail, @a\/ssh, tls, net-ssh$/)
  })

  it("U31: the user's own keys stay out of the directories of packages, and one refusal lists them all", async () => {
    const lock = { packages: { 'node_modules/copied': { resolved: 'file:../copied' } } }
    const sources = ['node_modules/copied/a.js', 'node_modules/inner/a.js', 'packages/own/a.py', 'packages/tls/a.py']
    app.write({ ...wheel('tls', { 'tls/a.py': 'as published' }), ...wheel('own', { 'own/a.py': SOURCE }) })
    app.write({
      ...Object.fromEntries([...sources, 'lib/gems/own-1.0/a.rb'].map((path) => [path, SOURCE])),
      'node_modules/.package-lock.json': JSON.stringify(lock),
      'node_modules/copied/package.json': '{}',
      'node_modules/inner/package.json': '{ "private": true }',
      'packages/own-1.0.dist-info/direct_url.json': '{}',
      '../linked/package.json': '{}',
      '../linked/a.js': SOURCE
    })
    symlinkSync('../../linked', app.path('node_modules/linked'))
    const all = [...sources, 'lib/gems/own-1.0/a.rb', 'node_modules/linked/a.js'].sort()
    const problem = `every peer of the fleet would get ${all.map((path) => `${path} (a private key)`).join(', ')}`
    await assert.rejects(build(), (error: Refusal) => error.problem === problem)
    app.write(Object.fromEntries(all.map((path) => [path, ''])))
    const keys = ['node_modules/deploy_key', 'node_modules/ssh/own.pem', 'packages/tls/server.txt']
    const data = [...keys, 'node_modules/linked/credentials.json']
    app.write({ 'node_modules/ssh/package.json': '{}', 'node_modules/linked/credentials.json': '{}' })
    app.write(Object.fromEntries(keys.map((path) => [path, KEY])))
    const { files, notes } = await build()
    assert.ok(files.every(({ path }) => !data.includes(path)))
    for (const path of data) assert.ok(notes.join().includes(path), path)
  })

  it('U31: "include" refuses what is missing, and what is never shipped', async () => {
    app.write({ '.env': '', db: '' })
    for (const path of ['packages', '.env', '.upstart', 'db']) {
      app.write({ [FILE]: `${BASE}include: [${path}]\ndata: [db]` })
      await assert.rejects(build(), { name: 'Usage', message: new RegExp(`:4:1: include: ${path} `) })
    }
  })

  it('U31: in a subdirectory, only that directory and its changes count', async () => {
    const whole = new Repository(top)
    const commit = whole.commit('Add the desk', { '.gitignore': '*.bak', 'other/a.js': '', 'app/a.bak': '' })
    whole.write({ 'other/a.js': 'changed' })
    assert.deepEqual([await shipped(), (await build()).description], [[], `${commit.slice(0, 7)} Add the desk`])
    app.write({ 'server.js': 'changed' })
    assert.equal((await build()).description, `${commit.slice(0, 7)} with uncommitted changes Add the desk`)
  })

  it('U31: new files are uncommitted changes, but the output of the build and data are not', async () => {
    app.commit('first', { [FILE]: `${BASE}build: touch built\ninclude: [built]\ndata: [db]`, db: 'old' })
    app.write({ db: 'new', 'debug.log': '' })
    assert.equal((await build()).hasUncommitted, false)
    app.write({ 'new.js': '' }).git('add', 'new.js')
    assert.equal((await build()).hasUncommitted, true)
  })

  it('U31: the archive depends neither on times nor on the umask', async () => {
    const { sha256 } = await build()
    chmodSync(app.path('server.js'), 0o600)
    utimesSync(app.path('server.js'), 1, 1)
    assert.equal((await build()).sha256, sha256)
    chmodSync(app.path('server.js'), 0o700)
    assert.notEqual((await build()).sha256, sha256)
  })

  it('U31: a symlink stays one unless it leaves the application', async () => {
    new Repository(top).write({ 'shared/lib/a.js': 'shared' })
    symlinkSync('lib/a.js', join(top, 'shared/main.js'))
    symlinkSync('../shared', app.path('common'))
    symlinkSync(app.path('server.js'), app.path('start.js'))
    const found = (await build()).files.map((one) => [one.path, one.target ?? readWhole(one).toString()])
    const { 'common/lib/a.js': copied, 'common/main.js': inner, 'start.js': own } = Object.fromEntries(found)
    assert.deepEqual([copied, inner, own], ['shared', 'lib/a.js', 'server.js'])
    app.write({ [FILE]: `${BASE}data: [common/db]` })
    await assert.rejects(build(), { name: 'Usage', message: /leads through a symlink/ })
    app.write({ [FILE]: BASE })
    symlinkSync('..', app.path('loop'))
    await assert.rejects(build(), { name: 'UnsafePath' })
  })

  it('U31: the files of a submodule are shipped, and a missing submodule is refused', async () => {
    new Repository(app.path('vendor')).commit('library', { 'a.js': '', '.gitignore': 'b.js', 'b.js': '' })
    app.commit('first')
    assert.deepEqual(await shipped(), ['vendor/.gitignore', 'vendor/a.js'])
    removeDirectory(app.path('vendor'))
    await assert.rejects(build(), { name: 'Usage', message: /submodule vendor is not checked out/ })
  })

  it('a command whose file the hosts would lack is refused', async () => {
    app.commit('first', { '.gitignore': 'dist', 'dist/main.js': '', 'run.sh': '' })
    for (const [command, message] of [
      ['node dist/main.js', /:2:1: command: dist\/main.js is not among the shipped files; add it to "include"/],
      ['node main.js', /main.js does not exist/],
      ['./run.sh --port $PORT', /run.sh is not executable; run "chmod \+x run.sh"/]
    ] as const) {
      app.write({ [FILE]: BASE.replace('node server.js', command) })
      await assert.rejects(build(), { name: 'Usage', message })
    }
    app.write({ [FILE]: `${BASE.replace('node server.js', 'serve')}migrateOnce: ./run.sh` })
    await assert.rejects(build(), { name: 'Usage', message: /migrateOnce: run.sh is not executable/ })
  })

  it('a build that fails, or whose program is missing, has one cause and one fix', async () => {
    app.write({ [FILE]: `${BASE}build: |\n  echo broken; false\n  true` })
    await assert.rejects(build(), { name: 'CheckFailed', message: /exited with code 1: broken; correct/ })
    app.write({ [FILE]: `${BASE}build: no-such-program` })
    await assert.rejects(build(), { name: 'CheckFailed', message: /no-such-program: .*not found; install/ })
  })

  it('U33: git tells how two commits are related, or that a shallow clone cannot tell', async () => {
    const first = app.commit('first')
    const second = app.commit('second')
    app.git('clone', '--quiet', '--depth=1', `file://${app.directory}`, '../shallow')
    const compare = async (hash: string, directory = app.directory) =>
      (await Checkout.find(directory))!.compareWith(hash)
    assert.deepEqual([await compare(first), await compare('1'.repeat(40))], ['descends', 'not-fetched'])
    assert.equal(await compare(first, join(top, 'shallow')), 'shallow')
    app.git('checkout', '--quiet', first)
    assert.equal(await compare(second), 'older')
    app.commit('other')
    assert.equal(await compare(second), 'diverged')
  })
})
