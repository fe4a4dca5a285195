/** SPEC Y43: a host installs a version by its differences, in a directory in which an application has already run. */
import assert from 'node:assert/strict'
import fs, {
  chownSync,
  existsSync,
  linkSync,
  lstatSync,
  readdirSync,
  readFileSync,
  rmSync,
  statfsSync,
  symlinkSync,
  utimesSync,
  writeFileSync
} from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { join, relative } from 'node:path'
import { mock } from 'node:test'
import { formatStamp } from '../../../../node/base/files/copied-files.ts'
import { LOCAL_SYSTEMS } from '../../../../node/base/files/file-sync.ts'
import { HeldFile } from '../../../../node/base/files/held-directory.ts'
import { readRecord, writeRecord } from '../../../../node/library/program/installation-record.ts'
import { sealHandlers, sealsIn } from '../../../../node/peer/processes/seal-store.ts'
import { Transform } from '../../../../node/peer/runtime/transform.ts'
import { writeMigration } from '../../../../node/platform/applications/sandbox/application-record.ts'
import { APPLICATION_STEPS } from '../../../../node/platform/applications/sandbox/application-steps.ts'
import { waitForTick } from '../../../../node/platform/applications/sandbox/change-watch.ts'
import { CodeDirectory } from '../../../../node/platform/applications/sandbox/code-directory.ts'
import parkState from '../../../../node/platform/applications/sandbox/parked-state.ts'
import { StrayFinder } from '../../../../node/platform/applications/sandbox/stray-files.ts'
import { FIRST_INSTALLATION } from '../../../../src/http-method.ts'
import { ApplicationPaths } from '../../../../src/upgrade/application/application-paths.ts'
import { type Files, Site, shell, type Version, writeFiles } from '../../library/program/application-fixture.ts'

/** With this file, an application is large. */
const BALLAST = 'lib/ballast'
const LARGE: Files = { [BALLAST]: Buffer.alloc(8 * 2 ** 20) }
const DATA = { data: ['db/rows'] }

/** Returns every entry below a directory, without the ballast and the peer's records. */
function readTree(directory: string): Record<string, string> {
  const entries = readdirSync(directory, { recursive: true, withFileTypes: true }).map((entry) => {
    const path = join(entry.parentPath, entry.name)
    return [relative(directory, path), entry] as const
  })
  const listed = entries.filter(([name]) => name !== BALLAST && !/^\.upstart-\w+\.json/.test(name))
  return Object.fromEntries(
    listed.map(([name, entry]) => [name, entry.isFile() ? readFileSync(join(directory, name), 'utf8') : 'not a file'])
  )
}

class Crash extends Error {}

/** Lets `work` change the disk a number of times, and makes every further change fail. Returns whether it got that far. */
async function crashAfter(changes: number, work: () => Promise<unknown>): Promise<boolean> {
  let left = changes
  for (const name of ['renameSync', 'rmSync', 'mkdirSync', 'writeFileSync', 'chmodSync', 'lutimesSync'] as const) {
    const original = fs[name]
    mock.method(fs, name, (...args: unknown[]) => {
      if (left-- <= 0) throw new Crash()
      return Reflect.apply(original, fs, args)
    })
  }
  syncBuiltinESMExports()
  try {
    await work()
    return false
  } catch (error) {
    if (left >= 0) throw error
    return true
  } finally {
    mock.restoreAll()
    syncBuiltinESMExports()
  }
}

/** Calls `before` ahead of each rename that `work` makes. */
async function watchRenames(before: (from: string) => void, work: () => Promise<unknown>): Promise<void> {
  const { renameSync } = fs
  mock.method(fs, 'renameSync', (from: fs.PathLike, to: fs.PathLike) => {
    before(String(from))
    renameSync(from, to)
  })
  syncBuiltinESMExports()
  await work().finally(() => {
    mock.restoreAll()
    syncBuiltinESMExports()
  })
}

const storeSeal = (host: string, seal: unknown): void =>
  void Reflect.apply(sealHandlers(sealsIn(host))['sealed']!, undefined, [[seal]])

const start = ({ Class }: Version, directory: string): Promise<void> =>
  Reflect.get(Class, FIRST_INSTALLATION)({ peer: 'peer', group: null, version: 1, directory, log: () => undefined })

