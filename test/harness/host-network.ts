/**
 * Hosts, routers and the segments between them, each in a network namespace of its own, for tests on real networks.
 * All of it lies in one mount namespace and one network namespace without a way out, which live as long as the process
 * that made them: nothing is left on the machine, also after a kill. Needs root, iproute2 and, for routers, nftables.
 *
 *     const network = await HostNetwork.create()
 *     const internet = network.segment()
 *     const server = network.host('server').join(internet, '3fff::1/20', '198.51.100.1/24')
 *     const home = network.segment()
 *     network.router('router', { inside: [home, '192.168.0.1/24'], outside: [internet, '198.51.100.2/24'] })
 *     const laptop = network.host('laptop').join(home, '192.168.0.2/24').route('192.168.0.1')
 *     await fleet.spawn('p1', 'g0', [], { inside: laptop.inside })
 */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { Worker } from './worker.ts'

/** A command prefix that makes the command exit with this process, even if this process is killed. */
const BOUND_TO_US = ['setpriv', '--pdeathsig', 'KILL']
/** The shell has its own namespaces, so mounts and links that are created here are invisible outside. */
const HOLD =
  'type ip nft >&2 && mount -t tmpfs tmpfs /run && mkdir /run/netns && ip link set lo up && echo ready && exec cat'

/** A network switch. Its hosts can reach each other, but nothing outside the segment. */
export interface Segment {
  readonly name: string
}

export interface RouterInit {
  /** The segment and address of the side whose hosts are hidden behind the router's outer address. */
  inside: readonly [Segment, string]
  outside: readonly [Segment, ...string[]]
  /** Maps each port of the outer address to an inner address and port, such as `10.0.0.2:4001`. @default none */
  forwards?: Readonly<Record<number, string>>
}

export class HostNetwork {
  readonly #holder: ChildProcess
  readonly #enter: readonly string[]
  readonly #children: ChildProcess[] = []
  #segments = 0

  private constructor(holder: ChildProcess) {
    this.#holder = holder
    const namespaces = `/proc/${holder.pid}/ns`
    this.#enter = [...BOUND_TO_US, 'nsenter', `--mount=${namespaces}/mnt`, `--net=${namespaces}/net`]
  }

  /** Returns undefined if this process may not create namespaces. @throws Error with the output of the tools for any other failure */
  static async create(): Promise<HostNetwork | undefined> {
    if (process.platform !== 'linux' || process.getuid?.() !== 0) return undefined
    const [command, ...args] = [...BOUND_TO_US, 'unshare', '--mount', '--net', 'sh', '-c', HOLD]
    const holder = spawn(command!, args, { stdio: ['pipe', 'pipe', 'pipe'] })
    let complaint = ''
    holder.stderr.setEncoding('utf8').on('data', (text: string) => {
      complaint += text
    })
    const failed = once(holder, 'close').then(() => complaint)
    const outcome = await Promise.race([once(holder.stdout, 'data').then(() => null), failed]).catch(String)
    if (outcome === null) return new HostNetwork(holder)
    if (/ENOENT|not found|not permitted|denied/i.test(outcome)) return undefined
    throw new Error(`no network for tests: ${outcome}`)
  }

  segment(): Segment {
    const name = `segment${this.#segments++}`
    this.shell(`ip link add ${name} type bridge`, `ip link set ${name} up`)
    return { name }
  }

