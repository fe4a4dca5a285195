import assert from 'node:assert/strict'
import { randomFillSync } from 'node:crypto'
import { appendFileSync, existsSync, mkdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { lacksSpace, obstacle } from '../../../../node/base/os/system-errors.ts'
import { ObjectState } from '../../../../node/base/sqlite/object-state.ts'
import { openStore, type Store } from '../../../../node/peer/store/store.ts'
import { type QuotaDisk, quotaDisk } from './quota-disk.ts'

describe('an exceeded quota on a compressing file system (SPEC D5; btrfs)', function () {
  this.timeout(60_000)
  let disk: QuotaDisk | undefined
  let data: string
  let rubbish: string
  before(function () {
    disk = quotaDisk(24)
    if (disk === undefined) return this.skip() // lacks: btrfs-progs and the right to mount
    data = join(disk.directory, 'data')
    rubbish = join(disk.directory, 'rubbish')
    mkdirSync(data, { mode: 0o700 })
  })
  after(() => disk?.remove())

  const fill = (): unknown => {
    const chunk = randomFillSync(new Uint8Array(64 * 1024))
    // The quota ends this loop.
    for (;;)
      try {
        appendFileSync(rubbish, chunk, { flush: true })
      } catch (error) {
        return error
      }
  }
  const large = { put: [['entry/x', randomFillSync(new Uint8Array(300_000))]] as [string, unknown][], delete: [] }

  it('the store commits by using its reserve, then reports a lack of space, and continues when space is available', () => {
    const store = openStore(data)
    const error = fill()
    assert.ok(lacksSpace(error), String(error))
    assert.match(obstacle(error), /quota/)
    store.commit(large)
    assert.equal(existsSync(join(data, 'ballast')), false, 'the disk was not full: this test looks at nothing')
    fill()
    assert.throws(
      () => {
        for (let n = 0; n < 100; n++) store.commit({ ...large, put: [[`entry/${n}`, large.put[0]![1]]] })
      },
      { name: 'NoSpace' }
    )
    store.close()
    let held: Store | undefined
    const open = () => {
      held = openStore(data)
      held.commit(large)
    }
    assert.throws(open, { name: 'NoSpace' })
    held?.close()
    rmSync(rubbish)
    const again = openStore(data)
    assert.ok(again.read().has('entry/x'))
    again.commit(large)
    again.close()
  })

  it('an object without space for its state gets that error both when it writes and when it opens the state', () => {
    const directory = join(disk!.directory, 'state')
    const state = new ObjectState(directory)
    fill()
    const write = () => {
      for (let n = 0; n < 100; n++) {
        state.begin()
        state.space('object').put(String(n), large.put[0]![1] as Uint8Array)
        state.commit()
      }
    }
    assert.throws(write, { name: 'NoSpace' })
    state.drop()
    assert.throws(() => new ObjectState(join(disk!.directory, 'other')), lacksSpace)
    rmSync(rubbish)
    const again = new ObjectState(directory)
    assert.deepEqual([...again.space('object').entries({ after: '0' })].length, 0)
    again.close()
  })
})
