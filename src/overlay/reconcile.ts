/**
 * Runs a peer's components after an event. A component runs if a change has woken it or its timer is due. Components
 * run in the order of the table `BY_NAME`, repeatedly, until none is due.
 */

import { announce } from './announce.ts'
import { PATIENCE_MS } from './bundles/retention.ts'
import type { Components } from './components.ts'
import { CHANGES, type Change } from './protocol/changes.ts'

/** The maximum number of passes over the components in one step. Any remaining work continues in the next step. */
const MAX_TURNS = 4
const NEVER = Number.POSITIVE_INFINITY
const NONE: readonly ComponentName[] = []

interface Component {
  readonly wokenBy: readonly Change[]
  /** Frequent changes that wake the component only if the given condition holds. */
  readonly wokenIf?: Partial<Record<Change, (peer: Components) => boolean>>
  /** Returns the time from which the component may run early if the peer wakes for another component anyway. This saves a timer. */
  readonly earliestAt?: (peer: Components, dueAt: number) => number
  /** Runs the component. Returns the time at which it must run again even without a change, or undefined for never. */
  readonly tick: (peer: Components, now: number) => number | undefined
}

const readsOthers = (peer: Components): boolean =>
  peer.context.group !== null || peer.host.observesPeers || peer.host.releases.isListening
const takesAcceptances = ({ host }: Components): boolean => host.acceptances !== undefined
const takesDirectives = ({ host }: Components): boolean => host.directives !== undefined
const hasHaltReports = ({ host }: Components): boolean => host.releases.halts !== undefined

/**
 * The components, and the changes that wake each of them. `protocol/changes.ts` describes the changes. A component mostly
 * affects the components that follow it in the list, so most events need only one pass.
 */
const BY_NAME = {
  refutation: {
    wokenBy: ['foreignRecord'],
    tick: ({ gossip }, now) => gossip.ownRecord.tick(now)
  },
  admission: {
    wokenBy: ['signed', 'root'],
    tick: ({ context }, now) => context.admission.tick(now)
  },
  acceptances: {
    wokenBy: ['signed', 'root'],
    wokenIf: { view: takesAcceptances, contacts: takesAcceptances },
    tick: ({ host }, now) => host.acceptances?.tick(now)
  },
  directives: {
    wokenBy: ['signed', 'root'],
    wokenIf: {
      view: takesDirectives,
      contacts: takesDirectives,
      objectStates: ({ host }) => host.directives?.awaitsProgress === true
    },
    tick: ({ host }, now) => host.directives?.tick(now)
  },
  halts: {
    wokenBy: ['signed', 'root'],
    wokenIf: { view: hasHaltReports, contacts: hasHaltReports, objectStates: hasHaltReports },
    tick: ({ host }) => void host.releases.halts?.tick()
  },
  knownHosts: {
    wokenBy: [],
    wokenIf: { view: ({ gossip }) => gossip.hosts !== undefined },
    tick: ({ gossip }, now) => gossip.hosts?.tick(now)
  },
  leavers: {
    wokenBy: ['signed'],
    tick: ({ retention }) => void retention.pieces.announceToLeavers()
  },
  objects: {
    wokenBy: ['signed', 'objectEvent', 'conditions', 'grants', 'bundles', 'stalledTransfer'],
    wokenIf: {
      view: readsOthers,
      contacts: readsOthers,
      // The list of ended objects is stored again for each incarnation.
      identity: ({ context }) => context.removed.size + context.takenOff.size > 0,
      counts: ({ context, objects }) => objects.readsCensus && context.fleet.estimatesByCensus
    },
    // Locks and requests to watch a load threshold expire. The schedules run first, so that they can repeat a request that they still need.
    earliestAt: ({ host }) => host.conditions.dueAt,
    tick: ({ objects }, now) => objects.tick(now)
  },
  conditions: {
    wokenBy: ['objectStates'],
    tick: ({ host }, now) => host.conditions.tick(now)
  },
  retention: {
    wokenBy: ['objectStates'],
    wokenIf: { view: ({ retention }) => retention.watchesView },
    earliestAt: (_, dueAt) => dueAt - PATIENCE_MS,
    tick: ({ retention }, now) => retention.tick(now)
  },
  pieces: {
    wokenBy: ['transfer', 'bundles', 'signed', 'conditions', 'isolation'],
    tick: ({ retention }, now) => retention.pieces.tick(now)
  },
  announcer: {
    wokenBy: ['objectStates', 'identity'],
    tick: (peer, now) => void announce(peer, now)
  },
  neighbourUpdates: {
    wokenBy: ['objectStates', 'identity', 'signed'],
    wokenIf: { view: ({ gossip }) => gossip.neighbourUpdates.watchesView },
    tick: ({ gossip }, now) => gossip.neighbourUpdates.tick(now)
  },
  membership: {
    wokenBy: ['signed', 'contacts', 'shuffles'],
    wokenIf: { view: ({ membership }) => membership.watchesView },
    earliestAt: ({ membership }) => membership.earliestAt,
    tick: ({ membership }, now) => membership.tick(now)
  },
  grantReports: {
    wokenBy: ['objectStates', 'contacts'],
    tick: ({ host }, now) => host.permit.reports.tick(now)
  },
  census: {
    wokenBy: ['epoch'],
    tick: ({ gossip }, now) => gossip.census.tick(now)
  },
  judged: {
    wokenBy: ['judgedPeers'],
    tick: ({ gossip }, now) => void gossip.antiEntropy.wake(now, gossip.view.judged.takeChanged())
  },
  rounds: {
    wokenBy: ['nextRound', 'isolation'],
    tick: ({ gossip }, now) => gossip.antiEntropy.tick(now)
  },
  roots: {
    wokenBy: ['root', 'conditions'],
    tick: ({ gossip }, now) => gossip.roots.tick(now)
  }
} satisfies Record<string, Component>

