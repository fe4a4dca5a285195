import assert from 'node:assert/strict'
import { createHook } from 'node:async_hooks'
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs'
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import * as fc from 'fast-check'
import { pipe } from 'it-pipe'
import { type Header, pack as tarPack } from 'tar-stream'
import { PARTIAL } from '../../../../node/base/files/whole-file.ts'
import { createArchive, MAX_FILES, unpackBundle } from '../../../../node/peer/bundles/archive.ts'
import { findText, toEntries } from '../../../../node/peer/bundles/archive-stages.ts'
import { pieceTable } from '../../../../src/upgrade/piece-table.ts'

const bytesOf = (text: string): Uint8Array => new TextEncoder().encode(text)

/** Builds an archive without any validation, as an attacker would. */
async function rawArchive(entries: (Partial<Header> & { name: string; body?: string })[]): Promise<Uint8Array> {
  const archive = tarPack()
  for (const { body, ...header } of entries) archive.entry(header, body ?? '')
  archive.finalize()
  const chunks: Uint8Array[] = []
  for await (const chunk of archive) chunks.push(chunk as Uint8Array)
  return new Uint8Array(Buffer.concat(chunks))
}

describe('bundle archives', () => {
  let directory: string
  let target: string
  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-archive-'))
    target = join(directory, 'bundle')
  })
  afterEach(() => rm(directory, { recursive: true }))

  const refuses = async (archive: Uint8Array, name: string): Promise<void> => {
    await assert.rejects(unpackBundle(archive, target, pieceTable(archive)), { name })
    assert.deepEqual(readdirSync(directory), [], 'nothing is left behind')
  }

  it('unpacking uses the thread pool only once for each file', async () => {
    const archive = await createArchive(new Map(Array.from({ length: 100 }, (_, n) => [`f${n}`, bytesOf('text')])))
    const types: string[] = []
    const hook = createHook({
      init: (_, type) => void types.push(type)
    }).enable()
    await unpackBundle(archive, target, pieceTable(archive)).finally(() => hook.disable())
    const requests = types.filter((type) => /^(FSREQ|FILEHANDLECLOSE)/.test(type)).length
    assert.ok(requests < 150, `${requests} requests`)
  })

  it('the event loop runs between two files, and within a large file', async () => {
    const files = new Map(['a', 'b', 'c', 'd'].map((name) => [name, new Uint8Array(name === 'd' ? 3 * 2 ** 20 : 0)]))
    const archive = await createArchive(files)
    let isDone = false
    const unpacking = unpackBundle(archive, target, pieceTable(archive)).finally(() => {
      isDone = true
    })
    const partial = target + PARTIAL
    const seen = new Set<string>()
    for (; !isDone; await setImmediate())
      if (existsSync(partial))
        seen.add(
          readdirSync(partial)
            .map((name) => statSync(join(partial, name)).size / 2 ** 20)
            .join()
        )
    await unpacking
    for (const sizes of ['0', '0,0', '0,0,0,1', '0,0,0,2']) assert.ok(seen.has(sizes), `files of ${sizes} MiB`)
  })

  it('U2: files survive a round trip, and their order does not affect the archive', async () => {
    const segment = fc.stringMatching(/^[a-z0-9_@+-]{1,8}$/)
    const files = fc.uniqueArray(
      fc.tuple(
        fc.array(segment, { minLength: 1, maxLength: 3 }).map((s) => `d/${s.length}/${s.join('/')}`),
        fc.uint8Array({ maxLength: 2000 })
      ),
      { selector: ([name]) => name, minLength: 1, maxLength: 8 }
    )
    await fc.assert(
      fc.property(files, async (list) => {
        const archive = await createArchive(new Map(list))
        assert.deepEqual(await createArchive(new Map(list.toReversed())), archive)
        await unpackBundle(archive, target, pieceTable(archive))
        for (const [name, content] of list) assert.deepEqual(new Uint8Array(readFileSync(join(target, name))), content)
        await rm(target, { recursive: true })
      }),
      { numRuns: 30 }
    )
  })

  it('U2: an archive can be unpacked from a file, and an existing directory is left alone', async () => {
    const archive = await createArchive(new Map([['a/b.js', bytesOf('one')]]))
    await writeFile(join(directory, 'bundle.tar'), archive)
    await unpackBundle(join(directory, 'bundle.tar'), target, pieceTable(archive))
    await writeFile(join(target, 'a/b.js'), 'two')
    await unpackBundle(archive, target, pieceTable(archive))
    assert.equal(readFileSync(join(target, 'a/b.js'), 'utf8'), 'two')
    await assert.rejects(unpackBundle(join(directory, 'absent'), join(directory, 'other'), pieceTable(archive)), {
      code: 'ENOENT'
    })
  })

  it('U2: a partial directory left by a crash is replaced', async () => {
    const archive = await createArchive(new Map([['a.js', bytesOf('one')]]))
    await mkdir(`${target}.partial`)
    await writeFile(`${target}.partial/rest.js`, 'torn')
    await unpackBundle(archive, target, pieceTable(archive))
    assert.deepEqual(readdirSync(target), ['a.js'])
    assert.equal(existsSync(`${target}.partial`), false)
  })

  it('U2: paths outside the bundle and entries other than files are rejected', async () => {
    for (const name of [
      '../evil.js',
      '/tmp/evil.js',
      'a/../../evil.js',
      './a.js',
      'a\\b.js',
      'a b',
      'é.js',
      `${'x'.repeat(201)}`
    ]) {
      await refuses(await rawArchive([{ name, body: 'x' }]), 'UnsafePath')
    }
    for (const header of [
      { name: 'a', type: 'symlink', linkname: '/etc' },
      { name: 'a', type: 'link', linkname: 'b' },
      { name: 'a', type: 'directory' },
      { name: 'a', type: 'fifo' },
      { name: 'a', type: 'character-device' }
    ] as const) {
      await refuses(await rawArchive([{ name: 'fine.js', body: 'x' }, header]), 'UnsafePath')
    }
  })

  it('U2: names that would collide on some file systems are rejected', async () => {
    for (const names of [
      ['a.js', 'a.js'],
      ['a.js', 'A.js'],
      ['a', 'a/b'],
      ['a/b', 'a'],
      ['A/b', 'a']
    ]) {
      await refuses(await rawArchive(names.map((name) => ({ name, body: 'x' }))), 'UnsafePath')
      await assert.rejects(createArchive(new Map([...new Set(names), 'a', 'A'].map((name) => [name, bytesOf('x')]))), {
        name: 'UnsafePath'
      })
    }
  })

  it('U2: the number of files is limited', async () => {
    const many = Array.from({ length: MAX_FILES + 1 }, (_, n) => [`${n}.js`, bytesOf('')] as const)
    await assert.rejects(createArchive(new Map(many)), { name: 'Oversize' })
  })

  it('U3: a corrupted, truncated or overlong archive is rejected', async () => {
    const archive = await createArchive(new Map([['a.js', bytesOf('x'.repeat(5000))]]))
    const table = pieceTable(archive)
    const flipped = archive.slice()
    flipped[1000]! ^= 1
    for (const bytes of [
      flipped,
      archive.subarray(0, archive.length - 512),
      archive.subarray(0, 700),
      Buffer.concat([archive, archive])
    ]) {
      await assert.rejects(unpackBundle(bytes, target, table), { name: 'WrongBundle' })
      assert.deepEqual(readdirSync(directory), [])
    }
    // The hash is correct, but the bytes are not an archive.
    await refuses(bytesOf('y'.repeat(1024)), 'Malformed')
    await refuses(archive.slice(0, 700), 'Malformed')
  })
})

