import { describeHistories } from './many-histories.ts'

describeHistories(Array.from({ length: 150 }, (_, index) => 1_000 + index))
