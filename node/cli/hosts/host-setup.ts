/** The steps that the `host` commands share (SPEC C64). `host-turns.ts` has the steps that stop a running peer. */

import { lookup } from 'node:dns/promises'
import { existsSync } from 'node:fs'
import { isIP } from 'node:net'
import { isDeepStrictEqual } from 'node:util'
import { attempt, Refusal, toRefusal, UsageRefusal } from '../../../src/errors.ts'
import { peerNameSchema, shortHash } from '../../../src/names.ts'
import { advise, formatCommand, option, step, upstart } from '../../../src/remedy.ts'
import { OldStatusRefusal } from '../../../src/supported-releases.ts'
import { parseTicket } from '../../../src/trust/signed-metadata.ts'
import { isLater } from '../../../src/trust/ticket.ts'
import { openTrust } from '../../../src/trust/trust.ts'
import { sha256OfFile } from '../../base/files/file-contents.ts'
import { unreadable } from '../../base/os/system-errors.ts'
import { oneLine } from '../../base/os/text-layout.ts'
import { isOwnHost, pinnedOf, placeOf } from '../../peer/config/http-address.ts'
import type { Configuration } from '../../peer/config/settings.ts'
import type { Status } from '../../peer/status/report/status.ts'
import { type Architecture, buildHostArchive } from '../../platform/hosts/host-archive.ts'
import {
  type Changes,
  editConfiguration,
  listChanged,
  needsRestart,
  RequestedSettings
} from '../../platform/hosts/host-settings.ts'
import { type HostState, RemoteHost } from '../../platform/hosts/remote-host.ts'
import type { Invocation } from '../command.ts'
import { printMessage, type Terminal } from '../command-output.ts'
import { type FleetContext, type FleetHost, peerOfHost } from '../context/context-file.ts'
import { Steps } from '../fleet/steps.ts'
import type { FleetOptions } from '../fleet-selection.ts'
import { readRoot, readTrust } from '../options.ts'
import { VolumeSetup } from './volume-setup.ts'

export interface HostOptions extends FleetOptions {
  archive?: string
  address?: string
  set?: string[]
  force?: boolean
  /** The timeout for each wait, in milliseconds. */
  for: number
}

/** A host that gets a peer, and what was last seen there. */
export interface SshHost {
  name: string
  remote: RemoteHost
  state: HostState
}

const PORT = 4001
/** A peer needs only one working bootstrap address to join, so a few are enough. */
const BOOTSTRAP_PEERS = 3
const MACHINES: Readonly<Record<string, Architecture>> = { x86_64: 'x64', aarch64: 'arm64' }
const ADD_HOST = advise('repair', 'add a host', upstart`host add root@HOST`)

const readChecksum = async (path: string): Promise<string> => sha256OfFile(path)
const withoutPeer = (address: string): string => address.replace(/\/p2p\/.*/, '')

/**
 * The shared state of one `host` command: the fleet's context, the options, and the notes for the final report. Its methods
 * compare the host with the desired state where they can, so that an interrupted command can be run again.
 */
export class HostSetup {
  readonly steps: Steps
  readonly context: FleetContext
  readonly options: HostOptions
  readonly settings: RequestedSettings
  readonly notes: string[] = []
  readonly volumes: VolumeSetup
  /** The addresses that hosts had in the context file before this command changed them. */
  readonly formerAddresses = new Set<string>()
  /** Caches the checksum of each archive that this command has used, keyed by path. */
  readonly #checksums = new Map<string, string>()
  /** The builds of archives that this command has begun, keyed by path. */
  readonly #builds = new Map<string, Promise<unknown>>()

  /** @throws Refusal `Usage` if an option is invalid, or if there is no context file. */
  static async create(invocation: Invocation, options: HostOptions): Promise<HostSetup> {
    const { address, set = [] } = options
    if (address !== undefined && !/^\/(ip4|ip6|dns|dns4|dns6)\/[^/\s]+\/tcp\/\d+$/.test(address))
      throw new Refusal('Usage', `--address ${address} is not a valid address`, {
        fix: 'write it like /ip4/203.0.113.7/tcp/4001'
      })
    return new HostSetup(invocation, options, await RequestedSettings.parse(set))
  }

  private constructor(invocation: Invocation, options: HostOptions, settings: RequestedSettings) {
    const context = invocation.context
    if (context === undefined)
      throw new Refusal(
        'Usage',
        `no context file describes the fleet of ${options.root}, so its hosts cannot be recorded`,
        {
          fix: 'run this command in the directory where you ran "upstart fleet new", or pass --context FILE'
        }
      )
    this.context = context
    this.options = options
    this.settings = settings
    this.volumes = new VolumeSetup(settings, this.notes)
    this.steps = new Steps(invocation, options)
  }

