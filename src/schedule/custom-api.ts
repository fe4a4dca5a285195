/** The input and the return value of a custom schedule's function. */
import { Generator } from '../prng.ts'

/** The state of a peer, according to its signed record. */
export interface ScheduledPeer {
  readonly peer: string
  readonly group: string | null
  readonly labels: Readonly<Record<string, string>>
  /** The version of the object on that peer, or 0 if it is not installed. `lowest` and `highest` are the range that it serves. */
  readonly version: number
  readonly lowest: number
  readonly highest: number
  readonly phase: string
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
  readonly neighbours: readonly ScheduledPeer[]
  /** The other known members of this peer's group. */
  readonly group: readonly ScheduledPeer[]
  /** The numbers of peers in the fleet, including this peer. They are exact if this peer knows all peers, and estimates otherwise. */
  readonly census: { readonly known: number; readonly run: number; readonly simulate: number; readonly failed: number }
  /** Whether an operator has approved the upgrade. */
  readonly approved: boolean
  /** This node's wall-clock time in Unix milliseconds. */
  readonly now: number
  /** The seed of `random`, which is different for each run of the code. */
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

export function contextOf({ seed, ...facts }: ScheduleFacts): ScheduleContext {
  const generator = new Generator(seed)
  return { ...facts, random: () => generator.fraction() }
}
