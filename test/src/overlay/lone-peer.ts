/**
 * The driver of the core in tests: one `Peer` with a durable state in memory, and a host that the test plays. A test decides the order of
 * all events. `peer-network.ts` connects several of these drivers.
 */

import type { ErrorParts } from '../../../src/errors.ts'
import { Peer } from '../../../src/overlay/peer.ts'
import type {
  Authority,
  Effect,
  Event,
  HostCommand,
  HostCommandName,
  Submitted
} from '../../../src/overlay/protocol/events.ts'
import type { PeerInit } from '../../../src/overlay/protocol/peer-defaults.ts'
import type { PeerRecord } from '../../../src/overlay/protocol/record.ts'
import { hash53 } from '../../../src/overlay/protocol/record-signing.ts'
import type { Condition, Schedule } from '../../../src/schedule/schedule.ts'
import type { StatementBody } from '../../../src/statements/statement.ts'
import type { Ticket } from '../../../src/trust/ticket.ts'
import type { Entry } from '../../../src/upgrade/manifest.ts'
import type { Needs } from '../../../src/upgrade/permissions.ts'
import { hash64, Signers } from './signers.ts'

export const OBJECT = 'Av1'
const FREELY: Schedule = { when: { kind: 'immediately' }, constraints: [] }

/** What a peer shares with other peers, or with its test. */
export interface Surroundings {
  world?: Signers
  clock?: { now: number }
  /** Real keys, in place of those of `world`. */
  authority?: Authority | undefined
  /** Called before the effects of a step are performed. */
  onStep?(event: Event, effects: readonly Effect[]): void
  /** Whether the constructor calls `boot`. @default true */
  boots?: boolean
}

/** `Signers` recognizes signed bytes by their identity, so the stored records of other peers must keep it. */
const copyStored = (key: string, value: unknown): unknown =>
  /^(halt|fault|known-hosts\/record)\//.test(key) ? { ...(value as object) } : structuredClone(value)

export class LonePeer {
  readonly world: Signers
  /** The next process of the peer signs and verifies with these real keys, if there are any. */
  authority: Authority | undefined
  /** The versions that fail their health check when `answerNext` plays the host. */
  readonly failing = new Set<number>()
  readonly durable = new Map<string, unknown>()
  readonly alarms: string[] = []
  /** Thresholds of the load that the peer wants watched. */
  watched: number[] = []
  peer: Peer
  record: PeerRecord | undefined
  /** Commands to the host that no test has answered yet. */
  commands: HostCommand[] = []
  /** Whether new upgrades include past SOs. */
  past = true
  /** Whether new upgrades lack a migration. */
  keepsData = false
  /** Whether new upgrades are releases of a service file. */
  isRelease = false
  /** Whether the class of the next entries calls its own service. */
  callsItself = false
  /** The condition under which their future SOs start without a call. */
  simulate: Condition | undefined
  readonly #rivals: Entry[] = []
  #held = new Set<string>()
  #sequence = 0

  #init: Partial<PeerInit>
  readonly #clock: { now: number }
  readonly #onStep: Surroundings['onStep']

  /** @param admitted the ticket that admits the peer to a private fleet */
  constructor(init: Partial<PeerInit> = {}, admitted?: Partial<Ticket>, around: Surroundings = {}) {
    this.world = around.world ?? new Signers()
    this.authority = around.authority
    this.#clock = around.clock ?? { now: Date.UTC(2027, 0) }
    this.#onStep = around.onStep
    if (admitted !== undefined) this.world.isPrivate = true
    this.#init = admitted === undefined ? init : { ...init, ticket: this.world.admit('peer-a', admitted) }
    this.peer = this.#make()
    if (around.boots !== false) this.boot()
  }

  get now(): number {
    return this.#clock.now
  }
  set now(time: number) {
    this.#clock.now = time
  }

  /** Injects signed bytes. Returns the peer's response, with the name of the refusal first if there is one. */
  submit(topic: Submitted, bytes: Uint8Array): string {
    const effects = this.step({ type: 'inject', request: 1, topic, bytes })
    const { ok, refusal, text } = effects.find((one) => one.type === 'answer')!
    return ok ? text : `${refusal}: ${text}`
  }

  /** Injects the next upgrade of class A at this peer, together with its bundle. */
  inject(schedule = FREELY, replaces?: Entry[], needs?: Needs): Entry {
    const entry = this.world.makeEntry({
      lineages: ['A'],
      schedule,
      simulate: this.simulate,
      pieces: 1,
      future: true,
      past: this.past,
      keepsData: this.keepsData,
      isRelease: this.isRelease,
      calls: this.callsItself ? { A: ['A'] } : {},
      replaces,
      needs
    })
    this.step({ type: 'inject', request: 1, topic: 'entry', bytes: entry.bytes })
    return entry
  }

