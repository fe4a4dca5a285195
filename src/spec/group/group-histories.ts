/**
 * Defines the histories of a group of peers, and runs them (SPEC Q44). Each history is run twice. In the *mixed* run the objects
 * upgrade one by one. In the *uniform* run they all have one version, and restart instead.
 *
 * The clock advances after every call, until its messages have normally arrived. Work stays in flight only because of a fault, and
 * both runs get the same faults. Otherwise a shorter retry interval would change the order of events, and look like a mistake.
 */

import type { Value } from '../../versions/author-api.ts'
import type { KnownValues } from '../invisibility/generated-arguments.ts'
import type { ChainCall, ChainMethod, ChainVersion, Response } from '../invisibility/paired-histories.ts'
import { isRecord, type ValueType } from '../invisibility/value-types.ts'

/** Whether an object runs the previous version, the new one, or the rollback. */
export type Phase = 'old' | 'new' | 'undone'

export interface GroupService {
  readonly name: string
  /** The name of the class at each level. */
  readonly titles: readonly string[]
  readonly versions: readonly ChainVersion[]
  /** The level of the class in each phase. They are all equal unless the upgrade replaces the class. */
  readonly levels: Readonly<Record<Phase, number>>
  /** Whether the upgrade adds the class. Such a class runs from the beginning of each history. */
  readonly isAdded: boolean
  /** The methods whose behaviour changes on purpose. */
  readonly changes: ReadonlySet<string>
  /** The observers that each version names as invariants. `isRepeated` is false if the new version only has them from the old one. */
  readonly invariants: Readonly<Record<'old' | 'new', readonly string[]> & { isRepeated: boolean }>
  /** The methods that an access list reserves for peers. */
  readonly reserved: ReadonlySet<string>
  readonly known: KnownValues
}

/** The object of a class on a peer. */
export interface Placed {
  readonly peer: string
  readonly service: GroupService
}

export type Entries = Readonly<Record<string, Value>>

export interface ClientCall extends ChainCall {
  readonly object: Placed
  /** The method of the previous version that the mixed run calls instead, as an old client would. */
  readonly asOld?: ChainMethod
}

/** One background message of an object, or its reply, is late. It arrives after the last step, and no client ever waits for it. */
export interface Hold {
  readonly do: 'hold'
  readonly part: 'calls' | 'replies'
  readonly from: Placed
  /** The number of the object's messages that pass first. */
  readonly skips: number
  /** Whether time passes while the message is held, so that later messages arrive first. */
  readonly isOvertaken: boolean
}

/** The next call awaits a late message, and returns only after the call that follows it. No law can compare such a history. */
export interface Overlap extends Pick<Hold, 'part' | 'from' | 'skips'> {
  readonly do: 'overlap'
}

export type Fault =
  | Hold
  | { readonly do: 'cut'; readonly peer: string }
  /**
   * The calls from one peer to another do not arrive, or they are executed but their caller does not learn that. A fault names no
   * method, because it would miss the version that calls another one.
   */
  | { readonly do: 'lose'; readonly part: 'calls' | 'replies'; readonly from: string; readonly to: string }

export interface GroupMove {
  readonly do: 'move'
  readonly object: Placed
  readonly phase: Phase
}

export type GroupStep = ClientCall | GroupMove | Fault | Overlap | { readonly do: 'heal' | 'wait' }

export interface GroupHistory {
  /** The phase of all objects in the uniform run. The clients are written for that version. */
  readonly uniform: 'old' | 'new'
  readonly steps: readonly GroupStep[]
  /** The phase that all objects of both runs reach in the end. */
  readonly last: Phase
  /** The calls of observers that reveal the final state. */
  readonly reads: readonly ClientCall[]
}

/** An object, and the version that it was running at the time of a call. */
export interface CallEnd {
  readonly object: Placed
  readonly running: number
}

