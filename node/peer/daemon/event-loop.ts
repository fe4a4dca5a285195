/**
 * The event loop that drives the core (SPEC D20, D21). It passes events to `Peer.step` and performs the resulting effects in
 * order. Events that are queued together form a batch and share one durable write, which completes before any other effect of
 * the batch is performed. If the disk is full, the loop holds the batch and retries the write (SPEC D40). Objects and listeners
 * do not depend on the loop, so they keep serving.
 */

import type { EventEmitter } from 'node:events'
import { performance } from 'node:perf_hooks'
import { errorMessage } from '../../../src/error-codes.ts'
import { attempt, Refusal, toRefusal } from '../../../src/errors.ts'
import { type Action, type Batch, batchOf } from '../../../src/overlay/batch.ts'
import type { Peer } from '../../../src/overlay/peer.ts'
import type { AlarmName, AlarmSubject } from '../../../src/overlay/protocol/alarms.ts'
import { type AnnexFields, type Fault, MAX_FAULTS } from '../../../src/overlay/protocol/annex.ts'
import type { AdoptionOrder, Effect, Event, HostCommand, Submitted } from '../../../src/overlay/protocol/events.ts'
import type { Message } from '../../../src/overlay/protocol/messages.ts'
import { isExpendable } from '../../../src/overlay/protocol/snapshot.ts'
import type { ScheduleFacts, ScheduleResult } from '../../../src/schedule/custom-api.ts'
import { repeat } from '../../base/os/repeating.ts'
import type { Bundles } from '../bundles/bundles.ts'
import type { Logs } from '../config/log-levels.ts'
import type { LockChange } from '../network/operator-protocol.ts'
import { namer } from '../status/report/peer-status.ts'
import type { Alarm } from '../status/report/status.ts'
import type { Store } from '../store/store.ts'
import { BundleEffects } from './bundle-effects.ts'
import { HeldBatch } from './held-batch.ts'
import type { PeerNetwork } from './late-network.ts'
import { TurnWatch, turns } from './loop-trace.ts'
import { OpenAlarms } from './reports/open-alarms.ts'

/** The number of alarms that are kept for `status`. */
const MAX_ALARMS = 100
/** The system clock is checked for jumps with each batch of events, and at least this often. */
const CLOCK_MS = 10_000
/** The system clock counts as having jumped only if it moved at least this far relative to the monotonic clock. */
const LEAST_MOVED_MS = 1_000
/** How often a commit is retried while the disk is full. */
const RETRY_COMMIT_MS = 1_000
/** The problem that a peer reports while it holds a batch because the disk is full. */
export const DISK_IS_FULL = 'its disk is full, so it takes no part in upgrades and does not restart objects'

/** The events that a layer of the daemon emits to higher layers. Subscribers are called synchronously, from the lowest layer up. */
export interface Upcalls {
  /** A batch of events has been processed, and the state of the core may have changed. */
  settled: []
  /** A message from another peer has arrived. The core has not handled it yet. */
  message: [from: string, message: Message]
  /** The core has a command for the process of an object. */
  run: [command: HostCommand]
  /** The core has a request about the rehearsal of an upgrade. */
  rehearsal: [effect: Extract<Effect, { type: 'rehearsal' }>]
  /** The core starts or stops a run of `migrateOnce`. */
  migrateOnce: [effect: Extract<Effect, { type: 'migrate-once' }>]
  /** The core starts or cancels the comparison after a commit. */
  compareLater: [effect: Extract<Effect, { type: 'compare-later' }>]
  /** The core starts or stops the smoke test of a release. */
  smokeTest: [effect: Extract<Effect, { type: 'smoke-test' }>]
  /** The core wants an event whenever the load crosses one of these thresholds, in calls per second. */
  watchLoad: [thresholds: readonly number[]]
  /** A scheduling function needs the recent calls per second of an object. */
  readLoad: [object: string, report: (callsPerSecond: number) => void]
  /** A dial requested by the core has finished. `error` is set if it failed. */
  dialled: [peer: string, addresses: readonly string[], error?: unknown]
  /** Another process signs records with this peer's key. The addresses come from those records. */
  contested: [addresses: readonly string[], isOwnIncarnation: boolean]
  /** This process has yielded to another process with the same identity, which has these addresses. */
  withdrawn: [reason: string, duplicates: readonly string[]]
  /** An object has to start, but the files of `upstart-peer` have been replaced by a different release. */
  replaced: [reason: string]
  /** This peer has left its fleet. */
  left: []
  /** The core or its store has failed, and the loop has stopped. */
  failed: [error: unknown]
}