describe('the reused directories of a large application', function () {
  this.timeout(120_000)
  let site: Site
  beforeEach(() => {
    site = new Site(true)
  })
  afterEach(() => site.remove())

  /** The temporary directory of a test may be in memory, where no file gets a stamp. */
  function moveToDisk(this: Mocha.Context): void {
    if (!LOCAL_SYSTEMS.has(statfsSync('/var/tmp').type)) this.skip() // lacks: ext4, XFS or btrfs
    site.remove()
    site = new Site(true, '/var/tmp')
  }

  const large = (files: Files, more = {}) => site.version({ ...LARGE, ...files }, { ...DATA, ...more })
  const statusOf = (path: string) => lstatSync(join(site.live, path))
  const spare = (): string => join(site.root, 'spare-code/App')

  it('Y43: unchanged files stay with their times, and a changed file gets a new time even if it was there before @long', async function () {
    moveToDisk.call(this)
    const one = await large({ app: '1', 'old/file': '' })
    const two = await large({ app: '2', 'new/file': '' })
    await site.install(one)
    const ballast = statusOf(BALLAST)
    const first = statusOf('app')
    site.write({ 'db/rows': 'row' })
    await site.upgrade(two)
    const second = statusOf('app')
    assert.ok(Math.abs(statusOf(BALLAST).mtimeMs - ballast.mtimeMs) < 0.01)
    await site.rollBack(two, one)
    assert.equal(formatStamp(statusOf(BALLAST)), formatStamp(ballast))
    assert.notEqual(Math.floor(second.mtimeMs / 1000), Math.floor(first.mtimeMs / 1000))
    assert.notEqual(Math.floor(statusOf('app').mtimeMs / 1000), Math.floor(second.mtimeMs / 1000))
    assert.ok(statusOf('old').mtimeMs > first.mtimeMs)
    assert.deepEqual(Object.keys(readTree(site.live)).sort(), ['app', 'db', 'db/rows', 'lib', 'old', 'old/file'])
    assert.deepEqual(
      site.replaced.map((one) => readTree(join(one, 'files/object'))),
      Array(2).fill({ db: 'not a file', 'db/rows': 'row' })
    )

    // One file may have been too new for a stamp at first.
    await waitForTick([lstatSync(join(spare(), BALLAST))])
    await site.upgrade(two)
    await site.upgrade(one)
    const opened = mock.method(fs, 'openSync')
    syncBuiltinESMExports()
    await site.upgrade(two).finally(() => {
      opened.mock.restore()
      syncBuiltinESMExports()
    })
    const paths = opened.mock.calls.map((call) => String(call.arguments[0]))
    assert.ok(paths.length > 0)
    assert.deepEqual(
      paths.filter((path) => path.endsWith('ballast')),
      []
    )
  })

  it('Y43: a changed file is overwritten in place, unless the application has touched or linked it @long', async function () {
    moveToDisk.call(this)
    const filler = Object.fromEntries(Array.from({ length: 500 }, (_, at) => [`filler/${at}`, '']))
    const before = { longer: 'a', shorter: 'a'.repeat(9000), emptied: 'a', same: 'a', touched: 'a', linked: 'a' }
    const after = { longer: 'b'.repeat(5000), shorter: 'b', emptied: '', same: 'b', touched: 'b', linked: 'b' }
    const directory = join(site.root, 'reused')
    const seals = { directory: sealsIn(site.root), report: (seal: unknown) => storeSeal(site.root, seal) }
    const update = async (version: Version) =>
      (await CodeDirectory.update(directory, { ...version, seals })).record({ dropped: new Map(), history: [] })
    const one = await site.version({ ...filler, ...before }, DATA)
    await update(one)
    // A file that has just been written gets no stamp.
    await waitForTick(Object.keys(before).map((path) => lstatSync(join(directory, path))))
    await update(one)
    writeFiles(directory, { touched: 'own' })
    linkSync(join(directory, 'linked'), join(site.root, 'link'))
    const held = Object.keys(after).map((path) => new HeldFile(join(directory, path)))

    await update(await site.version({ ...filler, ...after }, DATA))
    const seen = held.map(({ descriptor }) => readFileSync(descriptor, 'utf8'))
    for (const file of held) file[Symbol.dispose]()
    assert.deepEqual(readTree(directory), { ...filler, filler: 'not a file', ...after })
    assert.deepEqual(seen, Object.values({ ...after, touched: 'own', linked: 'a' }))
  })

  it('Y43: a snapshot omits code that was merged with adopted data, although that code has no seal @long', async () => {
    const filler = Object.fromEntries(Array.from({ length: 700 }, (_, at) => [`lib/${at}`, '']))
    const version = await site.version({ ...filler, settings: 'shipped' }, DATA)
    site.write({ 'db/rows': 'row', settings: 'own' })
    await site.install(version)
    const oldDirectory = join(site.live, '../..')
    assert.deepEqual([site.spare!.measure(oldDirectory), site.spare!.hasLargeCode(oldDirectory)], [undefined, true])

    const newDirectory = join(site.root, 'snapshot')
    const versions = { from: 0, to: 0, skipped: [], carried: [], futures: [] }
    const plan = { ...versions, object: 'App', peer: '', group: null, module: null, oldDirectory, newDirectory }
    const ignore = () => undefined
    const outward = { log: ignore, progress: ignore, applications: APPLICATION_STEPS }
    await new Transform({ ...plan, omitsCode: true }, outward, null).copySnapshot(0, true)
    const copy = join(newDirectory, 'files/object')
    assert.deepEqual(readTree(copy), { db: 'not a file', 'db/rows': 'row', settings: 'own' })
    await site.spare!.lendToParked(newDirectory)
    await start(version, copy)
    assert.deepEqual(readTree(copy), readTree(site.live))
  })

  it('Y43: a migration that overwrites a shipped file leaves the old version intact, and reaches no later one @long', async () => {
    await site.install(await large({ 'lib/code': 'shipped' }))
    await site.upgrade(await large({ 'lib/code': 'shipped', app: '2' }))
    const migrate = shell('printf damaged > lib/code; false')
    await assert.rejects(site.upgrade(await large({ 'lib/code': 'shipped' }, { migrate })), /"migrate" failed/)
    assert.equal(readTree(site.live)['lib/code'], 'shipped')
    assert.ok(existsSync(join(spare(), BALLAST)))
    await site.upgrade(await large({ 'lib/code': 'shipped', app: '4' }))
    assert.equal(readTree(site.live)['lib/code'], 'shipped')
  })

  it('Y43: nothing that the application has left in the directory survives, even with a forged record @long', async function () {
    moveToDisk.call(this)
    const files = { same: 'shipped', linked: 'shipped', 'folder/file': 'shipped' }
    const version = await large(files)
    await site.install(version)
    const expected = readTree(site.live)
    await site.upgrade(version)
    const outside = join(site.root, 'outside')
    writeFiles(outside, { file: 'outside' })
    const { atime, mtime } = lstatSync(join(spare(), 'same'))
    writeFiles(spare(), { same: 'damaged', 'extra/file': '' })
    utimesSync(join(spare(), 'same'), atime, mtime)
    writeFileSync(Buffer.concat([Buffer.from(`${spare()}/`), Buffer.from([0xff])]), '')
    linkSync(join(spare(), 'linked'), join(outside, 'link'))
    rmSync(join(spare(), 'folder'), { recursive: true })
    symlinkSync(outside, join(spare(), 'folder'))
    const record = readRecord(spare())
    record.stamps!.files[Object.keys(record.files).indexOf('same')] = formatStamp(lstatSync(join(spare(), 'same')))
    writeRecord(spare(), record)

    await site.upgrade(version)
    assert.deepEqual(readTree(site.live), expected)
    assert.equal(statusOf('linked').nlink, 1)
    assert.deepEqual(readTree(outside), { file: 'outside', link: 'shipped' })
  })

  it('Y43: a release that fails while it takes over the data leaves none in the spare directory @long', async () => {
    const data = ['a', 'db/rows']
    await site.install(await large({}, { data }))
    site.write({ a: 'private', 'db/rows': 'private' })
    await assert.rejects(site.upgrade(await large({ db: 'a file' }, { data })), /db contains data/)
    assert.ok(existsSync(join(spare(), BALLAST)))
    assert.ok(!Object.values(readTree(spare())).includes('private'))
  })

  it('Y43: a directory whose update has failed is not kept', async () => {
    const next = await site.version({ app: '2' }, DATA)
    const attempt = join(site.root, 'attempt')
    const times = () => assert.fail('the disk is full')
    await assert.rejects(CodeDirectory.update(join(attempt, '.code'), next, times), /the disk is full/)
    await site.spare!.reclaim(attempt, parkState)
    assert.deepEqual([existsSync(spare()), readdirSync(attempt)], [false, []])
  })

  it('Y43: of two processes that borrow or return the directory at once, neither fails', async () => {
    const attempt = join(site.root, 'attempt')
    const returned = { '.upstart-files.json': '{}', theirs: '' }
    writeFiles(spare(), returned)
    await watchRenames(
      () => rmSync(spare(), { recursive: true }),
      () => site.spare!.lend(attempt)
    )
    writeFiles(join(attempt, '.code'), { '.upstart-files.json': '{}', ours: '' })
    await watchRenames(
      () => writeFiles(spare(), returned),
      () => site.spare!.reclaim(attempt, parkState)
    )
    assert.deepEqual([readTree(spare()), readdirSync(attempt)], [{ theirs: '' }, []])
  })

  it('Y43: a state with an entry that cannot be moved stays whole', async () => {
    await site.install(await site.version({ app: '1', 'db/schema': '' }, DATA))
    site.write({ 'db/rows': 'row', 'one/file': '', 'two/file': '' })
    const attempt = join(site.live, '../..')
    const whole = readTree(site.live)
    const record = readRecord(site.live)
    let moves = 0
    const refuse = (from: string): void => {
      if (from.includes('/.parking/') && ++moves === 4) throw new Error('this entry belongs to another account')
    }
    await assert.rejects(
      watchRenames(refuse, () => parkState(attempt)),
      /another account/
    )
    assert.deepEqual([readTree(site.live), readRecord(site.live)], [whole, record])
    assert.equal(site.spare!.isHalfParked(attempt), false)
  })

  it('Y43: what belongs to another account stays with the state, even if it is as it was shipped', async function () {
    if (process.getuid?.() !== 0) return this.skip() // lacks: root
    await site.install(await site.version({ app: '1', own: '', 'lib/file': '' }, DATA))
    for (const path of ['app', 'lib']) chownSync(join(site.live, path), 1234, 1234)
    await parkState(join(site.live, '../..'))
    assert.deepEqual(readTree(join(site.live, '../../.code')), { own: '' })
  })

  it('Y43: a parked state gets its code back although the service has replaced a directory with a symlink', async () => {
    const version = await site.version({ app: '1', 'log/old/.keep': '' }, DATA)
    await site.install(version)
    rmSync(join(site.live, 'log'), { recursive: true })
    symlinkSync('missing', join(site.live, 'log'))
    await parkState(join(site.live, '../..'))
    await start(version, site.live)
    assert.deepEqual(readTree(site.live), { app: '1', db: 'not a file', log: 'not a file' })
  })

  it('Y43: a host stores only the first seal of a process', () => {
    const seal = { inode: 1, createdAt: 1, sha256: 'a'.repeat(64), bytes: 1 }
    const { sealed } = sealHandlers(sealsIn(site.root))
    for (const reported of [null, seal]) Reflect.apply(sealed!, undefined, [[reported]])
    assert.equal(existsSync(sealsIn(site.root)), false)
    Reflect.apply(sealHandlers(sealsIn(site.root))['sealed']!, undefined, [[seal]])
    assert.deepEqual(readdirSync(sealsIn(site.root)), ['1'])
  })

  it('Y43: a directory that an earlier release has installed is upgraded, and stays whole', async () => {
    const one = await site.version({ app: '1', kept: 'same' }, DATA)
    await site.installNumbered(one)
    writeMigration(site.live, { archive: one.packed.sha256, ...DATA })
    site.write({ 'db/rows': 'row' })
    const before = readTree(site.live)
    const { mtimeMs } = statusOf('kept')
    await site.upgrade(await site.version({ app: '2', kept: 'same' }, DATA))
    assert.deepEqual(readTree(site.live), { ...before, app: '2' })
    assert.ok(Math.abs(statusOf('kept').mtimeMs - mtimeMs) < 0.01)
    await parkState(site.replaced[0]!)
    assert.deepEqual(readTree(join(site.replaced[0]!, 'files/object')), before)
  })

  it('Y43: an update that is interrupted at any step is completed by the next one @long', async () => {
    const one = await site.version({ app: '1', 'old/file': '', same: '', retyped: '' }, DATA)
    const two = await site.version({ app: '2', 'new/file': '', same: '', 'retyped/file': '' }, DATA)
    const directory = join(site.root, 'reused')
    const update = async (version: Version) =>
      (await CodeDirectory.update(directory, version, () => 1000)).record({ dropped: new Map(), history: [] })
    let changes = 0
    do {
      await update(one)
      assert.deepEqual(readTree(directory), readTree(join(one.bundle, 'code')))
    } while (await crashAfter(changes++, () => update(two)))
    assert.deepEqual(readTree(directory), readTree(join(two.bundle, 'code')))
    assert.ok(changes > 10)
  })

  it('Y43: a first installation that is interrupted at any step is repeated @long', async () => {
    const version = await site.version({ app: '1', 'lib/file': 'shipped' }, DATA)
    let changes = 0
    for (let hasCrashed = true; hasCrashed; changes++) {
      const directory = join(site.root, `attempt-${changes}/files/object`)
      hasCrashed = await crashAfter(changes, () => start(version, directory))
      await start(version, directory)
      assert.deepEqual(readTree(directory), { ...readTree(join(version.bundle, 'code')), db: 'not a file' })
      const { strays } = new StrayFinder(directory, new ApplicationPaths({ ...DATA, scratch: [] })).survey()
      assert.deepEqual(strays, [])
    }
    assert.ok(changes > 10)
  })

  it('Y43: the only copy of a parked state gets its code back, wherever that is interrupted @long', async () => {
    const version = await site.version({ 'lib/same': 's', 'lib/changed': 's', 'bin/gone': 's', 'bin/run': 's' }, DATA)
    let changes = 0
    for (let hasCrashed = true; hasCrashed; changes++) {
      const attempt = join(site.root, `attempt-${changes}`)
      const directory = join(attempt, 'files/object')
      await start(version, directory)
      writeFiles(directory, { 'db/rows': 'row', 'lib/changed': 'own' })
      rmSync(join(directory, 'bin/gone'))
      const whole = readTree(directory)
      await parkState(attempt)
      rmSync(join(attempt, '.code'), { recursive: true })
      hasCrashed = await crashAfter(changes, () => start(version, directory))
      await start(version, directory)
      assert.deepEqual(readTree(directory), whole, `after ${changes} changes`)
      assert.notEqual(readRecord(directory).stamps, undefined)
    }
    assert.ok(changes > 10)
  })

  it('Y43: a parked state gets its code back with or without a spare directory, wherever the parking was interrupted @long', async () => {
    const version = await site.version(
      { 'lib/same': 's', 'lib/changed': 's', deleted: 's', 'db/schema': 's', 'empty/': '' },
      DATA
    )
    let changes = 0
    for (let hasCrashed = true; hasCrashed; changes++) {
      const attempt = join(site.root, `attempt-${changes}`)
      const directory = join(attempt, 'files/object')
      await start(version, directory)
      writeFiles(directory, { 'db/rows': 'row', 'lib/changed': 'own', 'own/': '' })
      rmSync(join(directory, 'deleted'))
      const whole = readTree(directory)
      hasCrashed = await crashAfter(changes, () => parkState(attempt))
      await parkState(attempt)
      assert.deepEqual(Object.keys(readTree(directory)).sort(), ['db', 'db/rows', 'lib', 'lib/changed', 'own'])
      if (changes % 2 === 0) rmSync(join(attempt, '.code'), { recursive: true })
      await start(version, directory)
      assert.deepEqual(readTree(directory), whole, `after ${changes} changes`)
    }
    assert.ok(changes > 10)
  })
})