/** A call that the code has made to another object. */
export interface PeerCall {
  readonly from: CallEnd
  /** The version of the calling code. It differs from `from.running` if an adapter made the call. */
  readonly code: number
  /** The last object that the call has reached, if any. */
  readonly to: CallEnd | undefined
  readonly version: number
  readonly method: string
  readonly args: readonly Value[]
  /** `error` is the name of the error. An outage is an error after which a caller should retry. */
  readonly outcome:
    | { readonly value: Value }
    | { readonly error: string; readonly text: string; readonly isOutage: boolean }
  readonly trouble?: 'unreachable' | 'lost' | 'unserved' | undefined
  /** The part of the call that was held while clients called. */
  readonly held?: Hold['part']
}

/** What the code has done since the last trace was taken. */
export interface Trace {
  readonly calls: PeerCall[]
  /** The calls that objects have made through `context.self`. */
  readonly ownCalls: { service: GroupService; method: string; args: readonly Value[] }[]
  /** Identifies the code that has run for the methods in `changes`. */
  readonly changed: Map<string, string>
  readonly hasWritten: boolean
}

/** A group that runs the packed code. If that code fails, its methods return the failure as a response instead of throwing. */
export interface RunningGroup {
  /** Installs the previous version on empty states. */
  start(seed: number): Promise<Response>
  /** Stops an object and starts it in a phase, which may be its present one. */
  move(object: Placed, phase: Phase, seed: number): Promise<Response>
  call(call: ClientCall): Promise<Response>
  /** Runs a call until its message is held. The returned function releases that message, and awaits the response. */
  begin(call: ClientCall, overlap: Overlap): Promise<() => Promise<Response>>
  setFault(fault: Fault | undefined): void
  readonly isHolding: boolean
  /** Advances the clock in jumps, until a message gets held. The timers that are due fire once after each jump. */
  pass(jumpsMs: readonly number[], seed: number): Promise<Response>
  /** The longest delay of a timer that is set. */
  readonly longestTimerMs: number
  takeTrace(): Trace
  /** Returns the entries that an object has stored. */
  entries(object: Placed): Entries
  close(): Promise<void>
}

export interface GroupSetup {
  readonly objects: readonly Placed[]
  /** The ids, names and labels of the peers. */
  readonly addresses: readonly string[]
  /** @param isFresh whether each start evaluates the modules again, as a new process would. This is slow. */
  open(isFresh?: boolean): RunningGroup
  /** Tests the laws of a class's new form on the entries of an object at this level. Describes a law that is broken. */
  findBrokenLaw(service: GroupService, level: number, entries: Entries): Promise<string | undefined>
}

export interface PlayOptions {
  /** Whether several times as much time passes, with other random numbers for the timers and the starts. */
  readonly isSlow?: boolean
  /** Whether the clients' calls get other ids and random numbers. */
  readonly isReseeded?: boolean
  /** Whether a day passes before each read among the steps. */
  readonly delaysReads?: boolean
  /** Whether each start of an object gets other random numbers, as it would on a real peer. */
  readonly reseedsStarts?: boolean
  /** Whether the slowest timers fire several times before the final reads. */
  readonly waitsLonger?: boolean
  readonly isFresh?: boolean
  readonly keepsEntries?: boolean
}

export interface GroupRun {
  readonly responses: Map<ClientCall, Response>
  /** The calls between objects that were made before a client got its response. */
  readonly nested: Map<ClientCall, readonly PeerCall[]>
  /** One trace for each step, and one for the end of the history. */
  readonly traces: Trace[]
  /** With `keepsEntries`, the stored entries before the last upgrades and after them. */
  entries?: Record<'written' | 'final', Map<Placed, Entries>>
  /** Why the run has stopped early. */
  failure?: Extract<Response, { kind: 'none' }>
}

/** The jumps after a step. The early ones are short, so that a message can take several hops. */
export const STEP_JUMPS_MS = [200, 800, 4_000, 10_000, 15_000]
/** The jumps after the last fault has ended, which must outlast a back-off. */
const RECOVERY_JUMPS_MS = [...STEP_JUMPS_MS, 30_000, 60_000, 120_000]
/** The jumps after a step while a message is overtaken. Those of two steps stay below the timeout of a call. */
const OVERTAKING_JUMPS_MS = [200, 800, 2_000]
const LONG_BACKOFF_MS = 1_800_000
const LONGEST_INTERVAL_MS = 86_400_000
const SLOWER = 4
const OTHER_SEED = 7_919

