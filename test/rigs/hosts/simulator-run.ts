/**
 * `scripts/hosts --on simulator`: three hosts go through the faults of `calibration/faulty-group.ts` several times, and so does
 * each group of a simulated fleet. What the simulator is told of the hosts is measured before, without faults.
 */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { type Client, createClient } from '../../../node/client.ts'
import type { Range } from '../../../sim/environment.ts'
import { rollingSchedule } from '../../../sim/scenario.ts'
import { Audit, type Member, now, outagesOf, runs } from '../../harness/audit.ts'
import { LiveFleet, until } from '../../harness/fleet.ts'
import { CLASS, type MadeUpgrade, makeUpgrade } from '../../harness/sized-upgrades.ts'
import {
  BEFORE_MS,
  compareTimelines,
  describeTimelines,
  FaultyGroup,
  type Group,
  MEMBERS,
  type Timeline,
  TRANSFORM_MS
} from '../calibration/faulty-group.ts'
import { type HostTimes, simulateGroups } from '../calibration/simulated-groups.ts'
import { Hosts } from './hosts.ts'
import { type Machine, shell } from './machine.ts'
import type { Order } from './site.ts'

const RUNS = 3
/** The first whole groups above a hundred. */
const SIMULATED_PEERS = 102
const LOOK_MS = 20
const BOUND_MS = 180_000
const TRANSFORM = `export default () => new Promise((resolve) => setTimeout(resolve, ${TRANSFORM_MS}))\n`
/** A hardware address that no host has: packets vanish without an error, as behind a dead switch. */
const NOWHERE = '02:00:00:00:00:01'
/** The unit would start a killed peer again by itself. */
const KILL = ['systemctl kill --signal KILL upstart-peer', 'systemctl stop upstart-peer']
const START = 'systemctl start upstart-peer'

const rangeOf = (values: readonly number[]): Range => [Math.min(...values), Math.max(...values)]

export class SimulatorRun {
  readonly #order: Order
  readonly #say: (line: string) => void
  readonly #root: string
  readonly #hosts: Hosts
  readonly #made: MadeUpgrade[] = []
  /** A fault could not be done, or the status not be read. */
  readonly #failed = Promise.withResolvers<never>()
  #fleet!: LiveFleet
  #members: Member[] = []
  #audit!: Audit

  constructor(directory: string, order: Order, say: (line: string) => void) {
    this.#order = order
    this.#say = say
    this.#root = join(directory, 'root.json')
    this.#hosts = new Hosts({ peers: MEMBERS, image: order.image, directory, root: this.#root, say })
  }

