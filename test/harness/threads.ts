/** Keeps the bundle threads alive between tests. The threads stop when the last pool of a process closes, so this pool is never closed. */
import { Pool } from '../../node/peer/bundles/pool.ts'

export const kept = new Pool(0)
