/**
 * Hosts in network namespaces for the examples of real servers: a member with a peer on each, and one more host for the operator and the
 * client. The operator uses the real command line, and the peers confine their servers with bubblewrap.
 *
 * The hosts see the programs of `scripts/servers` in /usr and /opt, and each has its own file of variables in /etc. These mounts exist only in
 * the mount namespace of the network, so the examples run with the paths that they name.
 */
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, cpSync, mkdirSync, mkdtempSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { get, type IncomingMessage } from 'node:http'
import { join, resolve } from 'node:path'
import { json } from 'node:stream/consumers'
import { promisify } from 'node:util'
import type { Status } from '../../../node/index.ts'
import { trySandbox } from '../../../node/peer/processes/sandbox.ts'
import type { ObjectRecord } from '../../../src/overlay/protocol/version-vector.ts'
import { type Daemon, Daemons } from '../../harness/daemons.ts'
import { until, untilLasting } from '../../harness/fleet.ts'
import { type Host, HostNetwork } from '../../harness/host-network.ts'
import { removeDirectory } from '../../harness/removal.ts'
import { Worker } from '../../harness/worker.ts'
import type { System } from './systems.ts'

const ROOT = resolve(import.meta.dirname, '../../..')
/** The user "nobody" may be unable to reach the clone, so the hosts also see it here. */
const SHARED_ROOT = '/run/upstart-peer'
const NOBODY = 65534
const PEER_PORT = 4001
const BOUND_MS = 300_000
const execute = promisify(execFile)

export interface Member {
  name: string
  address: string
  host: Host
  /** Where the server has its data before the adoption. */
  home: string
  /** The data directory of the peer. */
  data: string
  daemon: Daemon
}

/** Fetches programs with `scripts/servers`. Returns their directories by name, or undefined after a notice if they cannot be had. */
export async function fetchPrograms(names: readonly string[]): Promise<Record<string, string> | undefined> {
  try {
    const { stdout } = await execute(join(ROOT, 'scripts/servers'), [...names])
    const places = stdout.trim().split('\n')
    return Object.fromEntries(names.map((name, at) => [name, places[at]!]))
  } catch (error) {
    console.error(`notice: ${names.join(' and ')} cannot be had: ${(error as Error).message.trim().split('\n').at(-1)}`)
    return undefined
  }
}

export class Site {
  readonly system: System
  readonly programs: Record<string, string>
  readonly directory: string
  readonly members: Member[] = []
  readonly operator: Host
  readonly writer: Worker<typeof import('./writer.ts')>
  readonly #network: HostNetwork
  readonly #daemons: Daemons
  /** Servers that run without a peer. */
  readonly #byHand = new Map<Member, ChildProcess>()
  /** Peers that are started again when they exit, as an init system would do. */
  readonly #supervised = new Set<Member>()
  readonly #packed: string[] = []

  /** Returns undefined if this host lacks root, namespaces, bubblewrap or the programs. */
  static async create(system: System): Promise<Site | undefined> {
    if (process.getuid?.() !== 0 || (await trySandbox()).bwrap === null) return undefined
    const programs = await fetchPrograms(system.programs)
    const network = programs === undefined ? undefined : await HostNetwork.create()
    return network === undefined ? undefined : new Site(system, programs!, network)
  }

  private constructor(system: System, programs: Record<string, string>, network: HostNetwork) {
    this.system = system
    this.programs = programs
    this.#network = network
    this.directory = mkdtempSync('/var/tmp/upstart-site-')
    chmodSync(this.directory, 0o755)
    this.#daemons = new Daemons(this.directory, join(this.directory, 'root.json'))
    network.shell(
      `mkdir /run/etc /run/etc-changes ${SHARED_ROOT}`,
      `mount --bind ${ROOT} ${SHARED_ROOT}`,
      'mount -t overlay overlay -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/etc-changes /etc',
      `touch /etc/${system.example}.env`,
      ...(system.mounts?.(programs) ?? [])
    )
    const segment = network.segment()
    this.operator = network.host('operator').join(segment, '203.0.113.100/24')
    for (let number = 1; number <= system.size; number++) {
      const name = `m${number}`
      const address = `203.0.113.${number}`
      const [home, data] = ['home', 'peer'].map((part) => join(this.directory, name, part)) as [string, string]
      mkdirSync(home, { recursive: true })
      const host = network.host(name).join(segment, `${address}/24`)
      this.members.push({ name, address, host, home, data } as Member)
    }
    for (const member of this.members) {
      const file = `/etc/netns/${member.name}/${system.example}.env`
      const lines = Object.entries(system.variables?.(member, this) ?? {}).map(([name, value]) => `${name}="${value}"`)
      network.shell(`mkdir -p /etc/netns/${member.name}`, `echo '${lines.join('\n')}' > ${file}`)
      if (system.isUnprivileged) network.shell(`chown -R ${NOBODY}:${NOBODY} ${join(this.directory, member.name)}`)
    }
    this.writer = new Worker(new URL('./writer.ts', import.meta.url), { inside: this.operator.inside })
  }

