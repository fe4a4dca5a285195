/** Mirroring makes the contents of a copy equal to its source. */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import fs, {
  chmodSync,
  chownSync,
  existsSync,
  lstatSync,
  lutimesSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readlinkSync,
  rmSync,
  type Stats,
  statSync,
  symlinkSync,
  unlinkSync,
  utimesSync,
  writeFileSync
} from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CopiedFiles } from '../../../../node/base/files/copied-files.ts'
import { Pass } from '../../../../node/base/files/copy-pass.ts'
import { UNFINISHED } from '../../../../node/base/files/file-attributes.ts'
import { syncNow, syncTree } from '../../../../node/base/files/file-sync.ts'
import { catchUp, mirror, withCompanions } from '../../../../node/base/files/mirror.ts'
import { takeRightsOf } from '../../../../node/base/files/owner-rights.ts'
import { quotaDisk } from '../../peer/store/quota-disk.ts'

describe('mirror', () => {
  let place: string
  let from: string
  let to: string
  beforeEach(() => {
    place = mkdtempSync(join(tmpdir(), 'upstart-mirror-'))
    ;[from, to] = [join(place, 'from'), join(place, 'deep/to')]
    mkdirSync(join(from, 'notes'), { recursive: true })
    writeFileSync(join(from, 'notes/a'), 'a'.repeat(3_000_000))
    writeFileSync(join(from, 'notes/b'), 'b')
    symlinkSync('notes', join(from, 'link'))
  })
  afterEach(() => rmSync(place, { recursive: true, force: true }))

  it('H8: a changed large file is not compared if it can be reflinked', async function () {
    this.timeout(60_000)
    const disk = quotaDisk(200)
    if (disk === undefined) return this.skip() // lacks: btrfs-progs and the right to mount
    try {
      const file = join(disk.directory, 'file')
      const copy = join(disk.directory, 'copy')
      writeFileSync(file, randomBytes(10_000_000))
      for (const head of ['one', 'two']) {
        writeFileSync(file, head, { flag: 'r+' })
        const pass = new Pass({ replacesFiles: true })
        await pass.copy(file, copy)
        assert.equal(pass.result.changedBytes, 10_000_000)
        assert.ok(readFileSync(copy).equals(readFileSync(file)))
      }
    } finally {
      disk.remove()
    }
  })

  it('writes only what differs, regardless of size and timestamps, and removes deleted files', async () => {
    const first = await mirror([{ from, to }])
    assert.deepEqual([first.bytes, first.changedBytes], [3_000_001, 3_000_001])
    assert.equal((await mirror([{ from, to }])).changedFiles, 0)
    const { atime, mtime } = statSync(join(from, 'notes/a'))
    writeFileSync(join(from, 'notes/a'), 'c', { flag: 'r+' })
    utimesSync(join(from, 'notes/a'), atime, mtime)
    rmSync(join(from, 'notes/b'))
    const next = await mirror([{ from, to }])
    assert.deepEqual([next.changedFiles, next.changedBytes], [2, 1024 * 1024])
    assert.equal(readFileSync(join(to, 'notes/a'), 'utf8').slice(0, 2), 'ca')
    assert(!existsSync(join(to, 'notes/b')))
    assert.equal(readlinkSync(join(to, 'link')), 'notes')
  })

  it('H8: a file is read again only if it or its copy has changed', async () => {
    const read: string[] = []
    const copied = new (class extends CopiedFiles {
      override note(path: string, status: Stats, file?: number): void {
        if (file !== undefined) read.push(path)
        super.note(path, status, file)
      }
    })()
    const copy = () => new Pass({ copied }).copy(from, to)
    const source = join(from, 'notes/b')
    const target = join(to, 'notes/b')
    // Wait, because a file that was just written could change again without getting a new timestamp.
    while (Date.now() - statSync(source).ctimeMs < 100);
    await copy()
    assert.equal(read.length, 2)
    await copy()
    assert.equal(read.length, 2)
    const { atime, mtime } = statSync(source)
    writeFileSync(source, 'c')
    utimesSync(source, atime, mtime)
    await copy()
    assert.equal(readFileSync(target, 'utf8'), 'c', 'length and time are those of before')
    writeFileSync(target, 'x')
    await copy()
    assert.equal(readFileSync(target, 'utf8'), 'c', 'the copy had changed')
  })

  it('H8: a file on another file system is always read again', () => {
    const status = statSync(join(from, 'notes/b'))
    status.ctimeMs -= 60_000
    for (const [device, isUnchanged] of [
      [status.dev, true],
      [status.dev + 1, false]
    ] as const) {
      const copied = new CopiedFiles(device)
      copied.note('b', status)
      copied.noteCopy('b', status)
      assert.equal(copied.isUnchanged('b', status, status), isUnchanged)
    }
  })

  it('new files belong to the owner of the destination', async function () {
    if (process.getuid?.() !== 0) return this.skip() // lacks: root, who alone can give files away
    const pairs = [1234, 1235].map((uid) => ({ from, to: join(place, String(uid)), owner: { uid, gid: uid } }))
    await mirror(pairs, { owner: { uid: 1, gid: 1 } })
    for (const { to: copy, owner } of pairs) assert.equal(statSync(join(copy, 'notes/a')).uid, owner.uid)
  })

  it('a file that has shrunk, and a file that replaces a directory', async () => {
    await mirror([{ from, to }])
    writeFileSync(join(from, 'notes/a'), 'short')
    unlinkSync(join(from, 'link'))
    mkdirSync(join(from, 'link'))
    await mirror([{ from, to }])
    assert.equal(readFileSync(join(to, 'notes/a'), 'utf8'), 'short')
    assert(statSync(join(to, 'link')).isDirectory())
    rmSync(join(from, 'notes'), { recursive: true })
    writeFileSync(join(from, 'notes'), 'a file')
    await mirror([{ from, to }])
    assert.equal(readFileSync(join(to, 'notes'), 'utf8'), 'a file')
  })

  it('a database is copied with its log, and a stale log is removed', async () => {
    const database = join(from, 'notes.db')
    const copy = join(to, 'data/notes.db')
    for (const end of ['', '-wal', '-shm']) writeFileSync(database + end, `main${end}`)
    const pairs = () => withCompanions({ from: database, to: copy })
    await mirror(pairs())
    assert.equal(readFileSync(`${copy}-wal`, 'utf8'), 'main-wal')
    rmSync(`${database}-wal`)
    await mirror(pairs())
    assert(!existsSync(`${copy}-wal`) && existsSync(`${copy}-shm`))
  })

  it('read-only files, and a missing source', async () => {
    chmodSync(join(from, 'notes/b'), 0o400)
    await mirror([{ from, to }])
    rmSync(join(from, 'notes/b'))
    writeFileSync(join(from, 'notes/b'), 'new', { mode: 0o400 })
    await mirror([{ from, to }])
    assert.equal(readFileSync(join(to, 'notes/b'), 'utf8'), 'new')
    assert.equal(statSync(join(to, 'notes/b')).mode & 0o777, 0o400)
    await assert.rejects(mirror([{ from: join(place, 'nothing'), to }]), { name: 'DiskFailure', message: /\/nothing / })
    assert(existsSync(join(to, 'notes/b')))
  })

  it('H8: a data directory that is reached through a symlink', async () => {
    const link = join(place, 'link')
    symlinkSync(from, link)
    const copied = await CopiedFiles.in(link)
    await mirror([{ from: join(link, 'notes'), to }], { copied })
    syncNow(link)
    assert.equal(readFileSync(join(to, 'b'), 'utf8'), 'b')
  })

  it('the timestamp of a symlink is updated even if its target is unchanged', async () => {
    await mirror([{ from, to }])
    lutimesSync(join(from, 'link'), 1000, 1000)
    assert.equal((await mirror([{ from, to }])).changedBytes, 0)
    assert.equal(lstatSync(join(to, 'link')).mtimeMs, 1_000_000)
  })

  describe('as root', () => {
    before(function () {
      if (process.getuid?.() !== 0) this.skip() // lacks: root, who alone can give files away
    })
    const owners = () => ['', 'link', 'notes', 'notes/a', 'notes/b'].map((name) => lstatSync(join(to, name)).uid)

    it('the contents of new directories belong to the owner of the parent directory', async () => {
      chownSync(place, 1234, 1234)
      await mirror([{ from, to }])
      assert.deepEqual(owners(), Array(5).fill(1234))
    })

    it('the next copy sets the owner of files that an interrupted copy created', async () => {
      const pairs = [{ from, to, owner: { uid: 1234, gid: 1234 } }]
      await assert.rejects(mirror(pairs, { onCopied: () => assert.fail('interrupted') }), /interrupted/)
      await mirror(pairs)
      assert.deepEqual(owners(), Array(5).fill(1234))
    })

    it('a large file of another user gets its owner although a reflink was tried before the interruption', async () => {
      chownSync(join(from, 'notes/a'), 1001, 1001)
      const module = JSON.stringify(join(import.meta.dirname, '../../../../node/base/files/mirror.ts'))
      const pairs = [{ from, to, owner: { uid: 1234, gid: 1234 } }]
      // A process tries a reflink only until one has failed, so this needs a new process.
      const code = `const { mirror } = await import(${module})
        await mirror(${JSON.stringify(pairs)}, { onCopied: () => process.kill(process.pid, 'SIGKILL') })`
      assert.equal(spawnSync(process.execPath, ['--input-type=module', '-e', code]).signal, 'SIGKILL')
      await mirror(pairs)
      assert.deepEqual(owners(), Array(5).fill(1234))
    })

    it('a parent directory of the copy also gets its owner after an interruption', async () => {
      chownSync(place, 1234, 1234)
      mkdirSync(join(place, 'deep'), { mode: 0o700 | UNFINISHED })
      await mirror([{ from, to }])
      const { uid, mode } = statSync(join(place, 'deep'))
      assert.deepEqual([uid, mode & 0o7777, ...owners()], [1234, 0o700, ...Array(5).fill(1234)])
    })

    it('a file of root in the copy keeps its owner', async () => {
      const pairs = [{ from, to, owner: { uid: 1234, gid: 1234 } }]
      await mirror(pairs)
      chownSync(join(to, 'notes/b'), 0, 0)
      chmodSync(join(to, 'notes/b'), 0o600)
      await mirror(pairs)
      assert.deepEqual(owners(), [1234, 1234, 1234, 1234, 0])
    })
  })

  it('files that their owner may not read', async function () {
    if (process.getuid?.() !== 0) this.skip() // lacks: root, who alone can take the rights of another user
    const lock = join(from, 'notes/lock')
    writeFileSync(lock, 'of 12', { mode: 0 })
    const user = { uid: 1234, gid: 1234 }
    for (const path of [
      place,
      from,
      join(from, 'notes'),
      ...['a', 'b', 'lock'].map((name) => join(from, 'notes', name))
    ])
      chownSync(path, user.uid, user.gid)
    {
      using _rights = takeRightsOf(user)
      for (let pass = 0; pass < 2; pass++) await mirror([{ from, to }], { owner: 'original' })
      await syncTree(to)
    }
    for (const path of [lock, join(to, 'notes/lock')])
      assert.deepEqual([readFileSync(path, 'utf8'), statSync(path).mode & 0o777], ['of 12', 0])
  })

  it('when data is returned, a symlink to packages does not replace their directory, but any other symlink replaces a directory', async () => {
    for (const name of ['packages', 'current', 'mounted']) {
      mkdirSync(join(to, name), { recursive: true })
      writeFileSync(join(to, name, 'file'), 'old')
    }
    symlinkSync('../object.packed/files/packages', join(from, 'packages'))
    symlinkSync('notes', join(from, 'current'))
    symlinkSync('/nowhere', join(from, 'mounted'))
    const { links } = await mirror([{ from, to }], { keepsPackages: true })
    assert.equal(readFileSync(join(to, 'packages/file'), 'utf8'), 'old')
    assert.deepEqual([readlinkSync(join(to, 'current')), readlinkSync(join(to, 'mounted'))], ['notes', '/nowhere'])
    assert.deepEqual(links, [join(from, 'mounted')])
  })

  it('H8: if timestamps have whole seconds, a file from the current second is read again', () => {
    const status = statSync(join(from, 'notes/b'))
    const second = Math.ceil(Date.now() / 1000) * 1000
    const isUnchanged = (source: number, copy: number, now: number): boolean => {
      const { now: realNow } = Date
      Date.now = () => now
      try {
        const copied = new CopiedFiles()
        const [before, after] = [source, copy].map((ctimeMs) => ({ ...status, ctimeMs })) as [Stats, Stats]
        copied.note('b', before)
        copied.noteCopy('b', after)
        return copied.isUnchanged('b', before, after)
      } finally {
        Date.now = realNow
      }
    }
    assert.equal(isUnchanged(second, second - 5000, second + 900), false, 'the source may change in that second')
    assert.equal(isUnchanged(second - 5000, second, second + 900), false, 'so may the copy')
    assert.equal(isUnchanged(second, second, second + 1100), true)
    assert.equal(isUnchanged(second + 0.5, second + 900.5, second + 901), true, 'finer times need no such wait')
  })

  it('H8: a file is read again if its second ended only during the sync', () => {
    const status = { ...statSync(join(from, 'notes/b')), ctimeMs: 5000 } as Stats
    const { now } = Date
    const { fsyncSync } = fs
    const copied = new CopiedFiles()
    Date.now = () => 5500
    fs.fsyncSync = () => {
      Date.now = () => 6500
    }
    syncBuiltinESMExports()
    try {
      copied.note('b', status, 0)
      copied.noteCopy('b', status)
      assert.deepEqual([Date.now(), copied.isUnchanged('b', status, status)], [6500, false])
    } finally {
      Date.now = now
      fs.fsyncSync = fsyncSync
      syncBuiltinESMExports()
    }
  })

  it('H8: a file whose copy has failed does not count as copied', async () => {
    const copied = new CopiedFiles()
    const source = statSync(join(from, 'notes/a'))
    const copy = statSync(join(from, 'notes/b'))
    source.ctimeMs = 1.5
    copied.note('a', source)
    copied.noteCopy('a', copy)
    assert.equal(copied.isUnchanged('a', source, copy), true)
    source.ctimeMs = 2.5
    copied.note('a', source)
    assert.equal(copied.isUnchanged('a', source, copy), false)
  })

  it('the pre-copy loop ends when nothing has changed, when passes stop shrinking, or after five', async () => {
    const first = await mirror([{ from, to }])
    const count = async (...changes: number[]): Promise<number> => {
      let passes = 0
      await catchUp(first, async () => ({ ...first, changedBytes: changes[passes++]! }))
      return passes
    }
    assert.deepEqual([await count(9, 0, 0), await count(9, 5, 5, 1), await count(9, 8, 7, 6, 5)], [2, 3, 4])
  })
})
