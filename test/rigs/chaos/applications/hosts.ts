/** The hosts of an episode with applications. The first host has the label for `Mail`. */

import { readFileSync, writeFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { familyOf, readProcessFile, signal as sendSignal } from '../../../../node/base/os/processes.ts'
import { type Daemon, Daemons, freePort } from '../../../harness/daemons.ts'
import { SECRET } from '../command-law.ts'
import { CAN_EMBED, judgeGuest, programOf } from '../embedded.ts'
import { NODE_FLAGS } from '../episode.ts'
import type { Trace } from '../trace.ts'
import type { Application } from './episode.ts'

export interface Host {
  /** This is also the name of the data directory. */
  readonly name: string
  readonly daemon: Daemon
  /** The listeners of the applications that this host runs. */
  readonly ports: Readonly<Partial<Record<Application, number>>>
  isUp: boolean
  /** When its peer or its workers got SIGKILL, in Unix milliseconds. */
  readonly kills: number[]
}

export const GROUP = 'shop'
/** All hosts share this file in the directory of the episode. */
export const SECRETS_FILE = 'secrets.env'
/** A peer normally reads its changed configuration within this time. */
const RELOAD_MS = 5_000

export const hostName = (index: number): string => `p${index + 1}`

export class Hosts {
  readonly all: Host[] = []
  readonly daemons = new Daemons(process.cwd(), resolve('root.json'))
  readonly #context = resolve('upstart-fleet.yaml')
  readonly #trace: Trace

  constructor(trace: Trace) {
    this.#trace = trace
    writeFileSync(SECRETS_FILE, `TOKEN=${SECRET}\n`, { mode: 0o600 })
  }

  get running(): Host[] {
    return this.all.filter(({ isUp }) => isUp)
  }

  /** @param volumes the directories to which the applications may write */
  async add(volumes: readonly string[], sandbox: 'bwrap' | 'none', embeds: boolean): Promise<Host> {
    const name = hostName(this.all.length)
    const hasMail = this.all.length === 0
    const ports = { Shelf: await freePort(), ...(hasMail && { Mail: await freePort() }) }
    const settings = {
      ...{ name, listen: `/ip4/127.0.0.1/tcp/${await freePort()}`, reportIntervalMs: '2s' },
      sandbox,
      allow: [resolve(SECRETS_FILE), ...volumes.map((path) => `write:${path}`)],
      labels: { jobs: 'here', ...(hasMail && { mail: 'here' }) },
      proxy: Object.entries(ports).map(([application, port]) => `${application}=127.0.0.1:${port}`)
    }
    const configuration = resolve(`${name}.yaml`)
    writeFileSync(configuration, JSON.stringify(settings))
    const flags = ['--config', configuration]
    const program = programOf(embeds && CAN_EMBED)
    const bootstrap = this.all.map(({ daemon }) => daemon.addresses[0]!)
    const daemon = await this.daemons.spawn({ name, group: GROUP, bootstrap, program, nodeFlags: NODE_FLAGS, flags })
    const host = { name, daemon, ports, isUp: true, kills: [] }
    this.all.push(host)
    this.#onChange(`the peer ${name} (${daemon.peer.slice(-8)}) has joined`)
    return host
  }

  async start(host: Host): Promise<void> {
    if (host.isUp) return
    await this.daemons.restart(host.daemon)
    host.isUp = true
    this.#onChange(`the peer ${host.name} has started`)
  }

  async stop(host: Host, signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    if (!host.isUp) return
    host.isUp = false
    this.#onChange(`the peer ${host.name} gets ${signal}`)
    await this.daemons.stop(host.daemon, signal)
    this.#trace.report(judgeGuest(host.daemon))
    if (signal === 'SIGKILL') host.kills.push(Date.now())
  }

  killWorkers(host: Host): void {
    if (!host.isUp) return
    const isWorker = (pid: number): boolean => readProcessFile(pid, 'cmdline').endsWith('\0main.mjs\0work\0')
    const workers = familyOf(host.daemon.process.pid!).filter(isWorker)
    for (const pid of workers) sendSignal(pid, 'SIGKILL')
    host.kills.push(Date.now())
    this.#trace.note(`${workers.length} workers of ${host.name} get SIGKILL`)
  }

  /** Takes the label of the workers away for a moment. A daemon notices its return during the next step. */
  async relabel({ name }: Host): Promise<void> {
    const file = resolve(`${name}.yaml`)
    const settings = readFileSync(file, 'utf8')
    writeFileSync(file, settings.replace('"jobs":"here"', '"jobs":"no"'))
    await delay(RELOAD_MS)
    writeFileSync(file, settings)
  }

  #onChange(event: string): void {
    this.#trace.note(event)
    const peers = this.running.map(({ daemon }) => daemon.addresses[0]!)
    const context = { name: 'shop', root: 'root.json', keys: { release: 'key', operator: 'key' }, peers }
    writeFileSync(this.#context, JSON.stringify(context))
  }
}
