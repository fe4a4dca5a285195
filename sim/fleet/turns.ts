/**
 * Plays the commands that ask for planned stops (SPEC M11): an operator's `restart`, and `maintain` on a host, with or without a
 * reboot. While a host's work is in progress under a permit, the checkers count that host as down (M15). A fleet whose scenario
 * has none of these commands does not use this module.
 */
import type { LocalRequest } from '../../src/overlay/protocol/turn.ts'
import { OUTAGE, type OutageRecord, type StoredOutage } from '../../src/overlay/rollout/outages/outage-record.ts'
import { encodeRestartOrder } from '../../src/statements/restart-order.ts'
import { EventKind } from '../kernel/event-queue.ts'
import type { Machine } from '../machine/machine.ts'
import { objectName } from '../names.ts'
import type { Fault } from '../scenario.ts'
import type { Fleet } from './fleet.ts'

type FaultOf<What extends Fault['what']> = Extract<Fault, { what: What }>

/** The interval at which the daemon reads the request. */
const POLL_MS = 500
/** A command that has not got its turn gives up after this long. */
const PATIENCE_MS = 180_000
const ORDER_MS = 600_000
/** The sequence numbers of restart orders begin here, far above those of the operator's other statements. */
const FIRST_SEQUENCE = 1_000_000
/** The name under which the checkers count a host as down while a command works on it. */
const HOST = '(host)'

/** The `maintain` command of one host. */
interface Command {
  readonly request: LocalRequest
  readonly fault: FaultOf<'maintain'>
  /** When the work is done or, before it has begun, when the command gives up. */
  untilMs: number
  isWorking: boolean
  /** The process of the peer under which the work began. */
  process?: number
}

function heldBy({ durable }: Machine): OutageRecord | undefined {
  const held = (durable.get(OUTAGE) as StoredOutage | undefined)?.held
  return held?.purpose === 'upgrade' ? undefined : held
}

export class Turns {
  readonly #fleet: Fleet
  readonly #commands = new Map<Machine, Command>()
  /** For each machine that has ever had a command, what its current process was last told. */
  readonly #told = new Map<Machine, string>()
  #isPolling = false

  constructor(fleet: Fleet) {
    this.#fleet = fleet
  }

  /** Called after each fault in the scenario has been injected. @param index the fault's index in the scenario */
  onFault(fault: Fault, index: number): void {
    if (fault.what === 'restart') this.#order(fault, index)
    if (fault.what === 'maintain') this.#begin(fault, index)
    if (fault.what === 'restore' || fault.what === 'depart') this.#end(this.#fleet.machines[fault.node]!)
    if (!this.#isPolling) this.#poll()
  }

  /** Explains why a machine's turn is not over, or returns undefined if it is over or cannot end because an object is down. */
  whyNotDone(machine: Machine): string | undefined {
    if (this.#commands.has(machine)) return 'its maintenance is not over'
    const held = heldBy(machine)
    const isUp = held?.objects.every((object) => machine.host.servedVersion(object) > 0)
    return isUp === true ? `its ${held!.purpose} is still ${held!.stage}` : undefined
  }

  #order({ node, lineage, ...flags }: FaultOf<'restart'>, index: number): void {
    const { world, machines, scenario, kernel } = this.#fleet
    const { id: peer, record } = machines[node]!
    const contacted = machines.find((one, at) => at >= index % machines.length && one.up)
    if (record === undefined || contacted === undefined) return
    const { isReload, unlessLeader, onlyIfDown } = flags
    const order = { run: index + 1, incarnation: record.incarnation, isReload, unlessLeader, onlyIfDown, isLast: false }
    const target = encodeRestartOrder(objectName(scenario.lineages[lineage % scenario.lineages.length]!), order)
    const { bytes } = world.makeStatement(
      { format: 1, fleet: world.fleet, sequence: FIRST_SEQUENCE + index, note: '', what: 'retry', target, peer },
      scenario.startsAtMs + kernel.now + ORDER_MS
    )
    contacted.step({ type: 'inject', request: -1, topic: 'statement', bytes })
  }

  #begin(fault: FaultOf<'maintain'>, index: number): void {
    const machine = this.#fleet.machines[fault.node]!
    if (this.#commands.has(machine) || machine.departed) return
    const request = { id: `${index}`, purpose: fault.purpose, note: '', unlessLeader: false, isForced: false }
    this.#commands.set(machine, { request, fault, untilMs: this.#fleet.kernel.now + PATIENCE_MS, isWorking: false })
    if (!this.#told.has(machine)) this.#told.set(machine, '')
  }

  #end(machine: Machine): void {
    if (this.#commands.delete(machine)) this.#fleet.checkers.onUp(machine, HOST)
  }

  #poll(): void {
    for (const [machine, told] of this.#told) {
      const command = this.#commands.get(machine)
      if (command !== undefined) this.#advance(machine, command)
      const request = this.#commands.get(machine)?.request ?? null
      const telling = `${machine.process} ${request?.id}`
      if (!machine.up || told === telling) continue
      this.#told.set(machine, telling)
      machine.step({ type: 'turn', request })
    }
    const isWorking = (machine: Machine): boolean => !machine.departed && heldBy(machine)?.stage === 'working'
    this.#isPolling = this.#commands.size > 0 || [...this.#told.keys()].some(isWorking)
    if (this.#isPolling) this.#fleet.kernel.after(POLL_MS, EventKind.cluster, 0, 0, () => this.#poll())
  }

  #advance(machine: Machine, command: Command): void {
    const { kernel, checkers } = this.#fleet
    const { request, fault } = command
    const held = heldBy(machine)
    const hasPermit = held?.id === request.id && held.basis === 'permit'
    if (!command.isWorking && held?.id === request.id) {
      command.isWorking = true
      command.process = machine.process
      command.untilMs = kernel.now + fault.workMs
      if (hasPermit) checkers.onDown(machine, HOST)
    }
    // A pause ends with the processes that were paused.
    if (command.isWorking && request.purpose === 'backup' && (!machine.up || machine.process !== command.process))
      return this.#end(machine)
    if (kernel.now < command.untilMs && !machine.departed) return
    if (command.isWorking && request.purpose === 'reboot' && machine.up) {
      if (hasPermit) for (const object of held.objects) checkers.onDown(machine, object)
      machine.crash()
      kernel.after(fault.downMs, EventKind.restart, machine.index)
    }
    this.#end(machine)
  }
}
