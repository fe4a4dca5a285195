/** The types with which the status describes the runs of `migrateOnce`. */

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
