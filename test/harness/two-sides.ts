/** Two hosts with a link between them that can be cut, for tests of partitions and multicast. */
import { type Host, HostNetwork, NamespaceClient } from './host-network.ts'

export interface Side {
  readonly host: Host
  /** The prefix that runs a command on this side. */
  readonly inside: readonly string[]
  readonly address: string
}

export class TwoSides {
  readonly sides: readonly [Side, Side]
  readonly #network: HostNetwork
  readonly #clients: NamespaceClient[] = []

  private constructor(network: HostNetwork) {
    this.#network = network
    const wire = network.segment()
    const side = (number: number): Side => {
      const address = `10.99.0.${number}`
      const host = network.host(`side${number}`).join(wire, `${address}/24`)
      host.run('ip', 'route', 'add', '224.0.0.0/4', 'dev', 'eth0')
      return { host, inside: host.inside, address }
    }
    this.sides = [side(1), side(2)]
    const [a, b] = this.sides
    // A muted side cannot respond to ARP requests.
    for (const [one, other] of [
      [a, b],
      [b, a]
    ] as const) {
      const [link] = JSON.parse(other.host.run('ip', '-json', 'link', 'show', 'eth0')) as [{ address: string }]
      one.host.run('ip', 'neigh', 'replace', other.address, 'lladdr', link.address, 'dev', 'eth0')
    }
  }

  /** Returns undefined if this process may not create namespaces. */
  static async create(): Promise<TwoSides | undefined> {
    const network = await HostNetwork.create()
    return network && new TwoSides(network)
  }

  cut(): void {
    this.#network.shell(`ip link set ${this.sides[0].host.name}-eth0 down`)
  }

  join(): void {
    this.#network.shell(`ip link set ${this.sides[0].host.name}-eth0 up`)
  }

  /** Drops everything that this side sends from now on, with a token bucket that is smaller than any packet. */
  mute({ host }: Side): void {
    host.run('tc', 'qdisc', 'replace', 'dev', 'eth0', 'root', 'tbf', 'rate', '8bit', 'burst', '1', 'latency', '1ms')
  }
  unmute({ host }: Side): void {
    host.run('tc', 'qdisc', 'delete', 'dev', 'eth0', 'root')
  }

  /** @param peers the addresses to connect to; if there are none, the client connects to the first peer that it starts */
  client(side: Side, root: string, peers: string[] = []): NamespaceClient {
    const client = new NamespaceClient(side, root, peers)
    this.#clients.push(client)
    return client
  }

  async close(): Promise<void> {
    for (const client of this.#clients) client.close()
    await this.#network.close()
  }
}
