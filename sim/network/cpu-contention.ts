/**
 * Models CPUs that several peers share, as when many peers run on one host. Everything that a peer does takes CPU
 * time, and events that arrive meanwhile wait in a queue. Without this model, computation takes no virtual time.
 */

import type { Event, HostCommand } from '../../src/overlay/protocol/events.ts'
import type { Message } from '../../src/overlay/protocol/messages.ts'
import type { ProcessorOptions } from '../environment.ts'
import { EventKind, type Kernel } from '../kernel/event-queue.ts'
import { Publication } from './gossipsub.ts'
import { type BundleSizes, messageBytes } from './message-size.ts'

/** An event that is waiting for its CPU, or is being processed. */
interface Waiting {
  kind: EventKind
  node: number
  about: number
  payload: unknown
  /** Whether the message has been read from its socket, so that all that remains is for the peer to process it. */
  isReceived: boolean
}

/** A first-in, first-out queue. */
class Queue {
  #waiting: Waiting[] = []
  #first = 0
  get length(): number {
    return this.#waiting.length - this.#first
  }
  push(one: Waiting): void {
    this.#waiting.push(one)
  }
  shift(): Waiting | undefined {
    const first = this.#waiting[this.#first++]
    if (this.#first >= this.#waiting.length) [this.#waiting, this.#first] = [[], 0]
    return first
  }
}

interface Processor {
  /** The virtual time at which the CPU becomes idle, in milliseconds. */
  until: number
  /** The event that is being processed. It takes effect when the work is finished. */
  current: Waiting | undefined
  /**
   * Node's event loop alternates between two phases: it reads from the sockets, and then the peers process their events. Events
   * that arrive during a phase wait for the next iteration.
   */
  readonly arrived: Queue
  readonly steps: Queue
  isReading: boolean
  /** The number of events left in the current phase. */
  left: number
  isScheduled: boolean
}

/** Takes the next event in the order of the event loop. */
function takeNext(processor: Processor): Waiting | undefined {
  for (let phase = 0; phase < 2 && processor.left === 0; phase++) {
    processor.isReading = !processor.isReading
    processor.left = (processor.isReading ? processor.arrived : processor.steps).length
  }
  if (processor.left === 0) return undefined
  processor.left -= 1
  return (processor.isReading ? processor.arrived : processor.steps).shift()
}

/** A tiny gap between two events, so that the immediate effects of the first event, such as its commit, happen before the second event. */
const STEP_MS = 0.001

/** The largest share of a CPU that idle peers may use. */
const MAX_REST = 0.9

/** The events that a peer's process handles. Other events take no CPU time. */
const PROCESS_EVENTS: ReadonlySet<EventKind> = new Set([
  EventKind.wake,
  EventKind.arrive,
  EventKind.gossip,
  EventKind.connected,
  EventKind.connectFailed,
  EventKind.disconnected,
  EventKind.hostDone,
  EventKind.completion
])

/**
 * Sits between the kernel and the peers, and delays each event until its CPU has done the work. Each peer always uses the same
 * CPU, and a CPU processes one event at a time.
 */
export class CpuContention {
  readonly #kernel: Kernel
  readonly #options: ProcessorOptions
  readonly #bundles: BundleSizes
  readonly #processors: Processor[]
  /** The factor by which work takes longer, because idle peers use a share of the CPUs. */
  readonly #stretch: number
  /** The total CPU time of all peers so far. */
  spentMs = 0

