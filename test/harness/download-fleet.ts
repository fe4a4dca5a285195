/** Real peers behind lines with delay, loss and a limited rate, which download a bundle from the first peer. */
import { execFile } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { promisify } from 'node:util'
import type * as Download from '../fixtures/namespace/download.ts'
import type { Host, HostNetwork } from './host-network.ts'
import { Line, type LineInit, measureRoundTrip } from './line.ts'
import { Worker } from './worker.ts'

const MODULE = new URL('../fixtures/namespace/download.ts', import.meta.url)
const OWN_CHECKOUT = join(import.meta.dirname, '../..')
const BOUND_MS = 900_000
/** Polling costs the peers CPU time. They record their own times, so rare polls lose no precision. */
const POLL_MS = 500

export interface Site extends LineInit {
  /** The number of hosts that share the line. @default 1 */
  hosts?: number
  /** The sources that its peers run. @default this checkout */
  checkout?: string | undefined
}

const FAST = { downMbit: 40, upMbit: 40 }

/** The networks of the benchmark and the tests. The source is at the first site. */
export const SITES = {
  far: [
    FAST,
    { ...FAST, delayMs: 45 },
    { ...FAST, delayMs: 140 },
    { delayMs: 300, downMbit: 4, upMbit: 1, queueMs: 1000, loss: 0.01 }
  ],
  eight: [{ downMbit: 40, upMbit: 10 }, ...Array.from({ length: 8 }, (_, at) => ({ ...FAST, delayMs: 10 + 10 * at }))],
  shop: [{ hosts: 2 }, { hosts: 3, downMbit: 4, upMbit: 1 }]
} satisfies Record<string, Site[]>

export interface Downloaded {
  /** For each receiver, the time from the source's acceptance of the upgrade until the bundle is verified, stored and unpacked. */
  ms: number[]
  /** What the source sent, and what crossed the last site's line, in copies of the bundle. */
  copies: { source: number; up: number; down: number }
}

const addressOf = (index: number): string => `198.51.100.${index + 1}`

async function poll<Value>(what: string, read: () => Promise<Value>, isMet: (value: Value) => boolean): Promise<Value> {
  const deadline = performance.now() + BOUND_MS
  for (;;) {
    const value = await read()
    if (isMet(value)) return value
    if (performance.now() > deadline) throw new Error(`timed out waiting until ${what}: ${JSON.stringify(value)}`)
    await delay(POLL_MS)
  }
}

/** The peers are numbered in the order of their sites, so peer 0 is the source. Closing the fleet closes its network. */
export class DownloadFleet {
  readonly lines: Line[] = []
  readonly peers: Worker<typeof Download>[] = []
  readonly #network: HostNetwork
  readonly #hosts: { host: Host; checkout: string }[] = []
  readonly #directory = mkdtempSync(join(tmpdir(), 'upstart-download-'))
  #bootstrap: string[] = []

  constructor(network: HostNetwork) {
    this.#network = network
  }

  /**
   * Resolves when every peer is a neighbour of all others.
   * @param tcp the congestion control. CUBIC is the default of most systems.
   */
  async open(sites: readonly Site[], tcp = 'cubic'): Promise<void> {
    const internet = this.#network.segment()
    for (const { hosts = 1, checkout = OWN_CHECKOUT, ...init } of sites) {
      const line = await Line.open(this.#network, internet, init)
      this.lines.push(line)
      for (let count = 0; count < hosts; count++) {
        const index = this.#hosts.length
        const host = this.#network.host(`h${index}`).join(line.segment, `${addressOf(index)}/24`)
        this.#hosts.push({ host: host.congestionControl(tcp), checkout })
      }
    }
    this.#bootstrap = await this.start(0)
    await Promise.all(this.#receivers.map((_, at) => this.start(at + 1)))
    const countNeighbours = () => Promise.all(this.peers.map(({ call }) => call.countNeighbours()))
    await poll('all are neighbours', countNeighbours, (all) => all.every((count) => count === all.length - 1))
  }

  /** Starts a peer, with the data of its last run. */
  async start(index: number): Promise<string[]> {
    const { host, checkout } = this.#hosts[index]!
    // The daemon has a compile cache too. Without it, all receivers compile their worker threads at once, on the same CPUs.
    const environment = { NODE_COMPILE_CACHE: process.env['NODE_COMPILE_CACHE'] ?? join(this.#directory, 'compiled') }
    const peer = new Worker<typeof Download>(MODULE, { inside: host.inside, environment })
    this.peers[index] = peer
    const data = join(this.#directory, host.name)
    const listen = [`/ip4/${addressOf(index)}/tcp/4001`]
    return await peer.call.start(checkout, { data, listen, bootstrap: this.#bootstrap })
  }

  get #receivers(): Host[] {
    return this.#hosts.slice(1).map(({ host }) => host)
  }

  /** Measures the median round trip from each receiver to the source. */
  async roundTripsMs(): Promise<number[]> {
    const measured = await Promise.all(this.#receivers.map((host) => measureRoundTrip(host, addressOf(0))))
    return measured.map(({ medianMs }) => medianMs)
  }

  /** Lets all receivers download from the source with curl at once. @returns the time of each, without TCP's handshake */
  async curlMs(bytes: number): Promise<number[]> {
    const url = await this.peers[0]!.call.serve(addressOf(0), bytes)
    const curl = [
      'curl',
      '--noproxy',
      '*',
      '-fsS',
      '-m',
      `${BOUND_MS / 1000}`,
      '-o',
      '/dev/null',
      '-w',
      '%{time_connect} %{time_total}'
    ]
    const time = async ({ inside }: Host): Promise<number> => {
      const [command, ...args] = [...inside, ...curl, url]
      const { stdout } = await promisify(execFile)(command!, args)
      const [connected, ended] = stdout.split(' ').map(Number)
      return 1000 * (ended! - connected!)
    }
    return await Promise.all(this.#receivers.map(time))
  }

  /** Releases a bundle of this size, and waits until all peers have it. */
  async download(bytes: number): Promise<Downloaded> {
    const { call } = this.peers[0]!
    const line = this.lines.at(-1)!
    const before = { ...line.bytes(), sentBytes: await call.countSentBytes() }
    await call.release(bytes)
    const { acceptedAt } = await call.progress()
    const [, ...receivers] = await this.until('all have the bundle', (all) =>
      all.every(({ unpackedAt }) => unpackedAt >= acceptedAt)
    )
    const sentBytes = await call.countSentBytes()
    const { up, down } = line.bytes()
    return {
      ms: receivers.map(({ unpackedAt }) => unpackedAt - acceptedAt),
      copies: {
        source: (sentBytes - before.sentBytes) / bytes,
        up: (up - before.up) / bytes,
        down: (down - before.down) / bytes
      }
    }
  }

  progress(): Promise<Download.Progress[]> {
    return Promise.all(this.peers.map(({ call }) => call.progress()))
  }

  /** Returns the progress of all peers as soon as it meets a condition. */
  until(what: string, isMet: (all: Download.Progress[]) => boolean): Promise<Download.Progress[]> {
    return poll(what, () => this.progress(), isMet)
  }

  async close(): Promise<void> {
    await Promise.all(this.peers.map((peer) => peer.end()))
    await this.#network.close()
    rmSync(this.#directory, { recursive: true })
  }
}
