/** Like packed-histories.test.ts, but with random versions, on the runtimes of this release and of the previous one. */
import { testPackedHistories } from './packed-histories.ts'

describe('random histories of packed forms', function () {
  this.timeout(300_000)
  // These seeds include repeated rollbacks, a hand-written version with and without adapters for older versions, classes that
  // refuse values, and classes that change their state when they start.
  testPackedHistories([3, 6, 9], 5)
})
