/** Decides when an attempt that is `warming` gives way to a future simulation object, which cannot start in that phase (SPEC L8). */
import type { FutureSos, FutureSosOwner } from './future-sos.ts'

/** How long a call that needs a future simulation object waits for `warming` to end. After that, the attempt is abandoned to serve the call. */
export const SHORT_WARMING_MS = 2_000

/** Returns the version whose future simulation object a call needs, if that simulation object could start now. */
export function findWantedFuture({ state, host }: FutureSosOwner, futures: FutureSos): number | undefined {
  const { current, object } = state
  if (futures.wanted === 0 || current === null) return undefined
  const next = host.log.schema.next(object, futures.highest(current.version))
  if (next === undefined || next.upgrade.future === null || next.version > futures.wanted) return undefined
  return host.pieces.isReady(next.entry.manifest.bundle.sha256) ? next.version : undefined
}
