/** Starts and configures the peers of a practice fleet, for `fleet new --local`, `host set` and `deploy` (SPEC C62). */

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { errorCode } from '../../../src/error-codes.ts'
import { Refusal, toRefusal } from '../../../src/errors.ts'
import { writeWhole } from '../../base/files/whole-file.ts'
import { probePort } from '../../base/os/listening-ports.ts'
import { pinnedOf } from '../../peer/config/http-address.ts'
import type { Configuration } from '../../peer/config/settings.ts'
import { loadPeerKey } from '../../peer/keys/peer-key.ts'
import { isGone } from '../../peer/status/report/peer-status.ts'
import type { Status } from '../../peer/status/report/status.ts'
import { ownDirectory } from '../../peer/store/data-directory.ts'
import {
  editConfiguration,
  listenersOf,
  needsRestart,
  type RequestedSettings,
  withDefaults
} from '../../platform/hosts/host-settings.ts'
import { type FleetContext, peerOfHost } from '../context/context-file.ts'
import type { OpenListener } from '../fleet/service-urls.ts'
import type { Steps } from '../fleet/steps.ts'
import { awaitLabels } from '../hosts/host-labels.ts'
import { awaitsAdoption, findUnopened, isOfRemoved, judgeListeners } from '../hosts/host-listeners.ts'
import { admit } from '../members/membership.ts'
import { LocalPeer } from './local-peer.ts'
import { adaptSettings, listPorts, PORT_STEP, urlOf } from './practice-settings.ts'

const WAIT_MS = 120_000

/** The change of one peer's configuration file. */
interface PlannedChange {
  name: string
  before: Configuration
  after: Configuration
  /** The new contents, or undefined if they stay the same. */
  contents: string | undefined
  /** The listeners that the command names. */
  listeners: string[]
  setsLabels: boolean
}

/** The peers of one practice fleet. A change is checked for all peers before it reaches any, and a repeated change does nothing. */
export class PracticeFleet {
  readonly notes: string[] = []
  readonly #steps: Steps
  readonly #context: FleetContext
  readonly #waitMs: number

  constructor(steps: Steps, context: FleetContext, waitMs = WAIT_MS) {
    this.#steps = steps
    this.#context = context
    this.#waitMs = waitMs
  }

