/** A group that runs packed code on the simulated clock, with faults of the network, and records the calls between its objects. */

import { join } from 'node:path'
import { errorMessage } from '../../../src/error-codes.ts'
import { CallError } from '../../../src/errors.ts'
import { memberOf } from '../../../src/overlay/routing/candidate-order.ts'
import {
  type CallEnd,
  type ClientCall,
  type Entries,
  type Fault,
  type GroupService,
  type Hold,
  type Overlap,
  type PeerCall,
  type Phase,
  type Placed,
  type RunningGroup,
  type Trace,
  versionAt
} from '../../../src/spec/group/group-histories.ts'
import { nameOf, titleOf } from '../../../src/spec/group/scripts.ts'
import type { Obstacle, Response } from '../../../src/spec/invisibility/paired-histories.ts'
import type { CodeProcess } from '../../../src/spec/stages/group-stage.ts'
import type { MemorySurroundings } from '../../../src/spec/stages/memory-stage.ts'
import { passed } from '../../../src/spec/stages/plain-values.ts'
import { type CreateFunctions, describeMissingStandIn } from '../../../src/spec/stages/stand-in.ts'
import type { Value } from '../../../src/versions/author-api.ts'
import type { OutwardCall } from '../../../src/versions/chain-interface.ts'
import type { Link } from '../../../src/versions/link.ts'
import { currentContext } from '../../../src/versions/nested-calls.ts'
import { removeTreeSync } from '../../base/files/removed-trees.ts'
import { upgradeDirectories } from '../../base/files/upgrade-directories.ts'
import type { ChainCode } from './chain-code.ts'
import { listOwnEntries } from './chain-peer.ts'
import { codeClock, findLongestTimerMs, hasProcessEnded, jump } from './code-clock.ts'
import { HeldMessage } from './held-message.ts'
import { type GroupObject, type GroupPeer, isHostedOn, type Lineage, MemoryGroup, toChainCall } from './memory-group.ts'
import { isOutage, runStep } from './step.ts'
import type { Watchdog } from './watchdog.ts'

export interface CheckedLineage extends Lineage {
  service: GroupService
  code: ChainCode
}

export interface GroupSurroundings {
  peers: readonly GroupPeer[]
  lineages: readonly CheckedLineage[]
  placed: readonly Placed[]
  watchdog: Watchdog
  standIn?: CreateFunctions | undefined
  /** Counts the calls between objects in all groups of the check. */
  work: { calls: number }
  /** The directory for the peers' files. If it is undefined and the code asks for a directory, the check is aborted with NeedsDirectory. */
  directory: string | undefined
}

/** What the group knows about an object in addition to its node. */
interface Running {
  readonly object: GroupObject
  readonly placed: Placed
  readonly code: ChainCode
  level: number
  /** The simulated process, which owns the object's timers. It is undefined until the object has started. */
  process: CodeProcess | undefined
}

type Arrival = { to: CallEnd; trouble?: PeerCall['trouble']; held?: Hold['part'] }

/** A real call to a peer that is down fails at its deadline. Without any delay, code that retries at once would never yield. */
const FAILURE_MS = 200
/** Keeps the seeds of the jumps apart from those of the calls. */
const JUMP_SEEDS = 2 ** 32
const NOTHING: Response = { kind: 'value', value: null, route: '' }
const NEVER = (): Promise<never> => new Promise(() => undefined)

const describeCall = ({ object, method, level }: ClientCall): string => titleOf(object.service, method.name, level)

export class CheckedGroup extends MemoryGroup implements RunningGroup {
  readonly name = 'group'
  readonly peers: readonly GroupPeer[]
  readonly lineages: readonly CheckedLineage[]
  readonly #around: GroupSurroundings
  readonly #isFresh: boolean
  readonly #running = new Map<GroupObject | Placed, Running>()
  /** The last object that each call in progress has reached, and what has happened to the call there. */
  readonly #arrivals = new Map<OutwardCall, Arrival>()
  #fault: Exclude<Fault, Hold> | undefined
  #held: HeldMessage | undefined
  /** A message whose hold has ended. It arrives before the next timer fires. */
  #late: HeldMessage | undefined
  /** Starts a call that is to begin at the same moment as the next one. */
  #startFirst: (() => void) | undefined
  #calls: PeerCall[] = []
  #ownCalls: Trace['ownCalls'] = []
  #writes = 0
  #jumps = 0
  #callIds = 0
  #seed = 0
  /** A class that the code has called in this step, and that the check cannot run. */
  #absent: string | undefined
  #hasFailed = false