export interface EventLoopInit {
  peer: Peer
  store: Store
  network: PeerNetwork
  bundles: Bundles
  /** Runs the code of a custom schedule. Rejects if it fails. */
  ask(bundle: string, module: string, facts: ScheduleFacts): Promise<ScheduleResult>
  upcalls: EventEmitter<Upcalls>
  logs: Logs
  /** The bandwidth limit for uploading bundle pieces, in bytes per second, or null for no limit. @default null */
  uploadLimit?: number | null
}

/**
 * Runs the core one batch at a time. No effect of a batch is performed before the batch's write is durable, unless the write
 * contains only expendable statistics. The core does not step while a batch is held.
 */
export class EventLoop {
  readonly bundles: BundleEffects
  readonly alarms: Alarm[] = []
  readonly openAlarms: OpenAlarms
  /** The number of messages sent to other peers, by kind. */
  readonly sent: Record<string, number> = {}
  readonly #init: EventLoopInit
  readonly #queue: Event[] = []
  readonly #requests = new Map<number, { resolve(text: string): void; reject(refusal: Refusal): void }>()
  #request = 0
  #scheduled = false
  #closed = false
  #timer: NodeJS.Timeout | undefined
  #held: HeldBatch | undefined
  /** The message that tells other peers why this peer's core no longer steps. */
  #notice: Message | undefined
  /** This peer's annex after the last batch that was stored. */
  #durableAnnex: AnnexFields = {}
  /** The system time minus the monotonic time at startup, in milliseconds. */
  readonly #epochMs = Date.now() - performance.now()
  /** How far the system clock was ahead of `now()` at the last clock event, in milliseconds. */
  #aheadMs = 0
  readonly #endClock: () => void

