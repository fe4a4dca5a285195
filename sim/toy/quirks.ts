/**
 * The lasting quirks of the toy server, and how a seed draws them. The swarm and `scripts/chaos` share this list. All quirks are
 * plain JSON. Times are drawn as multiples of a tick, so that real peers can use shorter times than simulated ones.
 */
import type { Generator } from '../../src/prng.ts'
import type { HookName } from '../../src/upgrade/server-recipe.ts'

/** The quirks that all versions and members of a cluster have. */
export interface ClusterQuirks {
  /**
   * What `ready` needs in addition to a member that has caught up. With `quorum`, serving needs the quorum too. With `cluster`, the
   * hook asks whether all members work, as a check for under-replicated partitions does.
   */
  readiness: 'self' | 'quorum' | 'primary' | 'cluster'
  /** A member that hangs or replays its log does not count for the quorum. Otherwise every process counts. */
  dropsSilentMembers?: boolean
  /** After all members have stopped, none serves until somebody bootstraps the cluster, as with Galera. */
  needsBootstrap: boolean
  /** The time from the start of a process until it can serve. */
  catchUpMs: number
  /** How long a process replays its log before it catches up, if it follows a crash or another version. */
  replayMs?: number
  /** How long `beforeStop` responds "not yet" after it has begun a drain, or null if that hook does not drain. */
  drainMs: number | null
  /** The `RestartSec` of a simulated unit, if it is not the usual one. With 0, the peer never sees the unit without a process. */
  restartMs?: number
  /** The hooks that the recipe has. `ready` is always among them. */
  hooks: HookName[]
}

/** A hook that is wrong for good while the server is fine. It has no effect on the server. */
export interface WrongHook {
  hook: HookName
  /** `fails` exits with an error, `hangs` never exits, and `declines` always responds "no" or "not yet". */
  how: 'fails' | 'hangs' | 'declines'
  /** The index of the affected member, or null for all members. */
  member: number | null
}

/**
 * A defect in the code of one version:
 * - `crashes-late`: Every process exits with an error `afterMs` after it has caught up.
 * - `exits-zero`: The same, but with the exit code 0.
 * - `flaps`: After catching up, the process alternately works and stalls for `afterMs`.
 * - `saves-slowly`: The process exits only `afterMs` after the stop signal. Such a version is still a good one.
 */
export interface Defect {
  kind: 'crashes-late' | 'exits-zero' | 'flaps' | 'saves-slowly'
  afterMs: number
}

export interface VersionQuirks {
  defect?: Defect
  /** A mistake in this version's recipe. */
  wrongHook?: WrongHook
}

export const isGoodVersion = ({ defect, wrongHook }: VersionQuirks): boolean =>
  wrongHook === undefined && (defect === undefined || defect.kind === 'saves-slowly')

export function drawClusterQuirks(random: Generator, tickMs: number): ClusterQuirks {
  const optional = (['check', 'alive', 'leader', 'beforeStop', 'finish'] as const).filter(() => random.chance(0.6))
  const hasBeforeStop = optional.includes('beforeStop')
  return {
    readiness: random.pick(['self', 'quorum', 'quorum', 'primary', 'cluster', 'cluster'] as const),
    dropsSilentMembers: random.chance(0.8),
    needsBootstrap: random.chance(0.3),
    catchUpMs: random.pick([1, 3, 15]) * tickMs,
    ...(random.chance(0.4) && { replayMs: 150 * tickMs }),
    drainMs: hasBeforeStop && random.chance(0.7) ? random.pick([0, 3, 20, 20]) * tickMs : null,
    hooks: ['ready', ...optional, ...(hasBeforeStop && random.chance(0.7) ? (['afterAbort'] as const) : [])]
  }
}

/** Draws a wrong hook, either for a version or for a moment from which it is wrong in every version. */
export function drawWrongHook(random: Generator, { hooks }: ClusterQuirks, members: number): WrongHook {
  return {
    hook: random.pick(hooks),
    how: random.pick(['fails', 'fails', 'hangs', 'declines'] as const),
    member: random.chance(0.6) ? null : random.below(members)
  }
}

export function drawVersionQuirks(
  random: Generator,
  cluster: ClusterQuirks,
  members: number,
  tickMs: number
): VersionQuirks {
  if (random.chance(0.5)) return {}
  if (random.chance(0.5)) return { wrongHook: drawWrongHook(random, cluster, members) }
  const kind = random.pick(['crashes-late', 'exits-zero', 'flaps', 'saves-slowly'] as const)
  return { defect: { kind, afterMs: random.pick([3, 15, 45]) * tickMs } }
}