  constructor(around: GroupSurroundings, isFresh: boolean) {
    super()
    this.peers = around.peers
    this.lineages = around.lineages
    this.#around = around
    this.#isFresh = isFresh
    this.place(around.standIn ?? (() => ({})))
    for (const object of this.objects) {
      const { service, code } = object.lineage as CheckedLineage
      const placed = around.placed.find((one) => one.peer === object.host.peer && one.service === service)!
      const running = { object, placed, code, level: 0, process: undefined }
      this.#running.set(object, running).set(placed, running)
    }
    for (const { service, code } of this.lineages)
      code.onOwnCall = (method, args) => void this.#ownCalls.push({ service, method, args })
  }

  /** Callers of older versions need the past adapters, which a peer gets by upgrading. */
  async start(seed: number): Promise<Response> {
    codeClock.begin()
    this.#seed = seed
    for (const placed of this.#around.placed) {
      const running = this.#running.get(placed)!
      let response = await this.#replace(running, 0, seed)
      while (response.kind !== 'none' && running.level < placed.service.levels.old)
        response = await this.#replace(running, running.level + 1, seed)
      if (response.kind === 'none') return response
    }
    return NOTHING
  }

  async move(placed: Placed, phase: Phase, seed: number): Promise<Response> {
    const running = this.#running.get(placed)!
    const level = Math.max(running.level, placed.service.levels[phase])
    // Without the new version, the rollback would have no work in flight to convert back.
    const first = await this.#replace(running, Math.min(level, running.level + 1), seed)
    return first.kind === 'none' || running.level === level ? first : await this.#replace(running, level, seed)
  }

  /** Starts an object at a level in a new process. The old process keeps its timers until its calls have finished. */
  async #replace(running: Running, level: number, seed: number): Promise<Response> {
    const { object, placed, code, process: old } = running
    if (this.#isFresh) await code.reload(placed.peer, level)
    const upgrades = level - running.level
    const process = codeClock.spawn()
    const start = async (): Promise<void> => {
      await process.run(() => (old === undefined ? object.node.begin() : object.node.advance(upgrades)))
      old?.end()
      running.process = process
    }
    running.level = level
    const what = `starting ${placed.service.name}@${versionAt(placed.service, level)}`
    // Each process draws other random numbers, or all peers would generate the same ids.
    return await this.#step(what, seed * this.objects.length + this.objects.indexOf(object), start, 'start')
  }

  call(call: ClientCall): Promise<Response> {
    return this.#respond(call, () => this.#answer(call))
  }

  async begin(call: ClientCall, overlap: Overlap): Promise<() => Promise<Response>> {
    const held = new HeldMessage(overlap)
    this.#held = held
    const answer = Promise.withResolvers<Value>()
    // The call may fail before anything awaits it. Its error is reported by `#respond`.
    answer.promise.catch(() => undefined)
    const start = (): void => {
      this.#startFirst = undefined
      answer.resolve(this.#answer(call))
    }
    const run = (): Promise<void> => {
      if (overlap.part === 'start') this.#startFirst = start
      else start()
      return codeClock.hurry(0)
    }
    // `#step` would let the message through, because a client awaits it.
    await runStep(this.#around, { what: describeCall(call), seed: call.seed, run, route: () => '', failure: undefined })
    return () =>
      this.#respond(call, () => {
        this.#held = undefined
        held.release()
        return answer.promise
      })
  }

