/**
 * Builds the problem that a peer tells its neighbours just before it exits because of a failure. Nobody acknowledges
 * the notice, so it may be lost.
 */
import { errorMessage, hasCode } from '../../../src/error-codes.ts'
import type { Fault } from '../../../src/overlay/protocol/annex.ts'
import { isReadOnly } from '../status/health/disk-space.ts'
import type { PeerExit } from '../status/problems/host-kinds.ts'
import { toFault } from '../status/problems/published-faults.ts'

const isCausedBy = (error: unknown, ...codes: string[]): boolean =>
  error instanceof Error && (hasCode(error, ...codes) || isCausedBy(error.cause, ...codes))

function classify(error: unknown, data: string): PeerExit {
  // SQLite reports a read-only disk as an I/O error.
  if (isReadOnly(data) || isCausedBy(error, 'EROFS')) return 'read-only'
  if (isCausedBy(error, 'DiskFailure', 'EIO')) return 'disk'
  return isCausedBy(error, 'DamagedStore') ? 'store' : 'other'
}

export function toExitNotice(error: unknown, data: string, now: number): Fault {
  const facts = { cause: classify(error, data) }
  const since = new Date(now).toISOString()
  const detail = (error as { problem?: string } | undefined)?.problem ?? errorMessage(error)
  return toFault({ kind: 'exited', subject: {}, severity: 'bad', since, facts, detail })
}
