import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import {
  appendFileSync,
  chmodSync,
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { pack } from 'tar-stream'
import { mirror } from '../../../../../node/base/files/mirror.ts'
import { filesOf, ObjectState } from '../../../../../node/base/sqlite/object-state.ts'
import { installerOf } from '../../../../../node/library/program/installation.ts'
import { noteDeletions, RECORD } from '../../../../../node/library/program/installation-record.ts'
import { Transform } from '../../../../../node/peer/runtime/transform.ts'
import { missingFiles } from '../../../../../node/platform/export/server-files.ts'
import {
  makeView,
  ServerFiles,
  type ServerFilesOptions
} from '../../../../../node/platform/servers/sandbox/server-files.ts'
import { serverProgramSchema } from '../../../../../src/upgrade/server-recipe.ts'
import { until } from '../../../../harness/fleet.ts'
import { removeDirectory } from '../../../../harness/removal.ts'

describe('the files of a server (SPEC X3)', () => {
  let root: string
  let directory: string
  let logged: string[]
  beforeEach(() => {
    logged = []
    root = mkdtempSync(join(tmpdir(), 'upstart-server-files-'))
    directory = join(root, 'object')
    mkdirSync(directory)
  })
  afterEach(() => removeDirectory(root))

  const read = (path: string) => readFileSync(join(directory, path), 'utf8')
  const contentsOf = (path: string) => (existsSync(join(directory, path)) ? read(path) : null)
  /** Changes a file in place as a server would, or deletes the file. */
  const write = (path: string, contents: string | null) =>
    contents === null
      ? rmSync(join(directory, path), { recursive: true })
      : writeFileSync(join(directory, path), contents)
  const modeOf = (path: string) => (statSync(join(directory, path)).mode & 0o777).toString(8)

  /**
   * A name that ends in "/" is a directory, whose contents are its permissions. Contents that begin with "->" are the target of
   * a symlink, and null leaves the file out.
   */
  async function archive(files: Record<string, string | null>) {
    const tar = pack()
    // As in a bundle, the same files must always give the same archive.
    const mtime = new Date(0)
    for (const [name, contents] of Object.entries(files)) {
      if (contents === null) continue
      if (name.endsWith('/')) tar.entry({ name, mtime, type: 'directory', mode: Number.parseInt(contents || '755', 8) })
      else if (contents.startsWith('->')) tar.entry({ name, mtime, type: 'symlink', linkname: contents.slice(2) })
      else tar.entry({ name, mtime }, contents)
    }
    tar.finalize()
    const bytes = await buffer(tar)
    const sha256 = createHash('sha256').update(bytes).digest('hex')
    writeFileSync(join(root, sha256), bytes)
    return { archive: sha256, sha256, trees: [] }
  }
  async function version(files: Record<string, string | null>) {
    const packed = await archive(files)
    return (options: ServerFilesOptions = {}) =>
      new ServerFiles(root, packed, directory, { log: (message) => logged.push(message), ...options })
  }
  /** Takes a server through an upgrade or a rollback. */
  async function ship(files: Record<string, string | null>, options: ServerFilesOptions = {}) {
    const next = (await version(files))(options)
    await next.stage()
    await next.install()
  }
  const installProgram = async (files: Record<string, string | null>) => {
    logged = await installerOf(await archive(files), root).installIn(directory, join(root, 'unpacked'))
    // The files are synced in the background, which must be over before the next version replaces them.
    await until('the files are synced', () => existsSync(join(root, 'unpacked/complete')))
  }
  const ROLLBACK = { isRollback: true }

  const UNTOUCHED = 'untouched'
  const CONFLICT = 'conflict'
  type Contents = string | null
  /** `upgrade` and `rollback` are the resulting contents. `saves` is true if the rollback keeps a copy of the server's file. */
  const RULES: [
    old: Contents,
    next: Contents,
    server: Contents,
    upgrade: Contents,
    rollback: Contents,
    saves?: true
  ][] = [
    [null, 'B', UNTOUCHED, 'B', 'B'],
    [null, 'B', 'own', CONFLICT, 'B', true],
    [null, 'B', 'B', 'B', 'B'],
    [null, null, 'own', 'own', 'own'],
    ['A', 'A', UNTOUCHED, 'A', 'A'],
    ['A', 'A', 'own', 'own', 'own'],
    ['A', 'A', null, null, null],
    ['A', 'B', UNTOUCHED, 'B', 'B'],
    ['A', 'B', 'own', CONFLICT, 'B', true],
    ['A', 'B', 'B', 'B', 'B'],
    ['A', 'B', null, CONFLICT, null],
    ['A', null, UNTOUCHED, null, null],
    ['A', null, 'own', 'own', 'own'],
    ['A', null, null, null, null]
  ]
  for (const [old, next, server, upgrade, rollback, saves] of RULES) {
    const did = server === null ? 'deleted it' : server === UNTOUCHED ? 'did nothing' : `wrote ${server}`
    const title = `Y21 ${old ?? 'no file'} is followed by ${next ?? 'no file'}, and the service ${did}`
    const before = { bin: '1', file: old }
    const after = { bin: '2', file: next }
    /** @param install installs a version's files */
    async function check(install: (files: typeof before) => Promise<void>, expected: Contents, isSaved = false) {
      await install(before)
      if (server !== UNTOUCHED) write('file', server)
      logged = []
      if (expected === CONFLICT) {
        await assert.rejects(install(after), /^Error: file .*"exclude"/)
        return assert.deepEqual([read('bin'), contentsOf('file')], ['1', server])
      }
      await install(after)
      assert.deepEqual([read('bin'), contentsOf('file')], ['2', expected])
      assert.equal(contentsOf('.upstart-saved/1/file'), isSaved ? server : null)
      const isReported = isSaved || (next !== null && expected !== next)
      assert.deepEqual(
        logged.map((line) => line.endsWith(': file')),
        isReported ? [true] : []
      )
    }
    it(`${title}: upgrade of a server`, () => check(ship, upgrade))
    it(`${title}: rollback of a server`, () => check((files) => ship(files, ROLLBACK), rollback, saves))
    if (upgrade !== CONFLICT) continue
    it(`${title}: upgrade of a program`, () => check(installProgram, upgrade))
    it(`${title}: rollback of a program`, async () => {
      await installProgram(after)
      await check(installProgram, rollback, saves)
    })
  }

  it('what the server has deleted or changed stays that way through later versions and rollbacks', async () => {
    const first = { bin: '1', marker: 'init', conf: 'shipped', 'seeds/': '', 'seeds/one': 'seed' }
    await ship(first)
    for (const path of ['marker', 'seeds']) write(path, null)
    write('conf', 'own')
    const steps: [Record<string, string>, ServerFilesOptions?][] = [
      [{ ...first, bin: '2' }],
      [{ bin: '3' }],
      [{ ...first, bin: '2' }, ROLLBACK],
      [{ bin: '5' }],
      [{ bin: '6' }],
      [{ ...first, bin: '7' }]
    ]
    for (const [files, options] of steps) {
      await ship(files, options)
      assert.deepEqual(readdirSync(directory).sort(), [RECORD, 'bin', 'conf'])
      assert.deepEqual([read('bin'), read('conf')], [files['bin'], 'own'])
    }
  })

  it('a deleted file is installed again if it was dropped and comes back with other contents', async () => {
    await ship({ bin: '1', marker: 'init' })
    write('marker', null)
    await ship({ bin: '2' })
    await ship({ bin: '3', marker: 'init again' })
    assert.equal(read('marker'), 'init again')
  })

  it('each rollback keeps its own copy, and the next upgrade replaces the restored file', async () => {
    await ship({ conf: '1' })
    for (const round of ['first', 'second']) {
      await ship({ conf: '2' })
      write('conf', round)
      await ship({ conf: '1' }, ROLLBACK)
    }
    assert.deepEqual(['conf', '.upstart-saved/1/conf', '.upstart-saved/2/conf'].map(read), ['1', 'first', 'second'])
  })

  it('a record of release 0.2.0 shows what the server has deleted, and private directories become private', async () => {
    const digest = (text: string) => createHash('sha256').update(text).digest('hex')
    write('bin', '1')
    mkdirSync(join(directory, 'keys'))
    write(RECORD, JSON.stringify({ sha256: digest('archive'), files: { bin: digest('1'), 'init/marker': digest('') } }))
    await ship({ bin: '2', 'init/': '', 'init/marker': '', 'keys/': '700' })
    assert.deepEqual([read('bin'), contentsOf('init'), modeOf('keys')], ['2', null, '700'])
  })

  it('adopted files take precedence over shipped files, except for the programs of the recipe', async () => {
    for (const path of ['conf', 'bin']) write(path, 'adopted')
    await assert.rejects(ship({ bin: '1', conf: '1' }, { programs: ['bin'] }), /^Error: bin is a program/)
    write('bin', null)
    await ship({ bin: '1', conf: '1' }, { programs: ['bin'] })
    assert.match(logged.join(), /not installed.*: conf$/)
    write('bin', null)
    await ship({ bin: '1', conf: '1', more: '' }, { programs: ['bin'] })
    assert.deepEqual([read('bin'), read('conf')], ['1', 'adopted'])
  })

  for (const copied of [['data'], ['data', RECORD]])
    it(`a deleted file stays deleted after a migration that copies ${copied.join(' and ')}`, async () => {
      const oldDirectory = join(root, 'old')
      const newDirectory = join(root, 'new')
      directory = filesOf(oldDirectory, 'object')
      mkdirSync(directory, { recursive: true })
      new ObjectState(oldDirectory).close()
      await ship({ bin: '1', lib: 'same', marker: 'init' })
      write('marker', null)
      write('data', 'writes')
      const versions = { from: 1, to: 2, skipped: [], carried: [], futures: [] }
      const plan = { object: 'A', peer: 'me', group: null, module: null, oldDirectory, newDirectory, ...versions }
      const outward = { log: () => undefined, progress: () => undefined }
      await new Transform(plan, outward, ({ old, new: next }) => {
        for (const path of copied) cpSync(join(old.directory, path), join(next.directory, path))
        writeFileSync(join(next.directory, 'conf'), 'generated')
      }).run(0)
      directory = filesOf(newDirectory, 'object')
      await ship({ bin: '2', lib: 'same', marker: 'init', conf: 'shipped' })
      assert.deepEqual(['bin', 'lib', 'marker', 'conf'].map(contentsOf), ['2', 'same', null, 'generated'])
    })

  it('directories get their shipped permissions, and keep those of the server until a version changes them', async () => {
    const modes = () => ['data', 'logs', 'share'].map(modeOf)
    const first = { 'data/': '700', 'logs/': '755', 'share/': '555', 'share/x': '1' }
    await ship(first)
    assert.deepEqual(modes(), ['700', '755', '755'])
    chmodSync(join(directory, 'logs'), 0o700)
    await ship({ ...first, 'data/': '750' })
    assert.deepEqual(modes(), ['750', '700', '755'])
    await ship(first, ROLLBACK)
    assert.deepEqual(modes(), ['700', '700', '755'])
  })

  it('a rollback does not widen the permissions of a directory that the server has restricted', async () => {
    await ship({ 'data/': '755' })
    chmodSync(join(directory, 'data'), 0o700)
    await ship({ 'data/': '700' })
    await ship({ 'data/': '755' }, ROLLBACK)
    assert.equal(modeOf('data'), '700')
  })

  it('a rollback leaves live data in place that began as a shipped file, if release 0.2.0 has forgotten the file', async () => {
    const digest = (text: string) => createHash('sha256').update(text).digest('hex')
    write('bin', '2')
    write('data.db', 'live')
    write(RECORD, JSON.stringify({ sha256: digest('archive'), files: { bin: digest('2') } }))
    await assert.rejects(ship({ bin: '3', 'data.db': 'other' }), /data\.db/)
    await ship({ bin: '1', 'data.db': 'seed' }, ROLLBACK)
    assert.deepEqual(['bin', 'data.db'].map(read), ['1', 'live'])
  })

  it('a program recognizes its rollback after a migration that copied only the data', async () => {
    await installProgram({ conf: '1' })
    const recordDeletions = noteDeletions(directory)
    directory = join(root, 'migrated')
    mkdirSync(directory)
    recordDeletions(directory)
    await installProgram({ conf: '2' })
    write('conf', 'rewritten')
    await installProgram({ conf: '1' })
    assert.deepEqual(['conf', '.upstart-saved/1/conf'].map(read), ['1', 'rewritten'])
  })

  it('a file in the place of a directory, or the reverse, blocks an upgrade but not a rollback', async () => {
    await ship({ bin: '1' })
    write('lib', 'own file')
    mkdirSync(join(directory, 'conf'))
    write('conf/x', 'own directory')
    const next = { 'lib/': '', 'lib/x': '2', conf: '2' }
    await assert.rejects(ship(next), /2 files have conflicts/)
    await ship(next, ROLLBACK)
    const paths = ['lib/x', 'conf', '.upstart-saved/1/lib', '.upstart-saved/1/conf/x']
    assert.deepEqual(paths.map(read), ['2', '2', 'own file', 'own directory'])
  })

  it('the hooks see neither a deleted file nor a removed file', async () => {
    await ship({ old: '1', marker: '', 'init/': '', 'init/marker': '' })
    for (const path of ['marker', 'init']) write(path, null)
    const staged = await (await version({ marker: '', 'init/': '', 'init/marker': '', 'init/new': '' }))().stage()
    makeView(join(root, 'view'), directory, staged)
    assert.deepEqual(readdirSync(join(root, 'view'), { recursive: true }).sort(), [RECORD, 'init', 'init/new'])
  })

  it('the export of a rollback that is not installed yet follows the same rules', async () => {
    await ship({ 'etc/': '', 'etc/conf': '2', 'init/': '', 'init/marker': '' })
    write('etc/conf', 'own')
    write('init', null)
    const packed = await archive({ 'etc/': '', 'etc/conf': '1', 'init/': '', 'init/marker': '', 'init/new': 'new' })
    const recipe = { ...serverProgramSchema.parse({ command: ['true'], ready: ['true'] }), packed }
    await mirror(await missingFiles({ recipe, bundle: root }, directory, join(root, 'scratch')), { bases: [root] })
    const paths = ['etc/conf', '.upstart-saved/1/etc/conf', 'init/marker', 'init/new']
    assert.deepEqual(paths.map(contentsOf), ['1', 'own', null, 'new'])
  })

  for (const next of ['the same version', 'the previous version'])
    it(`after an installation is interrupted, ${next} does not mistake its changes for those of the server`, async () => {
      const first = { conf: '1', old: '1', marker: '' }
      await ship(first)
      write('marker', null)
      write('conf', 'own')
      // This interrupts the installation after `old` has been removed and `conf` has been saved.
      mkdirSync(join(directory, 'conf.upstart-new'))
      await assert.rejects(ship({ conf: '2' }, ROLLBACK))
      assert.deepEqual(['conf', 'old'].map(contentsOf), [null, null])
      write('conf.upstart-new', null)
      if (next === 'the same version') {
        await (await version({ conf: '2' }))().install()
        assert.equal(read('conf'), '2')
      }
      await ship(first, ROLLBACK)
      assert.deepEqual(['conf', 'old', 'marker', '.upstart-saved/1/conf'].map(contentsOf), ['1', '1', null, 'own'])
    })

  it('staging changes nothing, and the installation replaces and removes only what a version installed', async () => {
    await (await version({ bin: '1', old: '1' }))().install()
    writeFileSync(join(directory, 'data'), 'writes')
    const next = (await version({ bin: '2' }))()
    assert.deepEqual((await next.stage()).removed, ['old'])
    assert.deepEqual([read('bin'), read('old')], ['1', '1'])
    await next.install()
    assert.deepEqual([read('bin'), read('data')], ['2', 'writes'])
    assert.throws(() => read('old'), { code: 'ENOENT' })
  })

  it('a packed file that the server has written to survives an export and the next upgrade', async () => {
    const first = await version({ bin: '1', seed: 'seed' })
    await first().install()
    appendFileSync(join(directory, 'seed'), ' write')
    rmSync(join(directory, RECORD))
    await first().install()
    await (await version({ bin: '2', seed: 'seed' }))().install()
    assert.deepEqual([read('bin'), read('seed')], ['2', 'seed write'])
  })

  it('a conflict that arises after staging is found by staging again', async () => {
    await (await version({ conf: '1' }))().install()
    const next = (await version({ conf: '2' }))()
    await next.stage()
    rmSync(join(directory, 'conf'))
    writeFileSync(join(directory, 'conf'), 'rewritten')
    await assert.rejects(next.stage(), /conf .*"exclude"/)
  })

  it('a path that changes between symlink and directory is refused before the commit', async () => {
    await (await version({ 'real/': '', 'real/x': '1', bin: '->real' }))().install()
    await assert.rejects((await version({ 'bin/': '', 'bin/x': '2' }))().stage(), /bin .*directory/)
  })

  it('a rollback replaces the files of an installation that was interrupted', async () => {
    const first = await version({ bin: '1', old: '1' })
    await first().install()
    const next = (await version({ bin: '2', 'lib/': '', 'lib/x': '2' }))()
    await next.stage()
    // The draft of this file cannot be made.
    mkdirSync(join(directory, 'lib/x.upstart-new/in-the-way'), { recursive: true })
    await assert.rejects(next.install())
    await until('the other file is in place', () => read('bin') === '2')
    await first().install()
    assert.deepEqual([read('bin'), read('old')], ['1', '1'])
  })

  it('a rollback that was staged before the undone version was installed is planned again', async () => {
    const first = await version({ bin: '1' })
    await first().install()
    const back = first()
    await back.stage()
    await (await version({ bin: '2' }))().install()
    await back.install()
    assert.equal(read('bin'), '1')
  })
})
