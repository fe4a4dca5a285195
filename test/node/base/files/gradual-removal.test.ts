import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import {
  existsSync,
  fstatSync,
  linkSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { removeGradually } from '../../../../node/base/files/gradual-removal.ts'
import { HeldFile } from '../../../../node/base/files/held-directory.ts'

const STEP = 64 * 1024
const CONTENTS = randomBytes(4 * STEP)

describe('the gradual removal of a tree', () => {
  let directory = ''
  let tree = ''
  let large = ''
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'removal-'))
    tree = join(directory, 'tree')
    large = join(tree, 'below/large')
    mkdirSync(join(tree, 'below'), { recursive: true })
    writeFileSync(large, CONTENTS)
  })
  afterEach(() => rmSync(directory, { recursive: true }))

  it('removes the names first, and then shortens a large file in steps', async () => {
    using watched = new HeldFile(large)
    const sizes: number[] = []
    const isUrgent = (): boolean => {
      assert.equal(existsSync(tree), false)
      sizes.push(fstatSync(watched.descriptor).size)
      return sizes.length === 3
    }
    await removeGradually(tree, { stepBytes: STEP, isUrgent })
    assert.equal(sizes.length, 3)
    assert.ok(sizes[0] === CONTENTS.length && sizes[1]! < sizes[0] && sizes[2]! < sizes[1]!, sizes.join(' '))
    assert.equal(fstatSync(watched.descriptor).size, sizes[2])
  })

  it('leaves files intact that are linked from outside of the tree, or that a symlink points to', async () => {
    const linked = join(directory, 'linked')
    const outside = join(directory, 'outside')
    linkSync(large, linked)
    mkdirSync(outside)
    writeFileSync(join(outside, 'file'), CONTENTS)
    symlinkSync(outside, join(tree, 'to-directory'))
    symlinkSync(join(outside, 'file'), join(tree, 'to-file'))
    await removeGradually(tree, { stepBytes: STEP })
    assert.equal(existsSync(tree), false)
    assert.ok(readFileSync(linked).equals(CONTENTS))
    assert.ok(readFileSync(join(outside, 'file')).equals(CONTENTS))
  })

  it('accepts a tree that is already gone', async () => {
    await assert.doesNotReject(removeGradually(join(directory, 'missing')))
  })
})
