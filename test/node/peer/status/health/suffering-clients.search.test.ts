/** Plays every row on real peers, and checks their statuses with every tool (SPEC C50). This file also makes the recording of the long suite. */
import { awaitHealth, beginRow, endRow, eventually, observe, shopOfSuite } from './suffering-fleet.ts'
import { type Moment, writeRecording } from './suffering-recording.ts'
import { Replay } from './suffering-replay.ts'
import { ROWS } from './suffering-rows.ts'

describe('every way in which clients suffer, on real peers', function () {
  this.timeout(900_000)
  const replay = Replay.ofSuite()
  const shop = shopOfSuite()

  const observeUntil = (check: (moment: Moment) => Promise<void>): Promise<Moment> =>
    eventually(async () => {
      const moment = await observe(shop())
      await check(moment)
      return moment
    })

  for (const row of ROWS)
    it(`C50: ${row.what}`, async () => {
      const fix = await beginRow(shop(), row)
      const during = await observeUntil((moment) => replay().assertToolsObject(moment, row))
      await endRow(shop(), row, fix)
      await awaitHealth(shop())
      const after = await observeUntil((moment) => replay().assertToolsAreCalm(moment))
      if (process.env['UPSTART_TEST_RECORD'] === '1') writeRecording({ [row.what]: { during, after } })
    })
})
