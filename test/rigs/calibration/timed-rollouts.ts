/**
 * Repeatedly upgrades real peers, each behind a link of its own with a delay and a limited rate. For each run, it records when
 * each peer learned of the upgrade, fetched the bundle, and finished upgrading.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { writeUpgradeFile } from '../../../node/peer/bundles/upgrade-file.ts'
import { sum } from '../../../sim/numbers.ts'
import type { Schedule } from '../../../src/schedule/schedule.ts'
import { LiveFleet, until } from '../../harness/fleet.ts'
import { HostNetwork } from '../../harness/host-network.ts'
import { Line } from '../../harness/line.ts'
import { type Moment, STEPS, type Step } from '../../harness/observer.ts'
import { ballast, type MadeUpgrade, makeUpgrade } from '../../harness/sized-upgrades.ts'
import { Worker } from '../../harness/worker.ts'
import type { CpuTimes } from './peer.ts'

const BOUND_MS = 600_000
/** Polling costs the peers CPU time. They record their own times, so rare polls lose no precision. */
const POLL_MS = 1_000
/** One subnet holds the whole fleet. */
export const MAX_PEERS = 254

/** For each step, the times at which the peers completed it, in milliseconds since the upgrade was accepted, in ascending order. */
export type Run = Record<Step, number[]>

/**
 * The calls of the whole fleet, with the router's default deadline. With one of 5 s, a callee refuses so late that a few hundred
 * milliseconds decide whether there is a retry.
 */
export const CALLS = { perSecond: 20, deadlineMs: 10_000 }

/** The calls that began between the acceptance of an upgrade and the last peer's upgrade, and what became of some of them. */
export interface CallTotals {
  calls: number
  adapted: number
  retried: number
}

/** The description from which both the real and the simulated fleet are built. */
export interface Fleet {
  peers: number
  bundleBytes: number
  /** The rate of each peer's link in each direction, in Mbit/s including all headers. */
  linkMbit: number
  /** The mean one-way delay between two peers. */
  delayMs: number
}

/** Owns the network and the peers. Disposing of it ends them all. */
export class TimedRollouts {
  readonly #of: Fleet
  readonly #network: HostNetwork
  readonly #fleet: LiveFleet
  readonly #peers: Worker<typeof import('./peer.ts')>[] = []
  readonly #made: MadeUpgrade[] = []
  /** The Unix time at which the last upgrade was accepted. */
  #acceptedAt = 0

  private constructor(of: Fleet, network: HostNetwork, fleet: LiveFleet) {
    this.#of = of
    this.#network = network
    this.#fleet = fleet
  }

  /** Returns undefined if this process may not create namespaces. */
  static async create(of: Fleet): Promise<TimedRollouts | undefined> {
    const network = await HostNetwork.create()
    return network && new TimedRollouts(of, network, await LiveFleet.create())
  }

