/** For how long new tasks wait for a release. The times are virtual. */
import assert from 'node:assert/strict'
import { ReleaseTurn } from '../../../../../../node/platform/applications/daemon/tasks/release-turn.ts'

const SECOND_MS = 1_000
const MINUTE_MS = 60_000

interface Timer {
  everyMs: number
  takesMs: number
  hasConsole?: boolean
  /** For how long no task may run until the switch begins. */
  needsMs?: number
}

/** Plays an hour in which a release waits. Returns whether it got its turn, and the longest delay of a task. */
function play({ everyMs, takesMs, hasConsole = false, needsMs = 2 * SECOND_MS }: Timer) {
  const turn = new ReleaseTurn(0)
  const running = [0]
  const waiting: number[] = []
  const listStarts = (): number[] => (hasConsole ? [0, ...running] : running)
  let delayMs = 0
  let clearMs = 0
  for (let now = SECOND_MS; now < 60 * MINUTE_MS && clearMs < needsMs; now += SECOND_MS) {
    while (running[0]! + takesMs <= now) turn.onTaskEnded(running.shift()!, now)
    if (now % everyMs === 0) waiting.push(now)
    delayMs = Math.max(delayMs, now - (waiting[0] ?? now))
    while (waiting.length > 0 && turn.measureHold(listStarts(), waiting[0]!, now) === 0) {
      waiting.shift()
      running.push(now)
    }
    clearMs = listStarts().length === 0 ? clearMs + SECOND_MS : 0
  }
  return { hasSwitched: clearMs >= needsMs, delayMs }
}

describe('the turn of a release among tasks', () => {
  const SHORT = { everyMs: 5 * SECOND_MS, takesMs: 15 * SECOND_MS }

  it('Y40: a release gets its turn among overlapping tasks of up to ten minutes', () => {
    for (const takesMs of [15 * SECOND_MS, 90 * SECOND_MS, 9 * MINUTE_MS]) {
      const { hasSwitched, delayMs } = play({ everyMs: takesMs / 3, takesMs })
      assert.ok(hasSwitched && delayMs <= takesMs, `${takesMs}`)
    }
  })

  it('Y40: an open console delays short tasks by at most a minute', () => {
    const { hasSwitched, delayMs } = play({ ...SHORT, hasConsole: true })
    assert.ok(!hasSwitched && delayMs <= MINUTE_MS)
  })

  it('Y40: the tasks go on if the release does not use its turn', () => {
    assert.ok(play({ ...SHORT, needsMs: Infinity }).delayMs <= MINUTE_MS + SHORT.takesMs)
  })

  it('Y40: a task is no problem while it is about as old as those before it became', () => {
    const turn = new ReleaseTurn(0)
    turn.onTaskEnded(-90 * SECOND_MS, 0)
    assert.deepEqual([turn.expectsExit(0, 2 * MINUTE_MS), turn.expectsExit(0, 3 * MINUTE_MS)], [true, false])
  })

  it('Y40: a console that was open for hours says nothing about the next one', () => {
    const turn = new ReleaseTurn(0)
    turn.onTaskEnded(-120 * MINUTE_MS, 0)
    assert.equal(turn.measureHold([0], 0, 0), MINUTE_MS)
  })
})
