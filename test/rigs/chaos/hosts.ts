/** The hosts of an episode. Each has a real peer with a configuration file, and a loopback port for each service. */
import { writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { loadPeerKey } from '../../../node/peer/keys/peer-key.ts'
import { ownDirectory } from '../../../node/peer/store/data-directory.ts'
import { type Daemon, Daemons, freePort } from '../../harness/daemons.ts'
import { CAN_EMBED, judgeGuest, nodeKeyFile, programOf } from './embedded.ts'
import { NODE_FLAGS, type Service } from './episode.ts'
import type { ToyCluster } from './toy-cluster.ts'
import type { Trace } from './trace.ts'

export const GROUP = 'shop'

export interface Host {
  /** This is also the name of the data directory. */
  readonly name: string
  readonly peer: string
  readonly listen: string
  readonly isEmbedded: boolean
  readonly ports: Readonly<Record<Service, number>>
  /** A host that is `lost` starts again only if it is readmitted, or if its group has no majority without it. */
  role: 'member' | 'leaving' | 'lost'
  daemon?: Daemon
  /** Set from the start of `upstart leave`. No other peer may exit by itself, whatever its exit code. */
  mayLeave?: boolean
  /** Set while the operator keeps the peer stopped. */
  endExemption?: (() => void) | undefined
}

export const isUp = ({ daemon }: Host): boolean =>
  daemon?.process.exitCode === null && daemon.process.signalCode === null
export const configurationOf = ({ name }: Host): string => resolve(`${name}.yaml`)
const addressOf = ({ listen, peer }: Host): string => `${listen}/p2p/${peer}`

export class Hosts {
  readonly all: Host[] = []
  /** The hosts of a majority that has been destroyed. A remedy may bring them back. */
  readonly lostMajority: Host[] = []
  readonly daemons = new Daemons(process.cwd(), resolve('root.json'))
  readonly #toy: ToyCluster
  readonly #trace: Trace
  readonly #linesRead = new Map<Host, number>()
  /** The versions that clients call. */
  #called = { Notes: 1, Files: 1 }

  constructor(toy: ToyCluster, trace: Trace) {
    this.#toy = toy
    this.#trace = trace
  }

  get members(): Host[] {
    return this.all.filter(({ role }) => role === 'member')
  }

  /** Prepares a host, without starting its peer. */
  async add(embeds: boolean): Promise<Host> {
    const name = `p${this.all.length + 1}`
    ownDirectory(resolve(name))
    const isEmbedded = embeds && CAN_EMBED
    const { peer } = await loadPeerKey(isEmbedded ? nodeKeyFile(name) : join(name, 'peer.key'))
    const ports = { Notes: await freePort(), Files: await freePort(), Toy: await freePort() }
    const listen = `/ip4/127.0.0.1/tcp/${await freePort()}`
    const host: Host = { name, peer, listen, isEmbedded, ports, role: 'member' }
    this.all.push(host)
    this.#toy.add(name, peer, ports.Toy)
    this.#writeContext()
    return host
  }

  remove(host: Host, role: 'leaving' | 'lost'): void {
    host.role = role
    this.#toy.remove(host.name)
    this.#writeContext()
  }

  async start(host: Host): Promise<void> {
    if (isUp(host) || host.role === 'lost') return
    const { name, ports, listen } = host
    const settings = {
      ...{ name, data: name, root: 'root.json', listen, reportIntervalMs: '2s' },
      // Only a peer with a sandbox rehearses migrations.
      ...{ sandbox: 'bwrap', allow: ['network', this.#toy.files.directory] },
      bootstrap: this.members.filter((one) => one !== host).map(addressOf),
      gateway: `Notes@${this.#called.Notes}=127.0.0.1:${ports.Notes}`,
      proxy: `Files@${this.#called.Files}=127.0.0.1:${ports.Files}`
    }
    writeFileSync(configurationOf(host), JSON.stringify(settings))
    if (host.daemon !== undefined) await this.daemons.restart(host.daemon)
    else
      host.daemon = await this.daemons.spawn({
        name,
        group: GROUP,
        program: programOf(host.isEmbedded),
        nodeFlags: NODE_FLAGS,
        flags: ['--config', configurationOf(host)]
      })
    this.#trace.note(`the peer ${name} (${host.peer.slice(-8)}) has started`)
    host.endExemption?.()
    host.endExemption = undefined
  }

  async stop(host: Host, signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    if (!isUp(host)) return
    this.#trace.note(`the peer ${host.name} gets ${signal}`)
    host.endExemption = this.#toy.exempt(host.name)
    await this.daemons.stop(host.daemon!, signal)
    this.#trace.report(judgeGuest(host.daemon!))
  }

  async restart(host: Host): Promise<void> {
    await this.stop(host, 'SIGTERM')
    await this.start(host)
  }

  /** Makes a lost host a member again. Its disk stands for a backup from the moment of its loss. */
  async bringBack(host: Host): Promise<void> {
    if (host.role !== 'lost') return
    host.role = 'member'
    this.#toy.relist(host.name)
    this.#writeContext()
    await this.start(host)
  }

  /** Makes the listeners call other versions, which needs a restart of their peers. */
  async moveClients(versions: { Notes: number; Files: number }): Promise<void> {
    if (versions.Notes === this.#called.Notes && versions.Files === this.#called.Files) return
    this.#called = versions
    for (const host of this.members.filter(isUp)) await this.restart(host)
  }

  /** Reports a peer that has crashed. It also copies the peers' lines about planned stops into the trace, but no law reads those. */
  look(): void {
    for (const host of this.all) {
      if (host.daemon === undefined) continue
      const { stderr, process: child } = host.daemon
      for (const line of stderr.slice(this.#linesRead.get(host)).filter((one) => one.includes('"a planned stop'))) {
        const { time, msg, level: _, ...fields } = JSON.parse(line)
        this.#trace.note(`log of ${host.name}: ${msg} ${JSON.stringify(fields)}`, new Date(time).getTime())
      }
      this.#linesRead.set(host, stderr.length)
      if (!isUp(host) && host.endExemption === undefined && (child.exitCode !== 0 || host.mayLeave !== true))
        this.#trace.report({
          law: 5,
          kind: 'a peer crashes',
          text: `the peer ${host.name} has exited with ${child.signalCode ?? child.exitCode}: ${stderr.slice(-3).join('\n')}`
        })
    }
  }

  #writeContext(): void {
    const context = {
      name: GROUP,
      root: 'root.json',
      keys: { release: 'key', operator: 'key' },
      peers: this.members.map(addressOf)
    }
    writeFileSync('upstart-fleet.yaml', JSON.stringify(context))
  }
}
