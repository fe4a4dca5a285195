/** Builds a layout from network namespaces, and runs a private fleet of real peers in it. */
import { readFileSync } from 'node:fs'
import { loadavg } from 'node:os'
import { join } from 'node:path'
import { generateKeyFiles, readSeed } from '../../../../node/peer/keys/operator-keys.ts'
import { createPeerKey } from '../../../../node/peer/keys/peer-key.ts'
import { type Daemon, LiveFleet, until } from '../../../harness/fleet.ts'
import { type Host, HostNetwork, NamespaceClient, type Segment } from '../../../harness/host-network.ts'
import { Line, measureRoundTrip } from '../../../harness/line.ts'
import type { Moment } from '../../../harness/observer.ts'
import { PORT } from '../site.ts'
import { type Layout, type RegionLayout, type Seat, seatsOf } from './layouts.ts'

/** This is the default of Linux. It is set explicitly, because some machines use BBR, which reacts very differently to loss. */
const CONGESTION_CONTROL = 'cubic'
/** All offices use the same private addresses. */
const GATEWAY = '192.168.0.1'
const BOUND_MS = 600_000
const PROBES = 100

interface Endpoint {
  host: Host
  address: string
}

export interface Region {
  layout: RegionLayout
  /** The line to the backbone. */
  line: Line
  /** A host for clients, whose rate is not limited. */
  desk: Endpoint
}

/** Returns how long a peer's main thread has been ready to run without getting a CPU. */
function readCpuWaitMs({ process: { pid } }: Daemon): number {
  const [, waitNs] = readFileSync(`/proc/${pid}/schedstat`, 'utf8').split(' ')
  return Number(waitNs) / 1e6
}

/** Owns the network, the peers and the operator's client. Disposing of it ends them all. */
export class RegionalFleet {
  readonly layout: Layout
  readonly fleet: LiveFleet
  readonly regions: Region[] = []
  readonly peers = new Map<Seat, Daemon>()
  /** The operator's client, which runs on the host of the first peer. */
  operator!: NamespaceClient
  readonly #network: HostNetwork
  readonly #endpoints = new Map<Seat, Endpoint>()
  #addresses = 0

  private constructor(layout: Layout, network: HostNetwork, fleet: LiveFleet) {
    this.layout = layout
    this.#network = network
    this.fleet = fleet
  }

  /** Returns undefined if this process may not create namespaces. */
  static async create(layout: Layout): Promise<RegionalFleet | undefined> {
    const network = await HostNetwork.create()
    return network && new RegionalFleet(layout, network, await LiveFleet.create(0, true))
  }

  get root(): string {
    return join(this.fleet.directory, 'root.json')
  }

  /** Resolves when the first peer knows all others. */
  async start(): Promise<void> {
    const seats = seatsOf(this.layout)
    const backbone = this.#network.segment()
    for (const region of this.layout.regions) await this.#addRegion(backbone, region)
    for (const site of Map.groupBy(seats, ({ siteName }) => siteName).values()) await this.#addSite(site)
    const contacts = this.layout.regions.map((region) => seats.find((seat) => seat.region === region)!)
    for (const seat of contacts) await this.#startPeer(seat, this.fleet.bootstrap)
    const bootstrap = this.fleet.daemons.flatMap(({ addresses }) => addresses)
    const startRegion = async ({ layout }: Region): Promise<void> => {
      for (const seat of seats.filter(({ region }) => region === layout).slice(1))
        await this.#startPeer(seat, bootstrap)
    }
    await Promise.all(this.regions.map(startRegion))
    const { ticket, key } = await this.admitClient('operator')
    const environment = { UPSTART_TICKET: ticket, UPSTART_IDENTITY: key }
    this.operator = new NamespaceClient(
      this.#endpoints.get(seats[0]!)!.host,
      this.root,
      this.fleet.bootstrap,
      environment
    )
    await this.until('all peers have joined', async () => (await this.operator.status()).peers.length === seats.length)
  }

  async admitClient(name: string): Promise<{ ticket: string; key: string }> {
    const key = join(this.fleet.directory, `${name}.key`)
    await generateKeyFiles(key)
    const { peer } = await createPeerKey(await readSeed(key))
    return { key, ticket: await this.fleet.admit(name, { peer, as: 'operator' }) }
  }

