/** Like packed-histories.long.test.ts, but with fresh seeds and many more histories. */
import { searchSeeds } from '../../../search-seeds.ts'
import { testPackedHistories } from './packed-histories.ts'

describe('many histories of packed forms', function () {
  this.timeout(900_000)
  testPackedHistories(searchSeeds(12), 20)
})
