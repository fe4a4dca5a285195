/** SPEC L25: earlier states share a file only if nobody can tell. */
import assert from 'node:assert/strict'
import {
  appendFileSync,
  chmodSync,
  linkSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  symlinkSync,
  utimesSync,
  writeFileSync
} from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { fileCalls } from '../../../../node/base/files/file-calls.ts'
import { HeldFile } from '../../../../node/base/files/held-directory.ts'
import { mirror } from '../../../../node/base/files/mirror.ts'
import { shareFiles } from '../../../../node/base/files/shared-files.ts'
import { describeTree } from '../../../harness/random-tree.ts'
import { removeDirectory } from '../../../harness/removal.ts'

describe('L25 shared files', () => {
  let root = ''
  const at = (...path: string[]): string => join(root, ...path)
  const isShared = (path: string): boolean => lstatSync(at('old', path)).ino === lstatSync(at('new', path)).ino
  const share = (mustStop = () => false): Promise<boolean> =>
    shareFiles(at('new'), { others: [at('old')], spare: at('spare'), mustStop })

  function write(path: string, contents: string | Buffer = 'contents'): void {
    mkdirSync(dirname(at(path)), { recursive: true })
    writeFileSync(at(path), contents)
    utimesSync(at(path), 1000, 1000)
  }

  function writeBoth(...paths: string[]): void {
    for (const path of paths) for (const tree of ['old', 'new']) write(join(tree, path))
  }

  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), 'shared-'))
  })
  afterEach(() => removeDirectory(root))

  it('leave the tree as it was, even after a crash, and a copy of it gets files of its own', async () => {
    writeBoth('uploads/a', 'uploads/deep/b')
    utimesSync(at('new/uploads'), 2000, 2000)
    linkSync(at('old/uploads/a'), at('spare'))
    const before = describeTree(at('new'))
    await share()
    await share()
    assert.deepEqual([isShared('uploads/deep/b'), isShared('uploads/a')], [true, true])
    assert.deepEqual([describeTree(at('new')), lstatSync(at('new/uploads')).mtimeMs], [before, 2_000_000])
    await mirror([{ from: at('new'), to: at('live') }])
    appendFileSync(at('live/uploads/a'), ' and more')
    assert.equal(readFileSync(at('old/uploads/a'), 'utf8'), 'contents')
  })

  it('have the same bytes, mode, time and attributes', async () => {
    const names = ['equal', 'bytes', 'mode', 'time', 'attribute']
    writeBoth(...names)
    write('old/bytes', Buffer.alloc(3_000_000, 1))
    write('new/bytes', Buffer.alloc(3_000_000, 1).fill(2, 2_999_999))
    chmodSync(at('new/mode'), 0o700)
    utimesSync(at('new/time'), 1001, 1001)
    using file = new HeldFile(at('new/attribute'))
    fileCalls()!.setAttribute(file.descriptor, 'user.owner', Buffer.from('ann'))
    await share()
    assert.deepEqual(names.filter(isShared), ['equal'])
  })

  it('are never reached through a symlink', async () => {
    for (const path of ['outside/file', 'new/left/file', 'new/file', 'old/right/file']) write(path)
    symlinkSync(at('outside'), at('old/left'))
    symlinkSync(at('outside/file'), at('old/file'))
    symlinkSync(at('outside'), at('new/right'))
    const { ino } = lstatSync(at('outside/file'))
    await share()
    const after = lstatSync(at('outside/file'))
    assert.deepEqual([after.ino, after.nlink, lstatSync(at('new/file')).isFile()], [ino, 1, true])
  })

  it('have no further name, in either tree or outside of them', async () => {
    writeBoth('live', 'first', 'pair')
    linkSync(at('old/live'), at('live'))
    linkSync(at('old/first'), at('old/second'))
    write('new/second')
    linkSync(at('new/pair'), at('new/twin'))
    await share()
    assert.deepEqual(['live', 'first', 'second', 'pair'].filter(isShared), [])
  })

  it('do not include a database whose WAL would be written into it by whoever opens it', async () => {
    writeBoth('a.db', 'b.db', 'c.db', 'c.db-wal', 'closed.db')
    write('old/a.db-wal')
    write('new/b.db-journal')
    await share()
    assert.deepEqual(['a.db', 'b.db', 'c.db', 'c.db-wal', 'closed.db'].filter(isShared), ['closed.db'])
  })

  it('stay as they are once the work has to stop', async () => {
    writeBoth('a')
    assert.deepEqual([await share(() => true), isShared('a')], [false, false])
  })
})
