/**
 * Simulates the period before a run begins, one machine at a time and without the event queue. Disk and host
 * operations complete immediately. Outgoing messages are dropped, because the warm start itself delivers what each peer would
 * have received.
 */

import type { Event, HostCommandName } from '../../src/overlay/protocol/events.ts'
import type { Message } from '../../src/overlay/protocol/messages.ts'
import type { Acquaintance } from '../../src/overlay/warm-start.ts'
import { EventKind } from '../kernel/event-queue.ts'
import { peerName } from '../names.ts'
import type { Machine, MachineContext } from './machine.ts'
import type { InFlight } from './simulated-object.ts'

/** An event that the disk or the host has scheduled. */
interface Completion {
  kind: EventKind
  about: number
  payload: unknown
}

/** The host commands that a peer issues at startup. They are skipped, because the objects are already serving. */
const STARTS: ReadonlySet<HostCommandName> = new Set(['clean', 'start'])
const REQUEST: Message = { kind: 'request', records: [] }

export class WarmStartMachine {
  /** The virtual time, which is negative before the run. */
  now = 0
  /** The virtual time at which each machine wants to wake up. */
  readonly #wakes: Float64Array
  /** The peer that the current machine last asked for contacts, or −1 if there is none. */
  #asked = -1
  readonly #completions: Completion[] = []
  /** The connection attempts of peers with too few neighbours, by machine. They are deferred until the run begins. */
  readonly #dials = new Map<number, [to: number, reachable: boolean][]>()
  readonly #present: MachineContext
  readonly #past: MachineContext

  constructor(present: MachineContext, peers: number) {
    this.#wakes = new Float64Array(peers).fill(Number.POSITIVE_INFINITY)
    this.#present = present
    // Failures and power cuts happen only during the run.
    this.#past = {
      ...present,
      ...this.#pastClock(),
      host: { ...present.host, failures: {} },
      power: undefined
    }
  }

  /** Runs `act` with the machine's clock set to a time before the run. */
  runAt(atMs: number, machine: Machine, act: () => void): void {
    this.now = atMs
    this.#asked = -1
    machine.enter(this.#past)
    act()
    machine.enter(this.#present)
  }

  /**
   * Starts a machine whose objects are already serving. The peer processes `events` in the same step as its boot event. These
   * events include the host's responses to the peer's first commands.
   */
  boot(machine: Machine, events: readonly Event[]): void {
    machine.boot(events)
    this.#complete(machine)
    // A peer signs its record only when another peer may need it, so request the record.
    this.step(machine, { type: 'message', from: machine.id, message: REQUEST })
  }

  /** Like `boot`, but tells the peer about its neighbours directly, without any messages from them. */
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

  /** Responds to the machine's last shuffle request with an empty list of contacts. */
  answerShuffle(machine: Machine): void {
    if (this.#asked < 0) return
    const from = peerName(this.#asked)
    this.#asked = -1
    this.step(machine, { type: 'message', from, message: { kind: 'shuffle', contacts: [], answer: false } })
  }

  /** Hands the machine over to the run by scheduling its deferred connection attempts and its next wake-up. */
  end({ index }: Machine): void {
    for (const [to, reachable] of this.#dials.get(index) ?? []) this.#present.network.dial(index, to, reachable)
    const at = this.#wakes[index]!
    if (at !== Number.POSITIVE_INFINITY) this.#present.timers.set(index, at)
  }

  #complete(machine: Machine): void {
    // A completion may append further completions, which this loop also handles.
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
