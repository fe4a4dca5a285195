/** Repeats the bounds of `default-schedule.long.test.ts` with 10,000 peers, which takes about half an hour. */
import { describeDefaultBounds } from './default-bounds.ts'

describeDefaultBounds(10_000)