  async #answer({ object: placed, level, method, args, seed }: ClientCall): Promise<Value> {
    const { object, process } = this.#running.get(placed)!
    const { service } = placed
    const version = versionAt(service, level)
    const call = { version, method: method.name, args: passed(args) as Value[], callId: `client-${seed}`, held: false }
    return passed(await process!.run(() => object.answer(service.name, call)))
  }

  async #respond(call: ClientCall, answer: () => Promise<Value>): Promise<Response> {
    const response = await this.#step(describeCall(call), call.seed, () => {
      this.#startFirst?.()
      return answer()
    })
    // To a client of the group, a peer that is down is an outcome like any other.
    const isDown = response.kind === 'none' && response.obstacle === 'unavailable'
    return isDown ? { kind: 'error', label: '', text: response.text, route: '' } : response
  }

  setFault(fault: Fault | undefined): void {
    this.#late ??= this.#held
    this.#held = fault?.do === 'hold' ? new HeldMessage(fault) : undefined
    this.#fault = fault?.do === 'hold' ? undefined : fault
  }

  get isHolding(): boolean {
    return this.#held?.isHolding === true
  }

  async pass(jumpsMs: readonly number[], seed: number, isEager = false): Promise<Response> {
    const late = this.#late
    this.#late = undefined
    if (late !== undefined)
      await this.#step('a late message', seed * JUMP_SEEDS, () => {
        late.release()
        return codeClock.hurry(0)
      })
    const wasHolding = this.isHolding
    for (const ms of jumpsMs) {
      this.#jumps += 1
      const response = await this.#step('a timer', seed * JUMP_SEEDS + this.#jumps, () => jump(ms, isEager))
      if (response.kind === 'none' || this.isHolding !== wasHolding) return response
    }
    return NOTHING
  }

  get longestTimerMs(): number {
    return findLongestTimerMs()
  }

  entries(placed: Placed): Entries {
    return listOwnEntries(this.#running.get(placed)!.object.node)
  }

  takeTrace(): Trace {
    const changed = new Map<string, string>()
    for (const { service, code } of this.lineages)
      for (const ran of code.route.splice(0)) {
        const method = ran.slice(ran.lastIndexOf('.') + 1)
        if (service.changes.has(method)) changed.set(ran, nameOf(service, method))
      }
    const writes = this.objects.reduce((sum, { node }) => sum + node.writes, 0)
    // The writes to files are not counted.
    const hasWritten = writes !== this.#writes || this.#around.directory !== undefined
    const trace = {
      calls: this.#calls,
      ownCalls: this.#ownCalls,
      changed,
      hasWritten,
      writes: Math.abs(writes - this.#writes)
    }
    this.#calls = []
    this.#ownCalls = []
    this.#writes = writes
    return trace
  }

  async close(): Promise<void> {
    const { watchdog, directory } = this.#around
    this.#fault = undefined
    for (const object of this.objects) {
      const { process } = this.#running.get(object)!
      // Only files need an orderly stop, which releases their descriptors.
      if (directory !== undefined && process !== undefined && !this.#hasFailed)
        await this.#step('stopping an object', 0, () => process.run(() => object.node.close()))
      process?.end()
    }
    codeClock.release()
    watchdog.forget()
    for (const { code } of this.lineages) code.unload()
    this.takeTrace()
    if (directory !== undefined) removeTreeSync(directory)
  }

  async #step(what: string, seed: number, run: () => Promise<unknown>, failure?: Obstacle): Promise<Response> {
    const countRuns = (): number => this.lineages.reduce((sum, { code }) => sum + code.route.length, 0)
    const before = countRuns()
    this.#absent = undefined
    for (const standIn of this.standIns.values()) standIn.missed = undefined
    const route = (): string => (countRuns() > before ? 'ran' : '')
    const held = this.#held
    const unblocked = held === undefined ? run : () => held.during(run)
    const response = await runStep(this.#around, { what, seed, run: unblocked, route, failure })
    this.#hasFailed ||= response.kind === 'none' && ['waits', 'start'].includes(response.obstacle)
    for (const { missed } of this.standIns.values())
      if (missed !== undefined) return { kind: 'none', obstacle: 'outside', text: describeMissingStandIn(missed) }
    if (this.#absent === undefined) return response
    return { kind: 'none', obstacle: 'outside', text: `the code calls ${this.#absent}, which the check cannot run` }
  }

  protected surround({ host, lineage }: GroupObject): MemorySurroundings {
    const { directory } = this.#around
    const files = directory && upgradeDirectories(() => join(directory, host.peer, lineage.names[0]!))
    const newCallId = (): string => {
      this.#callIds += 1
      return `${host.peer}-${this.#seed}-${this.#callIds}`
    }
    return { defer: queueMicrotask, outside: { newCallId }, ...(files && { files }) }
  }

  protected reaches(from: GroupObject, to: GroupPeer): boolean {
    const fault = this.#fault
    return to === from.host || fault?.do !== 'cut' || ![from.host.peer, to.peer].includes(fault.peer)
  }

  /** A class that calls its own service expects it on every member. */
  protected override listMembers(object: GroupObject): readonly GroupPeer[] {
    const { names, codes, hosts } = object.lineage
    const callsItself = codes.some((one) => names.some((name) => Object.hasOwn(one.new.interface.calls, name)))
    return callsItself ? this.peers.filter((peer) => isHostedOn(hosts, peer)) : this.peers
  }

  /** The real fleet's groups are not known here, so every group consists of the peers that run the class. */
  protected override listRoster(_group: string, className: string): readonly GroupPeer[] {
    return this.peers.filter((peer) => isHostedOn(this.lineage(className).hosts, peer))
  }

  /** The real fleet's peer names are not known here, so an unknown name is mapped to one of the peers that run the class. */
  #resolve(call: OutwardCall): OutwardCall {
    const { to } = call
    if (typeof to !== 'object' || !('peer' in to) || typeof to.peer !== 'string') return call
    if (this.peers.some(({ peer, name }) => to.peer === peer || to.peer === name)) return call
    const hosts = this.listRoster('', call.class).map(({ peer }) => peer)
    return { ...call, to: { peer: memberOf(to.peer, hosts) } }
  }

  protected override async route(from: GroupObject, given: OutwardCall): Promise<Value> {
    const lineage = this.lineages.find(({ names }) => names.includes(given.class))
    if (lineage === undefined || given.version < lineage.versions[0]!) {
      this.#absent = `${given.class}@${given.version}`
      throw new CallError('Retired', `the check cannot run ${this.#absent}`)
    }
    const call = { ...this.#resolve(given), args: passed(given.args) }
    const { method, args, version } = call
    const end = this.#endAt(from)
    const code = (currentContext()?.link as Link | undefined)?.version ?? end.running
    // The call is recorded before it runs, so that it is listed before the calls that it causes.
    const record = { from: end, code, to: undefined, version, method, args, outcome: { value: undefined } }
    this.#calls.push(record)
    this.#around.work.calls += 1
    try {
      const value = await super.route(from, call)
      Object.assign(record, this.#arrivals.get(call), { outcome: { value } })
      return passed(value)
    } catch (error) {
      const { name } = error as Error
      const arrival = this.#arrivals.get(call) ?? { trouble: this.#fault && 'unreachable' }
      Object.assign(record, arrival, { outcome: { error: name, text: errorMessage(error), isOutage: isOutage(error) } })
      if (name === 'Unavailable' || arrival.trouble !== undefined)
        await new Promise((resolve) => setTimeout(resolve, Math.min(FAILURE_MS, call.timeoutMs)))
      throw error
    } finally {
      this.#arrivals.delete(call)
      // The code of a process that has exited must not go on.
      if (hasProcessEnded()) await NEVER()
    }
  }

  protected deliver(from: GroupObject, to: GroupObject, call: OutwardCall): Promise<Value> {
    const held = this.#held
    return held === undefined || to === from ? this.#send(from, to, call) : this.#sendLate(held, from, to, call)
  }

  async #sendLate(held: HeldMessage, from: GroupObject, to: GroupObject, call: OutwardCall): Promise<Value> {
    const { placed } = this.#running.get(from)!
    const isCallLate = await held.intercept(placed, 'calls')
    try {
      return await this.#send(from, to, call)
    } finally {
      const isReplyLate = await this.#held?.intercept(placed, 'replies')
      const arrival = this.#arrivals.get(call)
      if (arrival !== undefined && (isCallLate || isReplyLate)) arrival.held = isCallLate ? 'calls' : 'replies'
    }
  }

  async #send(from: GroupObject, to: GroupObject, call: OutwardCall): Promise<Value> {
    const { process } = this.#running.get(to)!
    const fault = this.#fault
    // An object is also down for the other classes of its own peer.
    const isCut = fault?.do === 'cut' && fault.peer === to.host.peer && to !== from
    const isOnLink = fault?.do === 'lose' && fault.from === from.host.peer && fault.to === to.host.peer
    const lost = isOnLink && to !== from ? fault.part : undefined
    if (process === undefined || isCut || lost === 'calls')
      throw new CallError('Unavailable', `${to.host.name} is not reachable`)
    const isLost = lost === 'replies'
    const arrival: Arrival = { to: this.#endAt(to) }
    this.#arrivals.set(call, arrival)
    const sent = { ...toChainCall(call, from.host), args: passed(call.args) }
    try {
      const value = passed(await process.run(() => to.answer(call.class, sent, call.observersOnly)))
      if (!isLost) return value
    } catch (error) {
      if (call.version > to.node.highest && to.lineage.versions.includes(call.version)) arrival.trouble = 'unserved'
      if (!isLost || (error as CallError).executed === 'no') throw error
    }
    arrival.trouble = 'lost'
    throw new CallError('OutcomeUnknown', `the connection to ${to.host.name} was lost before its response`)
  }

  #endAt(object: GroupObject): CallEnd {
    return { object: this.#running.get(object)!.placed, running: object.node.current }
  }
}