  /** Starts the peers, and waits until they all know each other. */
  async start(): Promise<void> {
    const { peers, linkMbit, delayMs } = this.#of
    const { directory, keys } = this.#fleet
    const internet = this.#network.segment()
    const environment = { NODE_COMPILE_CACHE: process.env['NODE_COMPILE_CACHE'] ?? join(directory, 'compiled') }
    let bootstrap: string[] = []
    for (let index = 0; index < peers; index++) {
      // A packet crosses two lines, so a connection gets 0.5 to 1.5 times the mean delay, as it does in the simulator.
      const lineMs = Math.round((delayMs / 2) * (0.5 + (index + 0.5) / peers))
      const line = await Line.open(this.#network, internet, { delayMs: lineMs, upMbit: linkMbit, downMbit: linkMbit })
      const address = `198.51.100.${index + 1}`
      const host = this.#network.host(`h${index}`).join(line.segment, `${address}/24`).congestionControl('cubic')
      const peer = new Worker<typeof import('./peer.ts')>(new URL('./peer.ts', import.meta.url), {
        inside: host.inside,
        environment
      })
      this.#peers.push(peer)
      const configuration = { data: join(directory, host.name), listen: [`/ip4/${address}/tcp/4001`], bootstrap }
      const addresses = await peer.call.start(configuration, keys.rootBytes)
      if (index === 0) bootstrap = addresses
    }
    const knowsAll = async (): Promise<boolean> =>
      (await Promise.all(this.#peers.map(({ call }) => call.countKnown()))).every((known) => known === peers)
    await until('all peers know all', knowsAll, BOUND_MS)
  }

  /**
   * Injects one more upgrade, and waits until all peers run it.
   * @param place a number from 0 to 1 that selects the injecting peer, whose delay grows with it
   */
  async upgrade(schedule: Schedule, place = 0.5, hasAdapters = false): Promise<Run> {
    const { peers, bundleBytes } = this.#of
    const { envelope, piece } = await makeUpgrade(
      this.#fleet.keys,
      this.#made,
      ballast(bundleBytes),
      schedule,
      hasAdapters
    )
    const { version, bundle } = envelope.content
    const file = join(this.#fleet.directory, `${version}.upgrade`)
    const pieces = await Promise.all(bundle.pieces.map((_, index) => piece(index)))
    await writeUpgradeFile(file, envelope.bytes, pieces, bundle.length)
    await this.#peers[Math.floor(place * peers)]!.call.inject(file, this.#fleet.keys.rootBytes)

    const moments: Moment[] = []
    const subject = { informed: version, fetched: bundle.sha256, upgraded: version }
    const reached = (step: Step) => moments.filter(({ what, of }) => what === step && of === subject[step])
    const haveAllUpgraded = async (): Promise<boolean> => {
      await delay(POLL_MS)
      moments.push(...(await Promise.all(this.#peers.map(({ call }) => call.takeMoments()))).flat())
      return STEPS.every((step) => reached(step).length >= peers)
    }
    const explain = () => STEPS.map((step) => `${step} ${reached(step).length}`)
    await until(`all run version ${version}`, haveAllUpgraded, BOUND_MS, explain)

    const acceptedAt = Math.min(...reached('informed').map(({ at }) => at))
    this.#acceptedAt = acceptedAt
    const after = (step: Step) =>
      reached(step)
        .map(({ at }) => Math.max(0, at - acceptedAt))
        .sort((a, b) => a - b)
    return { informed: after('informed'), fetched: after('fetched'), upgraded: after('upgraded') }
  }

  /** Upgrades while the peers call each other. That connects all of them, so a later upgrade would spread faster than usual. */
  async upgradeUnderCalls(schedule: Schedule, place = 0.5): Promise<CallTotals> {
    const peers = this.#peers.map(({ call }) => call)
    const countAdapted = async (): Promise<number> => sum(await Promise.all(peers.map((one) => one.countAdapted())))
    const adaptedBefore = await countAdapted()
    const everyMs = (1000 * peers.length) / CALLS.perSecond
    for (const one of peers) {
      await one.startCalls(everyMs, CALLS.deadlineMs)
      await delay(everyMs / peers.length)
    }
    const { upgraded } = await this.upgrade(schedule, place, true)
    const made = (await Promise.all(peers.map((one) => one.stopCalls()))).flat()
    const during = made.filter(({ at }) => at >= this.#acceptedAt && at <= this.#acceptedAt + upgraded.at(-1)!)
    const retried = during.filter(({ attempts }) => attempts > 1).length
    return { calls: during.length, adapted: (await countAdapted()) - adaptedBefore, retried }
  }

  /** Returns the mean CPU times of all peers since the previous call. A median would hide the long turns that others wait for. */
  async takeCpuTimes(): Promise<CpuTimes<number>> {
    const all = await Promise.all(this.#peers.map(({ call }) => call.takeCpuTimes()))
    const meanOf = (work: keyof CpuTimes<number>): number => {
      const times = all.flatMap((one) => one[work])
      return sum(times) / times.length
    }
    return { entryMs: meanOf('entryMs'), messageMs: meanOf('messageMs') }
  }

  /** Returns how long the main thread of a peer has been ready to run without getting a CPU, on average. */
  readCpuWaitMs(): number {
    const waitsNs = this.#peers.map(({ process: { pid } }) =>
      Number(readFileSync(`/proc/${pid}/schedstat`, 'utf8').split(' ')[1])
    )
    return sum(waitsNs) / waitsNs.length / 1e6
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#peers.map((peer) => peer.end()))
    await this.#network.close()
    await this.#fleet.close()
  }
}
