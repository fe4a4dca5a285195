/** SPEC U36: what the bundle of a release holds, and that a peer puts the release together from several bundles. */
import assert from 'node:assert/strict'
import { hash, randomBytes } from 'node:crypto'
import { mkdirSync, mkdtempSync, readFileSync, readlinkSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { withContents } from '../../../../node/authoring/application/file-examination.ts'
import {
  chooseShared,
  listOwnFiles,
  listRelease,
  NOTHING_SHARED,
  writeArchive
} from '../../../../node/authoring/application/release-archive.ts'
import type { ReleaseFile } from '../../../../node/authoring/application/release-files.ts'
import { RemoteBundle } from '../../../../node/authoring/application/remote-bundle.ts'
import {
  encodeList,
  type FileList,
  listOf,
  openArchive,
  originOf
} from '../../../../node/library/program/archived-files.ts'
import { unpack } from '../../../../node/library/program/installation.ts'
import { createArchive } from '../../../../node/peer/bundles/archive.ts'
import { pieceRange } from '../../../../src/upgrade/piece-lookup.ts'
import { pieceTable } from '../../../../src/upgrade/piece-table.ts'
import { removeDirectory } from '../../../harness/removal.ts'

const ARCHIVE = 'Desk.object.tar'
const MIB = 2 ** 20
const LONG = `lib/${'é'.repeat(80)}`
type Contents = Record<string, Buffer | string>

describe('the archive of a release', () => {
  let top: string
  let chain: { hash: string; content: { version: number; bundle: { sha256: string; length: number } } }[]
  let list: FileList | undefined
  beforeEach(() => {
    top = mkdtempSync(join(tmpdir(), 'upstart-archive-'))
    ;[chain, list] = [[], undefined]
  })
  afterEach(() => removeDirectory(top))

  /** Writes the next release as a peer has it unpacked. */
  async function release(contents: Contents) {
    const files: ReleaseFile[] = [
      { path: 'lib', type: 'directory', bytes: 0, mode: 0o755, tree: null },
      { path: 'link', type: 'symlink', bytes: 0, mode: 0o755, target: 'lib', tree: null },
      ...Object.entries(contents).map(([path, bytes]) =>
        withContents(
          { path, type: 'file' as const, mode: path === 'run' ? 0o755 : 0o644, tree: null },
          Buffer.from(bytes)
        )
      )
    ]
    const version = chain.length + 1
    const sha256 = hash('sha256', String(version))
    const bundle = join(top, sha256)
    const path = join(top, sha256, ARCHIVE)
    const shared = list === undefined ? NOTHING_SHARED : chooseShared(files, { list, chain: chain as never })
    mkdirSync(bundle)
    const offsets = await writeArchive(listOwnFiles(files, shared), path)
    list = listRelease(files, shared, { version, archive: ARCHIVE, offsets })
    writeFileSync(listOf(path), encodeList(list))
    chain.push({ hash: `v${version}`, content: { version, bundle: { sha256, length: statSync(path).size } } })
    return { bundle, sha256, path, refers: shared.entries.toSorted(), bytes: statSync(path).size }
  }

  async function assertInstalls(bundle: string, contents: Contents): Promise<string> {
    const directory = mkdtempSync(join(top, 'installed-'))
    await unpack(bundle, ARCHIVE, directory)
    for (const [path, bytes] of Object.entries(contents))
      assert.ok(readFileSync(join(directory, path)).equals(Buffer.from(bytes)), path)
    assert.equal(readlinkSync(join(directory, 'link')), 'lib')
    return directory
  }

  it('U36: it holds only new contents, even after a file was renamed or made executable', async () => {
    const large = randomBytes(2 * MIB)
    const first = await release({ [LONG]: large, empty: '', script: 'echo', 'server.js': 'one', gone: 'x' })
    const contents = { 'lib/moved': large, empty: '', run: 'echo', 'server.js': 'two' }
    const second = await release(contents)
    assert.deepEqual([second.refers, second.bytes], [['v1'], 4 * 512])
    const directory = await assertInstalls(second.bundle, contents)
    assert.equal(statSync(join(directory, 'run')).mode & 0o100, 0o100)
    assert.throws(() => statSync(join(directory, 'gone')))
    await assertInstalls(first.bundle, { [LONG]: large })
  })

  it('U36: it depends on no small bundle, on none that is mostly obsolete, and on at most four', async () => {
    const contents: Contents = { base: randomBytes(2 * MIB) }
    await release(contents)
    for (const name of ['a', 'b', 'c'])
      assert.deepEqual((await release(Object.assign(contents, { [name]: name }))).refers, ['v1'])
    for (const name of ['d', 'e', 'f', 'g']) await release(Object.assign(contents, { [name]: randomBytes(MIB) }))
    const last = await release(contents)
    assert.equal(last.refers.length, 4)
    await assertInstalls(last.bundle, contents)
    const kept = randomBytes(MIB)
    await release({ kept, dropped: randomBytes(2 * MIB) })
    assert.deepEqual((await release({ kept })).refers, [])
  })

  it('U36: a rollback finds the files of the restored release, and no damaged byte is installed', async () => {
    const contents = { large: randomBytes(2 * MIB), 'server.js': 'two' }
    const first = await release({ ...contents, 'server.js': 'one' })
    const second = await release(contents)
    const former = join(top, 'rollback/Desk.former')
    mkdirSync(former, { recursive: true })
    writeFileSync(join(former, originOf(ARCHIVE)), JSON.stringify({ bundle: second.sha256, archive: ARCHIVE }))
    await assertInstalls(former, contents)
    const damaged = readFileSync(first.path)
    damaged[MIB]! ^= 1
    writeFileSync(first.path, damaged)
    await assert.rejects(assertInstalls(former, contents), /contents of large .* are damaged/)
    removeDirectory(first.bundle)
    await assert.rejects(assertInstalls(former, contents), /in bundle \w+, which is missing/)
  })

  it('an archive without a list has the same files', async () => {
    const { bundle, path } = await release({ [LONG]: 'long', empty: '' })
    const read = async () =>
      (await openArchive(bundle, { archive: ARCHIVE })).files.map((one) => ({ ...one, storedIn: 0 }))
    const listed = await read()
    removeDirectory(listOf(path))
    assert.deepEqual(await read(), listed)
  })

  it('the files next to a large archive are read without downloading it', async () => {
    const long = `${'Desk.former/'.repeat(5)}${'x'.repeat(110)}.js`
    const files = { [long]: Buffer.from('first'), [ARCHIVE]: randomBytes(8 * MIB), 'package.json': Buffer.from('last') }
    const bytes = await createArchive(new Map(Object.entries(files)))
    const table = pieceTable(bytes)
    let downloads = 0
    const piece = async (index: number): Promise<Uint8Array> => {
      const { offset, length } = pieceRange(table, index)
      downloads += 1
      return bytes.subarray(offset, offset + length)
    }
    const remote = new RemoteBundle({ envelope: { content: { bundle: table } } as never, piece })
    const ranges = await remote.listFiles()
    for (const name of [long, 'package.json']) assert.deepEqual(await remote.read(ranges.get(name)!), files[name])
    assert.ok(downloads <= 3, `${downloads} of ${table.pieces.length}`)
    assert.ok((await remote.read(ranges.get(ARCHIVE)!)).equals(files[ARCHIVE]))
  })
})