  /** Returns the moments of one kind that the peers have logged so far, oldest first. */
  moments(what: Moment['what'], of: Moment['of']): Moment[] {
    return this.fleet.daemons
      .flatMap(({ stderr }) => stderr.filter((line) => line.startsWith('{"moment"')))
      .map((line) => (JSON.parse(line) as { moment: Moment }).moment)
      .filter((moment) => moment.what === what && moment.of === of)
      .sort((a, b) => a.at - b.at)
  }

  /** Counts the peers that have logged a moment. */
  count(what: Moment['what'], of: Moment['of']): number {
    return new Set(this.moments(what, of).map(({ peer }) => peer)).size
  }

  /** @throws Error with the state of every object after ten minutes, or at once if a peer exits */
  async until(what: string, condition: () => boolean | Promise<boolean>): Promise<void> {
    const explain = async (): Promise<unknown> =>
      (await this.operator.status()).peers.map(({ name, objects }) => ({ name, objects }))
    await this.fleet.processes.guard(until(what, condition, BOUND_MS, explain))
  }

  /** Measures the round trips between all regions, and describes them next to the intended ones. */
  async describeRoundTrips(): Promise<string> {
    const describe = async (from: Region, to: Region): Promise<string> => {
      const { medianMs } = await measureRoundTrip(from.desk.host, to.desk.address, PROBES)
      const intendedMs = 2 * (from.layout.delayMs + to.layout.delayMs)
      return `${from.layout.name}-${to.layout.name} ${Math.round(medianMs)} ms (set to ${intendedMs})`
    }
    const pairs = this.regions.flatMap((from, index) => this.regions.slice(index + 1).map((to) => describe(from, to)))
    return `round trips: ${(await Promise.all(pairs)).join(', ')}`
  }

  /** Returns a function that describes the load since this call. If the peers often wait for a CPU, their times say little. */
  watchLoad(): () => string {
    const { daemons } = this.fleet
    const meanWaitMs = (): number => daemons.reduce((sum, daemon) => sum + readCpuWaitMs(daemon), 0) / daemons.length
    const begunMs = performance.now()
    const beforeMs = meanWaitMs()
    return () => {
      const percent = Math.round((100 * (meanWaitMs() - beforeMs)) / (performance.now() - begunMs))
      return `load average ${loadavg()[0]!.toFixed(1)}, and the peers waited for a CPU ${percent}% of the time`
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.operator?.close()
    await this.fleet.processes.end()
    await this.#network.close()
    await this.fleet.close()
  }

  async #addRegion(backbone: Segment, layout: RegionLayout): Promise<void> {
    const { jitterMs, loss } = this.layout
    const line = await Line.open(this.#network, backbone, { delayMs: layout.delayMs, jitterMs, loss })
    this.regions.push({ layout, line, desk: this.#addPublicHost(layout.name, line.segment) })
  }

  async #addSite(seats: readonly Seat[]): Promise<void> {
    const { region, site, siteName } = seats[0]!
    const { line } = this.regions.find(({ layout }) => layout === region)!
    const { segment } = await Line.open(this.#network, line.segment, site)
    if (!site.hasNat) {
      for (const seat of seats) this.#endpoints.set(seat, this.#addPublicHost(seat.name, segment))
      return
    }
    const inside = this.#network.segment()
    this.#network.router(siteName, {
      inside: [inside, `${GATEWAY}/24`],
      outside: [segment, `${this.#nextAddress()}/24`]
    })
    for (const [index, seat] of seats.entries()) {
      const address = `192.168.0.${index + 2}`
      const host = this.#network.host(seat.name).join(inside, `${address}/24`).route(GATEWAY)
      this.#endpoints.set(seat, { host: host.congestionControl(CONGESTION_CONTROL), address })
    }
  }

  #addPublicHost(name: string, segment: Segment): Endpoint {
    const address = this.#nextAddress()
    const host = this.#network.host(name).join(segment, `${address}/24`)
    return { host: host.congestionControl(CONGESTION_CONTROL), address }
  }

  #nextAddress(): string {
    this.#addresses += 1
    return `198.51.100.${this.#addresses}`
  }

  async #startPeer(seat: Seat, bootstrap: string[]): Promise<void> {
    const { host, address } = this.#endpoints.get(seat)!
    const ticket = await this.fleet.admit(seat.name)
    const flags = ['--name', seat.name, '--ticket', ticket, '--listen', `/ip4/${address}/tcp/${PORT}`]
    const nodeFlags = ['--import', join(import.meta.dirname, 'probe.ts')]
    this.peers.set(
      seat,
      await this.fleet.spawn(seat.name, seat.group, bootstrap, { inside: host.inside, flags, nodeFlags })
    )
  }
}
