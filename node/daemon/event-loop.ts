/**
 * The loop around the core (SPEC D20, D21): events in, `Peer.step`, effects out in their order. Events that wait together
 * share one durable write, which is complete before any other effect of them is performed. While the disk is full the loop holds
 * that batch and retries its write (SPEC D40). Objects and listeners do not depend on the loop, and keep serving.
 */

import { errorMessage } from '../../src/error-codes.ts'
import { attempt, Refusal, receivedRefusal } from '../../src/errors.ts'
import { type Action, type Batch, batchOf } from '../../src/overlay/batch.ts'
import type { Peer } from '../../src/overlay/peer.ts'
import type { AlarmName } from '../../src/overlay/protocol/alarms.ts'
import { type AnnexFields, MAX_FAULTS } from '../../src/overlay/protocol/annex.ts'
import type { AdoptionOrder, Effect, Event, HostCommand, Topic } from '../../src/overlay/protocol/events.ts'
import type { Message } from '../../src/overlay/protocol/messages.ts'
import { isExpendable } from '../../src/overlay/protocol/snapshot.ts'
import type { ScheduleFacts } from '../../src/schedule/custom-api.ts'
import type { Bundles } from '../bundles/bundles.ts'
import type { Logs } from '../config/log-levels.ts'
import type { Network } from '../network/network.ts'
import type { LockChange } from '../network/operator-protocol.ts'
import { namer } from '../operator/peer-status.ts'
import type { Alarm } from '../operator/status.ts'
import { repeat } from '../os/repeating.ts'
import type { Store } from '../store/store.ts'
import { BundleEffects } from './bundle-effects.ts'
import { HeldBatch } from './held-batch.ts'
import { TurnWatch, turns } from './loop-trace.ts'

/** Alarms kept for status. */
const MAX_ALARMS = 100
/** The host's clock is compared with each batch of events, and at least this often. */
const CLOCK_MS = 10_000
/** A smaller difference between the two clocks of a host does not mean that one was set. */
const LEAST_MOVED_MS = 1_000
/** How often a commit is retried while the disk is full. */
const RETRY_COMMIT_MS = 1_000
/** What a peer that holds a batch reports about itself. */
export const DISK_IS_FULL = 'its disk is full, so it takes no part in upgrades and does not restart objects'

export interface EventLoopInit {
  peer: Peer
  store: Store
  network: Network
  bundles: Bundles
  run(command: HostCommand): void
  /** Loads in calls a second; the core receives an event when one of them is crossed. */
  watchLoad(thresholds: readonly number[]): void
  /** Runs the code of a custom schedule. Rejects if it fails. */
  ask(bundle: string, module: string, facts: ScheduleFacts): Promise<unknown>
  /** A dial of the core has ended; `error` says why there is no session. @default ignored */
  dialled?(peer: string, addresses: readonly string[], error?: unknown): void
  /** Called after each batch of events, when the state of the core may have changed. */
  settled(): void
  /** Another process signs records with this peer's key; these are the addresses in them. @default ignored */
  contested?(addresses: readonly string[]): void
  /** This peer has left the fleet. */
  left(): void
  /** The core or its store failed, and this loop has ended. */
  failed(error: unknown): void
  logs: Logs
  /** Limit on pieces sent to other peers, bytes a second; null: none. @default null */
  uploadLimit?: number | null
}

export class EventLoop {
  readonly bundles: BundleEffects
  readonly alarms: Alarm[] = []
  /** Messages to other peers, by kind. */
  readonly sent: Record<string, number> = {}
  readonly #init: EventLoopInit
  readonly #queue: Event[] = []
  readonly #requests = new Map<number, { resolve(text: string): void; reject(refusal: Refusal): void }>()
  #request = 0
  #scheduled = false
  #closed = false
  #timer: NodeJS.Timeout | undefined
  #held: HeldBatch | undefined
  /** The message that tells other peers about the held batch. */
  #notice: Message | undefined
  /** This peer's annex after the last batch that was stored. */
  #durableAnnex: AnnexFields = {}
  /** The host's clock at the start less the monotonic clock, ms. */
  readonly #epochMs = Date.now() - performance.now()
  /** How far the host's clock was ahead of `now()` at the last clock event, ms. */
  #aheadMs = 0
  readonly #endClock: () => void

