import { searchSeeds } from '../../../search-seeds.ts'
import { testLiveCopies } from './live-copies.ts'

describe('copies of a SQLite database under new random writers', () => testLiveCopies(searchSeeds(48), 30))
