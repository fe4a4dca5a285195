/** What happens on the hosts of an episode: kills, power cuts, `systemctl`, `maintain`, backups and restores. */
import type { Peer } from '../../src/overlay/peer.ts'
import type { LocalRequest } from '../../src/overlay/protocol/turn.ts'
import type { Fleet } from '../fleet/fleet.ts'
import { EventKind } from '../kernel/event-queue.ts'
import type { Machine } from '../machine/machine.ts'
import type { Maintenance } from './episode.ts'
import type { ToyCluster } from './toy-cluster.ts'
import type { ToyRunner } from './toy-runner.ts'

/** A command that has not got its turn gives up after this long. */
const PATIENCE_MS = 180_000
const REBOOT_MS = 20_000

interface Command {
  readonly request: LocalRequest
  readonly workMs: number
  readonly restartsUnit: boolean
  /** When the work is done or, before it has begun, when the command gives up. */
  untilMs: number
  isWorking: boolean
}

export class ToyHosts {
  /** Whether a command is restarting a unit at this instant, in a turn that its peer holds. */
  isRestartingAsPlanned = false
  readonly #fleet: Fleet
  readonly #cluster: ToyCluster
  readonly #runner: ToyRunner
  readonly #commands = new Map<number, Command>()
  /** The request that the current process of each peer was last told. */
  readonly #told = new Map<number, string>()
  readonly #unpowered = new Set<number>()
  readonly #backedUp = new Map<number, { version: number; hasWrites: boolean }>()
  #requests = 0

  constructor(fleet: Fleet, cluster: ToyCluster, runner: ToyRunner) {
    this.#fleet = fleet
    this.#cluster = cluster
    this.#runner = runner
  }

  get isBusy(): boolean {
    return this.#commands.size > 0
  }

  /** Starts the host and its peer, unless they are running or gone. */
  start(node: number): void {
    const machine = this.#fleet.machines[node]!
    if (machine.departed) return
    if (this.#unpowered.delete(node)) this.#runner.startUnit(node)
    machine.boot()
  }

  killPeer(node: number, downMs: number | null): void {
    const machine = this.#fleet.machines[node]!
    const command = this.#commands.get(node)
    // The real command reads the report of its turn from a file, which outlasts the peer.
    if (command !== undefined) this.#beginIfGranted(machine, command)
    machine.crash()
    this.#cluster.onPeerKilled(node)
    // A pause ends with the processes that were paused.
    if (command?.request.purpose === 'backup') this.endCommand(node)
    this.after(downMs, () => this.start(node))
  }

  cutPower(node: number, downMs: number | null): void {
    this.killPeer(node, downMs)
    this.#unpowered.add(node)
    this.#runner.end(node, 'clean', 'its host is down')
    this.endCommand(node)
  }

  destroy(node: number): void {
    this.#fleet.machines[node]!.departed = true
    this.cutPower(node, null)
  }

  /** Brings back a host that was destroyed, unless its peer has left the fleet. Its disk stands for a backup from the moment of its loss. */
  bringBack(node: number): void {
    this.#fleet.machines[node]!.departed = false
    this.start(node)
  }

  stopUnit(node: number, downMs: number | null): void {
    this.#runner.end(node, 'clean', 'an administrator has stopped it')
    this.after(downMs, () => this.startUnit(node))
  }

  startUnit(node: number): void {
    if (!this.#unpowered.has(node) && this.#runner.isUnitAtRest(node)) this.#runner.startUnit(node)
  }

  /** Restores the whole host from its last backup, if it has one. The command announces that later writes are lost. */
  restore(node: number): void {
    const machine = this.#fleet.machines[node]!
    const backup = this.#backedUp.get(node)
    if (backup === undefined || !this.#cluster.members[node]!.isListed) return
    this.cutPower(node, REBOOT_MS)
    if (machine.restore()) this.#fleet.checkers.onRestored(machine)
    Object.assign(this.#cluster.members[node]!, backup)
  }

  maintain(node: number, { purpose, workMs, isForced, restartsUnit }: Maintenance): void {
    if (this.#commands.has(node) || !this.#fleet.machines[node]!.up) return
    const request = { id: `${++this.#requests}`, purpose, note: '', unlessLeader: false, isForced }
    const untilMs = this.#fleet.kernel.now + PATIENCE_MS
    this.#commands.set(node, { request, workMs, restartsUnit: restartsUnit === true, untilMs, isWorking: false })
  }

  endCommand(node: number): void {
    if (this.#commands.get(node)?.isWorking === true) this.#cluster.endWork(node)
    this.#commands.delete(node)
  }

  after(delayMs: number | null, act: () => void): void {
    if (delayMs !== null) this.#fleet.kernel.after(delayMs, EventKind.cluster, 0, 0, act)
  }

  tick(): void {
    for (const machine of this.#fleet.machines) {
      const command = this.#commands.get(machine.index)
      if (command !== undefined) this.#advance(machine, command)
      const request = this.#commands.get(machine.index)?.request ?? null
      const telling = `${machine.process} ${request?.id}`
      if (!machine.up || this.#told.get(machine.index) === telling) continue
      this.#told.set(machine.index, telling)
      machine.step({ type: 'turn', request })
      // A host without a process gets its turn at once. By the next tick, its service may have been installed or restarted.
      if (request !== null && this.#cluster.members[machine.index]!.process === undefined)
        this.#advance(machine, command!)
    }
  }

  #restartUnit(node: number, isForced: boolean): void {
    if (!isForced) this.#cluster.take(node, 'stop', 'maintenance', false)
    this.isRestartingAsPlanned = true
    this.#runner.end(node, 'clean', 'a patch has restarted it')
    this.isRestartingAsPlanned = false
    this.#runner.startUnit(node)
  }

  /** Like the real command, it goes ahead as soon as its peer reports the turn, whatever entitles the peer to that turn. */
  #beginIfGranted(machine: Machine, command: Command): void {
    const { id, purpose, isForced } = command.request
    if (command.isWorking || !(isForced || (machine.peer as Peer | undefined)?.queries.turn?.held?.id === id)) return
    command.isWorking = true
    command.untilMs = this.#fleet.kernel.now + command.workMs
    this.#cluster.take(machine.index, 'work', purpose, isForced)
  }

  #advance(machine: Machine, command: Command): void {
    const { now } = this.#fleet.kernel
    const node = machine.index
    const { id, purpose, isForced } = command.request
    const turn = (machine.peer as Peer | undefined)?.queries.turn
    this.#beginIfGranted(machine, command)
    if (now < command.untilMs && turn?.refused?.id !== id) return
    if (command.isWorking && purpose === 'backup') {
      const { version, hasWrites } = this.#cluster.members[node]!
      machine.backUp()
      this.#backedUp.set(node, { version, hasWrites })
    }
    // The real command confirms its permit first, and leaves a unit alone that is not running.
    const mayRestart =
      turn?.held?.id === id && turn.hasLostPermit !== true && this.#cluster.members[node]!.process !== undefined
    if (command.isWorking && command.restartsUnit && mayRestart) this.#restartUnit(node, isForced)
    if (command.isWorking && purpose === 'reboot') {
      if (!isForced) this.#cluster.take(node, 'stop', purpose, false)
      this.cutPower(node, REBOOT_MS)
    }
    this.endCommand(node)
  }
}
