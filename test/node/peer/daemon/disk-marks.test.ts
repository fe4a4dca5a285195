import assert from 'node:assert/strict'
import { DiskMarks, type DiskMarksInit, type StoredMarks } from '../../../../node/peer/daemon/reports/disk-marks.ts'
import type { AnnexFields } from '../../../../src/overlay/protocol/annex.ts'

/** The peer `a`, whose objects write all the time, and its neighbour `b`. */
class Pair {
  now = 1e9
  readonly disks: Record<string, StoredMarks | undefined> = {}
  readonly running: Record<string, DiskMarks> = {}
  readonly reports: number[] = []
  readonly #annexes: Record<string, AnnexFields> = {}
  #incarnation = 0

  start(id: string, restoredAt = 0, duplicates?: string[]): this {
    this.now += 1_000
    this.#incarnation += 1
    const view = {
      all: () => ['a', 'b'].map((peer) => ({ record: { peer } })),
      get: () => ({ incarnation: this.#incarnation })
    }
    const neighbours = { all: () => [id === 'a' ? 'b' : 'a'] }
    const core = { id, view, neighbours, duplicates, annexOf: (peer: string) => this.#annexes[peer] ?? {} }
    this.running[id] = new DiskMarks({
      ...{ core: core as unknown as DiskMarksInit['core'], stored: this.disks[id], restoredAt, intervalMs: 30_000 },
      now: () => this.now,
      activity: () => (id === 'a' ? String(this.now) : 'idle'),
      store: (marks) => Reflect.set(this.disks, id, marks),
      wentBack: (mark) => this.reports.push(mark) > 0
    })
    return this
  }

  run(): this {
    for (let round = 0; round < 6; round++, this.now += 30_000)
      for (const id of ['a', 'b']) this.#annexes[id] = this.running[id]!.poll()
    return this
  }
}

describe('an older copy of a data directory', () => {
  const begin = (): Pair => new Pair().start('a').start('b').run()

  for (const isClockBack of [false, true])
    it(`a snapshot of a running peer is reported once, ${isClockBack ? 'with' : 'without'} its clock`, () => {
      const pair = begin()
      const copy = pair.disks['a']!
      const then = pair.now
      pair.run().disks['a'] = copy
      if (isClockBack) pair.now = then
      assert.deepEqual(pair.start('a').start('b').run().start('a').run().reports, [copy.own.mark])
    })

  it('a snapshot is reported if its clock is corrected right after the start', () => {
    const pair = begin()
    const copy = pair.disks['a']
    const then = pair.now
    const present = pair.run().now
    pair.disks['a'] = copy
    pair.now = then + 20_000
    pair.start('a').now = present
    assert.equal(pair.run().reports.length, 1)
  })

  it('restarts, a clock that is set back and an announced restore report nothing', () => {
    const pair = begin()
    const copy = pair.disks['a']
    const idle = pair.disks['b']!.own
    pair.start('a').run().disks['a'] = copy
    pair.start('a', pair.now).run().now -= 1e7
    assert.deepEqual(pair.start('a').run().reports, [])
    assert.deepEqual(pair.disks['b']!.own, idle)
  })

  it('a later record of the same process is reported, unless a clone is running', () => {
    for (const duplicates of [undefined, []]) {
      const pair = begin().start('a', 0, duplicates).run()
      pair.running['a']!.onContested(true)
      assert.equal(pair.run().reports.length, duplicates ? 0 : 1)
    }
  })
})