describe('the search for one file of a bundle', () => {
  const PIECE_BYTES = 64 * 1024
  const large = 'x'.repeat(3 * PIECE_BYTES)

  /** Returns the text and the number of pieces that were read. The piece with the index `failing` cannot be read. */
  async function find(name: string, failing?: number): Promise<[text: string | undefined, pieces: number]> {
    const texts = Object.entries({ a: 'first', c: large, d: 'after', e: large })
    const archive = await createArchive(new Map(texts.map(([name, text]) => [name, bytesOf(text)])))
    let pieces = 0
    async function* download(): AsyncGenerator<Uint8Array> {
      for (let at = 0; at < archive.length; at += PIECE_BYTES) {
        if (pieces++ === failing) throw new RangeError('the download failed')
        yield archive.subarray(at, at + PIECE_BYTES)
      }
    }
    const text = await pipe(download(), toEntries, findText(name))
    await setImmediate()
    return [text, pieces]
  }

  it('reads no piece after the file, or after the place where the file would be', async () => {
    assert.deepEqual(await find('a'), ['first', 1])
    assert.deepEqual(await find('b'), [undefined, 1])
    assert.deepEqual(await find('c'), [large, 4])
    assert.deepEqual(await find('d'), ['after', 4])
    assert.deepEqual(await find('f'), [undefined, 7])
  })

  it('fails with the error of the source, at the start, inside the file and inside a skipped file', async () => {
    await assert.rejects(find('a', 0), { name: 'RangeError' })
    await assert.rejects(find('c', 2), { name: 'RangeError' })
    await assert.rejects(find('f', 5), { name: 'RangeError' })
  })
})
