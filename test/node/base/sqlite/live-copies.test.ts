import { testLiveCopies } from './live-copies.ts'

describe('copies of a SQLite database under a random writer', () => testLiveCopies([1], 4))