  /** Returns the prefix that runs a command on a member's host, under the account of its server. */
  asServer({ host }: Member): string[] {
    const drop = ['setpriv', `--reuid=${NOBODY}`, `--regid=${NOBODY}`, '--clear-groups', '--pdeathsig=KILL']
    return [...host.inside, ...(this.system.isUnprivileged ? drop : [])]
  }

  /** Runs a command in the directory of the site. @throws Error with its output and its exit `code` */
  async run(inside: readonly string[], ...command: string[]): Promise<string> {
    const [program, ...args] = [...inside, 'env', `--chdir=${this.directory}`, ...command]
    const peer = this.members[0]!.daemon?.addresses[0]
    const env = { ...process.env, UPSTART_ROOT: 'root.json', ...(peer === undefined ? {} : { UPSTART_PEER: peer }) }
    const options = { env, timeout: BOUND_MS, maxBuffer: 2 ** 26 }
    const { stdout } = await execute(program!, args, options).catch((error) => {
      throw Object.assign(error, { message: `${command.join(' ')}: ${error.stdout}${error.stderr}` })
    })
    return stdout
  }

  /** Runs `upstart` on the operator's host, or on that of a member. */
  upstart(args: readonly string[], member?: Member): Promise<string> {
    const { inside } = member?.host ?? this.operator
    return this.run(inside, process.execPath, join(ROOT, 'node/bin/upstart.js'), ...args)
  }

  /** Runs a command of `upstart` that signs. */
  signed(...args: string[]): Promise<string> {
    return this.upstart([...args, '--sign', 'me'])
  }

  /** Starts a server without a peer. @param line for the shell, with the variables of the member's host */
  startByHand(member: Member, line: string): void {
    const script = `cd ${member.home}; echo $$ > pid; set -a; . /etc/${this.system.example}.env; exec ${line} >> log 2>&1`
    const [program, ...args] = [...this.asServer(member), 'sh', '-c', script]
    this.#byHand.set(member, spawn(program!, args, { stdio: 'ignore' }))
  }

  async stopByHand(member: Member): Promise<void> {
    const child = this.#byHand.get(member)!
    const exited = once(child, 'exit')
    child.kill(this.system.stopSignal)
    await exited
  }

