/** The input and the return value of a custom schedule's function. */
import { Generator } from '../prng.ts'

/** The state of a peer, according to its last known record. */
export interface ScheduledPeer {
  readonly peer: string
  readonly group: string | null
  readonly labels: Readonly<Record<string, string>>
  /** The version of the object on that peer, or 0 if it is not installed. `lowest` and `highest` are the range that it serves. */
  readonly version: number
  readonly lowest: number
  readonly highest: number
  readonly phase: string
  /** Whether this peer is in contact with that peer. If it is not, the other fields may be outdated. */
  readonly reachable?: boolean
  /** Whether that peer is reachable and serves the object. */
  readonly serving: boolean
  /** The reason why the peer rolled back from the new version, or null if it did not. */
  readonly failed: string | null
}

/** The input of a custom schedule, as plain data. It lists at most 64 neighbours and 64 members of the group. */
export interface ScheduleFacts {
  /** The object, and the version that it would upgrade to. */
  readonly object: string
  readonly version: number
  readonly self: ScheduledPeer
  /** This peer's position in the order of the upgrade, from 0 to 1. It never changes for a given upgrade. */
  readonly place: number
  /** The peers that this peer gossips with. A neighbour that goes down leaves this list. */
  readonly neighbours: readonly ScheduledPeer[]
  /** The other members of this peer's group, including those that are down. */
  readonly group: readonly ScheduledPeer[]
  /** The numbers of peers in the fleet, including this peer. They are exact if this peer knows all peers, and estimates otherwise. */
  readonly census: { readonly known: number; readonly run: number; readonly simulate: number; readonly failed: number }
  /** Whether an operator has approved the upgrade. */
  readonly approved: boolean
  /** The calls per second that the object has served on this peer in the last ten seconds, without health checks. */
  readonly callsPerSecond: number
  /** This node's wall-clock time in Unix milliseconds. */
  readonly now: number
  /** The seed of `random`, which is new for each run, except for a run that confirms the previous answer. */
  readonly seed: number
}

/** The argument of a custom schedule's function. */
export interface ScheduleContext extends Omit<ScheduleFacts, 'seed'> {
  /** Returns a random number from 0 to 1. */
  random(): number
}

/**
 * The return value of a custom schedule. If `inMs` is set, the schedule runs again after that delay (at least 5 s) even if its
 * input is unchanged.
 */
export type ScheduleAnswer = { go: true; inMs?: number } | { wait: string; inMs?: number }

/** The outcome of a run. `value` has not been validated. */
export interface ScheduleResult {
  readonly value: unknown
  /** Whether the function has read `callsPerSecond`. Only such a function has to run again as the load changes. */
  readonly readsLoad: boolean
}

export function contextOf({ seed, ...facts }: ScheduleFacts, onLoadRead?: () => void): ScheduleContext {
  const generator = new Generator(seed)
  return {
    ...facts,
    get callsPerSecond() {
      onLoadRead?.()
      return facts.callsPerSecond
    },
    random: () => generator.fraction()
  }
}