  say(host: Pick<FleetHost, 'name'>, step: string): void {
    this.steps.say(`> ${host.name}: ${step}`)
  }

  /** Finds a host by name or ssh destination. Current hosts take precedence over removed hosts. */
  findHost(text: string): FleetHost {
    const { hosts, removedHosts, name } = this.context
    const found = [...hosts, ...removedHosts].find((host) => host.name === text || host.ssh === text)
    if (found === undefined)
      throw new Refusal('Usage', `${text} is not a host in the fleet ${name}`, {
        fix: hosts.length === 0 ? ADD_HOST : `its hosts are ${hosts.map((host) => host.name).join(', ')}`
      })
    if (found.ssh === undefined)
      throw new Refusal('Usage', `${found.name} belongs to a practice fleet, so it has no host of its own`, {
        fix: [
          option('remove-peer', 'to remove this peer', step('run', upstart`leave ${found.name}`)),
          option('repair', 'to stop all peers', step('run', upstart`fleet stop`))
        ]
      })
    return found
  }

  /** Returns the named hosts, or all hosts if there are no names. @throws Refusal `Usage` if there are none, or one was removed. */
  selectHosts(names: readonly string[]): FleetHost[] {
    const wanted = names.length > 0 ? names : this.context.hosts.map(({ name }) => name)
    const hosts = [...new Set(wanted.map((name) => this.findHost(name)))]
    const removed = hosts.find((host) => host.removed === true)
    if (hosts.length === 0) throw new UsageRefusal('NoHost', 'the fleet has no hosts', { fix: ADD_HOST })
    if (removed === undefined) return hosts
    throw new UsageRefusal('NoHost', `${removed.name} was removed from the fleet`, {
      fix: advise('repair', 'add it again', upstart`host add ${removed.ssh!}`)
    })
  }

  /** Returns the addresses of every peer in the fleet except the given one. */
  addressesWithout(peer?: string): string[] {
    const all = new Set([...(this.options.peer ?? []), ...this.context.addresses])
    return [...all].filter((address) => peerOfHost({ address }) !== peer)
  }

  /** Returns the name for the peer on a new host: the value of `--set name=…`, or else the host name in the ssh destination. */
  nameFor(remote: RemoteHost): string {
    const name = this.settings.given.name ?? remote.ssh.alias.replaceAll(':', '-').replace(/^-+/, '')
    if (peerNameSchema.safeParse(name).success) return name
    throw new Refusal('Usage', `${name} is not a valid peer name`, {
      fix: 'choose another name with --set name=NAME'
    })
  }

  /**
   * Returns the address at which other peers and commands reach a host, without the peer ID.
   * @param known The host's address in the context file, if the peer has not moved.
   */
  async addressFor(remote: RemoteHost, { configuration }: HostState, known?: string): Promise<string> {
    const { address } = this.options
    if (address !== undefined) return address
    const { listen, announce = [] } = { ...configuration, ...this.settings.given }
    const port = /\/tcp\/([1-9]\d*)/.exec(listen?.[0] ?? '')?.[1] ?? PORT
    // An announced address, such as a forwarded port, is independent of the port on which the peer listens.
    const keepsPort = !this.settings.has('listen') || announce.length > 0
    if (known !== undefined) return keepsPort ? withoutPeer(known) : withoutPeer(known).replace(/\d+$/, String(port))
    const host = await remote.ssh.resolveHost()
    return `/${await protocolOf(host)}/${host}/tcp/${port}`
  }

  /** Reads the state of a host. @throws Refusal if a peer of this fleet cannot run there. */
  async inspect(remote: RemoteHost): Promise<HostState> {
    const state = await remote.inspect()
    const { destination } = remote.ssh
    if (!state.hasSystemd)
      throw new Refusal('Usage', `${destination} does not run systemd`, {
        fix: 'see docs/tasks/installing.md for other ways to run a peer'
      })
    const { fleet } = await readTrust(this.options.root)
    const other = findFleet(state)
    if (state.hasStore && other !== undefined && other !== fleet)
      throw new Refusal(
        'WrongFleet',
        `${destination} has a peer that belongs to another fleet (${shortHash(other)}), so nothing was changed there`,
        {
          fix: `stop that peer and move ${state.configuration!.data} away, or use another host`
        }
      )
    return state
  }

