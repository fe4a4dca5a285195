/**
 * Whenever the clients of one peer out of three suffer, no tool at another peer says that all is well (SPEC C50). The tools get statuses
 * that were recorded from real peers. `suffering-recording.ts` says how to record them again.
 */
import assert from 'node:assert/strict'
import { readRecording } from './suffering-recording.ts'
import { Replay } from './suffering-replay.ts'
import { ROWS } from './suffering-rows.ts'

describe('clients that suffer on one peer out of three, in recorded statuses', function () {
  this.timeout(180_000)
  const replay = Replay.ofSuite()
  const recording = readRecording()

  for (const row of ROWS)
    it(`C50: every tool objects while ${row.what}, and is calm afterwards`, async () => {
      const { during, after } = recording[row.what] ?? assert.fail('this row has not been recorded')
      await replay().assertToolsObject(during, row)
      await replay().assertToolsAreCalm(after)
    })
})