  peerOf(name: string): LocalPeer {
    return new LocalPeer(this.#context.pathOf(name))
  }

  /** Starts the peers that are not running, lists them in the context file, and waits until all of them have joined. */
  async start(names: readonly string[]): Promise<void> {
    for (const name of names) {
      if (await this.peerOf(name).isRunning()) await this.#record(name)
      else await this.#startPeer(name, names)
    }
    await this.#awaitJoined(names)
  }

  /** Starts some peers again, and waits until the running peers know that. @returns The names of those that were not running. */
  async switchOn(names: readonly string[]): Promise<string[]> {
    const all = this.#context.hosts.map(({ name }) => name)
    const before = await this.listRunning(names)
    for (const name of names) {
      if (before.includes(name)) await this.#record(name)
      else await this.#startPeer(name, all)
    }
    for (const name of names) await this.#awaitKnown(name, await this.listRunning(all))
    return names.filter((name) => !before.includes(name))
  }

  /** Stops some peers, and waits until the others miss them, so that the next command sees it. @returns Those that were running. */
  async switchOff(names: readonly string[]): Promise<string[]> {
    const { hosts } = this.#context
    const wereRunning = await Promise.all(names.map((name) => this.peerOf(name).stop()))
    const ids = hosts.filter(({ name }) => names.includes(name)).map(peerOfHost)
    for (const { name, address } of hosts)
      await this.#awaitClear(async () => {
        if (!(await this.peerOf(name).isRunning())) return undefined
        const status = await this.#steps.statusAt([address])
        if (status instanceof Refusal) return status.problem
        const stopped = status.peers.filter((one) => ids.includes(one.peer) && !isGone(one))
        return stopped.every(({ missed }) => missed) ? undefined : `${name} has not noticed the stop yet`
      })
    return names.filter((_, at) => wereRunning[at])
  }

  async #startPeer(name: string, all: readonly string[]): Promise<void> {
    const { name: group, root } = this.#context
    const peer = this.peerOf(name)
    ownDirectory(peer.data)
    const { peer: id } = await loadPeerKey(join(peer.data, 'peer.key'))
    if (!existsSync(peer.ticket))
      await admit(this.#steps.connect, id, { ...this.#steps.signingFor('admission'), root, out: peer.ticket })
    // A stopped peer may lose its port to another program, so a peer joins only through peers that are currently running.
    const bootstrap: string[] = []
    for (const other of await this.listRunning(all))
      bootstrap.push('--bootstrap', await this.peerOf(other).readAddress())
    this.#steps.begin(`starting ${name}, with its log in ${peer.log}`)
    await peer.start(root, ['--name', name, '--group', group, ...bootstrap])
    await this.#record(name)
  }

  async #record(name: string): Promise<void> {
    await this.#context.saveHosts({ name, address: await this.peerOf(name).readAddress(), group: this.#context.name })
  }

  async listRunning(names: readonly string[]): Promise<string[]> {
    const areRunning = await Promise.all(names.map((name) => this.peerOf(name).isRunning()))
    return names.filter((_, at) => areRunning[at])
  }

  async #awaitJoined(names: readonly string[]): Promise<void> {
    const hosts = this.#context.hosts.filter(({ name }) => names.includes(name))
    const ids = hosts.map(peerOfHost)
    await this.#awaitClear(async () => {
      const status = await this.#steps.statusAt(hosts.map(({ address }) => address))
      if (status instanceof Refusal) return status.problem
      const joined = status.peers.filter(({ peer, missed }) => ids.includes(peer) && !missed).length
      return joined === names.length ? undefined : `${joined} of ${names.length} peers have joined`
    })
  }

  async #awaitClear(findObstacle: () => Promise<string | undefined>): Promise<void> {
    const obstacle = await this.#steps.waitUntilClear(this.#waitMs, findObstacle)
    if (obstacle !== undefined)
      throw new Refusal('NotJoined', obstacle, { fix: `see the logs in ${this.#context.pathOf('')}` })
  }

  /** Returns the peer that each configured port belongs to. */
  async listTakenPorts(): Promise<Map<number, string>> {
    const taken = new Map<number, string>()
    for (const { name } of this.#context.hosts)
      for (const { port } of listPorts(await this.peerOf(name).readSettings())) taken.set(port, name)
    return taken
  }

  /** Works out the settings of each peer. @throws Refusal `Usage` if a port cannot be used */
  async plan(names: readonly string[], settings: RequestedSettings): Promise<PlannedChange[]> {
    const planned: PlannedChange[] = []
    const taken = await this.listTakenPorts()
    for (const [position, name] of names.entries()) {
      const peer = this.peerOf(name)
      const before = await peer.readSettings()
      const own = adaptSettings(settings, position)
      const changes = own.changesFor(name, before)
      const after = { ...before, ...withDefaults(changes) }
      await checkPorts(name, before, after, taken)
      const contents = editConfiguration(peer.readFile(), changes)
      planned.push({ name, before, after, contents, listeners: listenersOf(own.given), setsLabels: own.has('labels') })
    }
    return planned
  }

  /** Writes the settings, one peer at a time. @returns The names of the peers that had to be restarted for them. */
  async apply(planned: readonly PlannedChange[]): Promise<string[]> {
    const restarted: string[] = []
    for (const { name, before, after, contents } of planned) {
      const peer = this.peerOf(name)
      const former = peer.readFile()
      if (contents !== undefined) await writeWhole(peer.file, Buffer.from(contents))
      if (!(await peer.isRunning())) continue
      // The comparison with the start completes a command that was interrupted after it had written the file.
      const started = peer.readStartSettings()
      if (started !== undefined && [before, started].every((one) => !needsRestart(after, one))) continue
      await this.restart(name, former)
      restarted.push(name)
    }
    return restarted
  }

  /** @param former the configuration file to return to if the peer does not start */
  async restart(name: string, former: Buffer): Promise<void> {
    const all = this.#context.hosts.map((one) => one.name)
    const peer = this.peerOf(name)
    await peer.stop()
    const failure = await this.#startPeer(name, all).catch(toRefusal)
    if (failure !== undefined) {
      await peer.stop()
      await writeWhole(peer.file, former)
      await this.#startPeer(name, all)
      throw new Refusal(failure.code, failure.problem, {
        fix: `correct the setting; ${name} runs with its previous settings again`
      })
    }
    await this.#awaitKnown(name, await this.listRunning(all))
  }

  /** Waits until all peers know the process and the labels of one of them, so that the next command sees its settings at any peer. */
  async #awaitKnown(name: string, running: readonly string[]): Promise<void> {
    const hosts = this.#context.hosts.filter((one) => running.includes(one.name))
    const id = peerOfHost(this.#context.hosts.find((one) => one.name === name)!)
    await this.#awaitClear(async () => {
      const sightings: unknown[] = []
      for (const { address } of hosts) {
        const status = await this.#steps.statusAt([address])
        if (status instanceof Refusal) return status.problem
        const seen = status.peers.find(({ peer, missed }) => peer === id && !missed)
        if (seen === undefined) return `${name} has not joined the fleet again`
        sightings.push([seen.incarnation, seen.labels])
      }
      return sightings.every((one) => isDeepStrictEqual(one, sightings[0]))
        ? undefined
        : `not all peers know the settings of ${name} yet`
    })
  }

  /** Waits until a peer has opened some of its listeners. @throws Refusal if one of them does not work */
  async awaitListeners(name: string, wanted: readonly string[]): Promise<OpenListener[]> {
    if (wanted.length === 0 || !(await this.peerOf(name).isRunning())) return []
    const address = await this.peerOf(name).readAddress()
    const status = await this.#steps.pollStatus({ name, address }, this.#waitMs, (one) =>
      findUnopened(name, one, wanted)
    )
    this.notes.push(...judgeListeners(name, status, wanted))
    const closed = (status as Status).problems.map(({ value }) => value)
    return wanted.flatMap((text) => {
      const staysClosed = isOfRemoved(status as Status, text) || awaitsAdoption(status as Status, text)
      const url = closed.includes(text) || staysClosed ? undefined : urlOf(pinnedOf(text)!.place)
      return url === undefined ? [] : [{ host: name, service: text.split('=')[0]!, url }]
    })
  }

  /** The next command may switch the peer off, so it has to have reloaded and published this setting by then. */
  async #awaitMayBeOff({ name, before, after }: PlannedChange): Promise<void> {
    if (before.mayBeOffMs === after.mayBeOffMs || !(await this.peerOf(name).isRunning())) return
    const address = await this.peerOf(name).readAddress()
    await this.#awaitClear(async () => {
      const status = await this.#steps.statusAt([address])
      if (status instanceof Refusal) return status.problem
      const { mayBeOffMs = null } = status.peers.find(({ self }) => self)!
      return mayBeOffMs === after.mayBeOffMs ? undefined : `${name} has not applied may-be-off yet`
    })
  }

  async #awaitLabels({ name, after }: PlannedChange): Promise<void> {
    const { hosts } = this.#context
    const running = await this.listRunning(hosts.map((one) => one.name))
    if (!running.includes(name)) return
    await awaitLabels(this.#steps, hosts.find((one) => one.name === name)!, after.labels, this.#waitMs)
    await this.#awaitKnown(name, running)
  }

  async awaitPlanned(planned: readonly PlannedChange[]): Promise<OpenListener[]> {
    const open: OpenListener[] = []
    for (const change of planned) await this.#awaitMayBeOff(change)
    for (const change of planned) if (change.setsLabels) await this.#awaitLabels(change)
    for (const { name, listeners } of planned) open.push(...(await this.awaitListeners(name, listeners)))
    return open
  }
}

/** @param taken the peer of each port, to which the new ports are added */
async function checkPorts(name: string, before: Configuration, after: Configuration, taken: Map<number, string>) {
  const own = listPorts(before).map(({ port }) => port)
  for (const { host, port, service } of listPorts(after).filter((one) => !own.includes(one.port))) {
    const refuse = (why: string): never => {
      throw new Refusal('Usage', `${name} cannot listen on port ${port}, because ${why}`, {
        fix: `choose another port; each further peer adds ${PORT_STEP} to it`
      })
    }
    if (taken.has(port)) refuse(`${taken.get(port)} uses that port`)
    taken.set(port, name)
    // A service that is to be adopted keeps its port until then.
    if (service !== undefined && after.adopt.includes(service)) continue
    const probed = await probePort(port, host)
    if (probed instanceof Error) refuse(BIND_OBSTACLES[errorCode(probed) ?? ''] ?? probed.message)
  }
}

const BIND_OBSTACLES: Readonly<Record<string, string>> = {
  EADDRINUSE: 'another program uses that port',
  EACCES: 'only root may use that port'
}
