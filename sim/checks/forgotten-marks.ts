/**
 * Finds changes that were not reported to a component that reads them (SPEC M76, O13). Peers record what they are given. After the run some
 * steps are drawn, and for each another peer goes the same way up to it, and then runs all its components: they must have nothing to do.
 */
import { Peer } from '../../src/overlay/peer.ts'
import type { Authority, Effect, Event, Topic } from '../../src/overlay/protocol/events.ts'
import { type ObjectState, targetOf } from '../../src/overlay/protocol/lifecycle.ts'
import type { PeerInit } from '../../src/overlay/protocol/peer-defaults.ts'
import type { ObjectRecord } from '../../src/overlay/protocol/record.ts'
import { COMPONENT_NAMES, type ComponentName } from '../../src/overlay/reconcile.ts'
import type { Generator } from '../../src/prng.ts'

/** One process of a peer: what it started with, and all calls that may change it. */
interface Process {
  readonly init: PeerInit
  readonly snapshot: ReadonlyMap<string, unknown>
  readonly epochMs: number | undefined
  readonly calls: Call[]
}

interface Call {
  readonly what: string
  readonly make: (peer: Peer) => unknown
  /** Number of effects that it had. */
  readonly effects: number
}

export interface Forgotten {
  peer: string
  text: string
}

/** Consecutive calls after which components are looked at. */
const STRETCH = 100

/** All but the two that pass on what changed, without comparing: run without a change they would send it again. */
const CHECKED = COMPONENT_NAMES.filter((name) => name !== 'judged' && name !== 'leavers')

/** How long a change may wait for the next planned run of a component, ms. */
const DELAYS: Partial<Record<ComponentName, number>> = {
  // Whom a peer dials or asks next is drawn, and most of it can wait for another wake.
  membership: 10_000,
  // Unneeded bundles are removed when the peer wakes for something else.
  retention: 20 * 60_000,
  // Neighbours that are slow are compared from time to time.
  pieces: 1_000
}

/** Whether a later run of a component is by design. */
function mayWait(peer: Peer, component: ComponentName): boolean {
  const plannedAt = peer.plannedRuns[component]!
  if (component !== 'rounds') return plannedAt - peer.now <= (DELAYS[component] ?? 0)
  // Objects that are due, or whose peer leaves, run with any component, and then the next round may be drawn again.
  if (peer.plannedRuns['objects']! <= peer.now || peer.statements.leaveOrders(peer.id).length > 0) return true
  // Counts of the census that become due after a round wait for the next one.
  return peer.census.dueAt < plannedAt && plannedAt < Number.POSITIVE_INFINITY
}

/** What a component may do when it runs again, though nothing changed. @param states the objects', by their keys, without progress */
function isRepeatable(effect: Effect, states: ReadonlyMap<string, string>): boolean {
  switch (effect.type) {
    // What a component plans is compared by its time.
    case 'wake':
      return true
    // The code of a schedule that allowed an upgrade is asked again when nothing else holds the upgrade back.
    case 'ask-schedule':
      return true
    // Unneeded bundles are removed when the peer wakes for something else.
    case 'remove-bundle':
      return true
    case 'send':
      return effect.message.kind === 'shuffle' || (effect.message.kind === 'have' && isEmpty(effect.message.pieces))
    // The time that a schedule has counted is stored when the schedule is evaluated again.
    case 'persist':
      return effect.put.every(([key, value]) => states.get(key) === withoutProgress(value))
    default:
      return false
  }
}

const isEmpty = (pieces: Uint8Array): boolean => pieces.every((byte) => byte === 0)

/** An object's state but for the time that its schedule has counted. */
const withoutProgress = (state: unknown): string =>
  JSON.stringify({ ...(state as ObjectState), progress: {}, progressOf: '' })

export class ForgottenMarks {
  readonly #processes: Process[] = []

  makePeer(init: PeerInit, authority: Authority, snapshot: ReadonlyMap<string, unknown>): Peer {
    // The machine changes both.
    const kept = { init: { ...init }, snapshot: new Map(snapshot) }
    const process: Process = { ...kept, epochMs: authority.epochMs, calls: [] }
    this.#processes.push(process)
    return new RecordedPeer(init, authority, snapshot, process.calls)
  }