export const isFault = (step: GroupStep): step is Fault => ['cut', 'lose', 'hold'].includes(step.do)
export const isRemote = ({ from, to }: PeerCall): boolean => to !== undefined && to.object !== from.object
export const isUpgraded = ({ levels }: GroupService): boolean => levels.old !== levels.new
export const versionAt = ({ versions }: GroupService, level: number): number => versions[level]!.version
export const listClientCalls = ({ steps }: GroupHistory): ClientCall[] => steps.filter((step) => step.do === 'call')
export const listPeerCalls = ({ traces }: GroupRun): PeerCall[] => traces.flatMap(({ calls }) => calls)

/** Returns the steps that take all upgraded objects to a phase. */
export const listMoves = ({ objects }: GroupSetup, phase: Phase): GroupMove[] =>
  objects.filter(({ service }) => isUpgraded(service)).map((object) => ({ do: 'move', object, phase }))

/** Whether the clients of the previous version can still read the state after the upgrade. */
export function hasOldObservers({ versions, levels }: GroupService): boolean {
  const isServed = levels.old === levels.new || versions[levels.new]!.hasPast
  return isServed && versions[levels.old]!.methods.some(({ kind }) => kind === 'observer')
}

/** Whether a call shows only what the previous version knows. Without a past adapter, the new observers have to stand in. */
export function isKnownToOld({ object: { service }, level, method }: ClientCall): boolean {
  if (level === service.levels.old || !hasOldObservers(service)) return true
  const namesake = service.versions[service.levels.old]!.methods.find(({ name }) => name === method.name)
  const result = JSON.stringify(method.result)
  // A type that is not declared may hide a new field.
  return JSON.stringify(namesake?.result) === result && !result.includes('"unknown"')
}

/** Returns the call as the mixed run makes it. */
export function asMixed(call: ClientCall): ClientCall {
  return call.asOld === undefined ? call : { ...call, level: call.object.service.levels.old, method: call.asOld }
}

/** Removes the fields that none of a value's possible types declares. */
export function keepDeclared(value: Value, given: readonly ValueType[]): Value {
  const types = given.flatMap((type) => (type.kind === 'union' ? type.of : [type]))
  if (types.some(({ kind }) => kind === 'unknown' || kind === 'union' || kind === 'tuple')) return value
  const items = types.flatMap((type) => (type.kind === 'list' ? [type.of] : []))
  if (Array.isArray(value)) return value.map((item) => keepDeclared(item, items))
  const objects = types.filter((type) => type.kind === 'object')
  if (!isRecord(value) || objects.length === 0) return value
  const fields = Object.entries(value).flatMap(([name, field]) => {
    const declared = objects.flatMap((type) => type.fields.find((one) => one.name === name)?.type ?? type.others ?? [])
    return declared.length === 0 ? [] : [[name, keepDeclared(field as Value, declared)]]
  })
  return Object.fromEntries(fields)
}

class Stopped extends Error {}

/** One run of a history. */
class Player {
  readonly run: GroupRun = { responses: new Map(), nested: new Map(), traces: [] }
  readonly #setup: GroupSetup
  readonly #group: RunningGroup
  readonly #history: GroupHistory
  readonly #isMixed: boolean
  readonly #options: PlayOptions
  readonly #seed: number
  #pending: Trace[] = []
  #starts = 0
  #overlap: Overlap | undefined
  /** Finishes the first call of an overlap. */
  #finishCall: (() => Promise<void>) | undefined

  constructor(setup: GroupSetup, history: GroupHistory, isMixed: boolean, options: PlayOptions) {
    this.#setup = setup
    this.#group = setup.open(options.isFresh)
    this.#history = history
    this.#isMixed = isMixed
    this.#options = options
    this.#seed = options.isSlow === true ? OTHER_SEED : 1
  }

