import { checkSkippedRows } from './skipped-rows.ts'

describe('L55: a comparison that skips unchanged bytes', () => {
  it('finds what a comparison of all rows finds', () => checkSkippedRows(10, 1)).timeout(60_000)
})
