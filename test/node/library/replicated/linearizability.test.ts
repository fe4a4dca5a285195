/** SPEC E: a group stays linearizable despite kills, partitions, lost disks and restores from backups. */
import assert from 'node:assert/strict'
import { runSchedule } from './history.ts'
import type { Defect } from './world.ts'

const SCHEDULES = 30

describe('replicated state', () => {
  it('E7: is linearizable while members are killed, disconnected, wiped and restored from older copies', async () => {
    let calls = 0
    for (let seed = 1; seed <= SCHEDULES; seed++) {
      const outcome = await runSchedule(seed)
      assert.equal(outcome.wrong, undefined)
      calls += outcome.calls
    }
    assert.ok(calls > SCHEDULES * 30, `only ${calls} calls were answered`)
  })

  for (const defect of ['a member votes before it filled itself', 'a read asks one member'] satisfies Defect[])
    it(`E6, E7: the test detects a violation if ${defect}`, async () => {
      for (let seed = 1; seed <= SCHEDULES * 4; seed++)
        if ((await runSchedule(seed, { defect })).wrong !== undefined) return
      assert.fail('not found')
    })
})
