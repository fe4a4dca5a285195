/** SPEC H8: checks what a copy preserves, using random trees. */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import fs, {
  closeSync,
  existsSync,
  ftruncateSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readFileSync,
  readSync,
  statSync,
  writeFileSync,
  writeSync
} from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CopiedFiles } from '../../../../node/base/files/copied-files.ts'
import { syncTree } from '../../../../node/base/files/file-sync.ts'
import { copyForeignRights } from '../../../../node/base/files/foreign-rights.ts'
import { mirror } from '../../../../node/base/files/mirror.ts'
import { removeTree } from '../../../../node/base/files/removed-trees.ts'
import { sizeOf } from '../../../../node/base/files/state-files.ts'
import { ObjectState } from '../../../../node/base/sqlite/object-state.ts'
import { describe as describeBackup, verify } from '../../../../node/platform/backups/contents.ts'
import { Generator } from '../../../../src/prng.ts'
import { InlineHost } from '../../../harness/inline-host.ts'
import { describeTree, RandomTree } from '../../../harness/random-tree.ts'
import { removeDirectory } from '../../../harness/removal.ts'

const GIB = 2 ** 30
const CHANGES = [
  ...['mkdirSync', 'rmdirSync', 'linkSync', 'symlinkSync', 'unlinkSync', 'writeSync', 'ftruncateSync', 'chmodSync'],
  ...['fchmodSync', 'futimesSync', 'lutimesSync', 'copyFileSync']
] as const

/** Runs `work`, but makes all disk writes fail from the given step on. @returns whether `work` reached that step */
async function cutBefore(step: number, work: () => Promise<unknown>): Promise<boolean> {
  const changed = fs as unknown as Record<string, (...args: unknown[]) => unknown>
  const whole = new Map(CHANGES.map((name) => [name, changed[name]!]))
  let steps = 0
  for (const [name, call] of whole)
    changed[name] = (...args) => {
      if (steps++ >= step) throw new Error('the power is off')
      return call(...args)
    }
  syncBuiltinESMExports()
  try {
    await work().catch((error: Error) => assert.match(error.message, /the power is off/))
  } finally {
    for (const [name, call] of whole) changed[name] = call
    syncBuiltinESMExports()
  }
  return steps > step
}

