/** Limits heap growth during a conversion. By default V8 keeps enlarging both heap generations, although each entry is short-lived. */
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

/** Tunes V8 for a small heap. The settings remain in effect until the process exits. */
export function keepHeapSmall(): void {
  for (const flag of ['--semi-space-growth-factor=1', '--optimize-for-size', '--expose-gc']) setFlagsFromString(flag)
  // V8 recomputes the limit of the old generation only after a major collection, so trigger one now.
  runInNewContext('gc()')
}