  async play(): Promise<void> {
    const { uniform, steps } = this.#history
    try {
      this.#expect(await this.#group.start(this.#seed))
      if (!this.#isMixed && uniform === 'new') await this.#moveAll('new')
      await this.#pass(STEP_JUMPS_MS)
      for (const [at, step] of steps.entries()) {
        await this.#perform(step, steps[at + 1])
        this.#endTrace()
      }
      await this.#finish()
    } catch (error) {
      if (!(error instanceof Stopped)) throw error
    } finally {
      this.#endTrace()
      await this.#group.close()
    }
  }

  async #perform(step: GroupStep, next: GroupStep | undefined): Promise<void> {
    const group = this.#group
    const overlap = this.#overlap
    this.#overlap = step.do === 'overlap' ? step : undefined
    if (step.do === 'overlap') return
    if (isFault(step)) return group.setFault(step)
    const startsTwoCalls = step.do === 'call' && next?.do === 'call'
    if (overlap !== undefined && startsTwoCalls) return await this.#begin(step, overlap)
    const isRead = step.do === 'call' && step.method.kind === 'observer'
    const isDelayed = isRead && this.#options.delaysReads === true
    if (isDelayed || step.do === 'wait') await this.#pass([LONGEST_INTERVAL_MS, ...STEP_JUMPS_MS])
    if (step.do === 'heal') group.setFault(undefined)
    else if (step.do === 'call') await this.#call(step)
    else if (step.do === 'move') await this.#move(step.object, this.#isMixed ? step.phase : this.#history.uniform)
    await this.#finishCall?.()
    this.#finishCall = undefined
    const movesTogether = step.do === 'move' && next?.do === 'move'
    if (group.isHolding) await this.#passWhileHeld(next)
    else if (!movesTogether) await this.#pass(STEP_JUMPS_MS)
  }

