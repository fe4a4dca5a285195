/**
 * The contents of the files that a scenario refers to, such as packed upgrades and rehearsal results. They are plain data, so
 * that they can be sent to worker threads.
 */
import type { PackedClass } from '../scenario.ts'
import type { PeerList } from './inventory.ts'
import type { OutageTrace } from './outages.ts'
import type { Latencies } from './round-trips.ts'

export interface RealUpgrade {
  version: number
  hash: string
  replaces: string[] | undefined
  classes: PackedClass[]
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
  latencies?: Latencies
  outages?: OutageTrace
}