  constructor(init: EventLoopInit) {
    this.#init = init
    const { peer, network, bundles, logs, uploadLimit = null } = init
    this.openAlarms = new OpenAlarms(peer.queries)
    this.bundles = new BundleEffects({
      bundles,
      network,
      log: logs.bundles,
      bytesPerSecond: uploadLimit,
      entries: () => peer.queries.log.entries(),
      post: (event) => this.post(event),
      makeRoom: (bundle) => this.makeRoom(bundle, false),
      alarm: (...alarm) => this.alarm(...alarm)
    })
    this.#endClock = repeat(CLOCK_MS, () => {
      for (const event of this.#clockEvent()) this.post(event)
    })
  }

  /** Returns Unix time in milliseconds from a monotonic clock, which does not jump when the system clock is set. */
  now(): number {
    return this.#epochMs + performance.now()
  }

  /** Returns the wall-clock time that this peer acts on, as Unix time in milliseconds. */
  time(): number {
    return this.#init.peer.queries.timeAt(this.now())
  }

  /** Whether a commit is waiting for free disk space. */
  get isHeld(): boolean {
    return this.#held !== undefined
  }

  post(event: Event): void {
    if (this.#closed) return
    if (this.#held !== undefined) {
      this.#held.keep(event)
      if (event.type === 'connected') this.#sendNotice(event.peer)
      return
    }
    if (event.type === 'message') this.#init.upcalls.emit('message', event.from, event.message)
    this.#queue.push(event)
    if (this.#scheduled) return
    this.#scheduled = true
    setImmediate(() => {
      this.#scheduled = false
      this.#run(() => this.#runBatch())
    })
  }

  /** Passes an operator's signed document to the core, and resolves when it is durable. @throws Refusal */
  inject(topic: Submitted, bytes: Uint8Array): Promise<string> {
    return this.#ask((request) => ({ type: 'inject', request, topic, bytes }))
  }

  /** Sets a local program's upgrade lock, or releases it if `change` is null. Resolves when the change is durable. @throws Refusal */
  lock(name: string, change: LockChange | null): Promise<string> {
    return this.#ask((request) =>
      change === null ? { type: 'unlock', request, name } : { type: 'lock', request, name, ...change }
    )
  }

  /** Passes a command from `upstart adopt` to the core, and resolves when it is durable. @throws Refusal */
  async adopt(name: string, order: AdoptionOrder, discardFuture?: boolean): Promise<void> {
    await this.#ask((request) => ({ type: 'adopt', request, name, order, ...(discardFuture ? { discardFuture } : {}) }))
  }

  /** Asks the core to remove one bundle, so that a write to `bundle`, or to other data, fits. Resolves with whether it has removed one. */
  async makeRoom(bundle: string | undefined, isUploaded: boolean): Promise<boolean> {
    const answer = await this.#ask((request) => ({ type: 'make-room', request, bundle, isUploaded })).catch(toRefusal)
    return !(answer instanceof Refusal)
  }

  /** Reports a problem to operators, both in the peer's log and in `status`. */
  alarm(name: AlarmName, text: string, about?: AlarmSubject, fix?: string): void {
    this.#perform({ type: 'alarm', name, text, about, fix })
  }

  #ask(eventOf: (request: number) => Event): Promise<string> {
    if (this.#closed) return Promise.reject(stopping())
    if (this.#held !== undefined) return Promise.reject(notStored('nothing was changed'))
    this.#request += 1
    const request = this.#request
    return new Promise((resolve, reject) => {
      this.#requests.set(request, { resolve, reject })
      this.post(eventOf(request))
    })
  }

  close(): void {
    this.#closed = true
    this.bundles.uploads.close()
    clearTimeout(this.#timer)
    this.#endClock()
    this.#rejectRequests(stopping())
  }

  #rejectRequests(refusal: Refusal): void {
    for (const { reject } of this.#requests.values()) reject(refusal)
    this.#requests.clear()
  }

  /** Runs one turn. If the core or its store fails, the loop stops, because further messages could contradict what is on disk. */
  #run(turn: () => void): void {
    if (this.#closed) return
    try {
      turn()
    } catch (error) {
      this.close()
      this.#init.upcalls.emit('failed', error)
    }
  }

  #runBatch(): void {
    const { peer } = this.#init
    const events = [...this.#clockEvent(), ...this.#queue.splice(0)]
    const watch = turns.hasSubscribers ? new TurnWatch() : undefined
    const batch = batchOf(events.flatMap((event) => peer.step(event, this.now())))
    if (!this.#commit(batch)) return this.#hold(batch)
    watch?.durable()
    this.#finish(batch)
    if (watch !== undefined)
      turns.publish(watch.ended(peer.queries.id, events, batch.persist?.put.map(([key]) => key) ?? [], batch.actions))
  }

  /** Writes the batch. Returns false if it has to wait for free space, in which case the store is unchanged. */
  #commit({ persist }: Batch): boolean {
    if (persist === undefined) return true
    const failure = attempt(() => this.#init.store.commit(persist))
    if (failure instanceof Refusal && failure.code !== 'NoSpace') throw failure
    // Continue even if a write of only expendable keys has failed. A full disk makes calls fail, and the peer must still be
    // able to report those failures.
    return failure === undefined || [...persist.delete, ...persist.put.map(([key]) => key)].every(isExpendable)
  }

  #finish({ actions }: Batch): void {
    const { peer } = this.#init
    this.#durableAnnex = peer.queries.annexOf(peer.queries.id)
    for (const action of actions) this.#perform(action)
    this.#init.upcalls.emit('settled')
  }

  #hold(batch: Batch): void {
    this.#init.logs.overlay.error(
      'the disk is full: objects keep serving, and everything else waits until there is free space'
    )
    this.#held = new HeldBatch(batch)
    this.#rejectRequests(notStored('the command will take effect only if space is freed up before the peer stops'))
    this.announce({ kind: 'disk', grade: 'bad', text: DISK_IS_FULL, fields: { full: true } })
    this.#retryLater(this.#held)
  }

  /** Tells the neighbours of a fault while nothing can be stored. The core must not be stepping. */
  announce(fault: Fault): void {
    const { peer, network } = this.#init
    // Apart from the fault, the notice contains only durable data, so it promises nothing that a crash could undo.
    const others = this.#durableAnnex.faults?.filter(({ kind }) => kind !== fault.kind).slice(0, MAX_FAULTS - 1) ?? []
    const annex = peer.signAnnex({ ...this.#durableAnnex, faults: [fault, ...others] })
    this.#notice = annex && { kind: 'delta', entries: [], statements: [], records: [], annexes: [annex], more: false }
    for (const neighbour of network.peers()) this.#sendNotice(neighbour)
  }

  #sendNotice(to: string): void {
    const { peer, network } = this.#init
    if (this.#notice !== undefined && peer.queries.admission.admits(to)) network.send(to, this.#notice)
  }

  /** Schedules a retry of the commit. Reusing the core's wake-up timer is safe, because the core is woken once the batch is stored. */
  #retryLater(held: HeldBatch): void {
    clearTimeout(this.#timer)
    const retry = (): void => (this.#commit(held.batch) ? this.#resume(held) : this.#retryLater(held))
    this.#timer = setTimeout(() => this.#run(retry), RETRY_COMMIT_MS)
  }

  #resume(held: HeldBatch): void {
    const { network, logs } = this.#init
    logs.overlay.info('the disk has free space again, so the peer is resuming its work')
    this.#held = undefined
    for (const event of held.events()) this.post(event)
    this.#finish(held.batch)
    // Force these peers to reconnect, so that they resend the greeting and the reports that were dropped.
    for (const peer of held.ignored) network.disconnect(peer, 'its messages were dropped while the disk was full')
  }

  /** Returns a clock event if the system clock was set or the host was suspended. The core decides whether to accept the new time. */
  #clockEvent(): Event[] {
    const aheadMs = Math.round(Date.now() - this.now())
    const movedMs = aheadMs - this.#aheadMs
    if (Math.abs(movedMs) < LEAST_MOVED_MS) return []
    this.#aheadMs = aheadMs
    this.#init.logs.overlay.info({ movedMs }, "the host's clock was set, or the host was suspended")
    return [{ type: 'clock', aheadMs }]
  }

  #perform(effect: Action): void {
    const { network, logs, upcalls } = this.#init
    switch (effect.type) {
      case 'send':
        this.sent[effect.message.kind] = (this.sent[effect.message.kind] ?? 0) + 1
        return network.send(effect.to, effect.message)
      case 'publish':
        return network.publish(effect.topic, effect.bytes)
      case 'connect':
        return this.#connect(effect.peer, [...effect.addresses])
      case 'reserve':
        return void network.relays?.reserve(effect.relay)
      case 'disconnect':
        if (effect.blame)
          logs.network.warn(
            { peer: effect.peer, reason: effect.reason },
            'a peer broke a rule of the protocol and was disconnected'
          )
        return network.disconnect(effect.peer, effect.reason, effect.blame)
      case 'send-piece':
      case 'store-piece':
      case 'reuse-pieces':
      case 'unpack':
      case 'remove-bundle':
        return this.bundles.perform(effect)
      case 'run':
        logs.objects.debug(effect.command, 'host command')
        return void upcalls.emit('run', effect.command)
      case 'rehearsal':
        return void upcalls.emit('rehearsal', effect)
      case 'migrate-once':
        return void upcalls.emit('migrateOnce', effect)
      case 'compare-later':
        return void upcalls.emit('compareLater', effect)
      case 'smoke-test':
        return void upcalls.emit('smokeTest', effect)
      case 'ask-schedule':
        return void this.#askSchedule(effect)
      case 'answer':
        return this.#answer(effect)
      case 'alarm':
        return this.#onAlarm(effect)
      case 'watch-load':
        return void upcalls.emit('watchLoad', effect.thresholds)
      case 'contested':
        return void upcalls.emit('contested', effect.addresses, effect.isOwnIncarnation === true)
      case 'left':
        return void upcalls.emit('left')
      case 'wake':
        clearTimeout(this.#timer)
        this.#timer = setTimeout(
          () => this.post({ type: 'wake' }),
          Math.max(0, Math.min(effect.at - this.now(), 2 ** 31 - 1))
        )
        return
      default:
        effect satisfies never
    }
  }

  /** Logs and stores an alarm. The core refers to peers by id suffixes, which are replaced with peer names here. */
  #onAlarm({ name, text, about, fix }: Extract<Effect, { type: 'alarm' }>): void {
    const { peer, logs } = this.#init
    const known = peer.queries.view
      .all()
      .map(({ record }) => ({ peer: record.peer, name: peer.queries.annexOf(record.peer).name ?? null }))
    const named = namer(known)(text)
    const whole = fix === undefined ? named : `${named}; ${fix}`
    logs.overlay.warn({ alarm: name }, whole)
    this.openAlarms.raise({ name, text: named, about, fix }, this.now())
    this.alarms.push({ at: new Date(this.time()).toISOString(), name, text: whole })
    if (this.alarms.length > MAX_ALARMS) this.alarms.shift()
  }

  #connect(peer: string, addresses: string[]): void {
    const { network, logs, upcalls } = this.#init
    network.connect(peer, addresses).then(
      () => upcalls.emit('dialled', peer, addresses),
      (error: unknown) => {
        const reason = errorMessage(error)
        logs.network.debug({ peer, reason }, 'dial failed')
        upcalls.emit('dialled', peer, addresses, error)
        this.post({ type: 'connect-failed', peer, reason })
      }
    )
  }

  async #askSchedule({ question, bundle, module, facts }: Extract<Effect, { type: 'ask-schedule' }>): Promise<void> {
    let measured = 0
    this.#init.upcalls.emit('readLoad', facts.object, (load) => {
      measured = load
    })
    const { callsPerSecond = measured } = facts
    try {
      const { value, readsLoad } = await this.#init.ask(bundle, module, { ...facts, callsPerSecond })
      this.post({ type: 'schedule-answer', question, value, readsLoad, callsPerSecond })
    } catch (error) {
      const failure = errorMessage(error)
      this.#init.logs.overlay.warn({ module, failure }, 'a custom schedule failed, so the upgrade keeps waiting')
      this.post({ type: 'schedule-answer', question, failure })
    }
  }

  #answer(effect: Extract<Effect, { type: 'answer' }>): void {
    const request = this.#requests.get(effect.request)
    this.#requests.delete(effect.request)
    if (effect.ok) request?.resolve(effect.text)
    else request?.reject(new Refusal(effect.refusal ?? 'Malformed', effect.text))
  }
}

const notStored = (outcome: string): Refusal =>
  new Refusal('NoSpace', `this peer's disk is full, and ${outcome}`, {
    fix: 'free up space on that disk, or send the command to another peer'
  })

const stopping = (): Refusal =>
  new Refusal('Unreachable', 'this peer is stopping', { fix: 'send the command to another peer' })