  /** Reads the state of a host in the context file. @throws Refusal if its peer is no longer there. */
  async inspectListed(host: FleetHost): Promise<HostState> {
    const state = await this.inspect(remoteOf(host))
    if (state.peer === peerOfHost(host)) return state
    throw new Refusal('Usage', `${host.ssh} no longer has the peer ${host.name}`, {
      fix: [
        option('repair', 'if its disk is not mounted', step('mount it')),
        option('repair', 'otherwise', step('restore it', upstart`host replace ${host.name} ${host.ssh!} --backup DIR`))
      ]
    })
  }

  /**
   * Installs the fleet's archive unless the host already has it. The archive is cached, so hosts that are added later get the
   * same release as the first hosts.
   * @param isRebuilt Whether to rebuild the archive from the running release of upstart.
   * @returns Whether anything was installed. If so, `host.state` has the new release, but still the previous configuration.
   */
  async install(host: SshHost, isRebuilt = false): Promise<boolean> {
    const { remote, state } = host
    const archive = this.options.archive ?? (await this.#provideArchive(remote, state, isRebuilt))
    const fix = 'specify the file that "upstart host archive" wrote'
    const checksum = this.#checksums.get(archive) ?? (await readChecksum(archive).catch(unreadable(archive, fix)))
    this.#checksums.set(archive, checksum)
    if (state.checksum === checksum && state.configuration !== undefined) return false
    this.say(host, `installing ${archive}`)
    const { name, release, packageError } = await remote.install(archive, checksum)
    Object.assign(state, { release, needsRestart: true })
    this.steps.say(`  ${host.name} has ${name}`)
    if (packageError !== undefined)
      this.notes.push(`bubblewrap and libatomic could not be installed on ${host.name}: ${oneLine(packageError)}`)
    return true
  }

  async #provideArchive(remote: RemoteHost, { machine }: HostState, isRebuilt: boolean): Promise<string> {
    const architecture = MACHINES[machine]
    if (architecture === undefined)
      throw new Refusal(
        'Usage',
        `${remote.ssh.destination} is a ${machine} machine, and the lock file has no Node.js build for that architecture`,
        {
          fix: 'use an x86_64 or aarch64 host'
        }
      )
    const out = this.context.pathOf(`upstart-peer-${architecture}.tar.gz`)
    if (!this.#builds.has(out) && (isRebuilt || !existsSync(out))) {
      // Two builds would both write the package's `dist` directory, so they run one after the other.
      const earlier = Promise.all(this.#builds.values())
      this.#builds.set(
        out,
        earlier.then(() => writeArchive(this.steps.terminal, { out, arch: architecture }))
      )
    }
    await this.#builds.get(out)
    return out
  }

  /** Writes the root, unless the host already has a root of this fleet. Peers learn later roots from each other. */
  async provideRoot(remote: RemoteHost, state: HostState): Promise<void> {
    const bytes = await readRoot(this.options.root)
    if (findFleet(state) !== openTrust(bytes).fleet) await remote.writeFile(state.configuration!.root, bytes)
  }

  /** Returns the newest ticket on a host that was issued to the host's peer for this fleet. */
  async findTicket({ tickets, peer }: HostState) {
    const { fleet } = await readTrust(this.options.root)
    const own = tickets.flatMap((text) => {
      const parsed = attempt(() => parseTicket(Buffer.from(text)))
      if (parsed instanceof Refusal || parsed.content.fleet !== fleet || parsed.content.peer !== peer) return []
      return [{ ...parsed.content, expires: parsed.expires, text }]
    })
    return own.sort((a, b) => (isLater(a, b) ? -1 : 1))[0]
  }

