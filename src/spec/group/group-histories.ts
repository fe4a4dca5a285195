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
  /** The new strings that the call returned when it was generated, by their path. Later calls pass on what it returns there now. */
  issued?: ReadonlyMap<string, string> | undefined
}

/** One background message of an object, or its reply, is late. It arrives after the last step, and no client ever waits for it. */
export interface Hold {
  readonly do: 'hold'
  readonly part: 'calls' | 'replies'
  readonly from: Placed
  /** The number of the object's messages that pass first. */
  readonly skips: number
}

/**
 * In a long history, the next message between any two objects is late, or its reply is. It arrives at the next step that is no call,
 * and a client may wait for it. With the part `start`, the next two calls begin at the same moment instead, and their messages arrive together.
 */
export interface Overlap extends Pick<Hold, 'skips'> {
  readonly do: 'overlap'
  readonly part: Hold['part'] | 'start'
  /** Whether timers fire between the calls, so that later messages arrive first. */
  readonly isOvertaken: boolean
}

export interface Wait {
  readonly do: 'wait'
  readonly ms: number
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

export type GroupStep = ClientCall | GroupMove | Fault | Overlap | Wait | { readonly do: 'heal' }

export interface GroupHistory {
  /** The phase of all objects in the uniform run. The clients are written for that version. */
  readonly uniform: 'old' | 'new'
  readonly steps: readonly GroupStep[]
  /** The phase that all objects of both runs reach in the end. */
  readonly last: Phase
  /** The calls of observers that reveal the final state. */
  readonly reads: readonly ClientCall[]
  /** Is set in a long history, and says how time passes after each write. */
  readonly pace?: Pace
}

export interface Pace {
  readonly jumpsMs: readonly number[]
  /** Whether the periodic timers fire at every jump, so that their intervals do not matter. */
  readonly isEager: boolean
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
  /** The number of writes to the stores. */
  readonly writes: number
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
  pass(jumpsMs: readonly number[], seed: number, isEager?: boolean): Promise<Response>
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
  /** Selects other random numbers for the calls, the timers and the starts. @default 0 */
  readonly luck?: number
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
/** Little time passes, so that a cached entry outlives many steps, and the steps of an overlap stay below the timeout of a call. */
export const BRISK: Pace = { jumpsMs: [200, 800, 1_000], isEager: true }
export const MAX_OVERLAPPING = 4
const LONG_BACKOFF_MS = 1_800_000
export const LONGEST_INTERVAL_MS = 86_400_000
const SLOWER = 4
const OTHER_SEED = 7_919

export const isFault = (step: GroupStep): step is Fault => ['cut', 'lose', 'hold'].includes(step.do)
export const isDisturbance = (step: GroupStep): boolean => isFault(step) || step.do === 'overlap'
/** Whether a disturbance is under way before the step at an index. */
export const isDisturbed = (steps: readonly GroupStep[], at: number): boolean =>
  (steps.slice(0, at).findLast((step) => isDisturbance(step) || step.do === 'heal')?.do ?? 'heal') !== 'heal'
export const isRemote = ({ from, to }: PeerCall): boolean => to !== undefined && to.object !== from.object
export const isUpgraded = ({ levels }: GroupService): boolean => levels.old !== levels.new
export const versionAt = ({ versions }: GroupService, level: number): number => versions[level]!.version
export const listClientCalls = ({ steps }: GroupHistory): ClientCall[] => steps.filter((step) => step.do === 'call')
export const listPeerCalls = ({ traces }: GroupRun): PeerCall[] => traces.flatMap(({ calls }) => calls)

/** Returns the steps that take all upgraded objects to a phase. */
export const listMoves = ({ objects }: GroupSetup, phase: Phase): GroupMove[] =>
  objects.filter(({ service }) => isUpgraded(service)).map((object) => ({ do: 'move', object, phase }))

/** Returns the calls that ask the invariants of one version of a class on every peer. */
export function listInvariantReads({ objects }: GroupSetup, service: GroupService, side: 'old' | 'new'): ClientCall[] {
  const level = service.levels[side]
  const methods = service.versions[level]!.methods.filter(({ name }) => service.invariants[side].includes(name))
  return objects
    .filter((object) => object.service === service)
    .flatMap((object) => methods.map((method) => ({ do: 'call', object, level, method, args: [], seed: 1 }) as const))
}

export const isInvariant = ({ object: { service }, method }: ClientCall): boolean =>
  [...service.invariants.old, ...service.invariants.new].includes(method.name)

export function isTrue({ responses }: GroupRun, read: ClientCall): boolean {
  const response = responses.get(read)
  return response?.kind === 'value' && response.value === true
}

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

/** Lists the scalars of a response that are in no list, whose order may vary. */
export function listFields(value: Value, path = ''): [path: string, value: Value][] {
  if (!isRecord(value)) return Array.isArray(value) ? [] : [[path, value]]
  return Object.entries(value).flatMap(([name, one]) => listFields(one as Value, `${path}.${name}`))
}

export function withRenamed(value: Value, names: ReadonlyMap<Value, Value>): Value {
  if (Array.isArray(value)) return value.map((item) => withRenamed(item, names))
  if (!isRecord(value)) return names.get(value) ?? value
  return Object.fromEntries(Object.entries(value).map(([name, one]) => [name, withRenamed(one as Value, names)]))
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
  /** The ids that this run has returned in place of those that the steps name. */
  readonly #renamed = new Map<Value, Value>()
  #pending: Trace[] = []
  #starts = 0
  /** The overlap that is under way. `finish` awaits the response to its first call. */
  #overlap: { step: Overlap; calls: number; finish?: () => Promise<void> } | undefined

  constructor(setup: GroupSetup, history: GroupHistory, isMixed: boolean, options: PlayOptions) {
    this.#setup = setup
    this.#group = setup.open(options.isFresh)
    this.#history = history
    this.#isMixed = isMixed
    this.#options = options
    this.#seed = (options.isSlow === true ? OTHER_SEED : 1) + (options.luck ?? 0)
  }

  async play(): Promise<void> {
    const { uniform, steps, pace, reads } = this.#history
    try {
      this.#expect(await this.#group.start(this.#seed))
      if (!this.#isMixed && uniform === 'new') await this.#moveAll('new')
      await this.#pass(STEP_JUMPS_MS)
      for (const [at, step] of steps.entries()) {
        await (pace === undefined ? this.#perform(step, steps[at + 1]) : this.#performInLong(step, pace))
        this.#endTrace()
      }
      await this.#endOverlap()
      if (pace === undefined || reads.length > 0) await this.#finish()
    } catch (error) {
      if (!(error instanceof Stopped)) throw error
    } finally {
      this.#endTrace()
      await this.#group.close()
    }
  }

  async #perform(step: GroupStep, next: GroupStep | undefined): Promise<void> {
    const group = this.#group
    if (isFault(step)) return group.setFault(step)
    const isRead = step.do === 'call' && step.method.kind === 'observer'
    if (isRead && this.#options.delaysReads === true) await this.#pass([LONGEST_INTERVAL_MS, ...STEP_JUMPS_MS])
    await this.#take(step)
    const movesTogether = step.do === 'move' && next?.do === 'move'
    // The sender's timer must not fire before a held message arrives, or it would send what the sender is about to lose.
    if (group.isHolding) await this.#tick(next === undefined ? [] : [1])
    else if (!movesTogether) await this.#pass(STEP_JUMPS_MS)
  }

  async #take(step: GroupStep): Promise<void> {
    if (step.do === 'heal') this.#group.setFault(undefined)
    else if (step.do === 'call') await this.#call(step)
    else if (step.do === 'move') await this.#move(step.object, this.#isMixed ? step.phase : this.#history.uniform)
  }

  /** Reads and rejected calls take no time, which keeps a long history cheap. */
  async #performInLong(step: GroupStep, { jumpsMs, isEager }: Pace): Promise<void> {
    const overlap = this.#overlap
    if (overlap !== undefined && step.do === 'call' && overlap.calls++ < MAX_OVERLAPPING) {
      const isFirst = overlap.finish === undefined
      if (isFirst) {
        const respond = await this.#group.begin(this.#asMade(step), overlap.step)
        overlap.finish = () => this.#call(step, respond)
      } else await this.#call(step)
      // A timer may be due at any moment, so an early one does not make the history unreal.
      const awaitsTimer = isFirst && overlap.step.part !== 'start' && !this.#group.isHolding
      const passes = awaitsTimer || (!isFirst && overlap.step.isOvertaken)
      return await (passes ? this.#tick(isEager ? jumpsMs : BRISK.jumpsMs, true) : this.#tick([1]))
    }
    await this.#endOverlap()
    if (step.do === 'overlap') this.#overlap = { step, calls: 0 }
    if (isFault(step)) this.#group.setFault(step)
    await this.#take(step)
    if (step.do === 'wait') await this.#tick([step.ms], isEager)
    const hasWritten =
      step.do === 'call' && step.method.kind === 'mutator' && this.run.responses.get(step)!.kind === 'value'
    if (hasWritten || ['heal', 'wait', 'move'].includes(step.do)) await this.#tick(jumpsMs, isEager)
  }

  async #endOverlap(): Promise<void> {
    await this.#overlap?.finish?.()
    this.#overlap = undefined
  }

  /** At least a millisecond passes between two writes, which might otherwise get the same id. */
  async #tick(jumpsMs: readonly number[], isEager = false): Promise<void> {
    this.#expect(await this.#group.pass(jumpsMs, this.#seed, isEager))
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
    const seed = call.seed + OTHER_SEED * (this.#options.luck ?? Number(this.#options.isReseeded === true))
    const args = this.#renamed.size === 0 ? call.args : call.args.map((one) => withRenamed(one, this.#renamed))
    return { ...(this.#isMixed ? asMixed(call) : call), args, seed }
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
    for (const [path, value] of call.issued !== undefined && response.kind === 'value'
      ? listFields(response.value)
      : [])
      if (call.issued!.has(path)) this.#renamed.set(call.issued!.get(path), value)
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
      writes: parts.reduce((sum, { writes }) => sum + writes, 0),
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
const MAX_LONG_ATTEMPTS = 200

/** Removes steps as long as the history still shows a fault. The network's faults go first, and then the steps from the end. */
export async function shortenGroup(
  history: GroupHistory,
  shows: (history: GroupHistory) => Promise<boolean>
): Promise<GroupHistory> {
  let best = history
  let left = history.pace === undefined ? MAX_ATTEMPTS : MAX_LONG_ATTEMPTS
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
  if (history.pace !== undefined) {
    // Most steps of a long history do not matter, so they go by kinds and in runs.
    const kindOf = (step: GroupStep): unknown => (step.do === 'call' ? step.method : step.do)
    const earlier = best.steps.slice(0, -1)
    for (const some of Map.groupBy(earlier, kindOf).values()) await attempt(without((one) => some.includes(one)))
    for (let size = best.steps.length >> 2; size > 1; size >>= 1)
      for (let at = best.steps.length - 1 - size; at >= 0; at -= size)
        await attempt({ ...best, steps: best.steps.toSpliced(at, size) })
  }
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
