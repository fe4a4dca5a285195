/** An incompatible upgrade of the key-value example under load, during which the last region is cut off. */
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { mostAtOnce, now, type Stretch } from '../../../harness/audit.ts'
import { allAt, type Daemon } from '../../../harness/fleet.ts'
import { Worker } from '../../../harness/worker.ts'
import type { ClientsReport } from './clients.ts'
import { seconds } from './real-spread.ts'
import type { Region, RegionalFleet } from './regional-fleet.ts'

type Clients = Worker<typeof import('./clients.ts')>

/** The load runs for this long after the roll-out. */
const CALM_MS = 5_000

export interface CutUpgradeInit {
  /** The number of keys that are written before the upgrade. */
  keys: number
  cutMs: number
  /** The directory of version 2. @default that of the example */
  source?: string
  say(line: string): void
}

export interface Finding {
  about: 'cut' | 'groups' | 'relays' | 'load' | 'calls' | 'writes'
  hasPassed: boolean
  text: string
}

export class CutUpgrade {
  readonly #real: RegionalFleet
  readonly #init: CutUpgradeInit
  readonly #groups: Map<string, Daemon[]>
  readonly #findings: Finding[] = []
  #clients: Clients[] = []

  constructor(real: RegionalFleet, init: CutUpgradeInit) {
    this.#real = real
    this.#init = init
    this.#groups = Map.groupBy(real.fleet.daemons, ({ group }) => group)
  }