  /**
   * Writes the peer's configuration, and updates `state` accordingly. The name, group and ticket path are written only if the peer
   * is new on its host.
   */
  async configure(host: FleetHost, remote: RemoteHost, state: HostState, isNew: boolean): Promise<void> {
    const present = state.configuration!
    const own = withoutPeer(host.address)
    const defaults: Changes = {
      ...(isNew && (await this.#firstSettings(host, state))),
      ...this.#bootstrapFor(host, present, isNew),
      ...((isNew || opensToClients(this.settings.given)) && namesFor(host, remote, present)),
      ...(this.options.address !== undefined && { announce: [own] })
    }
    const changes = {
      ...defaults,
      ...this.settings.changesFor(host.name, { ...present, ...defaults } as Configuration)
    }
    await this.#writeChanges(host, remote, state, changes)
    // The unit follows only once the host has accepted the settings.
    await this.volumes.arrange({ name: host.name, remote }, state, isNew)
  }

  async #writeChanges(host: FleetHost, remote: RemoteHost, state: HostState, changes: Changes): Promise<void> {
    if (Object.keys(changes).length === 0) return
    const present = state.configuration!
    const contents = editConfiguration(await remote.readConfiguration(), changes)
    if (contents === undefined) return
    const restarts = needsRestart(changes, present)
    await remote.writeConfiguration(contents, restarts)
    state.needsRestart ||= restarts
    const changed = listChanged(changes, present)
    if (changed.length > 0) this.say(host, `configured ${changed.map(({ flag }) => flag).join(', ')}`)
    for (const { name, default: usual } of changed) Object.assign(present, { [name]: changes[name] ?? usual })
  }

  async #firstSettings({ name, group, address }: FleetHost, state: HostState): Promise<Changes> {
    const { isPrivate } = await readTrust(this.options.root)
    const listen = state.configuration!.listen ?? []
    const lacksIp6 = /^\/(ip6|dns6)\//.test(address) && !listen.some((one) => one.startsWith('/ip6/'))
    const port = /\/tcp\/(\d+)/.exec(listen[0] ?? '')?.[1] ?? PORT
    return {
      name,
      group,
      ...(isPrivate && { ticket: state.ticketFile }),
      ...(lacksIp6 && { listen: [`/ip6/::/tcp/${port}`] })
    }
  }

  /** Lists other hosts as bootstrap peers if the peer is new, or if a host on its list has moved or was removed. */
  #bootstrapFor(host: FleetHost, { bootstrap }: Configuration, isNew: boolean): Changes {
    const { addresses, hosts, removedHosts } = this.context
    // Only the addresses of hosts in the context file can be outdated. Addresses that the user added by hand are kept.
    const isManaged = (address: string): boolean =>
      [...hosts, ...removedHosts].some((one) => withoutPeer(one.address) === withoutPeer(address))
    const isStale = (address: string): boolean =>
      !addresses.includes(address) && (isManaged(address) || this.formerAddresses.has(address))
    if (!isNew && !bootstrap.some(isStale)) return {}
    const others = addresses.filter((address) => address !== host.address).slice(0, BOOTSTRAP_PEERS)
    const manual = isNew ? [] : bootstrap.filter((address) => !isManaged(address) && !isStale(address))
    return { bootstrap: [...new Set([...others, ...manual])] }
  }

  /** Records a host in the context file, unless it is already listed like this. */
  async record(host: FleetHost): Promise<void> {
    const listed = this.context.hosts.find((one) => peerOfHost(one) === peerOfHost(host))
    if (listed !== undefined && listed.address !== host.address) this.formerAddresses.add(listed.address)
    if (!isDeepStrictEqual(listed, host)) await this.context.saveHosts(host)
  }

  /** Replaces outdated bootstrap addresses on all hosts except the given ones. This restarts no peer. */
  async updateBootstrap(done: readonly FleetHost[]): Promise<void> {
    for (const host of this.context.hosts.filter(({ name }) => !done.some((one) => one.name === name))) {
      const refusal = await this.#updateBootstrapOf(host).catch(toRefusal)
      if (refusal !== undefined)
        this.notes.push(`${host.name} may still list an outdated bootstrap address: ${refusal.problem}`)
    }
  }

  async #updateBootstrapOf(host: FleetHost): Promise<undefined> {
    const remote = remoteOf(host)
    const { configuration } = await this.inspectListed(host)
    const changes = this.#bootstrapFor(host, configuration!, false)
    const contents = changes.bootstrap && editConfiguration(await remote.readConfiguration(), changes)
    if (contents === undefined) return
    await remote.writeConfiguration(contents, false)
    this.say(host, 'configured bootstrap')
  }

  /** Makes a first backup, so that a host is not without one until the night, and enables the nightly backups. */
  async startBackups(host: FleetHost): Promise<void> {
    const remote = remoteOf(host)
    this.say(host, 'setting up backups')
    await remote.enableBackups()
    const refusal = await remote.makeFirstBackup().catch(toRefusal)
    if (refusal !== undefined) this.notes.push(`${host.name} has no backup yet: ${oneLine(refusal.problem)}`)
  }

  /** Notes a sandbox that does not work. The peer has tried bubblewrap itself, under the restrictions of its unit. */
  checkSandbox(host: FleetHost, { configuration }: HostState, { unconfined }: Status): void {
    const { sandbox } = configuration!
    if (unconfined === null || sandbox === 'none') return
    const repair = `because ${unconfined.reason}; ${unconfined.fix}; then restart the peer`
    const waiver = formatCommand(upstart`host set ${host.name} sandbox=auto`)
    this.notes.push(
      sandbox === null
        ? `${host.name} installs no version, ${repair}. To run code without a sandbox instead: ${waiver}`
        : `${host.name} runs upgrade code without a sandbox, ${repair}`
    )
  }

  /** Returns the status of the peer on the given host, or a refusal that explains why the peer does not respond. */
  statusOf(host: FleetHost): Promise<Status | Refusal> {
    return this.steps.statusAt([host.address])
  }

  /** Whether the peer on the given host responds, even if it is too old for this command to read its status. */
  async isResponding(host: FleetHost): Promise<boolean> {
    const status = await this.statusOf(host).catch(toRefusal)
    return !(status instanceof Refusal) || status instanceof OldStatusRefusal
  }

  /**
   * Waits until a peer has joined its fleet and, if `isServing` is set, until its objects are serving. A server counts as
   * serving when it is ready.
   */
  async awaitPeer(host: FleetHost, isServing: boolean): Promise<Status> {
    this.say(host, `waiting until the peer ${isServing ? 'serves' : 'has joined'}`)
    const status = await this.steps.pollStatus(host, this.options.for, ({ joined, objects }) => {
      if (joined === false) return `${host.name} has not joined the fleet yet`
      const [name, object] = Object.entries(objects).find(([, { version, serving }]) => version > 0 && !serving) ?? []
      return isServing && object !== undefined
        ? `${name} does not serve on ${host.name}${object.reason === '' ? '' : `: ${object.reason}`}`
        : undefined
    })
    if (typeof status === 'string')
      throw new Refusal('NotJoined', status, {
        fix: `check that TCP port ${/\/tcp\/(\d+)/.exec(host.address)?.[1]} can be reached from this machine and from the other hosts, look at "ssh ${host.ssh} journalctl -u upstart-peer", and run this command again`
      })
    this.steps.say(`  ${host.name} ${isServing ? 'serves' : 'has joined'}`)
    return status
  }
}