  constructor(kernel: Kernel, options: ProcessorOptions, peers: number, bundles: BundleSizes) {
    this.#kernel = kernel
    this.#options = options
    this.#bundles = bundles
    const restShare = (options.restMs * peers) / options.count / 1000
    // Cap the CPU share that idle peers use. Otherwise the simulation could make no progress.
    this.#stretch = 1 / (1 - Math.min(restShare, MAX_REST))
    this.#processors = Array.from({ length: options.count }, () => ({
      until: 0,
      current: undefined,
      arrived: new Queue(),
      steps: new Queue(),
      isReading: false,
      left: 0,
      isScheduled: false
    }))
  }

  /**
   * Returns whether an event should be dispatched now. This method may queue the kernel's current event, and may replace it
   * with an event whose work has just finished.
   */
  admit(): boolean {
    const kernel = this.#kernel
    if (kernel.kind === EventKind.processorIdle) return this.#next(this.#processors[kernel.about]!)
    // A commit blocks its process, so it uses CPU time without waiting in the queue.
    if (kernel.kind === EventKind.synced) this.spend(kernel.node, this.#options.commitMs)
    if (!PROCESS_EVENTS.has(kernel.kind)) return true
    const processor = this.#of(kernel.node)
    const { kind, node, about, payload } = kernel
    const isIdle = processor.until <= kernel.now && processor.current === undefined && !processor.isScheduled
    const arrives = kind === EventKind.arrive || kind === EventKind.gossip
    const queue = arrives ? processor.arrived : processor.steps
    queue.push({ kind, node, about, payload, isReceived: false })
    return isIdle ? this.#next(processor) : false
  }

  /** Charges a peer for work outside an event. Returns the time until that work is finished, in milliseconds. */
  spend(node: number, ms: number): number {
    const processor = this.#of(node)
    processor.until = Math.max(processor.until, this.#kernel.now) + ms * this.#stretch
    this.spentMs += ms
    this.#schedule(processor)
    return processor.until - this.#kernel.now
  }

  /** Charges a peer for sending a message. Returns the time until the message leaves, in milliseconds. */
  send(node: number, bytes: number): number {
    const { sendMs, sendKibMs } = this.#options
    return this.spend(node, sendMs + (bytes / 1024) * sendKibMs)
  }

  /** Charges a peer for reading a copy of a broadcast that it already has. */
  receiveDuplicate(node: number): void {
    this.spend(node, this.#options.copyMs)
  }

  /** Charges a peer for verifying a new broadcast. */
  openBroadcast(node: number): void {
    this.spend(node, this.#options.openMs)
  }

  /** Starts work on the next event, or releases the event whose work is finished. */
  #next(processor: Processor): boolean {
    const kernel = this.#kernel
    processor.isScheduled = false
    if (processor.until > kernel.now) {
      this.#schedule(processor)
      return false
    }
    const { current } = processor
    processor.current = undefined
    if (current === undefined) {
      const next = takeNext(processor)
      return next === undefined ? false : this.#work(processor, next)
    }
    if (current.kind === EventKind.arrive && !current.isReceived) {
      current.isReceived = true
      processor.steps.push(current)
      return this.#next(processor)
    }
    return this.#happens(processor, current)
  }

  #work(processor: Processor, next: Waiting): boolean {
    const costMs = this.#costOf(next)
    this.spentMs += costMs
    processor.current = next
    processor.until = this.#kernel.now + costMs * this.#stretch
    if (costMs === 0) return this.#next(processor)
    this.#schedule(processor)
    return false
  }

  /** Makes a finished event the kernel's current event, so that it is dispatched now. */
  #happens(processor: Processor, { kind, node, about, payload }: Waiting): boolean {
    const kernel = this.#kernel
    kernel.kind = kind
    kernel.node = node
    kernel.about = about
    kernel.payload = payload
    processor.until = kernel.now + STEP_MS
    this.#schedule(processor)
    return true
  }

  #of(node: number): Processor {
    return this.#processors[node % this.#processors.length]!
  }

  #schedule(processor: Processor): void {
    if (processor.isScheduled) return
    processor.isScheduled = true
    this.#kernel.at(processor.until, EventKind.processorIdle, 0, this.#processors.indexOf(processor))
  }

  #step(event: string): number {
    return this.#options.steps[event] ?? this.#options.stepMs
  }

  #costOf({ kind, payload, isReceived }: Waiting): number {
    const options = this.#options
    switch (kind) {
      case EventKind.arrive: {
        const message = payload as Message
        if (isReceived) return this.#step(`message ${message.kind}`)
        return options.receiveMs + (messageBytes(message, this.#bundles) / 1024) * options.receiveKibMs
      }
      case EventKind.gossip:
        return payload instanceof Publication ? options.copyMs : options.receiveMs
      case EventKind.hostDone: {
        const { command } = (payload as { command: HostCommand }).command
        return (options.host[command] ?? 0) + this.#step(`done ${command}`)
      }
      case EventKind.completion: {
        const event = payload as Event
        return this.#diskOf(event) + this.#step(event.type === 'published' ? `published ${event.topic}` : event.type)
      }
      case EventKind.wake:
        return this.#step('wake')
      default:
        return options.stepMs
    }
  }

  #diskOf(event: Event): number {
    const { storeKibMs, unpackKibMs } = this.#options
    if (event.type === 'piece-stored') return (this.#bundles.pieceBytes(event.bundle) / 1024) * storeKibMs
    return event.type === 'unpacked' ? (this.#bundles.bundleBytes(event.bundle) / 1024) * unpackKibMs : 0
  }
}
