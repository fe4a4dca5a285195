/**
 * The programs that make calls. A caller knows what a real one would: a peer reads its own view, and an external client reads the
 * status that it last fetched from one peer. Neither sees the true state of the fleet.
 */

import { PeerQueries } from '../../src/overlay/peer-queries.ts'
import { hasLeft } from '../../src/overlay/protocol/record.ts'
import type { Directory } from '../../src/overlay/routing/directory.ts'
import type { RouteCaller } from '../../src/overlay/routing/route.ts'
import { type ListedPeer, StatusDirectory } from '../../src/overlay/routing/status-directory.ts'
import { candidates } from '../../src/overlay/routing/view-directory.ts'
import type { CallTarget } from '../../src/versions/author-api.ts'
import { EventKind } from '../kernel/event-queue.ts'
import type { Machine } from '../machine/machine.ts'
import { addressOf, indexOfPeer, peerName } from '../names.ts'
import { type CallConnection, CallConnections, type CallNetwork, type Trip } from '../network/call-connections.ts'

type Target = NonNullable<CallTarget['to']>

/** Returns undefined while the machine is down, and for a test double, which has no view to route by. */
export function queriesOf({ peer }: Machine): PeerQueries | undefined {
  const queries = peer?.queries
  return queries instanceof PeerQueries ? queries : undefined
}

export abstract class Caller implements RouteCaller, Directory {
  abstract readonly self: string | null
  /** The state of the calling peer, or undefined for an external client. */
  abstract readonly queries: PeerQueries | undefined
  abstract readonly isRunning: boolean
  readonly directory: Directory = this
  readonly connections: CallConnections
  protected readonly world: CallNetwork
  #rotation = 0

  constructor(world: CallNetwork, node: number) {
    this.world = world
    this.connections = new CallConnections(world, node)
  }

  abstract candidates(className: string, version: number, to: CallTarget['to']): ReturnType<Directory['candidates']>

  /** No simulated call names a roster. */
  roster(): undefined {
    return undefined
  }
  connect(callee: number): CallConnection | undefined {
    return this.connections.connect(callee)
  }
  reachable(peer: string): boolean {
    return this.connections.find(indexOfPeer(peer)) !== undefined
  }
  inFlight(peer: string): number {
    return this.connections.find(indexOfPeer(peer))?.inFlight ?? 0
  }
  rotate(): number {
    return this.#rotation++
  }
  now(): number {
    return this.world.kernel.now
  }
  random(): number {
    return this.world.random.fraction()
  }
}

/** One process of a peer. */
export class PeerCaller extends Caller {
  readonly self: string
  readonly queries: PeerQueries
  readonly #machine: Machine
  readonly #process: number

  constructor(world: CallNetwork, machine: Machine, queries: PeerQueries) {
    super(world, machine.index)
    this.self = machine.id
    this.queries = queries
    this.#machine = machine
    this.#process = machine.process
  }

  get isRunning(): boolean {
    return this.#machine.up && this.#machine.process === this.#process
  }
  candidates(className: string, version: number, to: CallTarget['to']): ReturnType<Directory['candidates']> {
    return candidates(this.queries, className, version, to)
  }
  override reachable(peer: string): boolean {
    return super.reachable(peer) || this.queries.neighbours.isConnected(peer)
  }
  /** A neighbour is connected already, so the call only opens a stream. */
  override connect(callee: number): CallConnection | undefined {
    return this.queries.neighbours.isConnected(peerName(callee))
      ? this.connections.connect(callee, 1)
      : super.connect(callee)
  }
}

/** A program that uses `node/client.ts`. It was started before its first call, so it has a status and one connection by then. */
export class ExternalClient extends Caller {
  readonly self = null
  readonly queries = undefined
  readonly isRunning = true
  readonly to: Target
  readonly #machines: readonly Machine[]
  readonly #statuses: StatusDirectory
  readonly #seeds: readonly number[]
  /** The peers of the last status, which are asked if no configured peer responds. */
  #listed: readonly ListedPeer[] = []
  #source: CallConnection | undefined
  #isRefreshing = false

  /** @param seeds the configured peers, which include all that a target names. The client runs next to the first. */
  constructor(world: CallNetwork, machines: readonly Machine[], seeds: readonly number[], to: Target) {
    super(world, seeds[0]!)
    this.to = to
    this.#machines = machines
    this.#seeds = seeds
    this.#statuses = new StatusDirectory({
      seeds: new Map(seeds.map((node) => [peerName(node), [addressOf(node)]])),
      now: () => this.now(),
      refresh: () => this.#refresh()
    })
    this.#source = this.#connectToSource(0)
    if (this.#source !== undefined) this.#update(this.#readStatus(this.#source.callee))
  }

  candidates(className: string, version: number, to: CallTarget['to']): ReturnType<Directory['candidates']> {
    return this.#statuses.candidates(className, version, to)
  }

  #refresh(): void {
    if (this.#isRefreshing) return
    const source = (this.#source && this.connections.find(this.#source.callee)) ?? this.#connectToSource()
    this.#source = source
    if (source === undefined) return
    this.#isRefreshing = true
    this.#send(source, 'request', () => {
      const listed = this.#readStatus(source.callee)
      this.#send(source, 'response', () => {
        this.#isRefreshing = false
        this.#update(listed)
      })
    })
  }

  #send(connection: CallConnection, trip: Trip, arrive: () => void): void {
    this.world.kernel.after(this.connections.drawTripMs(connection, trip), EventKind.call, 0, 1, () => {
      if (this.connections.delivers(connection)) arrive()
      else this.#isRefreshing = false
    })
  }

  #connectToSource(roundTrips?: number): CallConnection | undefined {
    for (const node of [...this.#seeds, ...this.#listed.map(({ peer }) => indexOfPeer(peer))]) {
      const connection = this.connections.connect(node, roundTrips)
      if (connection !== undefined) return connection
    }
    return undefined
  }

  /** Lists only the peers that this client calls, since a large fleet has many clients. */
  #readStatus(node: number): ListedPeer[] {
    const queries = queriesOf(this.#machines[node]!)
    if (queries === undefined) return []
    const { view } = queries
    const known =
      this.to === 'any' ? view.all() : this.#seeds.flatMap((one) => view.signed(this.#machines[one]!.id) ?? [])
    return known.map(({ record }) => {
      const { peer, group, addresses, head } = record
      const objects = peer === queries.id ? queries.versionVector : record.objects
      return { peer, name: null, group, addresses, head, objects, left: hasLeft(record), excluded: false }
    })
  }

  /** Simulated calls name the object instead of its class, so they need no upgrade log. */
  #update(peers: ListedPeer[]): void {
    this.#listed = peers
    this.#statuses.update({ log: [], fork: [], peers })
  }
}