  constructor(init: EventLoopInit) {
    this.#init = init
    const { peer, network, bundles, logs, uploadLimit = null } = init
    this.bundles = new BundleEffects({
      bundles,
      network,
      log: logs.bundles,
      bytesPerSecond: uploadLimit,
      entries: () => peer.log.entries(),
      post: (event) => this.post(event),
      alarm: (name, text) => this.alarm(name, text)
    })
    this.#endClock = repeat(CLOCK_MS, () => {
      for (const event of this.#clockEvent()) this.post(event)
    })
  }

  /** Unix ms, on a monotonic clock: it does not change when the host's clock is set. */
  now(): number {
    return this.#epochMs + performance.now()
  }

  /** The time of day by which this peer acts, Unix ms. */
  time(): number {
    return this.#init.peer.timeAt(this.now())
  }

  /** Whether a commit waits for free space. */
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
    this.#queue.push(event)
    if (this.#scheduled) return
    this.#scheduled = true
    setImmediate(() => {
      this.#scheduled = false
      this.#run(() => this.#runBatch())
    })
  }

  /** Passes an operator's entry, statement or root to the core; resolves when it is durable. @throws Refusal */
  inject(topic: Topic | 'root', bytes: Uint8Array): Promise<string> {
    return this.#ask((request) => ({ type: 'inject', request, topic, bytes }))
  }

  /** Sets a lock of a program on this host, or releases it (null); resolves when that is durable. @throws Refusal */
  lock(name: string, change: LockChange | null): Promise<string> {
    return this.#ask((request) =>
      change === null ? { type: 'unlock', request, name } : { type: 'lock', request, name, ...change }
    )
  }

  /** Passes an order of `upstart adopt` to the core; resolves when it is durable. @throws Refusal */
  async adopt(name: string, order: AdoptionOrder, discardFuture?: boolean): Promise<void> {
    await this.#ask((request) => ({ type: 'adopt', request, name, order, ...(discardFuture ? { discardFuture } : {}) }))
  }

  /** Reports a problem to operators, in log and status. */
  alarm(name: AlarmName, text: string): void {
    this.#perform({ type: 'alarm', name, text })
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
    this.bundles.close()
    clearTimeout(this.#timer)
    this.#endClock()
    this.#rejectRequests(stopping())
  }

  #rejectRequests(refusal: Refusal): void {
    for (const { reject } of this.#requests.values()) reject(refusal)
    this.#requests.clear()
  }

  /** After a failure of the core or its store the loop ends, since further messages could contradict what is on disk. */
  #run(turn: () => void): void {
    if (this.#closed) return
    try {
      turn()
    } catch (error) {
      this.close()
      this.#init.failed(error)
    }
  }

  #runBatch(): void {
    const { peer } = this.#init
    const events = [...this.#clockEvent(), ...this.#queue.splice(0)]
    const watch = turns.hasSubscribers ? new TurnWatch() : undefined
    const batch = batchOf(events.flatMap((event) => peer.step(event, this.now())))
    watch?.stepped()
    if (!this.#commit(batch)) return this.#hold(batch)
    watch?.durable()
    this.#finish(batch)
    if (watch !== undefined)
      turns.publish(watch.ended(peer.id, events, batch.persist?.put.map(([key]) => key) ?? [], batch.actions))
  }

  /** @returns false if the batch has to wait for free space; the store is then unchanged */
  #commit({ persist }: Batch): boolean {
    if (persist === undefined) return true
    const failure = attempt(() => this.#init.store.commit(persist))
    if (failure instanceof Refusal && failure.code !== 'NoSpace') throw failure
    // A full disk makes calls fail, and the peer must still be able to report that.
    return failure === undefined || [...persist.delete, ...persist.put.map(([key]) => key)].every(isExpendable)
  }

  #finish({ actions }: Batch): void {
    const { peer } = this.#init
    this.#durableAnnex = peer.annexOf(peer.id)
    for (const action of actions) this.#perform(action)
    this.#init.settled()
  }

  #hold(batch: Batch): void {
    const { peer, network, logs } = this.#init
    logs.overlay.error('the disk is full: objects keep serving, and everything else waits until there is free space')
    this.#held = new HeldBatch(batch)
    this.#rejectRequests(notStored('the command takes effect only if space is freed before the peer stops'))
    // The notice repeats only what is durable, so it promises nothing that a crash could take back.
    const others = this.#durableAnnex.faults?.filter(({ kind }) => kind !== 'disk').slice(0, MAX_FAULTS - 1) ?? []
    const fault = { kind: 'disk', grade: 'bad' as const, text: DISK_IS_FULL, fields: { full: true } }
    const annex = peer.signAnnex({ ...this.#durableAnnex, faults: [fault, ...others] })
    this.#notice = annex && { kind: 'delta', entries: [], statements: [], records: [], annexes: [annex], more: false }
    for (const neighbour of network.peers()) this.#sendNotice(neighbour)
    this.#retryLater(this.#held)
  }

  #sendNotice(to: string): void {
    const { peer, network } = this.#init
    if (this.#notice !== undefined && peer.admission.admits(to)) network.send(to, this.#notice)
  }

  /** The timer of the core's next wake is free for this, because the core is woken when the batch is stored. */
  #retryLater(held: HeldBatch): void {
    clearTimeout(this.#timer)
    const retry = (): void => (this.#commit(held.batch) ? this.#resume(held) : this.#retryLater(held))
    this.#timer = setTimeout(() => this.#run(retry), RETRY_COMMIT_MS)
  }

  #resume(held: HeldBatch): void {
    const { network, logs } = this.#init
    logs.overlay.info('the disk has free space again, and the peer continues')
    this.#held = undefined
    for (const event of held.events()) this.post(event)
    this.#finish(held.batch)
    // A new session repeats the greeting and the reports that were dropped.
    for (const peer of held.ignored) network.disconnect(peer, 'its messages were dropped while the disk was full')
  }

  /** The host's clock was set, or the host slept. The core decides whether it adopts the new time. */
  #clockEvent(): Event[] {
    const aheadMs = Math.round(Date.now() - this.now())
    const movedMs = aheadMs - this.#aheadMs
    if (Math.abs(movedMs) < LEAST_MOVED_MS) return []
    this.#aheadMs = aheadMs
    this.#init.logs.overlay.info({ movedMs }, "the host's clock was set, or the host slept")
    return [{ type: 'clock', aheadMs }]
  }

  #perform(effect: Action): void {
    const { network, logs } = this.#init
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
          logs.network.warn({ peer: effect.peer, reason: effect.reason }, 'a peer broke a rule; its session is closed')
        return network.disconnect(effect.peer, effect.reason, effect.blame)
      case 'send-piece':
      case 'store-piece':
      case 'reuse-pieces':
      case 'unpack':
      case 'remove-bundle':
        return this.bundles.perform(effect)
      case 'run':
        logs.objects.debug(effect.command, 'host command')
        return this.#init.run(effect.command)
      case 'ask-schedule':
        return void this.#askSchedule(effect)
      case 'answer':
        return this.#answer(effect)
      case 'alarm':
        return this.#onAlarm(effect)
      case 'watch-load':
        return this.#init.watchLoad(effect.thresholds)
      case 'contested':
        return this.#init.contested?.(effect.addresses)
      case 'left':
        return this.#init.left()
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

  /** The core names peers by the ends of their ids. */
  #onAlarm({ name, text }: Extract<Effect, { type: 'alarm' }>): void {
    const { peer, logs } = this.#init
    const known = peer.view
      .all()
      .map(({ record }) => ({ peer: record.peer, name: peer.annexOf(record.peer).name ?? null }))
    const named = namer(known)(text)
    logs.overlay.warn({ alarm: name }, named)
    this.alarms.push({ at: new Date(this.time()).toISOString(), name, text: named })
    if (this.alarms.length > MAX_ALARMS) this.alarms.shift()
  }

  #connect(peer: string, addresses: string[]): void {
    const { network, logs, dialled } = this.#init
    network.connect(peer, addresses).then(
      () => dialled?.(peer, addresses),
      (error: unknown) => {
        const reason = errorMessage(error)
        logs.network.debug({ peer, reason }, 'dial failed')
        dialled?.(peer, addresses, error)
        this.post({ type: 'connect-failed', peer, reason })
      }
    )
  }

  async #askSchedule({ question, bundle, module, facts }: Extract<Effect, { type: 'ask-schedule' }>): Promise<void> {
    try {
      const value = await this.#init.ask(bundle, module, facts)
      this.post({ type: 'schedule-answer', question, value })
    } catch (error) {
      const failure = errorMessage(error)
      this.#init.logs.overlay.warn({ module, failure }, 'a custom schedule failed; the upgrade waits')
      this.post({ type: 'schedule-answer', question, failure })
    }
  }

  #answer(effect: Extract<Effect, { type: 'answer' }>): void {
    const request = this.#requests.get(effect.request)
    this.#requests.delete(effect.request)
    if (effect.ok) request?.resolve(effect.text)
    else request?.reject(receivedRefusal(effect.refusal ?? 'Malformed', effect.text))
  }
}

const notStored = (outcome: string): Refusal =>
  new Refusal('NoSpace', `the disk of this peer is full, and ${outcome}`, {
    fix: 'free space there, or give the command to another peer'
  })

const stopping = (): Refusal => new Refusal('Unreachable', 'this peer is stopping', { fix: 'inject at another' })
