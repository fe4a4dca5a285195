/** The replay needs promtool and a browser, and is skipped without them. This test shows on any machine that the recording is outdated. */
import assert from 'node:assert/strict'
import { readRecording, withConclusions } from './suffering-recording.ts'
import { ROWS } from './suffering-rows.ts'

it('C50: the recorded statuses still lead to a concern in every row', () => {
  const recording = readRecording()
  const unnoticed = ROWS.filter(({ what }) =>
    recording[what]!.during.every((status) => status === null || withConclusions(status).concerns.length === 0)
  )
  assert.deepEqual(unnoticed, [])
})
