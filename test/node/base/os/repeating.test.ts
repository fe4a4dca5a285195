import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { repeat } from '../../../../node/base/os/repeating.ts'

describe('periodic tasks', () => {
  let now = 0
  let ends: (() => void)[] = []

  // A timer that fires late skips a run, so the moments are only predictable on a simulated clock.
  beforeEach(() => {
    now = 0
    ends = []
    mock.method(performance, 'now', () => now)
    mock.timers.enable({ apis: ['setTimeout'] })
  })
  afterEach(() => {
    for (const end of ends) end()
    mock.reset()
  })

  function advanceTo(time: number): void {
    while (now < time) {
      now += 10
      mock.timers.tick(10)
    }
  }

  it('run at the same moments, regardless of when they were started', () => {
    const runs: Record<'a' | 'b' | 'c', number[]> = { a: [], b: [], c: [] }
    ends.push(repeat(200, () => runs.a.push(now)))
    advanceTo(130)
    ends.push(repeat(200, () => runs.b.push(now)))
    ends.push(repeat(400, () => runs.c.push(now)))
    advanceTo(900)
    for (const end of ends) end()
    advanceTo(2000)
    assert.deepEqual(runs, { a: [200, 400, 600, 800], b: [400, 600, 800], c: [400, 800] })
  })

  it('skip the runs that a busy process has missed, and return to the same moments', () => {
    const runs: number[] = []
    ends.push(repeat(200, () => runs.push(now)))
    now = 710
    mock.timers.tick(710)
    advanceTo(1300)
    assert.deepEqual(runs, [710, 1000, 1200])
  })

  it('do not run if another task of the same moment has cancelled them', () => {
    const done: string[] = []
    ends = ['a', 'b'].map((name) =>
      repeat(100, () => {
        done.push(name)
        for (const end of ends) end()
      })
    )
    advanceTo(500)
    assert.deepEqual(done, ['a'])
  })

  it('run even if another task of the same moment always throws, and that error is not swallowed', () => {
    const deferred: (() => void)[] = []
    mock.method(globalThis, 'queueMicrotask', (task: () => void) => deferred.push(task))
    const runs: number[] = []
    ends.push(
      repeat(100, () => {
        throw new Error('its own')
      })
    )
    ends.push(repeat(100, () => runs.push(now)))
    advanceTo(250)
    mock.restoreAll()
    assert.deepEqual(runs, [100, 200])
    assert.equal(deferred.length, 2)
    for (const task of deferred) assert.throws(task, { message: 'its own' })
  })
})