export type ComponentName = keyof typeof BY_NAME
export const COMPONENT_NAMES = Object.keys(BY_NAME) as readonly ComponentName[]
const COMPONENTS: readonly Component[] = Object.values(BY_NAME)

/** The components that each change may wake, in the order of `CHANGES`. */
const READERS = CHANGES.map((change) =>
  COMPONENTS.flatMap(({ wokenBy, wokenIf }, place) => {
    const isAlways = wokenBy.includes(change)
    const isConcerned = isAlways ? undefined : wokenIf?.[change]
    return isAlways || isConcerned !== undefined ? [{ place, isConcerned }] : []
  })
)
/** The components that may run before they are due. */
const EARLY = COMPONENTS.flatMap(({ earliestAt }, place) => (earliestAt === undefined ? [] : [{ place, earliestAt }]))

export class Reconciler {
  readonly #peer: Components
  /** The next run of each component. At startup all are due except `judged`, which only forwards changes. */
  readonly #dueAt = COMPONENT_NAMES.map((name) => (name === 'judged' ? NEVER : 0))
  /** The earliest time in `#dueAt`. */
  #nextAt = 0

  constructor(peer: Components) {
    this.#peer = peer
  }

  get plannedRuns(): Readonly<Record<string, number>> {
    return Object.fromEntries(COMPONENT_NAMES.map((name, place) => [name, this.#dueAt[place]!]))
  }

  /**
   * Runs the components that are due, and returns the time of the next run.
   * @param woken components that run even if nothing has changed
   */
  run(now: number, woken: readonly ComponentName[] = NONE): number {
    const { departure } = this.#peer.host
    if (departure.isGone) return departure.tick(now)
    const isLeaving = departure.isRequested
    if (this.#nextAt <= now) this.#wakeEarly(now)
    this.#wakeReaders(now)
    for (const name of woken) this.#wake(COMPONENT_NAMES.indexOf(name), now)
    // Almost any event can remove the last obstacle to leaving, so the objects are checked in every step.
    if (isLeaving) this.#wake(COMPONENT_NAMES.indexOf('objects'), now)
    for (let turn = 0; this.#nextAt <= now; turn++) {
      if (turn === MAX_TURNS) return now
      this.#tickDue(now)
      if (isLeaving && this.#peer.obstacleToLeaving() === undefined) return this.#leave(now)
    }
    return this.#nextAt
  }

  #tickDue(now: number): void {
    for (let place = 0; place < COMPONENTS.length; place++) {
      if (this.#dueAt[place]! > now) continue
      this.#dueAt[place] = COMPONENTS[place]!.tick(this.#peer, now) ?? NEVER
      this.#wakeReaders(now)
    }
    this.#nextAt = this.#dueAt.reduce((first, at) => Math.min(first, at))
  }

  #wakeReaders(now: number): void {
    const { changes } = this.#peer.context
    while (!changes.isEmpty)
      for (const { place, isConcerned } of READERS[changes.take()]!)
        if (isConcerned?.(this.#peer) ?? true) this.#wake(place, now)
  }

  #wakeEarly(now: number): void {
    for (const { place, earliestAt } of EARLY)
      if (earliestAt(this.#peer, this.#dueAt[place]!) <= now) this.#wake(place, now)
  }

  #wake(place: number, now: number): void {
    this.#dueAt[place] = now
    this.#nextAt = now
  }

  /** Sends the last record, and then drops the neighbours (O12). */
  #leave(now: number): number {
    const { host, membership } = this.#peer
    host.departure.farewell(now)
    announce(this.#peer, now)
    membership.neighbours.close()
    return host.departure.tick(now)
  }
}
