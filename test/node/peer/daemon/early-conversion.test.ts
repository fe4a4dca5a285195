/** SPEC H15: the state of an object is converted while it serves, in real processes. */
import assert from 'node:assert/strict'
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { filesOf } from '../../../../node/base/sqlite/object-state.ts'
import { EarlyCopy, type FollowedObject } from '../../../../node/peer/daemon/objects/early-copy.ts'
import type { ObjectProcess, TransformProcess } from '../../../../node/peer/process-protocol/host.ts'
import { ProcessHost } from '../../../../node/peer/processes/process-host.ts'
import Rows from '../../../fixtures/host/rows.ts'
import { interfaceOf } from '../../../fixtures/sets/links.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { caller, moduleOf, Place, until, World } from '../processes/fixture.ts'

const link = {
  version: 1,
  className: 'Rows',
  role: 'current' as const,
  module: moduleOf('host/rows'),
  interface: interfaceOf(Rows),
  intercepts: []
}
const ROWS = 8_000
const HELD_MS = 60_000

describe('conversion while the object serves (SPEC H15)', function () {
  this.timeout(60_000)
  const compiledDirectory = mkdtempSync(join(tmpdir(), 'upstart-compiled-'))
  let place: Place
  let host: ProcessHost
  let object: ObjectProcess
  let transform: TransformProcess
  let copy: EarlyCopy
  let call: ReturnType<typeof caller>
  /** The final contents of the old version's state. */
  let expected: Map<string, number>

  const put = async (key: string, value: number) => {
    await call(1, 'put', key, value)
    expected.set(key, value)
  }
  const remove = async (key: string) => {
    await call(1, 'remove', key)
    expected.delete(key)
  }
  async function serve(): Promise<void> {
    object = await host.warm(place.plan(1, link), new World())
    await object.start()
    object.serve()
    call = caller(object)
  }
  /** Finishes the conversion, and compares the new state with the old one. */
  async function complete(): Promise<void> {
    await transform.run(() => undefined, copy.isComplete)
    // The copy is removed later, with the old state.
    const names = readdirSync(place.attempt(2)).filter((name) => name !== '.input')
    assert.deepEqual(names.sort(), ['files', 'state.sqlite'])
    const next = await host.warm(place.plan(2, link), new World())
    await next.start()
    next.serve()
    const found = (await caller(next)(1, 'all')) as [string, { value: number; twice: number }][]
    assert.deepEqual(
      found.map(([key, { value, twice }]) => [key, value, twice]),
      [...expected].sort(([a], [b]) => (a < b ? -1 : 1)).map(([key, value]) => [key, value, 2 * value])
    )
  }

  beforeEach(async () => {
    place = new Place()
    host = new ProcessHost({ directory: join(place.directory, 'host'), sandbox: 'none', compiledDirectory })
    await serve()
    await call(1, 'fill', ROWS)
    expected = new Map(Array.from({ length: ROWS }, (_, at) => [`row/${at}`, at]))
    transform = await host.warmTransform(place.transform('host/rows-transform', 1, 2))
    copy = new EarlyCopy(object as FollowedObject, transform.following!, HELD_MS)
  })
  afterEach(async () => {
    await host.close()
    place.remove()
  })
  after(() => removeDirectory(compiledDirectory))

  it('changes made during the conversion, in its last round and in files are all kept', async () => {
    await call(1, 'write', 'early', 'text')
    let isOver = false
    const running = copy
      .catchUp(() => undefined)
      .finally(() => {
        isOver = true
      })
    let changes = 0
    for (; !isOver; changes++) {
      await put(`row/${(changes * 37) % ROWS}`, changes)
      await put(`row/new-${changes}`, changes)
      if (changes % 3 === 0) await remove(`row/${changes}`)
    }
    await running
    assert.ok(changes > 0)
    await put('row/last', 1)
    await remove('row/new-0')
    await call(1, 'write', 'late', 'more text')
    await object.stop(1000, () => copy.finish().then((reason) => assert.equal(reason, undefined)))
    assert.equal(copy.isComplete, true)
    await complete()
    const files = filesOf(place.attempt(2), 'object')
    assert.deepEqual(readdirSync(files).sort(), ['early', 'late'])
    assert.equal(readFileSync(join(files, 'late'), 'utf8'), 'more text')
  })

  for (const moment of ['meanwhile', 'before the last changes were converted'])
    it(`an object that is killed ${moment} restarts at once, and its whole state is converted @long`, async () => {
      const running = copy.catchUp(() => undefined)
      if (moment === 'meanwhile') {
        await until('it converts', () => existsSync(join(place.attempt(2), 'state.sqlite')))
        await Promise.all([assert.rejects(running), object.kill()])
        assert.equal(copy.isRefused, false)
      } else {
        await running
        await put('row/1', 100)
        await object.kill()
      }
      await serve()
      await put('row/2', 200)
      await object.stop(1000)
      assert.equal(copy.isComplete, false)
      await complete()
    })

  it('an object that is killed while its store is copied does not wait for a conversion @long', async () => {
    const following = transform.following!
    let isConverted = false
    const watched = {
      ...following,
      copyStore: async () => {
        await following.copyStore(() => undefined)
        await object.kill()
      },
      convert: async () => {
        isConverted = true
      }
    }
    await assert.rejects(new EarlyCopy(object as FollowedObject, watched, HELD_MS).catchUp(() => undefined))
    assert.equal(isConverted, false)
  })

  it('a last round that takes too long is abandoned, and the whole state is converted @long', async () => {
    const following = transform.following!
    let isStopped = false
    const follow: typeof following.follow = (changes) =>
      isStopped ? new Promise(() => undefined) : following.follow(changes)
    copy = new EarlyCopy(object as FollowedObject, { ...following, follow }, HELD_MS)
    await copy.catchUp(() => undefined)
    await put('row/1', 100)
    isStopped = true
    await object.stop(1000, async () => assert.match((await copy.finish(100))!, /not converted within/))
    assert.equal(copy.isComplete, false)
    await complete()
  })

  it('if a change cannot be applied to the converted state, the whole state is converted @long', async () => {
    await copy.catchUp(() => undefined)
    // The object has removed its own directory.
    rmSync(filesOf(place.attempt(1), 'object'), { recursive: true })
    await put('row/1', 100)
    await object.stop(1000, () => copy.finish().then((reason) => assert.equal(reason, undefined)))
    await complete()
  })

  it('more changes than the object can list are drained while the store is converted @long', async () => {
    const following = transform.following!
    // Together, the keys of all rounds exceed the size limit of the object's change list.
    const rounds = 4
    const rows = 9_000
    let left = 0
    const watched: typeof following = {
      ...following,
      follow: async (changes) => {
        const followed = await following.follow(changes)
        left = followed.left
        return followed
      },
      convert: async (progress) => {
        await put('row/1', 100)
        await remove('row/2')
        for (let round = 1; round <= rounds; round++) {
          await call(1, 'churn', rows, `${round}`.repeat(1000))
          left = rows
          await until('the changes are drained', () => left <= 5_000)
        }
        await following.convert(progress)
      }
    }
    copy = new EarlyCopy(object as FollowedObject, watched, HELD_MS)
    await copy.catchUp(() => undefined)
    await object.stop(1000, () => copy.finish().then((reason) => assert.equal(reason, undefined)))
    await complete()
  })

  it('progress is reported from the start of the copy to the end of the conversion @long', async () => {
    const fractions: number[] = []
    await copy.catchUp((fraction) => fractions.push(fraction))
    assert.ok(fractions[0]! > 0 && fractions[0]! < 0.5 && fractions.at(-1)! < 1, `${fractions}`)
    assert.deepEqual(
      fractions,
      fractions.toSorted((a, b) => a - b)
    )
  })

  it('an entry that the form rejects is detected while the old version serves', async () => {
    await put('row/5', -1)
    await assert.rejects(
      copy.catchUp(() => undefined),
      /the entry "row\/5": -1 is negative/
    )
    assert.equal(copy.isRefused, true)
    await put('row/5', 5)
  })

  it('an invalid entry that is written later is left to the conversion of the whole state @long', async () => {
    await copy.catchUp(() => undefined)
    await put('row/5', -1)
    await object.stop(1000, async () => assert.match((await copy.finish())!, /-1 is negative/))
    assert.equal(copy.isComplete, false)
    await assert.rejects(
      transform.run(() => undefined, copy.isComplete),
      /-1 is negative/
    )
  })
})
