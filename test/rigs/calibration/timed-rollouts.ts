/**
 * Repeatedly upgrades many real peers on this host. For each run, it records when each peer learned of the upgrade, fetched the
 * bundle, and finished upgrading.
 */

import { createClient } from '../../../node/index.ts'
import type { Schedule } from '../../../src/schedule/schedule.ts'
import type { Crowd } from '../../harness/crowd.ts'
import { LiveFleet, until } from '../../harness/fleet.ts'
import { type Moment, type Observed, STEPS, type Step, type Work } from '../../harness/observer.ts'
import { ballast, type MadeUpgrade, makeUpgrade } from '../../harness/sized-upgrades.ts'

const BOUND_MS = 180_000

/** For each step, the times at which the peers completed it, in milliseconds since the upgrade was accepted, in ascending order. */
export type Run = Record<Step, number[]>

/** A run and its total CPU time, in milliseconds. */
export type Timed = Run & { processorMs: number }

export interface Fleet {
  peers: number
  processes: number
  bundleBytes: number
}

/** Times roll-outs on a `LiveFleet`. */
export class TimedRollouts {
  readonly #fleet: LiveFleet
  readonly #crowd: Crowd
  readonly #of: Fleet
  readonly #made: MadeUpgrade[] = []
  #addresses: string[] = []
  /** The observations since the fleet was started or `work` was last called. */
  #observed: Observed[] = []

  private constructor(fleet: LiveFleet, of: Fleet) {
    this.#fleet = fleet
    this.#of = of
    this.#crowd = fleet.crowd(of.processes)
  }

  /** Starts the peers, and waits until they all know each other. */
  static async start(of: Fleet): Promise<TimedRollouts> {
    const fleet = new TimedRollouts(await LiveFleet.create(), of)
    try {
      fleet.#addresses = await fleet.#crowd.start(of.peers)
      await fleet.#crowd.observe()
      await until(
        'all peers know all',
        async () => {
          const looks = await fleet.#crowd.look()
          return looks.length === of.peers && looks.every(({ known }) => known === of.peers)
        },
        BOUND_MS
      )
      return fleet
    } catch (error) {
      await fleet.close()
      throw error
    }
  }

  /** Returns the mean number of neighbours per peer. */
  async degree(): Promise<number> {
    const looks = await this.#crowd.look()
    return looks.reduce((sum, { neighbours }) => sum + neighbours.length, 0) / looks.length
  }

  /** The mean number of pieces per bundle. It varies, because piece boundaries depend on the content. */
  get pieces(): number {
    const all = this.#made.map(({ envelope }) => envelope.content.bundle.pieces.length)
    return Math.round(all.reduce((sum, one) => sum + one, 0) / all.length)
  }

  /** Injects one more upgrade at one peer, and waits until all peers run it. Returns the timings and the total CPU time. */
  async upgrade(schedule: Schedule): Promise<Timed> {
    const { peers, bundleBytes } = this.#of
    const upgrade = await makeUpgrade(this.#fleet.keys, this.#made, ballast(bundleBytes), schedule)
    const moments: Moment[] = []
    await this.#take()
    const before = await this.processorMs()
    // Peers close idle connections, so each upgrade is injected over a new connection, as an operator would do.
    const client = await createClient({ root: this.#fleet.keys.rootBytes, peers: this.#addresses })
    await client.injectUpgrade(upgrade).finally(() => client.close())
    const of = {
      informed: this.#made.length,
      fetched: upgrade.envelope.content.bundle.sha256,
      upgraded: this.#made.length
    }
    const reached = (step: Step) => moments.filter(({ what, of: one }) => what === step && one === of[step])
    await until(
      `all run version ${this.#made.length}`,
      async () => {
        moments.push(...(await this.#take()))
        return STEPS.every((step) => reached(step).length >= peers)
      },
      BOUND_MS,
      () => STEPS.map((step) => `${step} ${reached(step).length}`)
    )
    const accepted = moments.find(({ what }) => what === 'accepted')
    if (accepted === undefined) throw new Error('no peer accepted the upgrade that all run')
    const after = (step: Step) => reached(step).map(({ at }) => Math.max(0, at - accepted.at))
    return {
      informed: sorted(after('informed')),
      fetched: sorted(after('fetched')),
      upgraded: sorted(after('upgraded')),
      processorMs: (await this.processorMs()) - before
    }
  }

  /** Returns the measurements of the peers' work since the last call. */
  async work(): Promise<Pick<Observed, 'steps' | 'commits' | 'answers'>> {
    await this.#take()
    return merged(this.#observed.splice(0))
  }

  /** Returns the total CPU time of all peers so far, in milliseconds. */
  async processorMs(): Promise<number> {
    return (await this.#crowd.usage()).cpuMs
  }

  async close(): Promise<void> {
    await this.#fleet.close()
  }

  async #take(): Promise<Moment[]> {
    const observed = await this.#crowd.observe()
    this.#observed.push(...observed)
    return observed.flatMap(({ moments }) => moments)
  }
}

const sorted = (values: number[]): number[] => values.sort((a, b) => a - b)

function merged(all: readonly Observed[]): Pick<Observed, 'steps' | 'commits' | 'answers'> {
  const steps: Record<string, Work> = {}
  const answers: Record<string, number[]> = {}
  const commits: Work = { count: 0, totalMs: 0 }
  const add = (to: Work, one: Work) => {
    to.count += one.count
    to.totalMs += one.totalMs
  }
  for (const observed of all) {
    add(commits, observed.commits)
    for (const [name, work] of Object.entries(observed.steps)) {
      steps[name] ??= { count: 0, totalMs: 0 }
      add(steps[name], work)
    }
    for (const [name, durations] of Object.entries(observed.answers))
      answers[name] = sorted([...(answers[name] ?? []), ...durations])
  }
  return { steps, commits, answers }
}
