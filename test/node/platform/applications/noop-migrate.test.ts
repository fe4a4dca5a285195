/** SPEC Y31: `migrate` is left out only if its trial on a copy leaves no doubt. */
import assert from 'node:assert/strict'
import { copyFileSync, existsSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import type { ApplicationFields } from '../../../../src/upgrade/application/application.ts'
import { Site, shell } from '../../library/program/application-fixture.ts'

const FILES = { code: 'code', 'Gemfile.lock': 'gems', 'log/': '' }
/** The log shows whether the command has run in the directory that is committed. */
const LOGS = 'echo ran > log/migrate.log'

describe('Y31: the trial of "migrate"', function () {
  this.timeout(60_000)
  let site: Site
  const release = (line: string, more: Partial<ApplicationFields> = {}) =>
    site.version(FILES, { data: ['storage/'], migrate: shell(`${LOGS}; ${line}`), skipNoopMigrate: true, ...more })
  const hasRun = (): boolean => existsSync(join(site.live, 'log/migrate.log'))
  function execute(statements: string, name = 'db'): void {
    using database = new DatabaseSync(join(site.live, 'storage', name))
    database.exec(statements)
  }
  beforeEach(async () => {
    site = new Site(true)
    await site.install(await site.version(FILES, { data: ['storage/', 'old'] }))
    site.write({ 'storage/upload': 'upload' })
    execute('CREATE TABLE notes (title)')
  })
  afterEach(() => site.remove())

  it('leaves out a command that writes only logs and caches, and keeps the later writes of the service', async () => {
    const line = 'mkdir -p tmp/cache var/compiled; touch tmp/cache/a var/compiled/b Gemfile.lock'
    const next = await release(line, { scratch: ['/var/compiled'], caches: ['/var/compiled'] })
    const write = (): void => {
      execute("INSERT INTO notes VALUES ('late')")
      site.write({ 'storage/late': 'late' })
    }
    const outcome = await site.upgrade(next, write, await site.tryMigrate(next))
    assert.deepEqual([hasRun(), outcome.isDataChanged, site.read()['storage/late']], [false, false, 'late'])
    assert.match(site.read()['storage/db']!, /late/)
  })

  it('creates the directories that the command would have created', async () => {
    const next = await release('mkdir -p var/logs tmp/pids; touch var/logs/migrate.log')
    await site.upgrade(next, undefined, await site.tryMigrate(next))
    assert.deepEqual([hasRun(), site.read()['var/logs/'], site.read()['tmp/pids/']], [false, '', ''])
  })

  it('still refuses a stray file that has appeared before the stop', async () => {
    const next = await release('true')
    const upgraded = site.upgrade(next, () => site.write({ stray: 'x' }), await site.tryMigrate(next))
    await assert.rejects(upgraded, { name: 'StrayFiles' })
  })

  const TRACES = [
    ['changes the data', 'echo more >> storage/upload', /a copy of the data/],
    ['creates a directory in the data', 'mkdir storage/thumbnails', /storage\/thumbnails/],
    ['rewrites a shipped file', 'printf edoc > code', /changed code/],
    ['deletes a shipped file', 'rm code', /changed code/],
    ['generates a file that "scratch" lists', 'mkdir static; touch static/app.css', /static\/app.css/]
  ] as const
  for (const [what, line, reason] of TRACES)
    it(`runs a command that ${what}, and its trial leaves the old version intact`, async () => {
      const next = await release(line, { scratch: ['/static'] })
      const before = site.read()
      const trial = await site.tryMigrate(next)
      assert.deepEqual(site.read(), before)
      await site.upgrade(next, undefined, trial)
      assert.equal(hasRun(), true)
      assert.match(site.said.find((one) => one.includes('runs while requests wait'))!, reason)
    })

  const CHANGES = {
    'a column has been dropped': () => execute('DROP TABLE notes; CREATE TABLE notes (id)'),
    'a database has been created': () => execute('CREATE TABLE notes (title)', 'tenant'),
    'a file has appeared that is no longer data': () => site.write({ old: 'rows' })
  }
  for (const [what, change] of Object.entries(CHANGES))
    it(`does not stand if ${what} since`, async () => {
      const next = await release('true', { scratch: ['/old'] })
      const trial = await site.tryMigrate(next)
      assert.ok('columns' in trial, JSON.stringify(trial))
      await site.upgrade(next, change, trial)
      assert.equal(hasRun(), true)
    })

  it('has no verdict if the command fails or takes too long, or if a database is unreadable', async () => {
    await assert.rejects(site.tryMigrate(await release('exit 3')), /exited with code 3/)
    await assert.rejects(site.tryMigrate(await release('sleep 2', { startsWithin: '1s' })), /"startsWithin"/)
    site.write({ 'storage/db': Buffer.from(site.read()['storage/db']!, 'latin1').fill(255, 100) })
    assert.deepEqual(await site.tryMigrate(await release('true')), {
      doubt: 'the copy of storage/db could not be read'
    })
  })

  it('does not blame the command for a transaction that the copy has caught halfway', async () => {
    using writer = new DatabaseSync(join(site.live, 'storage/db'))
    // The small cache makes SQLite write to the database before the commit.
    writer.exec('PRAGMA cache_size = 1; BEGIN; INSERT INTO notes VALUES (zeroblob(1000000))')
    for (const suffix of ['', '-journal'])
      copyFileSync(join(site.live, `storage/db${suffix}`), join(site.live, `storage/busy${suffix}`))
    writer.exec('ROLLBACK')
    assert.ok('columns' in (await site.tryMigrate(await release('true'))))
  })
})
