/**
 * Runs machines through the time before a run (SPEC M32), one at a time and without events: disk and host complete at once what they
 * are given, and messages are dropped, since the warm start itself delivers what a peer would have received.
 */

import type { Event, HostCommandName } from '../../src/overlay/protocol/events.ts'
import type { Message } from '../../src/overlay/protocol/messages.ts'
import type { Acquaintance } from '../../src/overlay/warm-start.ts'
import { EventKind } from '../kernel/event-queue.ts'
import { peerName } from '../names.ts'
import type { Machine, MachineContext } from './machine.ts'
import type { InFlight } from './simulated-object.ts'

/** An event that disk or host have scheduled. */
interface Completion {
  kind: EventKind
  about: number
  payload: unknown
}

/** What a peer orders when it starts. The host has done it. */
const STARTS: ReadonlySet<HostCommandName> = new Set(['clean', 'start'])
const REQUEST: Message = { kind: 'request', records: [] }

export class WarmStartMachine {
  /** Virtual time, ms; below zero. */
  now = 0
  /** When each machine wants to wake, virtual ms. */
  readonly #wakes: Float64Array
  /** The peer that the current machine asked for contacts last; −1: none. */
  #asked = -1
  readonly #completions: Completion[] = []
  /** Dials of peers that lack neighbours, by machine. */
  readonly #dials = new Map<number, [to: number, reachable: boolean][]>()
  readonly #present: MachineContext
  readonly #past: MachineContext

  constructor(present: MachineContext, peers: number) {
    this.#wakes = new Float64Array(peers).fill(Number.POSITIVE_INFINITY)
    this.#present = present
    // Failures and power cuts belong to the run.
    this.#past = {
      ...present,
      ...this.#pastClock(),
      host: { ...present.host, failures: {} },
      power: undefined
    }
  }

  /** Moves a machine into the past while `act` runs. */
  runAt(atMs: number, machine: Machine, act: () => void): void {
    this.now = atMs
    this.#asked = -1
    machine.enter(this.#past)
    act()
    machine.enter(this.#present)
  }

  /**
   * Starts a machine whose objects serve already. The peer takes these events together with its first one, among them what the host
   * answers to its first commands.
   */
  boot(machine: Machine, events: readonly Event[]): void {
    machine.boot(events)
    this.#complete(machine)
    // A peer signs its record when another one may need it.
    this.step(machine, { type: 'message', from: machine.id, message: REQUEST })
  }

  /** The same for a peer that has met its neighbours: it needs no messages of them. */
  bootBeside(machine: Machine, acquaintance: Acquaintance, events: readonly Event[]): void {
    machine.boot(events, acquaintance)
    this.#complete(machine)
    machine.peer?.sign?.()
  }

  step(machine: Machine, event: Event): void {
    machine.step(event)
    this.#complete(machine)
  }
  stepAll(machine: Machine, events: readonly Event[]): void {
    machine.stepAll(events)
    this.#complete(machine)
  }

  wake(machine: Machine, atMs: number): void {
    this.now = atMs
    this.#wakes[machine.index] = Number.POSITIVE_INFINITY
    this.step(machine, { type: 'wake' })
  }

  wakeAt({ index }: Machine): number {
    return this.#wakes[index]!
  }

  /** Answers the machine's last shuffle without contacts. */
  answerShuffle(machine: Machine): void {
    if (this.#asked < 0) return
    const from = peerName(this.#asked)
    this.#asked = -1
    this.step(machine, { type: 'message', from, message: { kind: 'shuffle', contacts: [], answer: false } })
  }

  /** The run begins: the machine's next wake and its dials become events. */
  end({ index }: Machine): void {
    for (const [to, reachable] of this.#dials.get(index) ?? []) this.#present.network.dial(index, to, reachable)
    const at = this.#wakes[index]!
    if (at !== Number.POSITIVE_INFINITY) this.#present.timers.set(index, at)
  }

  #complete(machine: Machine): void {
    // Each completion may schedule others.
    for (const { kind, about, payload } of this.#completions) {
      if (kind === EventKind.synced) machine.onSynced(about)
      else if (kind === EventKind.hostDone) machine.onHostDone(about, payload as InFlight)
      else if (kind === EventKind.completion) machine.onCompletion(about, payload as Event)
    }
    this.#completions.length = 0
  }

  #pastClock(): Pick<MachineContext, 'kernel' | 'timers' | 'network' | 'command'> {
    const past = this
    const drop = () => {}
    return {
      kernel: {
        get now() {
          return past.now
        },
        note: drop,
        after(_delayMs, kind, _node, about = 0, payload = undefined) {
          return past.#completions.push({ kind, about, payload })
        }
      },
      timers: {
        set(node, at) {
          past.#wakes[node] = at
        },
        fire: () => true,
        clear: drop
      },
      network: {
        send(_from, to, message) {
          if (message.kind === 'shuffle' && message.answer) past.#asked = to
          return 0
        },
        dial(from, to, reachable) {
          const dials = past.#dials.get(from) ?? []
          past.#dials.set(from, [...dials, [to, reachable]])
        },
        close: drop,
        crash: drop,
        gossip: { publish: drop }
      },
      command(host, command) {
        if (!STARTS.has(command.command)) host.run(command)
      }
    }
  }
}
