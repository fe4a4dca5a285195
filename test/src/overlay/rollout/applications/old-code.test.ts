/** The calls of a version that serves on the schema of a later release (SPEC L45). */
import assert from 'node:assert/strict'
import { CallWindow, WINDOW_MS } from '../../../../../src/overlay/protocol/call-sample.ts'
import {
  addOldCodeWindow,
  addWindow,
  emptyHistory,
  figuresIn,
  nextBaseline,
  type TrafficHistory
} from '../../../../../src/overlay/rollout/traffic/traffic-history.ts'

type Traffic = [windows: number, calls: number, failed: number]

function serve(history: TrafficHistory, add: typeof addWindow, [windows, calls, failed]: Traffic): TrafficHistory {
  const window = new CallWindow()
  for (let call = 0; call < calls; call++) window.count(call < failed, 10)
  let served = history
  for (let at = 0; at < windows; at++) served = add(served, window, WINDOW_MS)
  return served
}

const migrate = (before: Traffic, ...after: Traffic[]): TrafficHistory =>
  after.reduce((history, one) => serve(history, addOldCodeWindow, one), serve(emptyHistory('e'), addWindow, before))

const baselineOf = (history: TrafficHistory) => nextBaseline(history, undefined, { version: 1, isReplaced: false })

describe('old code on a new schema', () => {
  it('L45: one window shows the failures, also on a quiet service and after many good calls', () => {
    assert.deepEqual(migrate([2, 5, 0], [1, 5, 3]).oldCode!.failing, { calls: 5, failed: 3 })
    assert.deepEqual(migrate([20, 500, 0], [11, 500, 0], [1, 500, 20]).oldCode!.failing, { calls: 500, failed: 20 })
  })

  it('L45: rare failures add up', () => {
    assert.deepEqual(migrate([20, 2, 0], [3, 2, 1]).oldCode!.failing, { calls: 6, failed: 3 })
  })

  it('L45: the failures that the service had before the run are not blamed on the schema', () => {
    assert.equal(migrate([20, 100, 5], [20, 100, 6]).oldCode!.hasFailed, false)
  })

  it('L45: nor is an incident that the release is meant to end', () => {
    const incident = serve(serve(emptyHistory('e'), addWindow, [20, 100, 0]), addWindow, [6, 100, 40])
    const history = serve(incident, addOldCodeWindow, [6, 100, 40])
    assert.deepEqual([history.oldCode!.hasFailed, baselineOf(history)!.failed], [false, 0])
  })

  it('L45: the failures never become the baseline, even if they last for hours', () => {
    const { calls, failed } = baselineOf(migrate([4, 25, 0], [1500, 25, 20]))!
    assert.deepEqual([calls, failed], [100, 0])
  })

  it('L45: a version without earlier calls leaves no baseline, and does not call its failures usual', () => {
    const history = migrate([0, 0, 0], [30, 25, 25])
    assert.equal(baselineOf(history), undefined)
    assert.equal(figuresIn(history, undefined).usual!.failed, 0)
  })

  it('L45: the report ends when the failures do', () => {
    const history = migrate([4, 25, 0], [2, 25, 25], [12, 25, 0])
    assert.deepEqual([history.oldCode!.failing, baselineOf(history)!.failed], [undefined, 0])
  })
})
