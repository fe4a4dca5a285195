/** The recipes of examples/tracker are short, and serve both versions before the upgrade, after it and after the rollback. */

import assert from 'node:assert/strict'
import { cpSync, globSync, mkdtempSync, readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { previousRuntimes } from '../node/library/forms/packed-histories.ts'
import { PackedNode, type Runtimes } from '../node/library/forms/packed-node.ts'
import { packVersions, rollbackOf } from '../node/library/forms/packed-versions.ts'
import { Reader } from './reader.ts'

const PAGE = 'examples/tracker/README.md'
const EXAMPLE = resolve(import.meta.dirname, '../../examples/tracker')

describe(PAGE, function () {
  this.timeout(300_000)
  let reader: Reader
  let first: string
  before(async () => {
    reader = await Reader.begin(PAGE, { awaited: /^$/, ports: [] })
    cpSync(EXAMPLE, reader.directory, { recursive: true })
    first = (await packVersions(reader.directory, [join(reader.directory, 'v1')]))[0]!.file
  })
  after(() => reader.close())

  async function nodeFor(recipe: string, runtimes?: Runtimes): Promise<PackedNode> {
    const directory = mkdtempSync(join(reader.directory, 'run-'))
    const [packed] = await packVersions(directory, [join(reader.directory, recipe)], [first])
    assert.deepEqual(packed!.warnings, [])
    return await PackedNode.start(directory, 'Tracker', [first, packed!.file, await rollbackOf(packed!.file)], runtimes)
  }

  /** Runs `use` at version 1, at version 2 and after the rollback. Each round first checks what the rounds before have written. */
  async function inEachPhase(recipe: string, use: (node: PackedNode, round: number) => Promise<void>): Promise<void> {
    const node = await nodeFor(recipe)
    try {
      for (const round of [0, 1, 2]) {
        if (round > 0) await node.upgrade()
        await use(node, round)
      }
    } finally {
      await node.close()
    }
  }

  it('adapters, migration and rollback take at most 27 lines for the change of keys, and 40 for the split', () => {
    const linesOf = (recipe: string) =>
      globSync(`${recipe}/**/*.ts`, { cwd: EXAMPLE })
        .filter((file) => !/\/(tracker|upgrade)\.ts$/.test(file))
        .flatMap((file) => readFileSync(join(EXAMPLE, file), 'utf8').split('\n').filter(Boolean)).length
    assert.ok(linesOf('keys') > 0 && linesOf('keys') <= 27, `${linesOf('keys')}`)
    assert.ok(linesOf('split') > 0 && linesOf('split') <= 40, `${linesOf('split')}`)
  })

  it('the index has the writes of both versions', async () => {
    const owned: string[] = []
    await inEachPhase('index', async (node, round) => {
      for (const version of [1, 2]) {
        assert.deepEqual(await node.call(version, 'ownedBy', 'ann'), owned)
        owned.push(`${round}-${version}`)
        await node.call(version, 'assign', owned.at(-1), 'ann/bob')
        await node.call(version, 'assign', owned.at(-1), 'ann')
        assert.deepEqual(await node.call(2, 'ownedBy', 'ann/bob'), [])
      }
      assert.deepEqual(await node.call(2, 'ownedBy', 'ann'), owned)
    })
  })

  it('callers of version 2 find an issue regardless of letter case, and the issue keeps its spelling', async () => {
    const comments: string[] = []
    await inEachPhase('keys', async (node, round) => {
      await node.call(1, 'assign', 'Bug-1', 'ann')
      await node.call(2, 'assign', 'BUG-1', `owner ${round}`)
      comments.push(`comment ${round}`)
      await node.call(2, 'comment', 'bug-1', comments.at(-1))
      const issue = { id: 'Bug-1', owner: `owner ${round}`, comments }
      assert.deepEqual([await node.call(1, 'get', 'Bug-1'), await node.call(2, 'get', 'bUG-1')], [issue, issue])
      assert.deepEqual(await node.call(1, 'ids'), ['Bug-1'])
    })
  })

  it('the key migration fails if two issues would get the same key', async () => {
    const node = await nodeFor('keys')
    for (const id of ['Bug-1', 'bug-1']) await node.call(1, 'assign', id, 'ann')
    await assert.rejects(node.upgrade(), /issue\/bug-1/)
    await node.restart()
    assert.deepEqual(await node.call(1, 'ids'), ['Bug-1', 'bug-1'])
    await node.close()
  })

  it('peers of the previous release run the adapters that list what they forward', async () => {
    const node = await nodeFor('split', await previousRuntimes(reader.directory))
    await node.call(2, 'assign', 'a', 'ann')
    await node.upgrade()
    await node.call(1, 'comment', 'a', 'first')
    assert.deepEqual(await node.call(1, 'get', 'a'), { id: 'a', owner: 'ann', comments: ['first'] })
    await node.close()
  })

  it('the comments of an issue stay complete and in order', async () => {
    const comments: string[] = []
    await inEachPhase('split', async (node) => {
      for (const id of ['a', 'a/b']) await node.call(1, 'assign', id, 'ann')
      await node.call(2, 'comment', 'a/b', 'of another issue')
      for (let count = 0; count < 12; count++) {
        comments.push(`comment ${comments.length}`)
        await node.call(1 + (count % 2), 'comment', 'a', comments.at(-1))
      }
      assert.deepEqual(await node.call(1, 'get', 'a'), { id: 'a', owner: 'ann', comments })
      assert.deepEqual(await node.call(2, 'get', 'a'), { id: 'a', owner: 'ann', count: comments.length })
      assert.deepEqual(await node.call(2, 'comments', 'a'), comments)
    })
  })
})