  /** @returns whether all roll-outs had one order of events, at times within the bounds */
  async run(): Promise<boolean> {
    const { peers } = this.#order
    if (peers !== MEMBERS)
      throw new Error(`--peers ${peers}: this comparison always uses ${MEMBERS} hosts; omit --peers`)
    this.#fleet = await LiveFleet.create()
    try {
      return await Promise.race([this.#compare(), this.#failed.promise])
    } finally {
      await this.#fleet.close()
    }
  }

  logs(): Promise<string> {
    return this.#hosts.logs()
  }

  async #compare(): Promise<boolean> {
    await writeFile(this.#root, this.#fleet.keys.rootBytes)
    this.#members = await this.#hosts.start()
    await this.#asOperator((client) => this.#fleet.rosters(client, MEMBERS))
    this.#audit = new Audit({ members: this.#members, root: this.#root, object: CLASS, kills: true, onChange() {} })
    await this.#audit.start(this.#failed.reject)
    await this.#inject()
    await this.#untilAllServe()
    const times = await this.#measure()
    this.#say(`minimum and maximum durations without faults, in ms: ${JSON.stringify(times)}`)
    const real: Timeline[] = []
    while (real.length < RUNS) {
      real.push(await this.#upgradeWithFaults())
      const seen = [...real.at(-1)!].map(([event, ms]) => `${event} ${(ms / 1000).toFixed(1)}`)
      this.#say(`run ${real.length} of ${RUNS} (times in seconds): ${seen.join(', ')}`)
    }
    await this.#audit.end()
    const compared = compareTimelines(real, simulateGroups(SIMULATED_PEERS, 1, times))
    this.#say(`\n${MEMBERS} hosts compared with ${SIMULATED_PEERS} simulated peers\n${describeTimelines(compared)}`)
    if (this.#order.json) this.#say(JSON.stringify({ on: this.#order.on, times, ...compared }))
    return compared.agree
  }

  async #measure(): Promise<HostTimes> {
    await this.#inject()
    await this.#untilAllServe()
    const outages = this.#audit.seen.map(({ object }) => outagesOf(object!).at(-1)!).sort((a, b) => a.fromMs - b.fromMs)
    const starts: number[] = []
    for (const machine of this.#hosts.machines) {
      await machine.run(...KILL)
      const begun = now()
      await machine.run(START)
      starts.push(Math.round(now() - begun))
      await this.#untilAllServe()
    }
    return {
      start: rangeOf(starts),
      stopped: rangeOf(outages.map(({ fromMs, toMs }) => Math.round(toMs - fromMs))),
      between: rangeOf(outages.slice(1).map(({ fromMs }, at) => Math.round(fromMs - outages[at]!.toMs)))
    }
  }

  async #upgradeWithFaults(): Promise<Timeline> {
    const group = new FaultyGroup(this.#group(), this.#made.length + 1)
    const acceptedMs = await this.#inject(delay(BEFORE_MS))
    while (!group.isOver) {
      if (now() > acceptedMs + BOUND_MS) throw new Error(`not upgraded; seen: ${[...group.timeline.keys()].join(', ')}`)
      group.step(now() - acceptedMs)
      await delay(LOOK_MS)
    }
    await this.#untilAllServe()
    return group.timeline
  }

  #group(): Group {
    const { machines } = this.#hosts
    /** What a member answered before then is of an earlier process. */
    const startsAtMs = machines.map(() => 0)
    const inTurn = (first: Promise<unknown>, forMs: number, then: () => Promise<unknown>): void => {
      Promise.all([first, delay(forMs)])
        .then(then)
        .catch(this.#failed.reject)
    }
    return {
      look: (member) => {
        const { askedMs, object } = this.#audit.seen[member]!
        return askedMs > startsAtMs[member]! ? object : undefined
      },
      crash: (member, forMs) => {
        startsAtMs[member] = now() + forMs
        inTurn(machines[member]!.run(...KILL), forMs, () => machines[member]!.run(START))
      },
      cut: (member, forMs) => {
        const alone = machines[member]!
        const ways = machines.flatMap((other): [Machine, Machine][] =>
          other === alone
            ? []
            : [
                [alone, other],
                [other, alone]
              ]
        )
        const each = (verb: string, more = '') =>
          shell(...ways.map(([from, to]) => `ip -n ${from.name} neighbour ${verb} ${to.address} dev eth0 ${more}`))
        inTurn(each('replace', `lladdr ${NOWHERE} nud permanent`), forMs, () => each('delete'))
      }
    }
  }

  /** The next version. @param due is awaited when all is ready for it @returns when it was accepted, Unix ms */
  async #inject(due?: Promise<void>): Promise<number> {
    const files = new Map([['transform.js', new TextEncoder().encode(TRANSFORM)]])
    const upgrade = await makeUpgrade(this.#fleet.keys, this.#made, files, rollingSchedule)
    return await this.#asOperator(async (client) => {
      await due
      await client.injectUpgrade(upgrade)
      return now()
    })
  }

  async #asOperator<T>(use: (client: Client) => Promise<T>): Promise<T> {
    const client = await createClient({ root: this.#fleet.keys.rootBytes, peers: this.#members[0]!.addresses })
    return await use(client).finally(() => client.close())
  }

  /** Until each has said since now that it serves the newest version, and has the two others for neighbours. */
  async #untilAllServe(): Promise<void> {
    const since = now()
    const version = this.#made.length
    const serves = (seen: Audit['seen'][number]): boolean =>
      seen.askedMs > since && runs(version)(seen) && seen.status?.neighbours.length === MEMBERS - 1
    await until(`all hosts serve version ${version}`, () => this.#audit.seen.every(serves), BOUND_MS)
  }
}
