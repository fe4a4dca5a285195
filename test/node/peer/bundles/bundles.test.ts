import assert from 'node:assert/strict'
import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { createHash, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import {
  chmodSync,
  cpSync,
  existsSync,
  lstatSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  unlinkSync,
  writeFileSync
} from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import * as fc from 'fast-check'
import { pack as tarPack } from 'tar-stream'
import { type Bundles, type BundlesInit, openBundles } from '../../../../node/peer/bundles/bundles.ts'
import type { BundleTable } from '../../../../src/upgrade/manifest.ts'
import { pieceRange } from '../../../../src/upgrade/piece-lookup.ts'
import { pieceTable } from '../../../../src/upgrade/piece-table.ts'
import { unpackStored } from '../../../rigs/release-fixtures/stored-archive.ts'
import '../../../harness/threads.ts'
import { type Sample, sample } from './sample.ts'

const RELEASE = resolve(import.meta.dirname, '../../../fixtures/releases/0.1.0-779d497')

const indexes = (bits: Uint8Array) =>
  Array.from({ length: bits.length * 8 }, (_, index) => index).filter(
    (index) => (bits[index >> 3]! & (1 << (index & 7))) !== 0
  )

describe('the bundle store', () => {
  let given: Sample
  let table: BundleTable
  let bundle: string
  let directory: string
  const opened: Bundles[] = []
  const children: ChildProcess[] = []

  before(async () => {
    given = await sample()
    table = given.table
    bundle = table.sha256
    assert.ok(table.pieces.length >= 5)
  })
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-bundles-'))
  })
  afterEach(async () => {
    for (const bundles of opened.splice(0)) await bundles.close()
    for (const child of children.splice(0)) {
      if (child.exitCode !== null || child.signalCode !== null) continue
      child.kill('SIGKILL')
      await once(child, 'exit')
    }
    rmSync(directory, { recursive: true, force: true })
  })

  const open = async (init?: BundlesInit) => {
    const bundles = await openBundles(directory, init)
    opened.push(bundles)
    return bundles
  }
  const storeAll = async (bundles: Bundles) => {
    assert.ok(
      (await Promise.all(table.pieces.map((_, index) => bundles.store(table, index, given.piece(index))))).every(
        Boolean
      )
    )
  }
  const pieceFile = (index: number) => join(directory, `${bundle}.pieces`, `${index}-${table.pieces[index]}`)
  const assertUnpacked = (path: string) => {
    for (const [name, bytes] of given.files) assert.ok(Buffer.from(bytes).equals(readFileSync(join(path, name))), name)
  }

  it('D8: stores pieces in any order, announces exactly those, and reads them back', async () => {
    const bundles = await open()
    assert.deepEqual(indexes(bundles.has(bundle)), [])
    for (const index of [3, 0]) assert.equal(await bundles.store(table, index, given.piece(index)), true)
    assert.deepEqual(indexes(bundles.has(bundle)), [0, 3])
    assert.deepEqual(Buffer.from(await bundles.read(bundle, 3)), Buffer.from(given.piece(3)))
    await assert.rejects(bundles.read(bundle, 1), { name: 'WrongBundle' })
    assert.deepEqual(bundles.held(), [{ bundle, pieces: bundles.has(bundle), unpacked: false }])
  })

  it('D8: a piece with the wrong hash is not stored, and the caller keeps its buffer', async () => {
    const bundles = await open()
    const bytes = new Uint8Array(given.piece(1))
    bytes[1000]! ^= 1
    assert.equal(await bundles.store(table, 1, bytes), false)
    assert.equal(await bundles.store(table, 1, given.piece(2)), false)
    bytes[1000]! ^= 1
    assert.equal(await bundles.store(table, 1, bytes), true)
    assert.deepEqual(indexes(bundles.has(bundle)), [1])
    await assert.rejects(bundles.store(table, 400, bytes), RangeError)
  })

  it('D8: stored pieces survive any sequence of stores and restarts', async () => {
    const index = fc.nat(table.pieces.length - 1)
    const check = async (rounds: number[][]) => {
      const held = new Set<number>()
      for (const round of rounds) {
        const bundles = await openBundles(directory, { threads: 1 })
        try {
          assert.deepEqual(
            indexes(bundles.has(bundle)),
            [...held].sort((a, b) => a - b)
          )
          await Promise.all(round.map((one) => bundles.store(table, one, given.piece(one))))
          for (const one of round) held.add(one)
        } finally {
          await bundles.close()
        }
      }
      rmSync(directory, { recursive: true })
    }
    await fc.assert(fc.property(fc.array(fc.array(index, { maxLength: 4 }), { minLength: 1, maxLength: 4 }), check), {
      numRuns: 10
    })
  })

  it('D8: a piece that was corrupted on disk is dropped instead of served', async () => {
    await storeAll(await open())
    const bundles = await open()
    const bytes = readFileSync(pieceFile(2))
    bytes[5]! ^= 64
    writeFileSync(pieceFile(2), bytes)
    await assert.rejects(bundles.read(bundle, 2), { name: 'WrongBundle' })
    assert.ok(!indexes(bundles.has(bundle)).includes(2))
    assert.equal(await bundles.store(table, 2, given.piece(2)), true)
    assertUnpacked(await bundles.unpack(table))
  })

  it('D9: a bundle is unpacked once, into read-only files', async () => {
    const bundles = await open()
    await storeAll(bundles)
    await assert.rejects(bundles.path(bundle), { name: 'WrongBundle' })
    const [one, two] = await Promise.all([bundles.unpack(table), bundles.unpack(table)])
    assert.equal(one, join(directory, bundle))
    assert.equal(two, one)
    assertUnpacked(one)
    assert.equal(statSync(join(one, 'object.js')).mode & 0o222, 0)
    assert.equal(await bundles.path(bundle), one)
    assert.deepEqual(
      bundles.held().map(({ unpacked }) => unpacked),
      [true]
    )
    assert.deepEqual(readdirSync(directory).sort(), [bundle, `${bundle}.files`, `${bundle}.pieces`])
    const again = await open()
    assert.deepEqual(
      again.held().map(({ unpacked }) => unpacked),
      [true]
    )
    assert.equal(await again.unpack(table), one)
  })

  it('D9: a bundle with a missing piece or the wrong hash is not unpacked', async () => {
    const bundles = await open()
    for (let index = 1; index < table.pieces.length; index++) await bundles.store(table, index, given.piece(index))
    await assert.rejects(bundles.unpack(table), { name: 'WrongBundle', message: /piece 0/ })
    const forged = { ...table, sha256: '0'.repeat(64) }
    for (let index = 0; index < table.pieces.length; index++) await bundles.store(forged, index, given.piece(index))
    await assert.rejects(bundles.unpack(forged), { name: 'WrongBundle' })
    assert.ok(!existsSync(join(directory, bundle)) && !existsSync(join(directory, forged.sha256)))
    assert.ok(bundles.held().every(({ unpacked }) => !unpacked))
  })

  it('D8, D9: kill -9 at any step leaves only verified pieces and complete directories @long', async function () {
    this.timeout(60_000)
    for (const [stop, ...options] of [['stored'], ['stored 2'], ['unpacking', '0'], ['unpacking'], ['unpacked']]) {
      const child = spawn(process.execPath, [join(import.meta.dirname, 'storer.ts'), directory, ...options], {
        stdio: ['ignore', 'pipe', 'inherit']
      })
      children.push(child)
      let said = ''
      child.stdout.on('data', (chunk: Buffer) => {
        said += chunk
        if (said.includes(stop!)) child.kill('SIGKILL')
      })
      await once(child, 'close')
      assert.ok(said.includes(stop!), said)
      const bundles = await open()
      const acknowledged = [...said.matchAll(/stored (\d+)/g)].map((found) => Number(found[1]))
      const held = indexes(bundles.has(bundle))
      assert.deepEqual(
        acknowledged.filter((index) => !held.includes(index)),
        [],
        'acknowledged, but not held'
      )
      for (const index of held) await bundles.read(bundle, index)
      if (said.includes('unpacked')) assert.ok(bundles.held()[0]!.unpacked)
      if (bundles.held()[0]?.unpacked) assertUnpacked(await bundles.path(bundle))
      else if (existsSync(join(directory, bundle))) assert.fail('a directory that is not whole is in sight')
      assert.deepEqual(
        readdirSync(directory).filter((name) => name.includes('.draft')),
        []
      )
    }
  })

  const damages: [string, (path: string) => void][] = [
    [
      'changed',
      (path) => {
        chmodSync(join(path, 'object.js'), 0o644)
        writeFileSync(join(path, 'object.js'), 'export default class { }\n')
      }
    ],
    ['missing', (path) => unlinkSync(join(path, 'lib/deep/empty.js'))],
    ['added', (path) => writeFileSync(join(path, 'lib/more.js'), '')],
    [
      'replaced by a link',
      (path) => {
        writeFileSync(join(directory, 'elsewhere.js'), readFileSync(join(path, 'object.js')))
        unlinkSync(join(path, 'object.js'))
        symlinkSync(join(directory, 'elsewhere.js'), join(path, 'object.js'))
      }
    ],
    [
      'replaced by a pipe',
      (path) => {
        unlinkSync(join(path, 'object.js'))
        execFileSync('mkfifo', [join(path, 'object.js')])
      }
    ]
  ]
  for (const [what, damage] of damages) {
    it(`D10: a file that is ${what} is repaired from the pieces before use, or reported`, async () => {
      const first = await open()
      await storeAll(first)
      damage(await first.unpack(table))
      const second = await open()
      const path = await second.path(bundle)
      assertUnpacked(path)
      assert.ok(!existsSync(join(path, 'lib/more.js')) && !lstatSync(join(path, 'object.js')).isSymbolicLink())

      damage(path)
      unlinkSync(pieceFile(1))
      const third = await open()
      await assert.rejects(
        third.path(bundle),
        (error: Error) => error.name === 'WrongBundle' && error.message.includes(directory)
      )
      await third.store(table, 1, given.piece(1))
      assertUnpacked(await third.unpack(table))
      assertUnpacked(await third.path(bundle))
    })
  }

  it('D10: a damaged file list is detected and repaired', async () => {
    const first = await open()
    await storeAll(first)
    const path = await first.unpack(table)
    writeFileSync(`${path}.files`, '{"format":1')
    const second = await open()
    await assert.rejects(second.path(bundle), { name: 'WrongBundle', message: /file list/ })
    assertUnpacked(await second.unpack(table))
  })

  it('data that exceeds the quota or the free space is rejected before it is written', async () => {
    const small = await open({ quotaBytes: given.piece(0).length + given.piece(1).length + 1000 })
    await small.store(table, 0, given.piece(0))
    await small.store(table, 1, given.piece(1))
    await assert.rejects(small.store(table, 2, given.piece(2)), { name: 'NoSpace', message: /quota/ })
    assert.deepEqual(indexes(small.has(bundle)), [0, 1])
    const full = await open({ reserveBytes: 2 ** 60 })
    await assert.rejects(full.store(table, 2, given.piece(2)), { name: 'NoSpace', message: /free/ })
    const roomy = await open()
    await storeAll(roomy)
    const tight = await open({ quotaBytes: table.length + 1000 })
    await assert.rejects(tight.unpack(table), { name: 'NoSpace' })
    assert.ok(!existsSync(join(directory, bundle)))
  })

  it('writes that exceed the quota together ask for room once, and then succeed', async () => {
    const other = await sample([0, 1, 2, 3])
    const bundles = await open({ quotaBytes: table.length + 1000 })
    await storeAll(bundles)
    const asked: string[] = []
    const makeRoom = async (needed: string): Promise<boolean> => {
      asked.push(needed)
      void bundles.remove(bundle)
      return true
    }
    const stored = await Promise.all([0, 1].map((at) => bundles.store(other.table, at, other.piece(at), makeRoom)))
    assert.deepEqual([stored, asked], [[true, true], [other.table.sha256]])
    assert.deepEqual(indexes(bundles.has(bundle)), [])
  })

  it("pieces shared with another bundle are verified and reused, and survive that bundle's removal", async () => {
    const bundles = await open()
    await storeAll(bundles)
    const changed = await sample([3])
    const before = bundles.usedBytes
    // A corrupted piece must not be reused.
    const last = table.pieces.length - 1
    writeFileSync(pieceFile(last), 'rot')
    const held = indexes(await bundles.reuse(changed.table))
    const common = changed.table.pieces.flatMap((piece, index) =>
      table.pieces.includes(piece) && piece !== table.pieces[last] ? [index] : []
    )
    assert.deepEqual(held, common)
    assert.ok(held.length >= changed.table.pieces.length - 5, `${held.length} of ${changed.table.pieces.length}`)
    assert.equal(bundles.usedBytes, before, 'they cost no room')
    await bundles.remove(bundle)
    const again = await open()
    assert.deepEqual(indexes(again.has(changed.table.sha256)), common)
    for (const index of changed.table.pieces.keys())
      if (!common.includes(index)) await again.store(changed.table, index, changed.piece(index))
    const path = await again.unpack(changed.table)
    for (const [name, bytes] of changed.files)
      assert.ok(Buffer.from(bytes).equals(readFileSync(join(path, name))), name)
  })

  it('a removed bundle disappears immediately, and can be stored again during the removal', async () => {
    const bundles = await open()
    for (let index = 0; index < table.pieces.length; index++) await bundles.store(table, index, given.piece(index))
    await bundles.unpack(table)
    const removal = bundles.remove(bundle)
    assert.deepEqual(bundles.held(), [])
    const again = bundles.store(table, 1, given.piece(1))
    await removal
    assert.equal(await again, true)
    assert.deepEqual(readdirSync(directory), [`${bundle}.pieces`])
    assert.deepEqual(indexes(bundles.has(bundle)), [1])
    await assert.rejects(bundles.read(bundle, 0), { name: 'WrongBundle' })
    await assert.rejects(bundles.path(bundle), { name: 'WrongBundle' })
    await bundles.remove(bundle)
    await bundles.remove(bundle)
    assert.deepEqual(readdirSync(directory), [])
    assert.deepEqual((await open()).held(), [])
  })

  it('a removal that is interrupted by a crash leaves no incomplete bundle marked as unpacked', async () => {
    const bundles = await open()
    for (let index = 0; index < table.pieces.length; index++) await bundles.store(table, index, given.piece(index))
    await bundles.unpack(table)
    // The renames happen one at a time, and the process may crash after any of them.
    const names = [bundle, `${bundle}.files`, `${bundle}.pieces`]
    const expected = [['pieces'], ['pieces'], []]
    for (const [at, name] of names.entries()) {
      renameSync(join(directory, name), join(directory, `${name}.draft`))
      const held = (await open()).held()
      assert.deepEqual(
        held.map((one) => [indexes(one.pieces).length, one.unpacked]),
        expected[at]!.map(() => [table.pieces.length, false])
      )
    }
  })

  describe('a large unpacked bundle', () => {
    const large = { keepPiecesBytes: 0 }
    const assertHeld = async (bundles: Bundles, indexesHeld = [...table.pieces.keys()]) => {
      assert.deepEqual(indexes(bundles.has(bundle)), indexesHeld)
      for (const index of indexesHeld)
        assert.ok(Buffer.from(given.piece(index)).equals(await bundles.read(bundle, index)), `piece ${index}`)
    }
    const unpacked = async () => {
      const bundles = await open(large)
      await storeAll(bundles)
      return await bundles.unpack(table)
    }
    const onlyOnce = () => [bundle, `${bundle}.files`, `${bundle}.layout`]

    it('D9: is stored only once, and its pieces are read from its files, even after a restart', async () => {
      await unpacked()
      assert.deepEqual(readdirSync(directory).sort(), onlyOnce())
      const bundles = await open(large)
      assert.equal(bundles.usedBytes, table.length)
      await assertHeld(bundles)
      const changed = await sample([3])
      const common = changed.table.pieces.flatMap((piece, index) => (table.pieces.includes(piece) ? [index] : []))
      assert.deepEqual(indexes(await bundles.reuse(changed.table)), common)
      await bundles.remove(bundle)
      assert.deepEqual(readdirSync(directory), [`${changed.table.sha256}.pieces`])
      for (const index of common)
        assert.ok(Buffer.from(changed.piece(index)).equals(await bundles.read(changed.table.sha256, index)))
    })

    for (const [what, damage] of damages)
      it(`D10: serves no corrupt piece if a file is ${what}, and is repaired with the missing pieces`, async () => {
        damage(await unpacked())
        const bundles = await open(large)
        const lost: number[] = []
        for (const index of table.pieces.keys()) {
          const bytes = await bundles.read(bundle, index).catch((error: Error) => {
            assert.equal(error.name, 'WrongBundle')
            lost.push(index)
          })
          if (bytes) assert.ok(Buffer.from(given.piece(index)).equals(bytes))
        }
        assert.ok(lost.length <= 1, `${lost}`)
        if (lost.length > 0) await assert.rejects(bundles.path(bundle), { name: 'WrongBundle' })
        for (const index of lost) await bundles.store(table, index, given.piece(index))
        const path = await bundles.path(bundle)
        assertUnpacked(path)
        assert.ok(!existsSync(join(path, 'lib/more.js')) && !lstatSync(join(path, 'object.js')).isSymbolicLink())
        assert.deepEqual(
          readdirSync(directory)
            .filter((name) => name !== 'elsewhere.js')
            .sort(),
          onlyOnce()
        )
        await assertHeld(await open(large))
      })

    it('D10: loses only the damaged pieces when damage is found on its next use', async () => {
      damages[0]![1](await unpacked())
      const bundles = await open(large)
      await assert.rejects(bundles.path(bundle), { name: 'WrongBundle' })
      await assertHeld(bundles, [...table.pieces.keys()].slice(0, -1))
    })

    for (const name of ['layout', 'files'])
      it(`D10: is fetched again if its ${name === 'files' ? 'record' : name} is damaged, and is stored only once after a restart`, async () => {
        const path = await unpacked()
        writeFileSync(`${path}.${name}`, '{"format":1')
        const bundles = await open(large)
        for (const index of table.pieces.keys())
          await assert.rejects(bundles.read(bundle, index), { name: 'WrongBundle' })
        await storeAll(bundles)
        const again = await open(large)
        await again.unpack(table)
        assert.deepEqual(readdirSync(directory).sort(), onlyOnce())
        await assertHeld(await open(large))
      })

    it('D9: loses no piece in a crash at any step of unpacking', async () => {
      const first = await open(large)
      await storeAll(first)
      const pieces = `${join(directory, bundle)}.pieces`
      cpSync(pieces, join(directory, 'copy'), { recursive: true })
      const path = await first.unpack(table)
      // Simulate a crash before the pieces are deleted.
      renameSync(join(directory, 'copy'), pieces)
      const second = await open(large)
      await assertHeld(second)
      assert.equal(await second.path(bundle), path)
      assert.deepEqual(readdirSync(directory).sort(), onlyOnce())
      await assertHeld(second)
      // Simulate a crash while a repaired directory is replacing the previous directory.
      renameSync(path, `${path}.former`)
      await assertHeld(await open(large))
      cpSync(path, `${path}.former`, { recursive: true })
      await assertHeld(await open(large))
      assert.deepEqual(readdirSync(directory).sort(), onlyOnce())
    })

    it('D9: stays complete if an earlier release stored it twice, and is stored only once after a repair', async () => {
      unpackStored(RELEASE, directory, ['--strip-components=3', './p1/bundles'])
      const before = readdirSync(directory, { recursive: true }).sort()
      const bundles = await open(large)
      const held = bundles.held()
      assert.equal(held.length, 2)
      for (const one of held) {
        assert.deepEqual([indexes(one.pieces), one.unpacked], [[0], true])
        assert.equal(
          createHash('sha256')
            .update(await bundles.read(one.bundle, 0))
            .digest('hex'),
          one.bundle
        )
        assert.equal(await bundles.path(one.bundle), join(directory, one.bundle))
      }
      assert.deepEqual(readdirSync(directory, { recursive: true }).sort(), before)
      const first = held[0]!.bundle
      unlinkSync(join(directory, first, 'package.json'))
      const again = await open(large)
      assert.ok(existsSync(join(await again.path(first), 'package.json')))
      assert.ok(!existsSync(join(directory, `${first}.pieces`)))
      assert.equal(
        createHash('sha256')
          .update(await again.read(first, 0))
          .digest('hex'),
        first
      )
    })

    it('D9: may be any valid archive', async () => {
      const archive = tarPack()
      // These entries have a name that does not fit in a tar header, and unusual times and modes.
      for (const [name, length] of [
        ['b'.repeat(180), 300_000],
        ['empty', 0],
        ['a/1', 511],
        ['a/2', 512]
      ] as const)
        archive.entry({ name, mode: 0o755, mtime: new Date(1e12) }, Buffer.from(randomBytes(length)))
      archive.finalize()
      const chunks: Uint8Array[] = []
      for await (const chunk of archive) chunks.push(chunk as Uint8Array)
      const bytes = new Uint8Array(Buffer.concat(chunks))
      const other = pieceTable(bytes)
      const bundles = await open(large)
      const pieceOf = (index: number) => {
        const { offset, length } = pieceRange(other, index)
        return bytes.subarray(offset, offset + length)
      }
      for (const index of other.pieces.keys()) await bundles.store(other, index, pieceOf(index))
      await bundles.unpack(other)
      const again = await open(large)
      for (const index of other.pieces.keys())
        assert.ok(Buffer.from(pieceOf(index)).equals(await again.read(other.sha256, index)))
    })
  })

  it('U12: the text of a small file is available while its bundle is unpacked', async () => {
    const [[path, bytes]] = [...given.files] as [[string, Uint8Array]]
    const init = { texts: [path, 'none'] }
    const bundles = await open(init)
    await storeAll(bundles)
    assert.equal(bundles.textIn(bundle, path), undefined)
    await bundles.unpack(table)
    for (const one of [bundles, await open(init)]) {
      assert.equal(one.textIn(bundle, path), Buffer.from(bytes).toString())
      assert.equal(one.textIn(bundle, 'none'), null)
    }
    await bundles.remove(bundle)
    assert.equal(bundles.textIn(bundle, path), undefined)
  })

  it('the modules on the event loop import no hashing and no synchronous file access, except to check a small bundle', () => {
    const seen = new Set([resolve(import.meta.dirname, '../../../../node/peer/bundles/unpack-record.ts')])
    const outside = new Set<string>()
    const visit = (file: string) => {
      if (seen.has(file)) return
      seen.add(file)
      for (const [, specifier = ''] of readFileSync(file, 'utf8').matchAll(
        /^(?:import|export)\b(?! type)[^'"`;]*?from '([^']+)'/gm
      )) {
        if (specifier.startsWith('.')) visit(resolve(dirname(file), specifier))
        else outside.add(specifier)
      }
    }
    visit(resolve(import.meta.dirname, '../../../../node/peer/bundles/bundles.ts'))
    assert.ok(outside.has('node:worker_threads'))
    assert.deepEqual(
      [...outside].filter((one) => ['node:crypto', 'node:fs', 'node:zlib', 'tar-stream'].includes(one)),
      []
    )
  })
})