  /** Looks at stretches of the run. @param authorityOf one whose signatures are not checked */
  find(stretches: number, random: Generator, authorityOf: (epochMs?: number) => Authority): Forgotten[] {
    const all = this.#processes.flatMap((process) => process.calls.map((_, first) => ({ process, first })))
    return random.sample(all, stretches).flatMap(({ process, first }) => {
      const replay = (last: number): Peer => replayed(process, last, authorityOf(process.epochMs))
      return missedIn(process.calls, first, replay).map((text) => ({ peer: process.init.peer, text }))
    })
  }
}

/** Goes on with one peer while it does what the recorded one did, since to replay all calls costs more than to run the components. */
function missedIn(calls: readonly Call[], first: number, replay: (last: number) => Peer): string[] {
  let peer: Peer | undefined
  for (let last = first; last < Math.min(first + STRETCH, calls.length); last++) {
    const { what, make, effects } = calls[last]!
    if (peer === undefined || countOf(make(peer)) !== effects) peer = replay(last)
    if (whatFollows(peer).length === 0) continue
    peer = undefined
    const missed = missedBy(() => replay(last))
    if (missed.length > 0) return missed.map((text) => `after ${what} ${text}`)
  }
  return []
}

/** A peer that has the state of the recorded one after a call. */
function replayed({ init, snapshot, calls }: Process, last: number, authority: Authority): Peer {
  const peer = new Peer({ ...init }, authority, new Map(snapshot))
  for (const { make, what, effects } of calls.slice(0, last + 1))
    if (countOf(make(peer)) !== effects) throw new Error(`${peer.id} does not repeat what it did on ${what}`)
  return peer
}

const countOf = (result: unknown): number => (Array.isArray(result) ? result.length : 0)

/** What each component would do by itself, though no change was reported to it. */
function missedBy(replay: () => Peer): string[] {
  return CHECKED.flatMap((component) => {
    const peer = replay()
    const waitsMs = peer.plannedRuns[component]! - peer.now
    const missed = mayWait(peer, component) ? [] : whatFollows(peer, component)
    if (missed.length === 0) return []
    const next = waitsMs === Number.POSITIVE_INFINITY ? 'no run is planned' : `its next run is in ${waitsMs} ms`
    return `${component} would ${missed.join(', ')}; ${next}`
  })
}

/** @param component the only one that runs; undefined: all */
function whatFollows(peer: Peer, component?: ComponentName): string[] {
  const [planned, records] = [peer.plannedRuns, peer.objectRecords]
  const states = new Map([...peer.objects].map(([name, { state }]) => [`object/${name}`, withoutProgress(state)]))
  const firstVersions = firstVersionsOf(peer)
  const components = component === undefined ? CHECKED : [component]
  const effects = peer.recheck(components)
  // An object without state installs the newest version that its schedule permits whenever it runs, and does not wake for each of them.
  if (firstVersions.some((before, at) => before > 0 && before !== firstVersionsOf(peer)[at])) return []
  const missed = effects.filter((effect) => !isRepeatable(effect, states)).map(describe)
  // `membership` draws the time of its next run whenever it runs.
  const isEarlier = (name: string): boolean => name !== 'membership' && peer.plannedRuns[name]! < planned[name]!
  if (components.some(isEarlier)) missed.push('run earlier')
  if (components.includes('rounds') && peer.view.judged.takeChanged().length > 0) missed.push('name judged peers')
  if ((component ?? 'announcer') === 'announcer' && shown(records) !== shown(peer.objectRecords))
    missed.push('show another state')
  return missed
}

/** The version that each object without state is to install; 0 for the others. */
const firstVersionsOf = (peer: Peer): number[] =>
  [...peer.objects.values()].map(({ state }) => (state.current === null ? targetOf(state.phase) : 0))

/** Figures in reasons may be old. */
const shown = (objects: Readonly<Record<string, ObjectRecord>>): string =>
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

/** Writes down all calls that may change it. */
class RecordedPeer extends Peer {
  readonly #calls: Call[]

  constructor(init: PeerInit, authority: Authority, snapshot: ReadonlyMap<string, unknown>, calls: Call[]) {
    super(init, authority, snapshot)
    this.#calls = calls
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
    this.#calls.push({ what, make, effects: countOf(result) })
    return result
  }
}
