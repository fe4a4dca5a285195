import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { chmodSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs'
import { devNull, tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Predecessor } from '../../../../node/authoring/application/initial-files.ts'
import { buildContents, type ReleaseContents } from '../../../../node/authoring/application/release-contents.ts'
import { readWhole } from '../../../../node/authoring/application/release-files.ts'
import { readServiceFile } from '../../../../node/authoring/application/service-file.ts'
import { initialPath, PRESUMED_FILE } from '../../../../src/upgrade/application/initial-contents.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { Repository } from '../../../harness/repository.ts'

const FILE = 'upstart-service.yaml'
const BASE = 'name: Desk\ncommand: node server.js\nhosts: one\n'
const pointerTo = (text: string): string =>
  `version https://git-lfs.github.com/spec/v1\noid sha256:${hash('sha256', text)}\nsize ${text.length}\n`

describe('a release and its commit', () => {
  let top: string
  /** The repository, and the application in a subdirectory of it. */
  let whole: Repository
  let app: Repository
  beforeEach(() => {
    top = mkdtempSync(join(tmpdir(), 'upstart-commit-'))
    whole = new Repository(join(top, 'repository'))
    app = new Repository(whole.path('app')).write({ [FILE]: BASE, 'server.js': '' })
  })
  afterEach(() => removeDirectory(top))

  // The settings of this machine may have filters, such as that of Git LFS.
  const environment = process.env
  before(() => {
    process.env = { ...environment, GIT_CONFIG_SYSTEM: devNull, GIT_CONFIG_GLOBAL: devNull }
  })
  after(() => {
    process.env = environment
  })

  const quiet = { progress: () => undefined, failure: () => undefined }
  const build = async (previous?: Predecessor): Promise<ReleaseContents> =>
    await buildContents(await readServiceFile(app.path(FILE)), quiet, previous)
  const read = ({ files }: ReleaseContents, name: string): string | undefined =>
    files
      .filter(({ path }) => path === name)
      .map(readWhole)[0]
      ?.toString()
  const list = ({ files }: ReleaseContents): string[] =>
    files.flatMap(({ path, type }) => (type === 'directory' || path === FILE || path === 'server.js' ? [] : path))
  const commit = (files: Record<string, string | Uint8Array> = {}): string => {
    app.write(files)
    return whole.commit('change')
  }
  async function assertDiffers(...notes: string[]): Promise<void> {
    const built = await build()
    assert.deepEqual([built.notes, built.hasUncommitted], [notes, true])
    assert.match(built.description, /with uncommitted changes/)
  }
  async function buildClean(): Promise<ReleaseContents> {
    const built = await build()
    assert.deepEqual([built.notes, built.hasUncommitted], [[], false])
    return built
  }
  const checkOutAgain = (...names: string[]): void => {
    for (const name of names) rmSync(app.path(name))
    app.git('checkout', '--', ...names)
  }

  it('U31: it names every edited, new and deleted file, whatever git has been told to overlook', async () => {
    symlinkSync('a', app.path('link'))
    commit({ a: '1', b: '1', c: '1', gone: '1', 'run.sh': '' })
    await buildClean()
    app.git('update-index', '--assume-unchanged', 'a', 'gone')
    app.git('update-index', '--skip-worktree', 'b')
    app.write({ a: '2', b: '2', staged: '', 'new/one': '' })
    app.write(Object.fromEntries(Array.from({ length: 11 }, (_, index) => [`dump/${index}`, ''])))
    app.git('add', 'staged', 'new', 'dump')
    chmodSync(app.path('run.sh'), 0o755)
    for (const name of ['gone', 'link']) rmSync(app.path(name))
    symlinkSync('c', app.path('link'))
    await assertDiffers(
      'shipped with uncommitted changes: run.sh, link, a, b',
      'shipped, but not in the commit: dump/ (11 files), new/one, staged',
      'committed, but missing from this directory and from the release: gone'
    )
  })

  it('U31: it refuses a file that is neither tracked, included nor built', async () => {
    commit({ [FILE]: `${BASE}build: touch stamp\ninclude: [vendor]\nexclude: [notes]\n`, '.gitignore': 'ignored' })
    app.write({ 'dump.sql': 'rows', 'vendor/a.js': '', notes: '', ignored: '' })
    symlinkSync('server.js', app.path('link'))
    await assert.rejects(build(), { name: 'UntrackedFiles', message: /does not track: dump\.sql, link\b/ })
    for (const name of ['dump.sql', 'link']) rmSync(app.path(name))
    assert.deepEqual(list(await build()), ['.gitignore', 'stamp', 'vendor/a.js'])
  })

  it('U31: a nested clone is shipped if it is included or built', async () => {
    const clone = 'test -e built || git clone --quiet vendor built'
    commit({ [FILE]: `${BASE}build: ${clone}\ninclude: [vendor]\n` })
    new Repository(app.path('vendor')).commit('first', { 'a.js': '' })
    for (const built of [await build(), await build()]) assert.deepEqual(list(built), ['built/a.js', 'vendor/a.js'])
  })

  it('U31: without git, it refuses an ignored file until "include" or "exclude" names it', async () => {
    app.write({ '.gitignore': '*.sql\npackages/\nout\n.env\n', 'db/.gitignore': '!schema.sql\n/local\n' })
    const ignored = ['dump.sql', 'db/local', 'db/rows.sql', 'out/lib/a.js', 'out/map', 'packages/a/a.js', 'packages/b']
    const others = ['.env', 'UPPER.SQL', 'db/packages', 'db/schema.sql', 'local']
    app.write(Object.fromEntries([...ignored, ...others].map((path) => [path, ''])))
    symlinkSync('server.js', app.path('link.sql'))
    app.write({ [FILE]: `${BASE}include: [out/lib]\n` })
    const message = /: db\/local, db\/rows\.sql, dump\.sql, out\/map, packages, link\.sql;/
    await assert.rejects(build(), { name: 'UntrackedFiles', message })
    app.write({ [FILE]: `${BASE}include: [out, packages]\nexclude: ['/*.sql', /db]\n` })
    const included = ignored.filter((path) => /^(out|packages)/.test(path))
    assert.deepEqual(list(await build()), ['.gitignore', 'UPPER.SQL', 'local', ...included])
  })

  it('U31: without git, a .gitignore that git could not read is refused', async () => {
    app.write({ '.gitignore': Buffer.from('*.sql\n', 'utf16le'), 'dump.sql': '' })
    await assert.rejects(build(), { name: 'Malformed' })
  })

  it('U31: it refuses an ignored file behind a symlink to a directory that is in no repository', async () => {
    new Repository(join(top, 'plain')).write({ '.gitignore': '*.sql', 'a.js': '', 'dump.sql': '' })
    symlinkSync('../../plain', app.path('lib'))
    commit()
    await assert.rejects(build(), { name: 'UntrackedFiles', message: /: lib\/dump\.sql;/ })
  })

  it('U31: a build may add a file to a directory that an earlier build has created', async () => {
    commit({ [FILE]: `${BASE}build: mkdir -p dist && touch dist/$(ls dist | wc -l)\n` })
    assert.deepEqual(list(await build()), ['dist/0'])
    assert.deepEqual(list(await build()), ['dist/0', 'dist/1'])
  })

  it('U31: a file that an incremental build leaves unchanged still ships after later commits', async () => {
    const incremental = `${BASE}build: touch stamp && (test -e library || touch library)\n`
    for (const release of ['1', '2', '3']) {
      commit({ [FILE]: incremental, release })
      for (const built of [await build(), await build()]) {
        assert.deepEqual(list(built), ['library', 'release', 'stamp'])
        assert.equal(built.isChangedByBuild, release === '1' ? true : undefined)
      }
    }
  })

  it('U31: a repository without a commit ships only what git has been given, and the service file', async () => {
    whole.git('init', '--quiet')
    await assert.rejects(build(), { name: 'UntrackedFiles', message: /does not track: server\.js\b/ })
    app.git('add', 'server.js')
    assert.equal(read(await build(), FILE), BASE)
  })

  it('U31: an edit of the service file counts although the file is not shipped', async () => {
    commit({ [FILE]: `${BASE}exclude: [${FILE}]\n` })
    await buildClean()
    app.write({ [FILE]: `${BASE}exclude: [${FILE}]\nstrict: true\n` })
    await assertDiffers(`shipped with uncommitted changes: ${FILE}`)
  })

  it('U31: a sparse checkout is refused, unless it lacks only excluded files', async () => {
    commit({ 'lib/a.js': '', 'pages/about.html': '' })
    whole.git('sparse-checkout', 'set', '--sparse-index', 'app/lib')
    await assert.rejects(build(), { name: 'IncompleteCheckout', message: /sparse.* pages\/about.html; / })
    commit({ [FILE]: `${BASE}exclude: [pages]` })
    await buildClean()
  })

  it('U31: all LFS pointers are refused at once, and a downloaded file is no change', async () => {
    commit({ 'a.pdf': pointerTo('a'), 'b.pdf': pointerTo('b').replaceAll('\n', '\r\n') })
    await assert.rejects(build(), { name: 'IncompleteCheckout', message: /pointers: a.pdf, b.pdf; .*git lfs pull/ })
    whole.write({ '.git/pointer': pointerTo('a') })
    whole.git('config', 'filter.lfs.clean', `cat >/dev/null; cat ${whole.path('.git/pointer')}`)
    commit({ [FILE]: `${BASE}exclude: [b.pdf]`, '.gitattributes': 'a.pdf filter=lfs', 'a.pdf': 'a' })
    assert.equal(read(await buildClean(), 'a.pdf'), 'a')
  })

  it("U31: the line ends and executable bits are those of the commit, whatever the clone's settings are", async () => {
    commit({ 'run.sh': 'a\nb\n', 'run.bat': 'a\n', '.gitattributes': '*.bat text eol=crlf\n' })
    checkOutAgain('run.bat')
    const { sha256 } = await buildClean()
    whole.git('config', 'core.autocrlf', 'true')
    whole.git('config', 'core.fileMode', 'false')
    checkOutAgain('run.sh', FILE)
    chmodSync(app.path('server.js'), 0o755)
    const built = await buildClean()
    assert.deepEqual([built.sha256, read(built, 'run.sh'), read(built, 'run.bat')], [sha256, 'a\nb\n', 'a\r\n'])
  })

  it('U31: a file that a filter has rewritten is named', async () => {
    commit({ 'a.txt': 'text', '.gitattributes': 'a.txt filter=loud' })
    whole.git('config', 'filter.loud.smudge', 'tr a-z A-Z')
    whole.git('config', 'filter.loud.clean', 'tr A-Z a-z')
    checkOutAgain('a.txt')
    const { notes, hasUncommitted } = await build()
    assert.deepEqual(notes, ['shipped as git has converted them, and not as they are committed: a.txt'])
    assert.equal(hasUncommitted, false)
  })

  const PATTERNS = ['# local', '', '*.sql', '!schema.sql', '/app/local/', '']
  const IGNORE_FILES = {
    'lone carriage returns': Buffer.from(PATTERNS.join('\r')),
    'the encoding UTF-16': Buffer.from(`\u{feff}${PATTERNS.join('\r\n')}`, 'utf16le')
  }
  for (const [what, bytes] of Object.entries(IGNORE_FILES))
    it(`U31: a .gitignore with ${what} is refused`, async () => {
      whole.write({ '.gitignore': bytes })
      commit()
      await assert.rejects(build(), /git cannot read .*\.gitignore.*save it as UTF-8/)
    })

  it('U31: a .gitignore with Windows line ends is obeyed', async () => {
    whole.write({ '.gitignore': PATTERNS.join('\r\n') })
    commit()
    app.write({ 'db/dump.sql': '', 'db/schema.sql': '', 'local/a': '', 'lib/local/a': '' })
    await assert.rejects(build(), /does not track: db\/schema\.sql, lib\/local\/a;/)
  })

  it("U31: the clone's own excludes hide only files that are not committed", async () => {
    commit({ 'a.ini': '', 'b.ini': '' })
    whole.write({ '.git/info/exclude': '*.ini\napp\n' })
    app.write({ 'c.ini': '' }).git('rm', '--cached', 'b.ini')
    assert.deepEqual(list(await buildClean()), ['a.ini', 'b.ini'])
  })

  it('U31: the variables of a git hook do not redirect git', async () => {
    commit()
    process.env['GIT_DIR'] = '.git'
    await buildClean().finally(() => delete process.env['GIT_DIR'])
  })

  it('U31: behind a symlink or a workspace link, the own path of a file decides', async () => {
    whole.write({ '.gitignore': 'node_modules\n/common/local.py\ndist\n', 'common/a.py': '', 'billing/a.js': '' })
    app.write({ 'node_modules/.keep': '' })
    symlinkSync('../common', app.path('common'))
    symlinkSync('../common/local.py', app.path('settings.py'))
    symlinkSync('../../billing', app.path('node_modules/billing'))
    symlinkSync('../../node_modules/.store/b', app.path('node_modules/b'))
    commit({ [FILE]: `${BASE}include: [node_modules]` })
    const local = ['common/local.py', 'billing/dist/a.js', 'billing/node_modules/c/a.js', 'node_modules/.store/b/a.js']
    whole.write(Object.fromEntries(local.map((path) => [path, ''])))
    const built = await build()
    const packages = ['.keep', 'b/a.js', 'billing/a.js', 'billing/node_modules/c/a.js'].map(
      (one) => `node_modules/${one}`
    )
    assert.deepEqual([list(built), built.hasUncommitted], [['common/a.py', ...packages], false])
    assert.match(built.notes.join(), /behind a symlink: common\/local.py, node_modules\/billing\/dist, settings.py\. /)
    commit({ [FILE]: `${BASE}include: [node_modules, node_modules/billing/dist, settings.py]\nexclude: [local.py]` })
    assert.deepEqual(
      list(await buildClean()).filter((path) => /dist|py/.test(path)),
      ['common/a.py', 'node_modules/billing/dist/a.js', 'settings.py']
    )
    whole.write({ 'common/a.py': 'edited', 'billing/new.js': '' })
    await assert.rejects(build(), { name: 'UntrackedFiles', message: /: node_modules\/billing\/new\.js/ })
    whole.git('add', 'billing/new.js')
    await assertDiffers(
      'shipped with uncommitted changes: common/a.py',
      'shipped, but not in the commit: node_modules/billing/new.js'
    )
  })

  it('U31: the files of another repository are not part of the commit, and its .gitignore is obeyed', async () => {
    new Repository(join(top, 'other')).commit('library', { 'lib/a.js': '', 'lib/local': '', '.gitignore': 'local' })
    symlinkSync('../../other/lib', app.path('lib'))
    commit({ [FILE]: `${BASE}exclude: [local]` })
    await assertDiffers('shipped, but not in the commit: lib/a.js')
    commit({ [FILE]: BASE })
    assert.deepEqual(list(await build()), ['lib/a.js'])
  })

  it('U31: a symlink to an ignored file of the application is named', async () => {
    symlinkSync('local/settings', app.path('settings'))
    commit({ '.gitignore': 'local', 'local/settings': '' })
    assert.deepEqual((await build()).notes, [
      'the targets of these symlinks are not shipped: settings → local/settings'
    ])
  })

  it('U31: a submodule is compared with its recorded commit, and a nested clone is untracked', async () => {
    const inner = new Repository(app.path('vendor'))
    const linked = new Repository(whole.path('shared'))
    for (const one of [inner, linked]) one.commit('first', { 'a.js': '1' })
    symlinkSync('../shared', app.path('shared'))
    commit()
    whole.git('config', 'diff.ignoreSubmodules', 'all')
    await buildClean()
    for (const one of [inner, linked]) one.commit('second', { 'a.js': '2' })
    new Repository(app.path('cloned')).commit('first', { 'a.js': '' })
    await assert.rejects(build(), { name: 'UntrackedFiles', message: /does not track: cloned\/a\.js;/ })
    app.git('-c', 'advice.addEmbeddedRepo=false', 'add', 'cloned')
    await assertDiffers(
      'these submodules are not at their recorded commits: vendor. To return to those, run "git submodule update"',
      'shipped with uncommitted changes: shared/a.js, vendor/a.js',
      'shipped, but not in the commit: cloned/a.js'
    )
  })

  it('U31: it names every committed file that it leaves out, unless "exclude" lists it', async () => {
    const names = ['.env.a', '.env.b', '.env.c', 'en/credentials.json', 'node_modules/a/.env']
    commit(Object.fromEntries([...names, 'v2.upgrade', '__pycache__/a.pyc'].map((name) => [name, 'x'])))
    const { notes, hasUncommitted } = await build()
    assert.deepEqual(
      [...names, 'v2.upgrade', 'a.pyc'].filter((name) => !notes.join().includes(name)),
      []
    )
    assert.equal(hasUncommitted, false)
    commit({ [FILE]: `${BASE}exclude: [${names}, v2.upgrade, __pycache__]` })
    await buildClean()
  })

  it('U31: the committed files of a fleet need no note', async () => {
    commit({ 'upstart-fleet.yaml': 'x', '.upstart/root.json': 'x', '.upstart/release.pub': 'x' })
    await buildClean()
  })

  describe('below "data"', () => {
    const SETTINGS = `${BASE}data: [var, orders.json]\n`
    const following = (commit: string | null, { forSuccessor }: Partial<ReleaseContents> = {}): Predecessor => ({
      record: { contents: '', commit, hasUncommitted: false, adapter: null, ...forSuccessor }
    })

    it('U31: the committed bytes are the initial contents, and what no host gets is named', async () => {
      app.write({ 'var/a.db': 'SQLite format 3\0', 'var/a.db-wal': '', 'var/.env': '', 'var/secrets.yml': '' })
      symlinkSync('a.db', app.path('var/link'))
      commit({ [FILE]: `${SETTINGS}exclude: [sample]`, 'orders.json': '[]', 'var/up/.keep': '', 'var/sample': '' })
      app.write({ 'orders.json': '[1]', 'var/upload': '' })
      const built = await build()
      assert.deepEqual(list(built), [initialPath('orders.json'), initialPath('var/up/.keep'), PRESUMED_FILE])
      assert.deepEqual([read(built, initialPath('orders.json')), read(built, PRESUMED_FILE)], ['[]', '[]'])
      for (const name of ['a.db (', 'a.db-wal', '.env', 'secrets.yml', 'link'])
        assert.ok(built.notes.join().includes(`var/${name}`), name)
      assert.equal(built.hasUncommitted, false)
    })

    it('U31: a file of Git LFS needs its real contents', async () => {
      commit({ [FILE]: SETTINGS, 'var/logo': pointerTo('logo') })
      await assert.rejects(build(), { name: 'IncompleteCheckout', message: /pointers: var\/logo/ })
      app.write({ 'var/logo': 'logo' })
      assert.equal(read(await build(), initialPath('var/logo')), 'logo')
    })

    it('U31: a changed file is named once, because existing hosts keep their own', async () => {
      const first = commit({ [FILE]: SETTINGS, 'var/a': '1', 'var/b': '1' })
      const before = await build()
      const second = commit({ 'var/a': '2', 'var/c': '' })
      const built = await build(following(first, before))
      assert.deepEqual(built.notes, [
        'a release replaces no file below "data", so only new hosts get the changes to var/a'
      ])
      assert.deepEqual((await build(following(second, built))).notes, [])
      assert.match((await build(following('1'.repeat(40), before))).notes.join(), /no change to it: var\/a, var\/b/)
    })

    it('U31: the files of the last commit that upstart-peer 0.5.0 released count as received from then on', async () => {
      const old = commit({ [FILE]: SETTINGS, 'var/old': '' })
      const second = commit({ 'var/new': '' })
      const built = await build(following(old))
      assert.match(built.notes.join(), /^existing hosts count .* as received.*: var\/old$/)
      const later = await build(following(second, built))
      assert.deepEqual([read(later, PRESUMED_FILE), later.sha256, later.notes], ['["var/old"]', built.sha256, []])
      for (const unknown of [null, '1'.repeat(40)])
        assert.equal(read(await build(following(unknown)), PRESUMED_FILE), '["var/new","var/old"]')
    })
  })
})
