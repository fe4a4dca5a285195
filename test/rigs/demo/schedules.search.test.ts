import { showsNamed } from './schedules/shows.ts'
import { assertSchedulesHold } from './shown-schedules.ts'

describe('demo, all schedules (real processes)', () => {
  it('every schedule behaves as described on four real peers', async () => {
    await assertSchedulesHold(showsNamed('all'))
  }).timeout(900_000)
})
