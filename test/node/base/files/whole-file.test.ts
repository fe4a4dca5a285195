import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import fs, {
  chmodSync,
  lstatSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync
} from 'node:fs'
import { readFile } from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { writeAtomically, writeWhole } from '../../../../node/base/files/whole-file.ts'

describe('an atomic file write', () => {
  let directory: string
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-whole-'))
  })
  afterEach(() => rmSync(directory, { recursive: true }))
  const text = Buffer.from('new')

  it('keeps the permissions of the replaced file, and symlinks to it', async () => {
    const file = join(directory, 'file')
    const link = join(directory, 'link')
    writeFileSync(file, 'old')
    chmodSync(file, 0o640)
    symlinkSync('file', link)
    await writeWhole(link, text, 0o644)
    assert.equal(readFileSync(file, 'utf8'), 'new')
    assert.equal(statSync(file).mode & 0o777, 0o640)
    assert.ok(lstatSync(link).isSymbolicLink())
    assert.deepEqual(readdirSync(directory).sort(), ['file', 'link'])
  })

  it('syncs the contents before the rename, and the directory after it', async () => {
    const { fsyncSync, renameSync } = fs
    const calls: string[] = []
    Object.assign(fs, {
      fsyncSync: (file: number) => calls.push(fs.fstatSync(file).isDirectory() ? 'directory' : 'file'),
      renameSync: (from: string, to: string) => calls.push('rename') && renameSync(from, to)
    })
    syncBuiltinESMExports()
    try {
      await writeWhole(join(directory, 'file'), text)
    } finally {
      Object.assign(fs, { fsyncSync, renameSync })
      syncBuiltinESMExports()
    }
    assert.deepEqual(calls, ['file', 'rename', 'directory'])
  })

  it('keeps an existing file on request, and leaves no temporary file', () => {
    const file = join(directory, 'key')
    for (const contents of ['first', 'second']) writeAtomically(file, contents, { keepsExisting: true })
    assert.deepEqual([readFileSync(file, 'utf8'), readdirSync(directory)], ['first', ['key']])
  })

  it('does not replace a pipe or a device', async () => {
    const pipe = join(directory, 'pipe')
    execFileSync('mkfifo', [pipe])
    const [read] = await Promise.all([readFile(pipe, 'utf8'), writeWhole(pipe, text)])
    assert.equal(read, 'new')
    assert.ok(lstatSync(pipe).isFIFO())
  })

  it('does not follow a symlink at its temporary name', async () => {
    const file = join(directory, 'file')
    const other = join(directory, 'other')
    writeFileSync(other, 'kept')
    symlinkSync(other, `${file}.partial`)
    await writeWhole(file, text)
    assert.deepEqual([readFileSync(file, 'utf8'), readFileSync(other, 'utf8')], ['new', 'kept'])
  })
})