  /** The sender's timer must not fire before the message arrives, or it would send what the sender is about to lose. */
  async #passWhileHeld(next: GroupStep | undefined): Promise<void> {
    const isOvertaken = this.#history.steps.some((step) => step.do === 'hold' && step.isOvertaken)
    if (isOvertaken) this.#expect(await this.#group.pass(OVERTAKING_JUMPS_MS, this.#seed))
    // Two calls in one millisecond might get the same id.
    else if (next !== undefined) this.#expect(await this.#group.pass([1], this.#seed))
  }

  /** The work in flight is finished before the last upgrades, so that the uniform run never migrates it. */
  async #finish(): Promise<void> {
    const { steps, last, reads } = this.#history
    this.#group.setFault(undefined)
    if (steps.some(isFault)) await this.#pass(RECOVERY_JUMPS_MS)
    if (steps.some(isFault) && this.#options.isSlow === true) await this.#pass([LONG_BACKOFF_MS, ...STEP_JUMPS_MS])
    const written = this.#listEntries()
    await this.#moveAll(last)
    await this.#pass(RECOVERY_JUMPS_MS)
    for (let left = this.#options.waitsLonger === true ? SLOWER : 0; left > 0; left--)
      await this.#pass([Math.max(LONG_BACKOFF_MS, this.#longestTimerMs), ...STEP_JUMPS_MS])
    if (written.size > 0) this.run.entries = { written, final: this.#listEntries() }
    for (const read of reads) await this.#call(read)
  }

  #listEntries(): Map<Placed, Entries> {
    const objects = this.#options.keepsEntries === true ? this.#setup.objects : []
    return new Map(objects.map((object) => [object, this.#group.entries(object)]))
  }

  #asMade(call: ClientCall): ClientCall {
    const seed = this.#options.isReseeded === true ? call.seed + OTHER_SEED : call.seed
    return { ...(this.#isMixed ? asMixed(call) : call), seed }
  }

  async #begin(call: ClientCall, overlap: Overlap): Promise<void> {
    const respond = await this.#group.begin(this.#asMade(call), overlap)
    this.#finishCall = () => this.#call(call, respond)
    // Two calls in one millisecond might get the same id.
    this.#expect(await this.#group.pass([1], this.#seed))
  }

  async #call(call: ClientCall, respond = () => this.#group.call(this.#asMade(call))): Promise<void> {
    this.#pending.push(this.#group.takeTrace())
    const response = await respond()
    this.#pending.push(this.#group.takeTrace())
    // Old clients ignore the new fields that a form passes through.
    const isOld = response.kind === 'value' && call.level === call.object.service.levels.old
    this.run.responses.set(
      call,
      isOld ? { ...response, value: keepDeclared(response.value, [call.method.result]) } : response
    )
    this.run.nested.set(call, this.#pending.at(-1)!.calls)
    const isRefused = response.kind === 'none' && ['refused', 'unserved'].includes(response.obstacle)
    if (!isRefused) this.#expect(response)
  }

  async #moveAll(phase: Phase): Promise<void> {
    for (const object of this.#setup.objects) await this.#move(object, phase)
  }

  async #move(object: Placed, phase: Phase): Promise<void> {
    if (this.#options.reseedsStarts === true) this.#starts += 1
    this.#expect(await this.#group.move(object, phase, this.#seed + this.#starts))
  }

  get #longestTimerMs(): number {
    return Math.min(this.#group.longestTimerMs, LONGEST_INTERVAL_MS)
  }

  async #pass(jumpsMs: readonly number[]): Promise<void> {
    // A version may send only every few minutes.
    const longestMs = this.#longestTimerMs
    const slowly = [...jumpsMs, ...(longestMs > jumpsMs.at(-1)! ? [longestMs] : [])]
    const jumps = this.#options.isSlow === true ? slowly.flatMap((ms) => Array<number>(SLOWER).fill(ms)) : jumpsMs
    this.#expect(await this.#group.pass(jumps, this.#seed + this.run.traces.length))
  }

  #expect(response: Response): void {
    if (response.kind !== 'none') return
    this.run.failure = response
    throw new Stopped()
  }

  #endTrace(): void {
    const parts = [...this.#pending, this.#group.takeTrace()]
    this.#pending = []
    this.run.traces.push({
      calls: parts.flatMap(({ calls }) => calls),
      ownCalls: parts.flatMap(({ ownCalls }) => ownCalls),
      changed: new Map(parts.flatMap(({ changed }) => [...changed])),
      hasWritten: parts.some(({ hasWritten }) => hasWritten)
    })
  }
}

export async function playGroup(
  setup: GroupSetup,
  history: GroupHistory,
  run: 'mixed' | 'uniform',
  options: PlayOptions = {}
): Promise<GroupRun> {
  const player = new Player(setup, history, run === 'mixed', options)
  await player.play()
  return player.run
}

/** The maximum number of candidates that are run while shrinking one history. */
const MAX_ATTEMPTS = 80

/** Removes steps as long as the history still shows a fault. The network's faults go first, and then the steps from the end. */
export async function shortenGroup(
  history: GroupHistory,
  shows: (history: GroupHistory) => Promise<boolean>
): Promise<GroupHistory> {
  let best = history
  let left = MAX_ATTEMPTS
  const attempt = async (tried: GroupHistory): Promise<void> => {
    const isShorter = tried.steps.length < best.steps.length || tried.last !== best.last
    if (isShorter && left-- > 0 && (await shows(tried))) best = tried
  }
  const without = (isLeftOut: (step: GroupStep) => boolean): GroupHistory => ({
    ...best,
    steps: best.steps.filter((step) => !isLeftOut(step))
  })
  await attempt(without((step) => isFault(step) || step.do === 'heal'))
  await attempt({ ...without((step) => step.do === 'move' && step.phase === 'undone'), last: 'new' })
  for (let before = Number.POSITIVE_INFINITY; best.steps.length < before;) {
    before = best.steps.length
    for (const step of best.steps.toReversed()) await attempt(without((one) => one === step))
  }
  return best
}

/** Shortens a history in which a call fails. If a final read has caused that call, the read becomes a step, so that the report shows it. */
export async function shortenToSteps(
  setup: GroupSetup,
  history: GroupHistory,
  shows: (history: GroupHistory) => Promise<boolean>
): Promise<GroupHistory> {
  const moves = listMoves(setup, history.last)
  const endings = history.reads.map((read): GroupStep[] => [{ do: 'heal' }, ...moves, read])
  for (const ending of [[], ...endings]) {
    const candidate = { ...history, steps: [...history.steps, ...ending], reads: [] }
    if (await shows(candidate)) return await shortenGroup(candidate, shows)
  }
  return await shortenGroup(history, shows)
}
