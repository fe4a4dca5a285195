/** Plays the incidents of a night with the fewest peers that they need. */
import { defineNight } from './night.ts'

describe('a night of incidents, handled with only the dashboard and the commands', function () {
  this.timeout(1_200_000)
  defineNight(4)
})
