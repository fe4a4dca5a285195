/**
 * Generates the requests that each peer serves, with the failures and latencies that guards evaluate. All requests
 * in a window are generated together and reach the peer as one event, as they do in the daemon.
 *
 * If a scenario has `errors` but no `requests`, guards judge the simulated writes instead. If it has neither, peers publish no
 * traffic reports, so a run omits the cost of those reports.
 */
import { CallWindow, WINDOW_MS } from '../../src/overlay/protocol/call-sample.ts'
import type { Generator } from '../../src/prng.ts'
import { EventKind, type Kernel } from '../kernel/event-queue.ts'
import type { Machine } from '../machine/machine.ts'
import type { SigningWorld } from '../machine/simulated-signatures.ts'
import type { RequestOptions } from '../scenario.ts'

/** The sigma of the log-normal latency distribution. With this value, the p99 is about three times the median. */
const LATENCY_SIGMA = 0.5

/** Returns how often a version fails its calls at a time, and how long it works on each. @param luck a factor for its own failures */
export function describeService(
  options: RequestOptions | undefined,
  world: SigningWorld,
  version: number,
  now: number,
  luck = 1
): { failureRate: number; medianMs: number } {
  const outage = options?.outages.find(({ atMs, forMs }) => now >= atMs && now < atMs + forMs)
  return {
    failureRate: Math.min(1, (world.errors.get(version) ?? 0) * luck + (outage?.errors ?? 0)),
    medianMs: (options?.latencyMs ?? 0) * (world.slowdowns.get(version) ?? 1) * (outage?.slowdown ?? 1)
  }
}

export class Requests {
  readonly #options: RequestOptions
  readonly #kernel: Kernel
  readonly #world: SigningWorld
  readonly #random: Generator

  constructor(options: RequestOptions, kernel: Kernel, world: SigningWorld, random: Generator) {
    this.#options = options
    this.#kernel = kernel
    this.#world = world
    this.#random = random
  }

  start(machine: Machine): void {
    const answer = (): void => {
      machine.host.answerAll((version) => this.#drawWindow(version))
      this.#kernel.after(WINDOW_MS, EventKind.cluster, machine.index, 0, answer)
    }
    this.#kernel.after(this.#random.between(0, WINDOW_MS), EventKind.cluster, machine.index, 0, answer)
  }

  #drawWindow(version: number): CallWindow {
    const { perSecond, noise } = this.#options
    // The mean of the random factor is 1, so the `noise` setting does not change a version's failure rate in the long run.
    const luck = this.#logNormal(noise) * Math.exp(-(noise ** 2) / 2)
    const { failureRate, medianMs } = describeService(this.#options, this.#world, version, this.#kernel.now, luck)
    const window = new CallWindow()
    for (let atMs = this.#gapMs(perSecond); atMs < WINDOW_MS; atMs += this.#gapMs(perSecond))
      window.count(this.#random.chance(failureRate), medianMs * this.#logNormal(LATENCY_SIGMA))
    return window
  }

  /** Returns the time until the next request. Arrivals follow a Poisson process. */
  #gapMs(perSecond: number): number {
    return (-1000 * Math.log(1 - this.#random.fraction())) / perSecond
  }

  /** Returns a log-normal random factor with median 1, using the Box-Muller transform. */
  #logNormal(sigma: number): number {
    const radius = Math.sqrt(-2 * Math.log(1 - this.#random.fraction()))
    return Math.exp(sigma * radius * Math.cos(2 * Math.PI * this.#random.fraction()))
  }
}