/** Returns the multiaddr protocol for a host. A name that cannot be resolved here may still work behind a jump host. */
async function protocolOf(host: string): Promise<string> {
  if (isIP(host) !== 0) return `ip${isIP(host)}`
  const found = await lookup(host, { all: true }).catch(() => [])
  return found.length > 0 && found.every(({ family }) => family === 6) ? 'dns6' : 'dns4'
}

/** Whether the changes let clients on other hosts reach a listener that checks the `Host` header. */
const opensToClients = ({ gateway = [], http = 'off' }: Changes): boolean =>
  [...gateway.map((one) => pinnedOf(one)!.place), placeOf(http)].some((place) => place != null && !isOwnHost(place))

/**
 * Lets clients address a host by the names that this machine knows it by. They are written under the setting's earlier name,
 * because the peer would not start after a downgrade if its configuration had an unknown setting.
 */
function namesFor({ name, address }: FleetHost, { ssh }: RemoteHost, present: Configuration): Changes {
  const names = [name, ssh.alias, address.split('/')[2]!].map((one) => one.toLowerCase())
  const allowed = [...present.proxyNames, ...(present.allowedHosts ?? [])]
  const missing = names.filter((one) => isIP(one) === 0 && /^[\w.-]+$/.test(one) && !allowed.includes(one))
  return missing.length === 0 ? {} : { proxyNames: [...new Set([...present.proxyNames, ...missing])] }
}

/** Returns the fleet whose root is on the host, or undefined if the host has no valid root. */
function findFleet({ root }: HostState): string | undefined {
  const trust = root === undefined ? undefined : attempt(() => openTrust(Buffer.from(root)))
  return trust instanceof Refusal ? undefined : trust?.fleet
}

export const remoteOf = ({ ssh }: FleetHost): RemoteHost => new RemoteHost(ssh!)

/**
 * Returns whether the peer still exists at its listed destination and that destination is a different machine from the one
 * being examined.
 */
export async function isElsewhere(listed: FleetHost, { peer, bootId }: HostState): Promise<boolean> {
  const there = await remoteOf(listed).inspect().catch(toRefusal)
  return !(there instanceof Refusal) && there.peer === peer && there.bootId !== bootId
}

export async function writeArchive(terminal: Terminal, { out, arch }: { out: string; arch: Architecture }) {
  printMessage(terminal, `> building ${out}`)
  await buildHostArchive({ out, architecture: arch, say: (step) => printMessage(terminal, `  ${step}`) })
  const sha256 = sha256OfFile(out)
  return { json: { path: out, sha256 }, text: `${out} written for linux-${arch}; SHA-256 ${sha256}` }
}