describe('complete copies', () => {
  let place: string
  beforeEach(() => {
    place = mkdtempSync(join(tmpdir(), 'upstart-copies-'))
  })
  afterEach(() => removeDirectory(place))
  const at = (...names: string[]) => join(place, ...names)

  function makeTree(root: string, seed: number): RandomTree {
    mkdirSync(root, { recursive: true })
    const tree = new RandomTree(root, new Generator(seed))
    tree.grow(40)
    return tree
  }

  for (let seed = 1; seed <= 6; seed++) {
    it(`a changing tree is copied completely in both directions (seed ${seed})${seed === 1 ? '' : ' @long'}`, async () => {
      const from = at('from')
      const to = at('to')
      const tree = makeTree(from, seed)
      const copied = seed % 2 === 0 ? new CopiedFiles() : undefined
      const moves = [{ from, to }]
      for (let pass = 0; pass < 3; pass++) {
        await mirror([{ from, to }], { copied, moves, owner: 'original' })
        assert.deepEqual(describeTree(to), describeTree(from), `pass ${pass}`)
        tree.change(10)
      }
      await mirror([{ from: to, to: from }], { moves: [{ from: to, to: from }], owner: 'original' })
      assert.deepEqual(describeTree(from), describeTree(to))
    })
  }

  it('a copy that was interrupted before any of its steps is completed by the next one @long', async () => {
    const from = at('from')
    const to = at('to')
    const tree = new RandomTree(from, new Generator(3))
    mkdirSync(from)
    tree.grow(12)
    const copy = () => mirror([{ from, to }], { moves: [{ from, to }], owner: 'original' })
    let cuts = 0
    for (let step = 0, isCut = true; isCut; step += 3) {
      isCut = await cutBefore(step, copy)
      if (isCut) cuts += 1
      tree.change(1)
      await copy()
      assert.deepEqual(describeTree(to), describeTree(from), `cut before step ${step}`)
      removeDirectory(to)
    }
    assert.ok(cuts > 10)
  })

  it('H8: a sparse file of 16 GiB takes only the time and space of its data', async () => {
    mkdirSync(at('from'))
    const file = openSync(at('from/mapped'), 'w')
    for (const place of [0, 5 * GIB + 4096, 16 * GIB - 10]) writeSync(file, 'data', place)
    ftruncateSync(file, 16 * GIB)
    closeSync(file)
    for (let pass = 0; pass < 2; pass++) await mirror([{ from: at('from'), to: at('to') }])
    const { size, blocks } = statSync(at('to/mapped'))
    assert.deepEqual([size, blocks * 512 < 1_000_000], [16 * GIB, true])
    const copy = openSync(at('to/mapped'), 'r')
    const read = Buffer.alloc(4)
    readSync(copy, read, 0, 4, 5 * GIB + 4096)
    closeSync(copy)
    assert.equal(read.toString(), 'data')
  })

  it('H8: a file keeps its length if its end is allocated but unwritten', async function () {
    mkdirSync(at('from'))
    // Databases preallocate their logs like this.
    if (spawnSync('fallocate', ['-l', '1M', at('from/log')]).status !== 0) this.skip() // lacks: fallocate
    writeFileSync(at('from/log'), 'data', { flag: 'r+' })
    await mirror([{ from: at('from'), to: at('to') }])
    assert(readFileSync(at('to/log')).equals(readFileSync(at('from/log'))))
  })

  it("H8: paths that exceed the system's length limit are copied, checked, measured and removed", async () => {
    const from = at('from')
    const backup = at('backup')
    for (const path of [from, backup]) mkdirSync(path)
    const made =
      'for i in $(seq 25); do mkdir $0 && cd -P $0 || exit 1; done 2> /dev/null; echo text > first && ln first second'
    assert.equal(spawnSync('sh', ['-c', made, 'd'.repeat(200)], { cwd: from }).status, 0)
    for (let pass = 0; pass < 2; pass++) await mirror([{ from, to: join(backup, 'objects') }], { owner: 'original' })
    await syncTree(backup)
    await describeBackup(backup, { at: new Date().toISOString(), peer: '', fleet: '', release: '', objects: {} })
    await verify(backup, backup)
    const sums = readFileSync(join(backup, 'SHA256SUMS'), 'utf8').split('\n')
    assert.deepEqual(
      sums.map((line) => line.split('/').at(-1)),
      ['first', 'second', '']
    )
    assert.equal(await sizeOf(join(backup, 'objects')), await sizeOf(from))
    await removeTree(backup)
    assert.equal(existsSync(backup), false)
  })

  it('H8: a file that is removed and recreated between two checks is copied', async () => {
    mkdirSync(at('from'))
    // SQLite removes and recreates its journal for each transaction.
    writeFileSync(at('from/db-journal'), 'data')
    const { lstatSync } = fs
    let looks = 0
    const look = (path: string, options: object) =>
      String(path).endsWith('/db-journal') && looks++ < 3 ? undefined : lstatSync(path, options)
    Object.assign(fs, { lstatSync: look })
    syncBuiltinESMExports()
    try {
      await mirror([{ from: at('from'), to: at('to') }])
    } finally {
      Object.assign(fs, { lstatSync })
      syncBuiltinESMExports()
    }
    assert.equal(readFileSync(at('to/db-journal'), 'utf8'), 'data')
  })

  it('H8: owners and ACLs that a sandbox cannot see are applied from outside', async function () {
    if (process.getuid?.() !== 0) this.skip() // lacks: root, who alone can give files away
    const from = at('from')
    const to = at('to')
    makeTree(from, 8)
    await mirror([{ from, to }], { moves: [{ from, to }] })
    const wanted = describeTree(to)
    assert.equal(spawnSync('chown', ['-Rh', '1234:1235', from]).status, 0)
    assert.deepEqual(await copyForeignRights(from, to), [])
    const isLink = (text: string) => text.includes(' → ')
    for (const [path, text] of describeTree(to))
      if (path !== '' && !isLink(text)) assert.match(text, /^\d+ 1234 /, path)
    assert.deepEqual([...describeTree(to).keys()], [...wanted.keys()])
  })

  it('H8: an upgrade without a transform has all files of the old version', async () => {
    const old = at('1')
    const next = at('2')
    new ObjectState(old).close()
    makeTree(join(old, 'files/object'), 7)
    const plan = {
      object: 'o',
      peer: 'p',
      group: null,
      module: null,
      from: 1,
      to: 2,
      skipped: [],
      carried: [],
      futures: []
    }
    const transform = await new InlineHost().warmTransform({ ...plan, oldDirectory: old, newDirectory: next })
    await transform.copyAhead()
    await transform.run(() => undefined)
    assert.deepEqual(describeTree(join(next, 'files/object')), describeTree(join(old, 'files/object')))
  })
})