  /** @throws Error if the upgrade does not complete */
  async run(): Promise<Finding[]> {
    const real = this.#real
    const { say, source } = this.#init
    await this.#install()
    this.#clients = await Promise.all(real.regions.map((region) => this.#startClients(region)))
    say(`clients in every region call all ${this.#groups.size} groups; ${await real.describeRoundTrips()}`)
    await real.fleet.pack('kv/v2', source)
    await real.operator.injectUpgrade(join(real.fleet.directory, '2.upgrade'))
    const begunMs = now()
    const describeLoad = real.watchLoad()
    const [restoredMs] = await Promise.all([this.#cutLastRegion(), this.#callBothVersions()])
    await this.#untilAllServe(2)
    const endedMs = real.moments('upgraded', 2).at(-1)!.at
    say(
      `the upgrade took ${seconds(endedMs - begunMs)}, of which ${seconds(endedMs - restoredMs)} came after the cut; ${describeLoad()}`
    )
    await delay(CALM_MS)
    this.#auditGroups()
    await this.#auditRelays()
    const reports = await Promise.all(this.#clients.map(({ call }) => call.audit()))
    for (const [index, report] of reports.entries()) this.#auditClients(real.regions[index]!.layout.name, report)
    await Promise.all(this.#clients.map((clients) => clients.end()))
    return this.#findings
  }

  async #install(): Promise<void> {
    const { fleet, operator } = this.#real
    for (const [group, daemons] of this.#groups) {
      const members = daemons.map(({ peer }) => peer)
      await operator.injectStatement(fleet.statement({ what: 'roster', group, number: 1, members }))
    }
    await fleet.pack('kv/v1')
    await operator.injectUpgrade(join(fleet.directory, '1.upgrade'))
    await this.#untilAllServe(1)
  }

  async #untilAllServe(version: number): Promise<void> {
    const real = this.#real
    const what = `all ${real.peers.size} peers serve version ${version}`
    await real.until(what, () => real.count('upgraded', version) === real.peers.size)
    await real.until(what, async () => allAt(await real.operator.status(), 'KV', version, real.peers.size))
    this.#init.say(what)
  }

  #peersOf({ layout }: Region): Daemon[] {
    return [...this.#real.peers].filter(([{ region }]) => region === layout).map(([, daemon]) => daemon)
  }

  async #startClients(region: Region): Promise<Clients> {
    const real = this.#real
    const clients: Clients = new Worker(new URL('./clients.ts', import.meta.url), { inside: region.desk.host.inside })
    await clients.call.open({
      region: region.layout.name,
      root: real.root,
      credentials: await real.admitClient(`${region.layout.name}-clients`),
      peers: this.#peersOf(region)[0]!.addresses,
      groups: [...this.#groups.keys()],
      keysPerGroup: Math.ceil(this.#init.keys / this.#groups.size / real.regions.length)
    })
    await clients.call.fill()
    await clients.call.start([1])
    return clients
  }

  async #callBothVersions(): Promise<void> {
    await this.#real.until('a peer serves version 2', () => this.#real.count('upgraded', 2) > 0)
    await Promise.all(this.#clients.map(({ call }) => call.start([1, 2])))
  }

  /**
   * The cut begins when a peer of the region stops for the upgrade, so that peer takes its group's permit with it.
   * @returns the time at which the cut ended
   */
  async #cutLastRegion(): Promise<number> {
    const real = this.#real
    const { say, cutMs } = this.#init
    const region = real.regions.at(-1)!
    const peers = this.#peersOf(region).map(({ peer }) => peer)
    const hasStopped = (): boolean => real.moments('stopped', 'KV').some(({ peer }) => peers.includes(peer))
    await real.until(`a peer in ${region.layout.name} stops for the upgrade`, hasStopped)
    region.line.cut()
    const cutAtMs = now()
    say(`${region.layout.name} is cut off for ${seconds(cutMs)}`)
    const countWrites = (): Promise<number[]> => Promise.all(this.#clients.map(({ call }) => call.countAcknowledged()))
    const before = await countWrites()
    const { up, down } = region.line.bytes()
    await delay(cutMs)
    const after = region.line.bytes()
    const leakedBytes = after.up - up + after.down - down
    const writes = (await countWrites()).map((count, index) => count - before[index]!)
    region.line.restore()
    const upgraded = real.moments('upgraded', 2)
    const early = upgraded.filter(({ at }) => at < cutAtMs).length
    this.#note(
      'cut',
      leakedBytes === 0 && upgraded.length < real.peers.size,
      `${early} peers had upgraded before the cut, and ${upgraded.length} at its end; ${leakedBytes} bytes crossed the line`
    )
    this.#note(
      'load',
      Math.min(...writes) > 0,
      `writes that were acknowledged in each region during the cut: ${writes.join(', ')}`
    )
    return now()
  }

  #auditGroups(): void {
    const stops = this.#real.moments('stopped', 'KV')
    const starts = [...this.#real.moments('upgraded', 1), ...this.#real.moments('upgraded', 2)]
    const outagesOf = ({ peer }: Daemon): Stretch[] => {
      const startsMs = starts.filter((start) => start.peer === peer).map(({ at }) => at)
      return stops
        .filter((stop) => stop.peer === peer)
        .map(({ at }) => ({ fromMs: at, toMs: startsMs.find((ms) => ms > at) ?? now() }))
    }
    const most = Math.max(...[...this.#groups.values()].map((members) => mostAtOnce(members.map(outagesOf))))
    this.#note('groups', most === 1, `the most members of one group that were down at once: ${most}`)
  }

  async #auditRelays(): Promise<void> {
    const { peers, operator } = this.#real
    const reachable = [...peers].filter(([{ site }]) => !site.hasNat)
    const statuses = await Promise.all(reachable.map(([, { addresses }]) => operator.statusAt(addresses)))
    const circuits = statuses.flatMap(({ relayed }) => relayed?.circuits ?? [])
    this.#note('relays', circuits.length > 0, `${circuits.length} connections go through a relay`)
  }

  #auditClients(region: string, { calls, retries, acknowledged, longestWaitMs, failures, lost }: ClientsReport): void {
    const called = `${region}: ${calls} calls needed ${retries} retries, and the longest took ${seconds(longestWaitMs)}`
    this.#note('calls', failures.length === 0, [called, ...failures].join('\n  '))
    const written = `${region}: ${lost.length} keys had a wrong value after ${acknowledged} acknowledged writes`
    this.#note('writes', lost.length === 0, [written, ...lost].join('\n  '))
  }

  #note(about: Finding['about'], hasPassed: boolean, text: string): void {
    this.#findings.push({ about, hasPassed, text })
  }
}