  /** Starts a peer on each host, and signs their roster. @param flags in addition to those that the example needs */
  async startPeers(flags: readonly string[]): Promise<void> {
    await this.upstart(['keygen', 'me'])
    await this.signed('root', 'new', '--open', '--root', 'me.pub')
    const shared = (path: string) => (this.system.isUnprivileged ? path.replace(ROOT, SHARED_ROOT) : path)
    const node = [shared(process.execPath), '--import', shared(join(ROOT, 'test/fixtures/killed-at-steps.ts'))]
    for (const member of this.members) {
      const { name, address, data } = member
      const own = this.system.isUnprivileged ? [`NODE_COMPILE_CACHE=${member.home}/compiled`] : []
      member.daemon = await this.#daemons.launch(
        [
          ...[...this.asServer(member), 'env', `UPSTART_TEST_KILLS=${this.#killsOf(member)}`, ...own],
          ...[...node, shared(join(ROOT, 'node/bin/upstart-peer.js')), '--root', join(this.directory, 'root.json')],
          ...[
            '--data',
            data,
            '--name',
            name,
            '--group',
            'cluster',
            '--listen',
            `/ip4/${address}/tcp/${PEER_PORT}`,
            '--no-mdns'
          ],
          ...this.members.flatMap(({ daemon }) => (daemon === undefined ? [] : ['--bootstrap', daemon.addresses[0]!])),
          ...['--sandbox', 'bwrap', '--allow', 'network', ...this.system.allowed.flatMap((path) => ['--allow', path])],
          ...['--ports-address', address, '--http', `unix:${data}.sock`, '--log-level', 'info,objects=debug', ...flags]
        ],
        undefined,
        name
      )
      this.#supervised.add(member)
      this.#supervise(member)
    }
    const isComplete = async () => (await this.status(this.members[0]!))?.peers.length === this.members.length
    await this.untilLasting('the peers know each other', isComplete)
    await this.signed('roster', '--group', 'cluster')
  }

  #supervise(member: Member): void {
    member.daemon.process.once('exit', async () => {
      while (this.#supervised.has(member))
        try {
          await this.#daemons.restart(member.daemon)
          return this.#supervise(member)
        } catch (error) {
          // A peer may be killed again before it has said that it is up.
          member.daemon.stderr.push((error as Error).message.split('\n')[0]!)
        }
    })
  }

  /** The peer of this member is not started again once it has exited. */
  dismiss(member: Member): void {
    this.#supervised.delete(member)
  }

  #killsOf({ home }: Member): string {
    return join(home, 'kills.json')
  }

  /** Arranges for the peer to get SIGKILL once at each of these host commands, the given number of milliseconds after the command. */
  killAt(member: Member, steps: Record<string, number>): void {
    writeFileSync(this.#killsOf(member), JSON.stringify(steps))
    chmodSync(this.#killsOf(member), 0o666)
  }

  /** The steps of `killAt` that the peer has not reached. */
  killsLeft(member: Member): string[] {
    return Object.keys(JSON.parse(readFileSync(this.#killsOf(member), 'utf8')))
  }

  /** What a peer has logged, with times by `Date.now`. The lines of host commands have a `command`. */
  log({ daemon }: Member): { msg: string; command?: string; time: number }[] {
    return daemon.stderr.filter((line) => line.startsWith('{')).map((line) => JSON.parse(line))
  }

  /**
   * Cuts a member off from the other members, or joins it again. The client still reaches it. The packets of the servers are
   * dropped silently. The connections of the peers are reset, because a peer needs half a minute to notice silence.
   */
  split(member: Member, isSplit: boolean): void {
    const others = this.members.filter((one) => one !== member).map(({ address }) => address)
    const rules = `table ip split {
      chain cut {
        tcp flags rst accept
        tcp sport ${PEER_PORT} reject with tcp reset
        tcp dport ${PEER_PORT} reject with tcp reset
        drop
      }
      chain arriving { type filter hook input priority 0; ip saddr { ${others} } jump cut; }
      chain leaving { type filter hook output priority 0; ip daddr { ${others} } jump cut; }
    }`
    member.host.filter(isSplit ? rules : 'delete table ip split')
  }

  /**
   * Packs a directory of the example as the next version, with the programs that its README copies there.
   * @param edit changes the text of upgrade.ts
   * @returns the upgrade file
   */
  async pack(part: 'v1' | 'v2', version: number, edit = (text: string) => text): Promise<string> {
    const sources = join(this.directory, `sources-${version}`)
    cpSync(join(ROOT, 'examples', this.system.example), sources, { recursive: true })
    mkdirSync(join(sources, 'node_modules'))
    symlinkSync(ROOT, join(sources, 'node_modules/upstart-peer'))
    for (const [to, from] of Object.entries(this.system.files?.(this.programs) ?? {}))
      if (to.startsWith(part)) cpSync(from, join(sources, to), { dereference: true })
    // The stories are about lost writes, and would only sit idle during the minimum ready time.
    const recipe = join(sources, 'recipe.ts')
    writeFileSync(recipe, readFileSync(recipe, 'utf8').replace('  ready:', "  minReady: '0s',\n  ready:"))
    const file = join(sources, part, 'upgrade.ts')
    writeFileSync(file, edit(readFileSync(file, 'utf8').replace(/version: \d+/, `version: ${version}`)))
    const parents = this.#packed.flatMap((parent) => ['--parent', parent])
    // The types of the examples are checked with those of the project.
    await this.signed('pack', join(sources, part), ...parents, '--no-check', '-o', this.#nextFile())
    return this.#packed.at(-1)!
  }

  async undo(): Promise<void> {
    const file = `v${this.#packed.length + 1}.upgrade`
    await this.signed('undo', '-o', file)
    this.#packed.push(file)
  }

  #nextFile(): string {
    this.#packed.push(`v${this.#packed.length + 1}.upgrade`)
    return this.#packed.at(-1)!
  }

  /** Returns the status of a member's peer, or undefined while the peer is down. */
  status({ data }: Member): Promise<Status | undefined> {
    return new Promise((resolve) => {
      const down = () => resolve(undefined)
      const read = (response: IncomingMessage) =>
        json(response).then((status) => resolve(response.statusCode === 200 ? (status as Status) : undefined), down)
      get({ socketPath: `${data}.sock`, path: '/api/status', agent: false }, read).on('error', down)
    })
  }

  /** Returns each peer's record of its own server. */
  async records(): Promise<(ObjectRecord | undefined)[]> {
    const statuses = await Promise.all(this.members.map((member) => this.status(member)))
    return statuses.map((status) => status?.peers.find(({ self }) => self)?.objects[this.system.name])
  }

  until(what: string, condition: () => boolean | Promise<boolean>, detail: () => unknown = () => ''): Promise<void> {
    return until(what, condition, BOUND_MS, async () => [detail(), ...(await this.#describe())])
  }

  untilLasting(what: string, condition: () => Promise<boolean>): Promise<void> {
    return untilLasting(what, condition, BOUND_MS, () => this.#describe())
  }

  async #describe(): Promise<unknown[]> {
    return [await this.records(), this.members.map(({ daemon }) => daemon?.stderr.slice(-8))]
  }

  /** Waits until every server runs this version and is ready. @throws Error as soon as the version has failed on a member */
  allRun(version: number): Promise<void> {
    return this.untilLasting(`all run version ${version}`, async () => {
      const records = await this.records()
      const failure = records.flatMap((record) => record?.failed ?? []).find((one) => one.version === version)
      if (failure !== undefined) throw new Error(failure.reason)
      return records.every((record) => record?.version === version && record.serving && record.phase === 'idle')
    })
  }

  async close(): Promise<void> {
    this.#supervised.clear()
    await this.writer.end()
    await this.#daemons.end()
    await this.#network.close()
    removeDirectory(this.directory)
  }
}
