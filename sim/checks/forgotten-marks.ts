/**
 * Detects missed change notifications inside a peer (SPEC M76). A component of the core runs only when it is told that its
 * inputs have changed, so a forgotten notification leaves work undone.
 *
 * All inputs of each peer are recorded. After the run, a new peer replays them up to a randomly chosen step and then runs all
 * its components. No component may find anything to do.
 */
import { Peer } from '../../src/overlay/peer.ts'
import type { Authority, Effect, Event, Topic } from '../../src/overlay/protocol/events.ts'
import { type ObjectState, targetOf } from '../../src/overlay/protocol/lifecycle.ts'
import type { PeerInit } from '../../src/overlay/protocol/peer-defaults.ts'
import type { VersionVector } from '../../src/overlay/protocol/version-vector.ts'
import { COMPONENT_NAMES, type ComponentName } from '../../src/overlay/reconcile.ts'
import type { Generator } from '../../src/prng.ts'

/** The recording of one peer process: its initial state, and every call that may have changed that state. */
interface Process {
  readonly init: PeerInit
  readonly snapshot: ReadonlyMap<string, unknown>
  readonly epochMs: number | undefined
  readonly calls: Call[]
}

interface Call {
  readonly what: string
  readonly make: (peer: Peer) => unknown
  /** The number of effects that the call returned. */
  readonly effects: number
}

export interface Forgotten {
  peer: string
  text: string
}

/** The number of consecutive calls in each sample. The components are checked after each of these calls. */
const STRETCH = 100

/**
 * The components to check. `judged` and `leavers` are excluded because they forward changes without comparing them, so running
 * them again would resend data.
 */
const CHECKED = COMPONENT_NAMES.filter((name) => name !== 'judged' && name !== 'leavers')

/** How long a change may wait for a component's next scheduled run, in milliseconds. */
const DELAYS: Partial<Record<ComponentName, number>> = {
  // The next peer to contact is chosen at random, and most membership work can wait for a later wake-up.
  membership: 10_000,
  // Unneeded bundles are removed the next time the peer wakes up for another reason.
  retention: 20 * 60_000,
  // Slow neighbours are only compared periodically.
  pieces: 1_000
}

/** Returns whether the component is allowed to postpone its work until its next scheduled run. */
function mayWait(peer: Peer, component: ComponentName): boolean {
  const { id, now, statements, census } = peer.queries
  const plannedAt = peer.plannedRuns[component]!
  if (component !== 'rounds') return plannedAt - now <= (DELAYS[component] ?? 0)
  // If the objects are due or the peer is leaving, the `objects` component runs together with any other component. That run may
  // reschedule the next round.
  if (peer.plannedRuns['objects']! <= now || statements.leaveOrders(id).length > 0) return true
  // Census counts that become due after a round wait for the next round.
  return census.dueAt < plannedAt && plannedAt < Number.POSITIVE_INFINITY
}

/**
 * Returns whether a component may produce this effect even though nothing has changed.
 * @param states the serialised state of each object, without schedule progress, by storage key
 */
function isRepeatable(effect: Effect, states: ReadonlyMap<string, string>): boolean {
  switch (effect.type) {
    // Scheduled wake-ups are compared separately, by their times.
    case 'wake':
      return true
    // A custom schedule that allowed an upgrade is consulted again when nothing else blocks the upgrade.
    case 'ask-schedule':
      return true
    // Unneeded bundles are removed the next time the peer wakes up for another reason.
    case 'remove-bundle':
      return true
    case 'send':
      return effect.message.kind === 'shuffle' || (effect.message.kind === 'have' && isEmpty(effect.message.pieces))
    // The time that a schedule has accumulated is stored whenever the schedule is re-evaluated.
    case 'persist':
      return effect.put.every(([key, value]) => states.has(key) && states.get(key) === withoutProgress(value))
    default:
      return false
  }
}

const isEmpty = (pieces: Uint8Array): boolean => pieces.every((byte) => byte === 0)

/** Serialises an object's state without the time that its schedule and its `simulate` conditions have accumulated. */
const withoutProgress = (state: unknown): string =>
  JSON.stringify({ ...(state as ObjectState), progress: {}, progressOf: '', simulations: undefined })

/** Creates peers that record their inputs, and replays the recordings after the run. */
export class ForgottenMarks {
  readonly #processes: Process[] = []

  makePeer(init: PeerInit, authority: Authority, snapshot: ReadonlyMap<string, unknown>): Peer {
    return new RecordedPeer(init, authority, snapshot, this)
  }

  /** Begins the recording of a process, and returns the list to which its calls are added. */
  record(init: PeerInit, authority: Authority, snapshot: ReadonlyMap<string, unknown>): Call[] {
    // Copy both values, because the machine modifies them later.
    const kept = { init: { ...init }, snapshot: new Map(snapshot) }
    const process: Process = { ...kept, epochMs: authority.epochMs, calls: [] }
    this.#processes.push(process)
    return process.calls
  }

  /** Checks randomly chosen stretches of the run. @param authorityOf creates an authority whose signatures the checkers do not see */
  find(stretches: number, random: Generator, authorityOf: (epochMs?: number) => Authority): Forgotten[] {
    const all = this.#processes.flatMap((process) => process.calls.map((_, first) => ({ process, first })))
    return random.sample(all, stretches).flatMap(({ process, first }) => {
      const replay = (last: number): Peer => replayed(process, last, authorityOf(process.epochMs))
      return missedIn(process.calls, first, replay).map((text) => ({ peer: process.init.peer, text }))
    })
  }
}

