/** SPEC D34, D35: what a backup does with the code in a state, and that only data counts as lost. */

import assert from 'node:assert/strict'
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { join, relative } from 'node:path'
import { mock } from 'node:test'
import { copyTree } from '../../../../node/base/files/mirror.ts'
import { openArchive } from '../../../../node/library/program/archived-files.ts'
import { RECORD, readRecord, writeRecord } from '../../../../node/library/program/installation-record.ts'
import { writeMigration } from '../../../../node/platform/applications/sandbox/application-record.ts'
import { describe as describeBackup } from '../../../../node/platform/backups/contents.ts'
import { EarlierBackups } from '../../../../node/platform/backups/earlier-backups.ts'
import { restoreCode } from '../../../../node/platform/backups/omitted-code.ts'
import { type JudgementInit, judgeBackup } from '../../../../node/platform/backups/shortfall.ts'
import { StateCode } from '../../../../node/platform/backups/state-code.ts'
import { type Files, Site, type Version, writeFiles } from '../../library/program/application-fixture.ts'

const CODE: Files = { app: '1', key: 'key', 'lib/a/one': '1', 'lib/b/two': '2', 'lib/b/three': '3', 'empty/': '' }
const MIB = Buffer.alloc(2 ** 20, 1)

describe('the code in a backup', function () {
  this.timeout(60_000)
  let site: Site
  let version: Version
  beforeEach(() => {
    site = new Site()
  })
  afterEach(() => {
    mock.restoreAll()
    syncBuiltinESMExports()
    site.remove()
  })

  const at = (...path: string[]): string => join(site.root, ...path)
  const state = (): string => relative(site.root, join(site.live, '../..'))
  const own = (backup: string, path = ''): string => at(backup, state(), 'files/object', path)
  const listQuiet = (code: StateCode, ...paths: string[]) =>
    paths.filter((path) => code.isQuiet(`files/object/${path}`))

  async function install(files = CODE, how: 'install' | 'installNumbered' = 'install'): Promise<void> {
    version = await site.version(files, { data: ['uploads/'] })
    await site[how](version)
  }

  function letAnHourPass(): void {
    const { now } = Date
    mock.method(Date, 'now', () => now() + 3_600_000)
  }

  async function survey(backup = 'backup', hasBundle = true): Promise<StateCode> {
    const { bundle, packed } = version
    const source = { directory: relative(at(backup), bundle), archive: packed.archive, bundles: [] }
    const bundled = {
      source,
      scratch: ['/.venv'],
      sha256: packed.sha256,
      files: (await openArchive(bundle, packed)).files
    }
    const findBundled = async () => (hasBundle ? bundled : undefined)
    const code = new StateCode({
      data: site.root,
      draft: at(backup),
      path: state(),
      hasReliableStamps: true,
      findBundled
    })
    await code.survey()
    return code
  }

  async function save(backup = 'backup', hasBundle = true) {
    const code = await survey(backup, hasBundle)
    const copy = at(backup, state())
    fs.mkdirSync(at(backup), { mode: 0o700 })
    await copyTree(at(state()), copy, { isLeftOut: (path) => code.isOmitted(relative(copy, path)) })
    const source = await code.complete(new EarlierBackups(at(backup), 'p1'))
    await describeBackup(at(backup), { at: new Date().toISOString(), peer: 'p1', fleet: '', release: '', objects: {} })
    return source
  }

  const describeFiles = (directory: string) =>
    (fs.readdirSync(directory, { recursive: true }) as string[]).sort().map((name) => {
      const status = fs.lstatSync(join(directory, name))
      const isCompared = status.isFile() && name !== RECORD
      return isCompared ? [name, status.mode, fs.readFileSync(join(directory, name), 'utf8')] : [name]
    })

  it('D35: intact files are omitted, and the restored directory has all that the service did to the others', async () => {
    await install()
    site.write({ 'uploads/photo': 'photo', app: 'changed', 'lib/b/stray': 'stray' })
    fs.rmSync(join(site.live, 'lib/b/two'))
    fs.chmodSync(join(site.live, 'key'), 0o400)
    const source = await save()
    assert.deepEqual(fs.readdirSync(own('backup', 'lib'), { recursive: true }).sort(), ['b', 'b/stray'])
    await restoreCode(at('backup'), state(), source!)
    assert.deepEqual(describeFiles(own('backup')), describeFiles(site.live))
    assert.equal(readRecord(own('backup')).sha256, version.packed.sha256)
  })

  it('D34: nothing is omitted without the bundle, or with a record that does not describe it', async () => {
    await install()
    assert.equal(await save('without', false), undefined)
    writeRecord(site.live, { ...readRecord(site.live), sha256: 'another' })
    assert.equal(await save('other'), undefined)
    site.write({ [RECORD]: '{' })
    assert.equal(await save('damaged'), undefined)
    for (const backup of ['without', 'other', 'damaged'])
      assert.deepEqual(describeFiles(own(backup)), describeFiles(site.live))
  })

  it('D35: a record cannot make a restore delete a file outside of the state', async () => {
    await install()
    const record = readRecord(site.live)
    writeRecord(site.live, { ...record, files: { ...record.files, '../../other': '' } })
    const source = await save()
    writeFiles(at('backup'), { other: '' })
    await restoreCode(at('backup'), state(), source!)
    assert.ok(fs.existsSync(at('backup/other')))
  })

  it('D34: the pause leaves out code and old caches, but never data', async () => {
    await install()
    site.write({ 'uploads/photo': '', 'lib/b/__pycache__/two.pyc': '' })
    const paths = ['uploads', 'uploads/photo', 'lib', 'lib/a', 'lib/b/two', 'lib/b/__pycache__']
    assert.deepEqual(listQuiet(await survey(), ...paths), ['lib/a', 'lib/b/two'])
    letAnHourPass()
    assert.deepEqual(listQuiet(await survey(), ...paths), paths.slice(2))
  })

  it('D34: a write among the code outdates a survey, and only what the service has written joins the pause', async () => {
    await install()
    const code = await survey()
    const verdicts: boolean[] = []
    for (const path of ['uploads/photo', 'lib/a/new/1/file', 'lib/a/new/2/file', 'app', 'app']) {
      site.write({ [path]: 'written' })
      verdicts.push(code.check('after the pause'))
      await code.survey()
    }
    assert.deepEqual(verdicts, [true, false, true, false, true])
    assert.deepEqual(listQuiet(code, 'app', 'lib/a', 'lib/a/new', 'lib/a/one', 'lib/b'), ['lib/a/one', 'lib/b'])
  })

  it('D34: a busy cache costs no further attempt, and an old file that changes before the pause joins it', async () => {
    await install()
    site.write({ stray: '', 'tmp/cache/0/file': '' })
    letAnHourPass()
    const code = await survey()
    site.write({ stray: 'written' })
    for (const [round, moment] of (['before the pause', 'after the pause'] as const).entries()) {
      for (const cache of ['lib/a/.cache', 'tmp/cache']) site.write({ [`${cache}/${round}/file`]: 'written' })
      assert.ok(code.check(moment))
    }
    assert.deepEqual(listQuiet(code, 'stray', 'lib'), ['lib'])
  })

  it('D34: files that are built on the host are shared, unless the earlier backup cannot be read', async () => {
    await install()
    site.write({ '.venv/package': 'built' })
    letAnHourPass()
    for (const day of ['monday', 'tuesday']) await save(day)
    assert.equal(fs.statSync(own('tuesday', '.venv/package')).nlink, 2)
    fs.mkdirSync(at('wednesday'))
    const earlier = new EarlierBackups(at('wednesday'), 'p1')
    mock.method(fs, 'readSync', () => {
      throw Object.assign(new Error('i/o error'), { code: 'EIO', syscall: 'read' })
    })
    syncBuiltinESMExports()
    const path = join(state(), 'files/object/.venv/package')
    assert.equal(await earlier.share(path, at(path)), false)
    assert.equal(earlier.notes.length, 1)
  })

  it("D34: backups share a program's shipped files, but neither its data nor a damaged copy", async () => {
    await install(CODE, 'installNumbered')
    site.write({ rows: 'row', app: 'changed' })
    letAnHourPass()
    await save('monday')
    const { atimeMs, mtimeMs } = fs.statSync(own('monday', 'key'))
    fs.writeFileSync(own('monday', 'key'), 'rot')
    fs.utimesSync(own('monday', 'key'), atimeMs / 1000, mtimeMs / 1000)
    await save('tuesday')
    const links = ['lib/a/one', 'rows', 'app', 'key'].map((path) => fs.statSync(own('tuesday', path)).nlink)
    assert.deepEqual(links, [2, 1, 1, 1])
    assert.deepEqual(describeFiles(own('tuesday')), describeFiles(site.live))
  })

  async function isComplete(more: Partial<JudgementInit> = {}): Promise<boolean> {
    await copyTree(site.live, at('judged/objects/App/1/files/object'))
    const objects = { App: { version: 1, attempt: 1 } }
    return (
      (await judgeBackup({ data: site.root, backup: at('judged'), objects, acceptsDamage: false, ...more }))
        .shortfall === undefined
    )
  }

  for (const how of ['install', 'installNumbered'] as const)
    it(`D34: code hides no loss of data, and less code is no loss (${how})`, async () => {
      await install({ library: MIB, 'places.db': 'shipped' }, how)
      assert.ok(await isComplete())
      await install({ app: '' }, how)
      assert.ok(await isComplete())
      await install({ other: MIB }, how)
      site.write({ 'uploads/photo': MIB })
      assert.ok(await isComplete())
      fs.rmSync(join(site.live, 'uploads/photo'))
      assert.ok(!(await isComplete()))
    })

  it('D34: files that "data" forgets count, and those that a release gives up do not', async () => {
    await install()
    site.write({ 'uploads/photo': Buffer.alloc(4 * MIB.length), forgotten: MIB })
    assert.ok(await isComplete({ scratch: { App: [] } }))
    fs.rmSync(join(site.live, 'uploads/photo'))
    writeMigration(site.live, { archive: version.packed.sha256, data: [] })
    assert.ok(await isComplete({ scratch: { App: ['/uploads'] } }))
    fs.rmSync(join(site.live, 'forgotten'))
    assert.ok(!(await isComplete({ scratch: { App: ['/uploads'] } })))
  })

  it('D34: a stray file that a rollback has saved is no loss', async () => {
    await install()
    site.write({ 'exports/all.zip': MIB })
    assert.ok(await isComplete())
    fs.renameSync(join(site.live, 'exports'), join(site.live, '.upstart-saved'))
    assert.ok(await isComplete())
  })

  it("D34: a file that passes through a program's quiet directory outdates the survey", async () => {
    await install(CODE, 'installNumbered')
    site.write({ job: '' })
    const code = await survey('backup', false)
    fs.renameSync(join(site.live, 'job'), join(site.live, 'empty/job'))
    fs.renameSync(join(site.live, 'empty/job'), join(site.live, 'done'))
    assert.equal(code.check('after the pause'), false)
  })

  it('D34: the summary of an earlier release, which includes the code, neither causes an alarm nor hides one', async () => {
    await install({ library: MIB, 'places.db': 'shipped' })
    site.write({ 'uploads/photo': MIB })
    await copyTree(site.live, at('good/objects/App/1/files/object'))
    const objects = { App: { version: 1, attempt: 1 } }
    await describeBackup(at('good'), { at: new Date().toISOString(), peer: 'p1', fleet: '', release: '', objects })
    const judge = (mib: number, good?: string): Promise<boolean> => {
      const summary = { App: { bytes: mib * MIB.length, databases: ['files/object/places.db'] } }
      writeFiles(site.root, { 'backup-contents.json': JSON.stringify(summary) })
      return isComplete({ findLastGood: () => good })
    }
    assert.ok(await judge(2))
    assert.ok(await judge(20, at('good')))
    fs.rmSync(join(site.live, 'uploads/photo'))
    assert.ok(!(await judge(2, at('good'))))
  })
})
