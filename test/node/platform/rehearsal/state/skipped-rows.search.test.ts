/** Like skipped-rows.test.ts, but with a new seed. */
import { searchSeeds } from '../../../../search-seeds.ts'
import { checkSkippedRows } from './skipped-rows.ts'

describe('L55: a comparison that skips unchanged bytes', () => {
  it('finds what a comparison of all rows finds', () => checkSkippedRows(1000, searchSeeds(1)[0]!)).timeout(1_200_000)
})
