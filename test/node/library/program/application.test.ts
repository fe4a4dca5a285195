/** SPEC Y30 to Y32: the code of an application is replaced, its data stays, and its own commands migrate the data. */
import assert from 'node:assert/strict'
import { chmodSync, existsSync, readFileSync, rmSync, statSync, symlinkSync, utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { fitLines } from '../../../../src/upgrade/peer-rehearsal.ts'
import { type Files, Site, shell } from './application-fixture.ts'

const sql = (statements: string): string[] => [
  'node',
  '-e',
  `const db = new (require('node:sqlite').DatabaseSync)('db'); db.exec(process.argv[1]); db.close()`,
  statements
]

describe('an application from a service file', function () {
  this.timeout(30_000)
  let site: Site
  beforeEach(() => {
    site = new Site()
  })
  afterEach(() => site.remove())
  const assertSaid = (pattern: RegExp): void => assert.match(site.said.join('\n'), pattern)

  describe('its files', () => {
    const data = ['db', 'var/media/']

    it('Y30: everything outside of the data is exactly the new version', async () => {
      await site.install(await site.version({ 'a.py': '1', 'old/b.py': '1', gone: '1', kind: 'file' }, { data }))
      assert.equal(site.read()['var/media/'], '')
      const kept = { db: 'rows', 'db-journal': 'pages', 'var/media/x.log': 'upload' }
      site.write({ ...kept, 'old/__pycache__/b.cpython-311.pyc': '', 'app.pid': '', 'empty/': '' })
      rmSync(join(site.live, 'gone'))
      const files = { 'a.py': '2', gone: '1', 'kind/c': 'directory' }
      const next = await site.version(files, { data: [...data, 'new/', 'deep/file.json'] })
      const outcome = await site.upgrade(next, () => site.write({ db: 'last rows' }))
      assert.deepEqual(site.read(), { ...files, ...kept, db: 'last rows', 'new/': '', 'deep/': '' })
      assert.deepEqual(outcome, { isDataChanged: false, replaced: [] })
      assertSaid(/scratch files were dropped: app\.pid$/m)
    })

    it('Y30: logs and the other files that nothing regenerates stay through a release, a rollback and a restore', async () => {
      const first = await site.version({ a: '1', 'log/seed.log': 'shipped' }, { data })
      await site.install(first)
      const written = { 'payments.log': 'ann', 'log/seed.log': 'ann', 'orders.tmp': 'ann', '.bash_history': 'ls' }
      site.write({ ...written, '.cache/old.log': '' })
      chmodSync(join(site.live, 'log'), 0o700)
      const late = { 'payments.log': 'ann bob', 'private/2030/late.log': 'bob' }
      const second = await site.version({ a: '2' }, { data, migrate: shell('printf " migrated" >> payments.log') })
      await site.upgrade(second, () => site.write(late))
      const kept = { ...written, ...late, 'payments.log': 'ann bob migrated', 'var/media/': '' }
      assert.deepEqual(site.read(), { a: '2', ...kept })
      assert.equal(statSync(join(site.live, 'log')).mode & 0o777, 0o700)
      await site.rollBack(second, first)
      assert.deepEqual(site.read(), { a: '1', ...kept })
      await site.restore(first, site.replaced[1]!)
      assert.deepEqual(site.read(), { a: '1', ...kept })
    })

    it('Y30: a log is dropped if "scratch" lists it, and is set aside if the new version has no place for it', async () => {
      await site.install(await site.version({ a: '1' }, { data: [] }))
      site.write({ 'debug.log': 'noise', 'log/payments.log': 'ann' })
      await site.upgrade(await site.version({ log: 'a program' }, { data: [], scratch: ['debug.log'] }))
      assert.deepEqual(site.read(), { log: 'a program', '.upstart-saved/1/log/payments.log': 'ann' })
    })

    it('Y30: a rewritten shipped file halts before the stop, and keeps its contents once it is data', async () => {
      await site.install(await site.version({ 'orders.json': '[]', a: '1' }, { data: [] }))
      site.write({ 'orders.json': '[1]' })
      const releases: Files[] = [{ 'orders.json': '[]' }, { 'orders.json': '[0]' }, { a: '2' }]
      for (const files of releases)
        await assert.rejects(site.upgrade(await site.version(files, { data: [] }), assert.fail), {
          name: 'StrayFiles',
          message: /written orders\.json, .*"data: \[orders\.json\]"/
        })
      await site.upgrade(await site.version({ 'orders.json': '[]', a: '2' }, { data: ['orders.json'] }))
      assert.deepEqual(site.read(), { 'orders.json': '[1]', a: '2' })
    })

    it('Y30: a shipped file that is rewritten just before the stop halts too, unless "scratch" lists it', async () => {
      const files = { 'orders.json': '[]' }
      await site.install(await site.version({ ...files, a: '1' }, { data: [] }))
      const halted = site.upgrade(await site.version(files, { data: [] }), () => site.write({ 'orders.json': '[1]' }))
      await assert.rejects(halted, { name: 'StrayFiles' })
      await site.upgrade(await site.version(files, { data: [], scratch: ['orders.json'] }))
      assert.deepEqual(site.read(), files)
    })

    it('Y30: a file halts nothing if only its permissions differ, or if the version ships the same contents', async () => {
      await site.install(await site.version({ run: '1', index: 'old' }, { data: [] }))
      chmodSync(join(site.live, 'run'), 0o755)
      site.write({ index: 'generated', added: 'generated' })
      const files = { run: '2', index: 'generated', added: 'generated' }
      await site.upgrade(await site.version(files, { data: [] }))
      assert.deepEqual(site.read(), files)
    })

    it('Y30: what the usual frameworks generate halts nothing, whether or not it was shipped', async () => {
      const shipped = ['db/schema.rb', 'db/queue_schema.rb', 'Gemfile.lock', '.next/server/app/index.html']
      const created = ['tmp/restart.txt', 'tmp/local_secret.txt', '.next/server/app/new.rsc']
      const filesOf = (paths: string[], text: string) => Object.fromEntries(paths.map((path) => [path, text]))
      await site.install(await site.version(filesOf(shipped, '1'), { data: [] }))
      site.write(filesOf([...shipped, ...created], 'generated'))
      await site.upgrade(await site.version(filesOf(shipped, '2'), { data: [] }))
      assert.deepEqual(site.read(), filesOf(shipped, '2'))
    })

    it('Y30: an upload of the standalone server of Next.js halts a release, and its pages do not', async () => {
      await site.install(await site.version({ '.next/standalone/server.js': '1' }, { data: [] }))
      const next = await site.version({ '.next/standalone/server.js': '2' }, { data: [] })
      site.write({ '.next/standalone/.next/server/a.rsc': 'page', '.next/standalone/up/a': 'upload' })
      await assert.rejects(site.upgrade(next), /has written \.next\/standalone\/up\/a, which would be lost/)
    })

    it('Y32: a rollback saves a rewritten shipped file', async () => {
      const first = await site.version({ 'orders.json': '[]', a: '1' }, { data: [] })
      const second = await site.version({ 'orders.json': '[]', a: '2' }, { data: [] })
      await site.install(first)
      await site.upgrade(second)
      site.write({ 'orders.json': '[1]' })
      await site.rollBack(second, first)
      assert.equal(site.read()['.upstart-saved/1/orders.json'], '[1]')
    })

    it('Y30: stray files halt before the stop, until the new version lists them', async () => {
      await site.install(await site.version({ 'app/a': '1', 'uploads/.gitkeep': '' }, { data }))
      const strays = { 'uploads/2026/a.png': 'a', 'app/notes.db': 'b', 'app/notes.db-wal': 'c', 'x.bak': 'd' }
      site.write(strays)
      const halted = site.upgrade(await site.version({ 'app/a': '2' }, { data, scratch: ['*.bak'] }), assert.fail)
      await assert.rejects(halted, {
        name: 'StrayFiles',
        message: /written app\/notes\.db, .*"data: \[\{ file: db \}, var\/media, app\/notes\.db, uploads\]"/
      })
      await site.upgrade(await site.version({ 'app/a': '2' }, { data: ['app/notes.db', 'uploads/', 'x.bak'] }))
      assert.deepEqual(site.read(), { 'app/a': '2', 'uploads/.gitkeep': '', ...strays })
    })

    for (const migrate of [undefined, shell('sleep 20')]) {
      it(`Y30: the check is repeated after the stop, ${migrate ? 'with' : 'without'} a migration`, async () => {
        await site.install(await site.version({ a: '1' }, { data: [] }))
        const next = await site.version({ a: '2' }, { data: [], ...(migrate && { migrate }) })
        const name = Buffer.from(`${site.live}/caf\xe9`, 'latin1')
        await assert.rejects(
          site.upgrade(next, () => writeFileSync(name, 'late')),
          { name: 'StrayFiles', message: /caf\\xe9/ }
        )
        assert.equal(readFileSync(name, 'utf8'), 'late')
      })
    }

    it('Y30: a shipped database that the service has written to is a stray file', async () => {
      const seed = join(site.root, 'seed')
      using shipped = new DatabaseSync(seed)
      shipped.exec('CREATE TABLE t (a)')
      const files = { db: readFileSync(seed) }
      await site.install(await site.version(files, { data: [] }))
      const write = (): void => {
        using live = new DatabaseSync(join(site.live, 'db'))
        live.exec('INSERT INTO t VALUES (1)')
      }
      const next = await site.version({ ...files, a: '2' }, { data: [] })
      await assert.rejects(site.upgrade(next, write), { name: 'StrayFiles', message: /data: \[\{ file: db \}\]/ })
    })

    for (const path of ['tmp/uploads/a.png', 'tmp/sessions.json', 'logs/workouts.json']) {
      it(`Y30: ${path} is no scratch file, unlike the caches and logs next to it`, async () => {
        await site.install(await site.version({ a: '1' }, { data: [] }))
        site.write({ [path]: 'data', 'tmp/cache/x': '', 'tmp/pids/server': '', 'logs/app.log.2026-01-01': '' })
        await assert.rejects(site.upgrade(await site.version({ a: '2' }, { data: [] })), {
          message: new RegExp(`written ${path}, which`)
        })
        await site.upgrade(await site.version({ a: '2' }, { data: [path] }))
        assert.deepEqual(site.read(), { a: '2', 'logs/app.log.2026-01-01': '', [path]: 'data' })
      })
    }

    it("Y30: only the application's own patterns drop a database, and a rollback saves it with its WAL", async () => {
      const first = await site.version({ a: '1' }, { data })
      const second = await site.version({ a: '2' }, { data })
      const create = (): DatabaseSync => {
        site.write({ '.cache/other': 'cached' })
        const database = new DatabaseSync(join(site.live, '.cache/jobs'))
        database.exec('PRAGMA journal_mode = WAL; CREATE TABLE t (a); INSERT INTO t VALUES (7)')
        return database
      }
      await site.install(first)
      using _dropped = create()
      await assert.rejects(site.upgrade(second), { name: 'StrayFiles', message: /written \.cache\/jobs, / })
      await site.upgrade(await site.version({ a: '2' }, { data, scratch: ['.cache'] }))
      assert.deepEqual(site.read(), { a: '2', 'var/media/': '' })
      using _open = create()
      await site.rollBack(second, first)
      using saved = new DatabaseSync(join(site.live, '.upstart-saved/1/.cache/jobs'))
      assert.equal(saved.prepare('SELECT a FROM t').get()!['a'], 7)
    })

    const LONG = 'customer-documents-and-attachments'
    const MANY = Array.from({ length: 12 }, (_, at) => `storage/database-${at}.sqlite3`)
    const WORDINGS: [title: string, strays: string[], data: string[], message: RegExp][] = [
      [
        'a usual file',
        ['uploads/2026/12/portrait.png'],
        ['db.sqlite3'],
        /portrait\.png.*"data: \[db\.sqlite3, uploads\]"/
      ],
      ['a file without an extension', ['htpasswd'], ['storage/'], /"data: \[storage, \{ file: htpasswd \}\]"/],
      ['a directory with an extension', ['a.d/x'], ['.key', 'b.d/'], /"data: \[\{ file: \.key \}, b\.d\/, a\.d\/\]"/],
      ['much data', ['uploads/a.png'], MANY, /uploads\/a\.png.*add uploads to "data"/],
      ['a long path', [`uploads/${LONG.repeat(5)}/a.png`], [], /\/a\.png, .*"data: \[uploads\]"/],
      ['many entries', ['1', '2', '3', '4', '5'].map((one) => `${LONG}${one}/a`), [], /ments1\/a, .*add \S+ments1 to/],
      ['a long entry', [LONG.repeat(2)], [], new RegExp(`${LONG.repeat(2)} }(]"| to "data")`)]
    ]
    for (const [title, strays, listed, message] of WORDINGS) {
      it(`Y30: a rehearsal can publish the file and the fix uncut, with ${title}`, async () => {
        await site.install(await site.version({ a: '1' }, { data: [] }))
        site.write(Object.fromEntries(strays.map((path) => [path, ''])))
        await assert.rejects(site.upgrade(await site.version({ a: '2' }, { data: listed })), (error: Error) => {
          assert.deepEqual(fitLines([error.message]), [error.message])
          assert.match(error.message, message)
          return true
        })
        assertSaid(new RegExp(`nor in "scratch": ${strays[0]}`))
      })
    }

    it('Y30: a symlink in the data does not make its target data', async () => {
      await site.install(await site.version({ a: '1' }, { data: ['media'] }))
      const link = (): void => {
        site.write({ 'store/x': 'upload' })
        symlinkSync('store', join(site.live, 'media'))
      }
      await assert.rejects(site.upgrade(await site.version({ a: '2' }, { data: ['media'] }), link), {
        name: 'StrayFiles'
      })
    })

    it('Y30: what is no longer listed as data halts, although it looks like a log, until "scratch" lists it', async () => {
      const first = await site.version({ a: '1' }, { data: ['events.log', 'tmp/uploads/'] })
      await site.install(first)
      site.write({ 'events.log': 'orders', 'tmp/uploads/a': 'upload', 'app.pid': '' })
      await assert.rejects(site.upgrade(await site.version({ a: '2' }, { data: [] })), {
        name: 'StrayFiles',
        message: /written events\.log, tmp\/uploads\/a, which/
      })
      await site.upgrade(await site.version({ a: '2' }, { data: ['events.log'], scratch: ['/tmp'] }))
      assert.deepEqual(site.read(), { a: '2', 'events.log': 'orders' })
    })

    it('Y30: the data of a version that was rolled back is neither dropped nor replaced', async () => {
      const first = await site.version({ a: '1', 'notes.json': 'seed' }, { data: [] })
      const second = await site.version({ a: '2' }, { data: ['events.log', 'notes.json'] })
      await site.install(first)
      await site.upgrade(second)
      site.write({ 'events.log': 'orders', 'notes.json': 'live' })
      await site.rollBack(second, first)
      await assert.rejects(site.upgrade(await site.version({ a: '3', 'notes.json': 'seed' }, { data: [] })), {
        name: 'StrayFiles',
        message: /written events\.log, notes\.json, which/
      })
    })

    it('Y30: a directory with the name of a companion file keeps its contents', async () => {
      await site.install(await site.version({ a: '1' }, { data: ['db'] }))
      const kept = { 'db/table': 'rows', 'db-wal/0/segment': 'last rows' }
      site.write(kept)
      await site.upgrade(await site.version({ a: '2' }, { data: ['db'] }))
      assert.deepEqual(site.read(), { a: '2', ...kept })
    })

    it('Y30: a symlink that leads to data is not dropped as a scratch file', async () => {
      await site.install(await site.version({ a: '1' }, { data: [] }))
      symlinkSync(site.root, join(site.live, 'logs'))
      await assert.rejects(site.upgrade(await site.version({ a: '2' }, { data: ['logs/audit.db'] })), {
        name: 'StrayFiles'
      })
    })

    it('Y30: Python keeps the caches of unchanged modules, and only those', async () => {
      await site.install(await site.version({ 'same.py': '1', 'changed.py': '1', 'edited.py': '1' }, { data: [] }))
      utimesSync(join(site.live, 'same.py'), 1000, 1000)
      for (const name of ['same', 'changed', 'edited']) site.write({ [`__pycache__/${name}.cpython-311.pyc`]: name })
      site.write({ 'edited.py': '9' })
      const files = { 'same.py': '1', 'changed.py': '2', 'edited.py': '1' }
      await site.upgrade(await site.version(files, { data: [], scratch: ['edited.py'] }))
      assert.deepEqual(site.read(), { ...files, '__pycache__/same.cpython-311.pyc': 'same' })
      assert.equal(statSync(join(site.live, 'same.py')).mtimeMs, 1_000_000)
    })

    it('Y30: what a numbered version shipped and the service changed is data, also after a rollback', async () => {
      const numbered = await site.version({ a: '1', 'notes.json': 'seed' }, { data: [] })
      await site.installNumbered(numbered)
      const unlisted = await site.version({ a: '2' }, { data: [] })
      await assert.rejects(
        site.upgrade(unlisted, () => site.write({ 'notes.json': 'live' })),
        { name: 'StrayFiles' }
      )
      const commands = {
        migrate: shell('echo >> notes.json'),
        revert: shell('cat $UPSTART_PREVIOUS_CODE/a >> notes.json')
      }
      const listed = await site.version({ a: '2', 'new/b': '' }, { data: ['notes.json'], ...commands })
      await site.upgrade(listed)
      await site.rollBack(listed, numbered, true)
      await site.installNumbered(numbered)
      assert.deepEqual(site.read(), { a: '1', 'notes.json': 'live\n1' })
    })
  })

  describe('its migration', () => {
    it('Y31: runs in the new code with the variables and secrets, once for each version, the first one included', async () => {
      const environment = { file: join(site.root, 'secrets') }
      writeFileSync(environment.file, 'SECRET=s\n')
      const migrate = shell('echo $(cat a) $SECRET $PLAIN >> data/steps')
      const application = { data: ['data/'], migrate, variables: { PLAIN: 'p', SECRET: 'overridden' } }
      const first = await site.version({ a: '1' }, application, { environment })
      await site.install(first)
      await site.install(first)
      const second = await site.version({ a: '2' }, application, { environment })
      assert.equal((await site.upgrade(second)).isDataChanged, true)
      await site.install(second)
      assert.equal(site.read()['data/steps'], '1 s p\n2 s p\n')
    })

    for (const isFirst of [true, false]) {
      it(`Y31: what the ${isFirst ? 'first' : 'next'} one writes outside of the data stays, and a halt names the command`, async () => {
        const migrating = await site.version({ a: '2' }, { data: [], migrate: shell('echo rows > moved.csv') })
        await site.install(isFirst ? migrating : await site.version({ a: '1' }, { data: [] }))
        if (!isFirst) await site.upgrade(migrating)
        const next = await site.version({ a: '3' }, { data: [] })
        await assert.rejects(site.upgrade(next), /an earlier "migrate" has written moved\.csv.*data: \[moved\.csv\]/)
        site.write({ own: '' })
        await assert.rejects(site.upgrade(next), /the service and "migrate" have written moved\.csv, own/)
        await site.upgrade(await site.version({ a: '3' }, { data: ['moved.csv'], scratch: ['own'] }))
        assert.deepEqual(site.read(), { a: '3', 'moved.csv': 'rows\n' })
      })
    }

    it('Y31: a first installation whose migration did not finish runs it again', async () => {
      const first = await site.version(
        { a: '1' },
        { data: ['db'], migrate: shell('echo >> db; [ $(wc -l < db) = 2 ]') }
      )
      await assert.rejects(site.install(first), /"migrate" failed/)
      await site.install(first)
      assert.equal(site.read()['db'], '\n\n')
    })

    it('Y31: adopted data is not migrated again after a migration that did not finish', async () => {
      const migrate = shell('echo step >> db; [ $(wc -l < db) = 3 ]')
      const first = await site.version({ a: '1' }, { data: ['db'], migrate })
      site.write({ db: 'rows\n' })
      await assert.rejects(site.install(first), /"migrate" failed/)
      await assert.rejects(site.install(first), /"migrate" failed.*partly migrated.*adopt the service again/)
      assert.equal(site.read()['db'], 'rows\nstep\n')
    })

    it('Y31: adopted data is migrated once', async () => {
      const first = await site.version({ a: '1' }, { data: ['db'], migrate: shell('echo step >> db') })
      site.write({ db: 'rows\n' })
      await site.install(first)
      await site.install(first)
      assert.equal(site.read()['db'], 'rows\nstep\n')
    })

    it('Y31: a failure leaves the old data unchanged, and quotes the command', async () => {
      await site.install(await site.version({ a: '1' }, { data: ['db'] }))
      site.write({ db: 'rows' })
      const next = await site.version(
        { a: '2' },
        { data: ['db'], migrate: shell('echo > db; echo no table >&2; exit 3') }
      )
      await assert.rejects(site.upgrade(next), /"migrate" failed: sh exited with code 3: no table/)
      assert.deepEqual(site.read(), { a: '1', db: 'rows' })
    })

    it('Y31: a missing program fails before the stop', async () => {
      await site.install(await site.version({ a: '1' }, { data: [] }))
      const next = await site.version({ a: '2' }, { data: [], migrate: ['no-such-program'] })
      await assert.rejects(site.upgrade(next, assert.fail), /runs no-such-program/)
    })

    it('Y31: a large database in WAL mode is not read during the downtime', async () => {
      await site.install(await site.version({ a: '1' }, { data: ['db'] }))
      using database = new DatabaseSync(join(site.live, 'db'))
      database.exec('PRAGMA journal_mode = WAL; CREATE TABLE t (a); INSERT INTO t VALUES (zeroblob(40000000))')
      database.exec('PRAGMA wal_checkpoint(TRUNCATE); CREATE TABLE u (a)')
      const next = await site.version({ a: '2' }, { data: ['db'], migrate: sql('ALTER TABLE u ADD COLUMN b') })
      const countReadBytes = (): number => Number(/rchar: (\d+)/.exec(readFileSync('/proc/self/io', 'utf8'))![1])
      let before = 0
      const outcome = await site.upgrade(next, () => {
        database.exec('INSERT INTO u VALUES (1)')
        before = countReadBytes()
      })
      const readBytes = countReadBytes() - before
      assert.ok(readBytes < 4_000_000, `${readBytes} bytes were read: ${site.said.join('; ')}`)
      assert.equal(outcome.isDataChanged, true)
    })

    const LARGE = 'INSERT INTO t VALUES (zeroblob(9000000));'
    const CASES: [title: string, setup: string, migrate: string[], isChanged: boolean][] = [
      ['reading a large database that has a WAL', LARGE, sql('SELECT count(*) FROM t'), false],
      ['adding a column to a large database', LARGE, sql('ALTER TABLE t ADD COLUMN b'), true],
      ['changing a value of a large database', LARGE, sql('UPDATE t SET a = 3 WHERE a = 2'), true],
      ['changing a value of a small database', '', sql('UPDATE t SET a = 3'), true],
      ['taking and releasing a lock', '', sql('UPDATE t SET a = 3; UPDATE t SET a = 2'), false],
      ['rewriting a file with the same contents', '', shell('printf x > media/a'), false],
      ['writing outside of the data', '', shell('echo > a.log'), false],
      [
        'changing a file but not its size or time',
        '',
        shell('cp -p media/a b; printf y > media/a; touch -r b media/a'),
        true
      ],
      ['renaming a file', '', shell('mv media/a media/b'), true],
      ['deleting a file', '', shell('rm media/a'), true]
    ]
    for (const [title, setup, migrate, isChanged] of CASES) {
      it(`Y31: ${title} is ${isChanged ? 'a' : 'no'} change`, async () => {
        const data = ['db', 'media/']
        await site.install(await site.version({ a: '1' }, { data }))
        site.write({ 'media/a': 'x' })
        // The connection stays open, so the last rows are only in the WAL, as after a service was killed.
        using database = new DatabaseSync(join(site.live, 'db'))
        database.exec(`PRAGMA journal_mode = WAL; CREATE TABLE t (a); ${setup} INSERT INTO t VALUES (2)`)
        const outcome = await site.upgrade(await site.version({ a: '2' }, { data, migrate }))
        assert.equal(outcome.isDataChanged, isChanged)
        using migrated = new DatabaseSync(join(site.live, 'db'))
        assert.equal(migrated.prepare('SELECT count(*) AS n FROM t WHERE a IN (2, 3)').get()!['n'], 1)
      })
    }
  })

  describe('its rollback', () => {
    it('Y32: starts the old code on the current data, and saves stray files', async () => {
      const first = await site.version({ a: '1' }, { data: ['db'], migrate: shell('printf 1 >> db') })
      await site.install(first)
      const second = await site.version(
        { a: '2', 'new/b': '' },
        { data: ['db', 'media/'], migrate: shell('printf 2 >> db') }
      )
      await site.upgrade(second)
      site.write({ 'media/x': 'upload', 'new/stray': 'unlisted', 'app.pid': '' })
      assert.equal((await site.rollBack(second, first)).isDataChanged, false)
      await site.install(first)
      const kept = { db: '12', 'media/x': 'upload', '.upstart-saved/1/new/stray': 'unlisted' }
      assert.deepEqual(site.read(), { a: '1', ...kept })
      assertSaid(/saved in \.upstart-saved\/1: new\/stray/)
      await site.upgrade(await site.version({ a: '3' }, { data: ['db', 'media/'] }))
      assert.deepEqual(site.read(), { a: '3', ...kept })
    })

    const revert = shell('echo $(cat a) back to $(cat $UPSTART_PREVIOUS_CODE/a) > db')

    it('Y32: runs "revert" in the newer code, which can read the older code', async () => {
      const first = await site.version({ a: '1' }, { data: ['db'] })
      const second = await site.version({ a: '2' }, { data: ['db'], migrate: shell('echo > db'), revert })
      await site.install(first)
      await site.upgrade(second)
      assert.equal((await site.rollBack(second, first)).isDataChanged, true)
      assert.deepEqual(site.read(), { a: '1', db: '2 back to 1\n' })
    })

    it('Y32: runs "revert" if only the migration of a corrected version has changed something', async () => {
      const application = { data: ['db'], migrate: shell('[ -e db ] || echo rows > db'), revert }
      const good = await site.version({ a: '1' }, { data: ['db'] })
      const fixed = await site.version({ a: '3' }, application)
      await site.install(good)
      await site.upgrade(await site.version({ a: '2' }, application))
      assert.equal((await site.upgrade(fixed)).isDataChanged, false)
      await site.rollBack(fixed, good)
      assert.deepEqual(site.read(), { a: '1', db: '3 back to 1\n' })
    })

    it('Y32: does not run "revert" if only the migration of an earlier version has changed something', async () => {
      const application = { data: ['db'], migrate: shell('[ -e db ] || echo rows > db'), revert }
      const first = await site.version({ a: '1' }, application)
      const second = await site.version({ a: '2' }, application)
      await site.install(first)
      await site.upgrade(second)
      await site.rollBack(second, first)
      assert.deepEqual(site.read(), { a: '1', db: 'rows\n' })
    })

    it('Y32: what "revert" writes is a change if the older version lists it, and is saved if neither does', async () => {
      const first = await site.version({ a: '1' }, { data: ['old.json'] })
      const commands = { migrate: shell('echo > db'), revert: shell('echo rows > old.json; echo lost > dump.sql') }
      const second = await site.version({ a: '2' }, { data: ['db'], ...commands })
      await site.install(first)
      await site.upgrade(second)
      assert.equal((await site.rollBack(second, first)).isDataChanged, true)
      await site.upgrade(await site.version({ a: '3' }, { data: ['db', 'old.json'] }))
      assert.deepEqual(site.read(), { a: '3', db: '\n', 'old.json': 'rows\n', '.upstart-saved/1/dump.sql': 'lost\n' })
    })

    it('Y32: a failed "revert" leaves the data unchanged', async () => {
      const first = await site.version({ a: '1' }, { data: ['db'] })
      const commands = { migrate: shell('echo > db'), revert: shell('rm db; false') }
      const second = await site.version({ a: '2' }, { data: ['db'], ...commands })
      await site.install(first)
      await site.upgrade(second)
      await assert.rejects(site.rollBack(second, first), /"revert" failed/)
      assert.ok(existsSync(join(site.live, 'db')))
    })
  })

  describe('and a numbered version', () => {
    const install = async (files: Record<string, string>) =>
      await site.installNumbered(await site.version(files, { data: [] }))

    it('Y21: a directory that is no longer shipped is removed, unless the service has written to it', async () => {
      await install({ 'lib/old-1.dist-info/METADATA': '', 'lib/old/deep/a.py': '', 'empty/': '', 'used/seed': '' })
      site.write({ 'lib/old/deep/__pycache__/a.cpython-311.pyc': '', 'used/own': 'data' })
      await install({ 'lib/new': '' })
      assert.deepEqual(site.read(), { 'lib/new': '', 'used/own': 'data' })
      await install({ 'lib/old-1.dist-info/METADATA': '', 'lib/old/deep/a.py': '', 'empty/': '', 'used/seed': '' })
      assert.equal(site.read()['empty/'], '')
    })

    it("Y21: Python's caches never conflict", async () => {
      const cache = (name: string): string => `__pycache__/${name}.cpython-311.pyc`
      await install({ [cache('changed')]: '1', [cache('dropped')]: '1' })
      site.write({ [cache('changed')]: 'own', [cache('dropped')]: 'own', [cache('added')]: 'own' })
      const next = { [cache('changed')]: '2', [cache('added')]: '2' }
      await install(next)
      assert.deepEqual(site.read(), next)
    })
  })
})
