/** SPEC H8: a copy preserves the same metadata when the optional package koffi is missing. */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { closeSync, ftruncateSync, mkdirSync, mkdtempSync, openSync, statSync, writeSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Generator } from '../../../../src/prng.ts'
import { describeTree, RandomTree } from '../../../harness/random-tree.ts'
import { removeDirectory } from '../../../harness/removal.ts'

const GIB = 2 ** 30

describe('file calls', () => {
  let place: string
  beforeEach(() => {
    place = mkdtempSync(join(tmpdir(), 'upstart-calls-'))
  })
  afterEach(() => removeDirectory(place))

  /** Copies in a process that cannot load koffi. @returns the output of the process */
  function copyWithoutKoffi(from: string, to: string, ...flags: string[]): string {
    const module = join(import.meta.dirname, '../../../../node/base/files/mirror.ts')
    const code = `import { registerHooks } from 'node:module'
      registerHooks({ resolve(name, context, next) {
        if (name === 'koffi') throw new Error('it is missing')
        return next(name, context)
      } })
      const { mirror } = await import(${JSON.stringify(module)})
      const { unkept } = await mirror([${JSON.stringify({ from, to })}], { owner: 'original', moves: [${JSON.stringify({ from, to })}] })
      console.log(unkept.join())`
    const { status, stdout, stderr } = spawnSync(process.execPath, [...flags, '--input-type=module', '-e', code], {
      encoding: 'utf8'
    })
    assert.equal(status, 0, stderr)
    return stdout + stderr
  }

  it("H8: without koffi, Node's own functions preserve attributes and holes @long", () => {
    const from = join(place, 'from')
    const to = join(place, 'to')
    mkdirSync(from)
    const tree = new RandomTree(from, new Generator(7))
    tree.grow(60)
    for (let pass = 0; pass < 2; pass++) {
      assert.equal(copyWithoutKoffi(from, to), '\n')
      assert.deepEqual(describeTree(to), describeTree(from), `pass ${pass}`)
      tree.change(20)
    }
  })

  it('H8: without koffi, the holes of a long file are neither read nor written', () => {
    const from = join(place, 'long')
    const to = join(place, 'copy')
    const file = openSync(from, 'w')
    writeSync(file, 'begin')
    // Reading a file of this size would take hours.
    ftruncateSync(file, 8_000 * GIB)
    writeSync(file, 'end', 4_000 * GIB)
    closeSync(file)
    copyWithoutKoffi(from, to)
    const { size, blocks } = statSync(to)
    assert.equal(size, 8_000 * GIB)
    assert.ok(blocks * 512 < 1_000_000, `${blocks} blocks`)
  })

  it('H8: if Node lacks those functions too, the result lists what was not preserved', () => {
    const from = join(place, 'from')
    const to = join(place, 'to')
    mkdirSync(from)
    const said = copyWithoutKoffi(from, to, '--no-experimental-ffi')
    assert.match(said, /could not preserve extended attributes and access lists \(ACL\)/)
  })
})