/**
 * Checks one stretch of calls. The same peer is reused as long as it matches the recording, because replaying from the start is
 * more expensive than running the components.
 */
function missedIn(calls: readonly Call[], first: number, replay: (last: number) => Peer): string[] {
  let peer: Peer | undefined
  for (let last = first; last < Math.min(first + STRETCH, calls.length); last++) {
    const { what, make, effects } = calls[last]!
    if (peer === undefined || countOf(make(peer)) !== effects) peer = replay(last)
    // Signing between two steps does report its change. The components read it in the next step, which is checked.
    if (what === 'sign') continue
    // Work that a component may postpone is no finding, and each suspicion costs a replay for every component.
    const punctual = CHECKED.filter((component) => !mayWait(peer!, component))
    if (whatFollows(peer, punctual).length === 0) continue
    peer = undefined
    const missed = missedBy(() => replay(last))
    if (missed.length > 0) return missed.map((text) => `after the event ${what}, ${text}`)
  }
  return []
}

/** Returns a new peer in the state that the recorded peer had after the call with index `last`. */
function replayed({ init, snapshot, calls }: Process, last: number, authority: Authority): Peer {
  const peer = new Peer({ ...init }, authority, new Map(snapshot))
  for (const { make, what, effects } of calls.slice(0, last + 1))
    if (countOf(make(peer)) !== effects)
      throw new Error(`${peer.queries.id} behaved differently when the event ${what} was replayed`)
  return peer
}

const countOf = (result: unknown): number => (Array.isArray(result) ? result.length : 0)

/** Runs each component separately, and describes any work that a component finds without having been notified of a change. */
function missedBy(replay: () => Peer): string[] {
  return CHECKED.flatMap((component) => {
    const peer = replay()
    // Postponed work of `retention` runs together with any other component, which would be blamed for it.
    if (component !== 'retention' && mayWait(peer, 'retention')) peer.recheck(['retention'])
    const waitsMs = peer.plannedRuns[component]! - peer.queries.now
    const missed = mayWait(peer, component) ? [] : whatFollows(peer, [component])
    if (missed.length === 0) return []
    const next = waitsMs === Number.POSITIVE_INFINITY ? 'no run is planned' : `its next run is in ${waitsMs} ms`
    return `${component} would ${missed.join(', ')}; ${next}`
  })
}

/** Runs components again and describes what they do. */
function whatFollows(peer: Peer, components: readonly ComponentName[]): string[] {
  const planned = peer.plannedRuns
  const records = peer.queries.versionVector
  const states = new Map(
    [...peer.queries.objects].map(([name, { state }]) => [`object/${name}`, withoutProgress(state)])
  )
  const firstVersions = firstVersionsOf(peer)
  const effects = peer.recheck(components)
  // An object without state picks the newest permitted version whenever it runs. By design, it does not wake up for each new
  // version.
  if (firstVersions.some((before, at) => before > 0 && before !== firstVersionsOf(peer)[at])) return []
  const missed = effects.filter((effect) => !isRepeatable(effect, states)).map(describe)
  // `membership` picks a new random time for its next run whenever it runs.
  const isEarlier = (name: string): boolean => name !== 'membership' && peer.plannedRuns[name]! < planned[name]!
  if (components.some(isEarlier)) missed.push('run earlier')
  if (components.includes('rounds') && peer.queries.view.judged.takeChanged().length > 0)
    missed.push('report changes to the peers that it evaluates')
  if (components.includes('announcer') && shown(records) !== shown(peer.queries.versionVector))
    missed.push('publish a different status')
  return missed
}

/** Returns the version that each object without state is about to install, or 0 for an object that has state. */
const firstVersionsOf = (peer: Peer): number[] =>
  [...peer.queries.objects.values()].map(({ state }) => (state.current === null ? targetOf(state.phase) : 0))

/** Serialises the published status of objects. Numbers in reasons are removed, because they are allowed to be stale. */
const shown = (objects: VersionVector): string =>
  JSON.stringify(
    Object.values(objects).map(({ phase, target, version, serving, reason }) => [
      phase,
      target,
      version,
      serving,
      reason.replace(/\d+/g, '')
    ])
  )

function describe(effect: Effect): string {
  if (effect.type === 'send') return `send ${effect.message.kind}`
  if (effect.type === 'run') return effect.command.command
  return effect.type === 'persist' ? `persist ${effect.put.map(([key]) => key).join(' ')}` : effect.type
}

/** A peer that records every call that may change its state, unless it is created without `marks`. */
export class RecordedPeer extends Peer {
  readonly #calls: Call[] | undefined

  constructor(init: PeerInit, authority: Authority, snapshot: ReadonlyMap<string, unknown>, marks?: ForgottenMarks) {
    super(init, authority, snapshot)
    this.#calls = marks?.record(init, authority, snapshot)
  }

  override step(event: Event, now: number): Effect[] {
    const what = event.type === 'message' ? event.message.kind : event.type
    return this.#record(what, super.step(event, now), (peer) => peer.step(event, now))
  }
  override judge(topic: Topic, bytes: Uint8Array): 'accept' | 'ignore' | 'reject' {
    return this.#record('judge', super.judge(topic, bytes), (peer) => peer.judge(topic, bytes))
  }
  override sign(): void {
    this.#record('sign', super.sign(), (peer) => peer.sign())
  }

  #record<Result>(what: string, result: Result, make: Call['make']): Result {
    this.#calls?.push({ what, make, effects: countOf(result) })
    return result
  }
}
