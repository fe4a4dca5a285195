/**
 * The contents of the files that a scenario refers to, such as packed upgrades and rehearsal results. They are plain data, so
 * that they can be sent to worker threads.
 */
import type { Condition, Schedule } from '../../src/schedule/schedule.ts'
import type { Manifest } from '../../src/upgrade/manifest.ts'
import type { PeerList } from './inventory.ts'

export interface RealUpgrade {
  version: number
  classes: {
    from: string | null
    to: string
    schedule: Schedule
    simulate: Condition | undefined
    future: boolean
    past: boolean
  }[]
  pieces: number
  pieceBytes: number
  /** The source code of the custom conditions in the bundle, by module name. */
  code?: Record<string, string>
}

/** The longest times that any object took in a rehearsal. */
export interface RealRehearsal {
  transformMs: number
  proveMs: number
}

/** The contents of the referenced files, keyed by the names that the scenario uses for them. */
export interface Enclosed {
  upgrades: Record<string, RealUpgrade>
  rehearsals: Record<string, RealRehearsal>
  /** The source code of custom conditions, by module name. */
  code?: Record<string, string>
  /** The peers in the scenario's inventory. */
  inventory?: PeerList
}

export function realUpgrade({ version, classes, bundle }: Manifest): RealUpgrade {
  return {
    version,
    classes: classes.map(({ from, to, schedule, simulate, future, past }) => ({
      from,
      to,
      schedule,
      simulate,
      future: future !== null,
      past: past !== null
    })),
    pieces: bundle.pieces.length,
    // Real pieces vary in size, but simulated pieces do not, so use the average.
    pieceBytes: Math.ceil(bundle.length / bundle.pieces.length)
  }
}
