/** Uses a replicated class as the simulation object for its own version. */
import { Replicated } from './replicated.ts'

type AnyReplicated = new (...args: any[]) => Replicated

/**
 * Turns the replicated class of another version into an adapter. The adapter handles calls exactly as the class does, but only
 * the current object does background work. The class's own `start` and `stop` are not run.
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
