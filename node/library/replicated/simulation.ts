/** A replicated class as a simulation object of its own version (SPEC E15). */
import { Replicated } from './replicated.ts'

type AnyReplicated = new (...args: any[]) => Replicated

/**
 * The class of another version as a simulation object: it answers as it always did, and leaves its timers to the object. What its author
 * wrote in `start` and `stop` does not run.
 */
export function simulationOf<Class extends AnyReplicated>(Answering: Class): Class {
  const Simulation = class extends Answering {
    override start(): Promise<void> | void {
      return Replicated.prototype.start.call(this)
    }
    override stop(): Promise<void> | void {
      return Replicated.prototype.stop.call(this)
    }
  }
  return Object.defineProperty(Simulation, 'name', { value: Answering.name })
}