  host(name: string): Host {
    return new Host(this, name, this.#enter)
  }

  /** Adds a router that forwards all outgoing traffic, but admits only replies and connections to forwarded ports. */
  router(name: string, { inside, outside, forwards = {} }: RouterInit): Host {
    const router = this.host(name)
      .join(...inside)
      .join(...outside)
    const ports = Object.entries(forwards).map(([port, to]) => `iifname eth1 tcp dport ${port} dnat to ${to}`)
    router.run('sysctl', '-qw', 'net.ipv4.ip_forward=1')
    router.filter(`table ip router {
      chain translated {
        type nat hook prerouting priority dstnat
        ${ports.join('\n')}
      }
      chain hidden {
        type nat hook postrouting priority srcnat
        oifname eth1 masquerade
      }
      chain forwarded {
        type filter hook forward priority filter; policy drop
        iifname eth0 accept
        ct state established,related accept
        ct status dnat accept
      }
    }`)
    return router
  }

  /** Adds a host name for all hosts. A host that is already running does not learn the name. */
  name(name: string, address: string): void {
    this.shell(
      `[ -e /run/hosts ] || cp /etc/hosts /run/hosts`,
      `echo ${address} ${name} >> /run/hosts`,
      'mount --bind /run/hosts /etc/hosts'
    )
  }

  /** Runs commands in the namespace of the segments, and stops at the first failure. @throws Error with the command's output */
  shell(...commands: readonly string[]): string {
    return output([...this.#enter, 'sh', '-e'], commands.join('\n'))
  }

  /** Starts a process in the namespace of the segments. It runs until the network is closed. */
  spawn(...command: readonly string[]): ChildProcess {
    const [program, ...args] = [...this.#enter, ...command]
    const child = spawn(program!, args, { stdio: ['pipe', 'ignore', 'pipe'] })
    this.#children.push(child)
    return child
  }

  /** Stops every host and all its processes. */
  async close(): Promise<void> {
    if (this.#holder.exitCode !== null) return
    this.shell('for host in $(ls /run/netns); do ip netns pids $host | xargs -r kill -s KILL; done')
    for (const child of this.#children) child.kill('SIGKILL')
    const ended = once(this.#holder, 'exit')
    this.#holder.stdin!.end()
    await ended
  }
}

export class Host {
  readonly name: string
  /** The prefix that runs a command on this host. */
  readonly inside: readonly string[]
  readonly #network: HostNetwork
  #interfaces = 0

  constructor(network: HostNetwork, name: string, enter: readonly string[]) {
    this.name = name
    this.#network = network
    this.inside = [...enter, 'ip', 'netns', 'exec', name]
    network.shell(`ip netns add ${name}`, `ip -n ${name} link set lo up`)
  }

  /** Adds an interface, starting with eth0. Its addresses, such as `10.0.0.1/24`, are usable immediately. */
  join(segment: Segment, ...addresses: string[]): this {
    const own = `eth${this.#interfaces++}`
    const port = `${this.name}-${own}`
    const given = addresses.map((address) => `${address} dev ${own} ${address.includes(':') ? 'nodad' : ''}`)
    this.#network.shell(
      `ip link add ${port} type veth peer name ${own} netns ${this.name}`,
      `ip link set ${port} master ${segment.name} up`,
      `ip -n ${this.name} link set ${own} up`,
      ...given.map((one) => `ip -n ${this.name} address add ${one}`)
    )
    return this
  }

  /** Sets the default gateway. */
  route(gateway: string): this {
    this.#network.shell(`ip -n ${this.name} route add default via ${gateway}`)
    return this
  }

  /** Selects TCP's congestion control, such as `cubic` or `bbr`, for the IPv4 routes that the host has now. */
  congestionControl(algorithm: string): this {
    const routes = this.run('ip', 'route').replaceAll('linkdown', '').trim().split('\n')
    this.#network.shell(...routes.map((route) => `ip -n ${this.name} route change ${route} congctl ${algorithm}`))
    return this
  }

  /** Loads nftables rules. */
  filter(rules: string): this {
    output([...this.inside, 'nft', '-f', '-'], rules)
    return this
  }

  /** @returns the command's output @throws Error with the command's error output */
  run(...command: readonly string[]): string {
    return output([...this.inside, ...command])
  }
}

function output([command, ...args]: readonly string[], input = ''): string {
  return execFileSync(command!, args, { input, stdio: ['pipe', 'pipe', 'pipe'], encoding: 'utf8', timeout: 60_000 })
}

type Program = typeof import('../fixtures/namespace/client.ts')

export interface NamespacePeer {
  readonly peer: string
  readonly addresses: string[]
}

export class NamespaceClient {
  readonly #worker: Worker<Program>
  readonly start: Worker<Program>['call']['start']
  readonly status: Worker<Program>['call']['status']
  readonly statusAt: Worker<Program>['call']['statusAt']
  readonly call: Worker<Program>['call']['call']
  readonly injectStatement: Worker<Program>['call']['injectStatement']
  readonly injectUpgrade: Worker<Program>['call']['injectUpgrade']

  /** @param inside the prefix that runs a command in the namespace */
  constructor(
    { inside }: { inside: readonly string[] },
    root: string,
    peers: readonly string[],
    environment: NodeJS.ProcessEnv = {}
  ) {
    this.#worker = new Worker(new URL('../fixtures/namespace/client.ts', import.meta.url), { inside, environment })
    const { call } = this.#worker
    void call.open(root, [...peers])
    ;({
      start: this.start,
      status: this.status,
      statusAt: this.statusAt,
      call: this.call,
      injectStatement: this.injectStatement,
      injectUpgrade: this.injectUpgrade
    } = call)
  }

  close(): void {
    this.#worker.process.kill('SIGKILL')
  }
}
