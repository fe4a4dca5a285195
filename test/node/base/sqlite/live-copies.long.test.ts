import { testLiveCopies } from './live-copies.ts'

describe('copies of a SQLite database under each hazard', () => testLiveCopies([2, 3, 4, 5, 6, 7, 8], 8))