  /** Injects an operator's statement at this peer. */
  state(said: { what: StatementBody['what'] } & Record<string, unknown>, lastsMs = 1e9): Effect[] {
    this.#sequence += 1
    const common = { format: 1, fleet: this.world.fleet, sequence: this.#sequence, note: '' }
    const { bytes } = this.world.makeStatement({ ...common, ...said } as StatementBody, this.now + lastsMs)
    return this.step({ type: 'inject', request: 9, topic: 'statement', bytes })
  }

  /** Delivers another peer's record through a neighbour. By default, that peer runs no object. */
  hear(peer: string, said: Partial<PeerRecord> = {}, from = 'peer-n'): void {
    const head = { version: 0, hash: this.world.fleet }
    const known = { format: 1 as const, peer, incarnation: 1, counter: 1, head, group: null, labels: {} }
    const record = { ...known, addresses: [`address of ${peer}`], objects: {}, permit: null, ...said }
    const bytes = this.world.authorityOf(() => undefined).sealRecord(record)
    const delta = { kind: 'delta' as const, entries: [], statements: [], records: [bytes], more: false }
    this.step({ type: 'message', from, message: delta })
  }

  /** The order that hashes give. */
  place(text: string): number {
    return hash53(text)
  }

  /** Delivers a second upgrade with the same parent by broadcast. */
  fork(entry: Entry, change: Partial<Entry> = {}): Entry {
    const rival = this.world.signed({ ...entry, hash: hash64(`rival of ${entry.hash}`), ...change })
    this.#rivals.push(rival)
    this.step({ type: 'published', from: 'peer-b', topic: 'entry', bytes: rival.bytes })
    return rival
  }

  step(event: Event): Effect[] {
    const effects = this.peer.step(event, this.now)
    this.#onStep?.(event, effects)
    for (const effect of effects) this.#perform(effect)
    return effects
  }

  /** Asserts that this is the oldest pending command, and completes it. */
  answer(
    command: HostCommandName,
    outcome: {
      ok: boolean
      again?: boolean
      interrupted?: boolean
      reason: string
      parts?: ErrorParts
      stale?: number[]
      killed?: string
      declined?: boolean
      overlaps?: true
      longPause?: string
    } = {
      ok: true,
      reason: ''
    }
  ): void {
    const next = this.commands.shift()
    if (next?.command !== command) throw new Error(`the host was told to ${next?.command ?? 'do nothing'}`)
    const { object } = next
    const attempt = 'attempt' in next ? next.attempt : 0
    const version = 'version' in next ? next.version : 0
    this.step({ type: 'done', command, object, attempt, version, ...outcome })
  }

  /** Completes the oldest command, whichever it is. */
  answerNext(): void {
    const [next] = this.commands
    if (next === undefined) return
    const fails = next.command === 'prove' && this.failing.has(next.version)
    this.answer(next.command, { ok: !fails, reason: fails ? 'it threw' : '' })
  }

  answerAll(...commands: HostCommandName[]): void {
    for (const command of commands) this.answer(command)
  }

  passes(ms: number): void {
    this.now += ms
    this.step({ type: 'wake' })
  }

  /** Creates a new process from the durable state, without joining the fleet. */
  load(): void {
    this.commands = []
    this.peer = this.#make()
  }

  /** Starts a new process from the durable state. @param changes the settings that the operator has changed */
  restart(changes: Partial<PeerInit> = {}): void {
    this.#init = { ...this.#init, ...changes }
    this.load()
    this.boot()
  }

  boot(): void {
    const bundles = [...this.#held].map((bundle) => ({ bundle, pieces: new Uint8Array([1]), unpacked: true }))
    this.step({ type: 'boot', bundles })
  }

  /** Installs version 1 and lets it serve. */
  installed(): Entry {
    const entry = this.inject()
    this.answerAll('warm', 'transform', 'prove', 'serve', 'clean')
    return entry
  }

  #perform(effect: Effect): void {
    if (effect.type === 'run') this.commands.push(effect.command)
    if (effect.type === 'watch-load') this.watched = effect.thresholds
    if (effect.type === 'alarm') this.alarms.push(effect.name)
    if (effect.type === 'persist') {
      for (const key of effect.delete) this.durable.delete(key)
      for (const [key, value] of effect.put) this.durable.set(key, copyStored(key, value))
    }
    if (effect.type === 'unpack') {
      this.#held.add(effect.bundle)
      this.step({ type: 'unpacked', bundle: effect.bundle, ok: true, reason: '' })
    }
  }

  #make(): Peer {
    const authority =
      this.authority ??
      this.world.authorityOf(({ record }) => {
        this.record = record
      })
    const init = {
      peer: 'peer-a',
      group: null,
      labels: {},
      addresses: [],
      classes: null,
      bootstrap: [],
      seed: 1,
      ...this.#init
    }
    // Entries are told apart by the identity of their bytes, which a clone does not have.
    const snapshot = new Map([...this.durable].map(([key, value]) => [key, this.#original(key) ?? value]))
    // Most tests concern one part of the core, and are easier to follow without the annexes of the other parts.
    return new Peer({ isLean: true, ...init }, authority, snapshot)
  }

  #original(key: string): Uint8Array | undefined {
    const { entries, statements, roots } = this.world
    const signed = [...entries, ...this.#rivals, ...statements, ...roots]
    return signed.find((one) => /^(entry|statement|root)\//.test(key) && key.endsWith(one.hash))?.bytes
  }
}
