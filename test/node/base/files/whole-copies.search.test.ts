import { searchSeeds } from '../../../search-seeds.ts'
import { testLargeCopies } from './large-copies.ts'

describe('complete copies of very large trees and of new random trees', () =>
  testLargeCopies({ seeds: searchSeeds(60), files: 100_000, usesGigabytes: true }))
