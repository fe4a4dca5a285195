/** The types with which the status describes the releases of an application, and their runs of `migrateOnce`. */

export interface RunStatus {
  id: string
  object: string
  version: number
  /** The id of the peer that runs the command. */
  peer: string
  /**
   * - `pending`: the run has not begun, as far as is known.
   * - `succeeded`: this run has succeeded, or that of a later release, which `id` and `peer` then describe.
   * - `stopped`: an operator has ended it.
   * - `unknown`: it was interrupted, or its peer cannot tell whether it has begun.
   * - `skipped`: it will not begin, because a later run has taken its place.
   */
  state: 'pending' | 'running' | 'succeeded' | 'failed' | 'stopped' | 'unknown' | 'skipped'
  /** When the run entered that state, in ISO 8601 format. It is omitted if that is not known. */
  since?: string
  /** Why the run has failed, or why its outcome is unknown. */
  reason?: string
  /** The ids of the runs that have to be over before this one can begin. It is omitted if there are none. */
  waitsFor?: string[]
  /** The hosts of earlier runs that have yet to confirm that they know no competing release. It is omitted if there are none. */
  awaitsHandOver?: string[]
}

export interface MigrationsStatus {
  /** The runs that may be in progress or may still begin, including those of a fork. */
  open: RunStatus[]
  /** The runs that count as over, although their peers say that the command is still running. It is omitted if there are none. */
  overridden?: RunStatus[]
  /** For each object, the hosts whose hand-over the run of the next release needs. */
  custodians: Record<string, string[]>
  /** For each object, the newest version whose code has failed on the schema of a later release. */
  broken: Record<string, number>
}

export interface ReleaseStatus {
  /**
   * - `waiting`: no host has served the release, and it awaits an approval or a window, or it is faulty.
   * - `under way`: no host has served it yet, and it needs only time.
   * - `superseded`: no host has served it, and a later release has taken its place.
   * - `served`: a host has served it, but it has not passed its approval or its soak.
   * - `cleared`: it has passed those too.
   * - `current`: it is the newest cleared release that has not been undone or corrected. A new host starts it.
   */
  stage: 'waiting' | 'under way' | 'superseded' | 'served' | 'cleared' | 'current'
  supersededBy?: number
  /** The hosts that have to install the preceding release before `migrateOnce` begins. */
  lagging?: { preceding: number; peers: string[] }
  /** For a release without `migrateOnce`, the id of an earlier run that has to end first. */
  earlierRun?: string
}
