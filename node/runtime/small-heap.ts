/** V8 would enlarge both generations of its heap for as long as a conversion runs, though no entry outlives its turn. */
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

/** For the rest of this process's life. */
export function keepHeapSmall(): void {
  for (const flag of ['--semi-space-growth-factor=1', '--optimize-for-size', '--expose-gc']) setFlagsFromString(flag)
  // The limit of the old generation is only computed after a major collection.
  runInNewContext('gc()')
}
