import { testLargeCopies } from './large-copies.ts'

describe('complete copies of large and random trees', () =>
  testLargeCopies({ seeds: [100, 101, 102, 103, 104, 105], files: 10_000, usesGigabytes: false }))
