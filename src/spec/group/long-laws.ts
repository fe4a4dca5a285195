/**
 * Compares the responses of a long history between peers of the previous version and peers that have all upgraded (SPEC Q51). Unlike
 * the final reads of the other histories, they show a mistake that an expiry or a restart would hide later.
 */
import { listLeaves } from '../invisibility/value-types.ts'
import { keyOf } from '../model/deep-equality.ts'
import { includesSpot, isWithin, listDifferences, type Spot, valuesAt } from './differences.ts'
import {
  BRISK,
  type ClientCall,
  type GroupHistory,
  type GroupRun,
  type GroupSetup,
  type GroupStep,
  isDisturbance,
  isDisturbed,
  isFault,
  isInvariant,
  isTrue,
  LONGEST_INTERVAL_MS,
  listClientCalls,
  type Pace,
  playGroup,
  STEP_JUMPS_MS,
  shortenGroup
} from './group-histories.ts'
import { findIntended, type PairedRuns, playPair, type Violation } from './group-laws.ts'

/** Every timestamp differs at this pace, and far less expires. */
const HASTY: Pace = { jumpsMs: [21, 22, 23, 24, 25, 26], isEager: true }
/** The paces at which the timers fire only when they are due. */
const REAL_PACES: Pace[] = [BRISK.jumpsMs, [200, 800, 9_000], STEP_JUMPS_MS, [...STEP_JUMPS_MS, 60_000, 1_000]].map(
  (jumpsMs) => ({ jumpsMs, isEager: false })
)
/** Examining a difference takes about as long as this many long histories. */
const EXAMINATION_COST = 2
/** A random choice of the code may come out in the same way several times. */
const RESEEDED_RUNS = 8
const MAX_ORDERS = 100

/** Returns the history at the first pace with punctual timers that still shows a fault, so that the report shows what can happen. */
export async function findRealPace(
  history: GroupHistory,
  shows: (history: GroupHistory) => Promise<boolean>
): Promise<GroupHistory | undefined> {
  for (const pace of REAL_PACES) if (await shows({ ...history, pace })) return { ...history, pace }
  return undefined
}

const hasAsked = ({ nested }: GroupRun, call: ClientCall): boolean => (nested.get(call)?.length ?? 0) > 0

/** Lists the methods that have responded from memory to a call for which they had asked other objects before. */
function listCaching(history: GroupHistory, run: GroupRun): Set<ClientCall['method']> {
  const served = listClientCalls(history).filter((call) => run.responses.get(call)?.kind === 'value')
  const alike = Map.groupBy(served, ({ object, method, args }) => keyOf([object.peer, method.name, args]))
  // The messages of overlapping calls cannot be told apart, so such a call may have asked.
  const mayHaveAsked = (call: ClientCall): boolean =>
    hasAsked(run, call) || isDisturbed(history.steps, history.steps.indexOf(call))
  const remembers = (calls: ClientCall[]): boolean =>
    calls.some((call, at) => at > 0 && !mayHaveAsked(call) && mayHaveAsked(calls[at - 1]!))
  return new Set([...alike.values()].filter(remembers).map(([call]) => call!.method))
}

/** Describes a response without its ids and amounts. A call that a run lacks has failed. */
function outcomeOf({ responses }: GroupRun, call: ClientCall): string {
  const response = responses.get(call)
  return response?.kind === 'value' ? listLeaves(response.value).map(Boolean).join() : 'failed'
}

function listPermutations<Item>(items: readonly Item[]): Item[][] {
  if (items.length === 0) return [[]]
  return items.flatMap((item, at) => listPermutations(items.toSpliced(at, 1)).map((rest) => [item, ...rest]))
}

/** Lists the undisturbed histories that have the disturbed calls in any order. A call that has failed may have had no effect. */
function listSerialOrders({ steps }: GroupHistory, { responses }: GroupRun): GroupStep[][] {
  let orders: GroupStep[][] = [[]]
  let disturbed: GroupStep[] | undefined
  const hasFailed = (step: GroupStep): boolean => step.do === 'call' && responses.get(step)?.kind !== 'value'
  for (const step of steps) {
    if (isDisturbance(step)) disturbed ??= []
    else if (disturbed !== undefined && step.do !== 'heal') disturbed.push(step)
    else {
      const { moves = [], all = [] } = Object.groupBy(disturbed ?? [], (one) => (one.do === 'move' ? 'moves' : 'all'))
      const subsets = all
        .filter(hasFailed)
        .reduce((some, failed) => some.flatMap((one) => [one, one.filter((other) => other !== failed)]), [all])
      const middles = all.length > 4 ? [] : subsets.flatMap(listPermutations)
      orders = orders
        .flatMap((order) => middles.map((middle) => [...order, ...middle, ...moves, step]))
        .slice(0, MAX_ORDERS + 1)
      disturbed = undefined
    }
  }
  return orders
}

export class LongComparison {
  /** The work that the examinations have taken, in long histories. */
  cost = 0
  readonly #setup: GroupSetup
  /** The invariants that the previous version has not always kept between the steps, such as one that waits for an expiry. */
  readonly #eventual = new Set<ClientCall['method']>()
  /** The methods for which only one version has a cache. Whether and how long to cache is the author's choice. */
  #newlyCaching: ReadonlySet<ClientCall['method']> = new Set()

  constructor(setup: GroupSetup) {
    this.#setup = setup
  }

  async findViolation(found: PairedRuns): Promise<Violation | undefined> {
    const { history, mixed, uniform } = found
    this.#newlyCaching = listCaching(history, mixed).symmetricDifference(listCaching(history, uniform))
    for (const call of listClientCalls(history).filter(isInvariant))
      if (uniform.responses.has(call) && !isTrue(uniform, call)) this.#eventual.add(call.method)
    const differences = this.#listDifferences(found)
    if (differences.length === 0) return undefined
    const hasty = await this.#playHastily(history)
    const varying = listDifferences(listClientCalls(history), uniform, hasty.uniform)
    const lasting = this.#listDifferences(hasty)
    const spot = differences.find((one) => !isWithin(varying, one) && includesSpot(lasting, one))
    this.cost += 0.2
    if (spot === undefined) return undefined
    this.cost += EXAMINATION_COST
    return await this.#confirm(
      { ...history, steps: history.steps.slice(0, history.steps.indexOf(spot.call) + 1) },
      spot
    )
  }

  #playHastily(history: GroupHistory, luck = 1): Promise<PairedRuns> {
    return playPair(this.#setup, { ...history, pace: HASTY }, { luck })
  }

  /**
   * Lists the differences outside of the disturbances. Once the versions may rightly differ, only the invariants are compared. An
   * expiry would make such an invariant true again, but clients have seen the stale data by then.
   */
  #listDifferences(runs: PairedRuns): Spot[] {
    const { history, mixed, uniform } = runs
    const compared: ClientCall[] = []
    let disturbance: GroupStep | undefined
    let hasTakenLarge = false
    let mayDiffer = false
    for (const [at, step] of history.steps.entries()) {
      mayDiffer ||= findIntended(runs, at, at + 1) !== undefined
      if (step.do === 'heal') disturbance = undefined
      if (isDisturbance(step)) disturbance = step
      if (step.do !== 'call') continue
      const kinds = [mixed, uniform].map(({ responses }) => responses.get(step)?.kind ?? 'none')
      if (kinds.includes('none')) break
      // A version may set a limit on sizes, and a fault may hit a link that only one version uses.
      const mayFail = (step.isLarge === true && !hasTakenLarge) || (disturbance !== undefined && isFault(disturbance))
      mayDiffer ||= mayFail && kinds[0] !== kinds[1]
      mayDiffer ||= this.#newlyCaching.has(step.method) && hasAsked(mixed, step) !== hasAsked(uniform, step)
      hasTakenLarge ||= step.isLarge === true && kinds[0] === 'value'
      if (disturbance === undefined && (isInvariant(step) ? this.#isStrict(step, uniform) : !mayDiffer))
        compared.push(step)
    }
    return listDifferences(compared, mixed, uniform)
  }

  #isStrict(read: ClientCall, uniform: GroupRun): boolean {
    return (
      isTrue(uniform, read) && !this.#eventual.has(read.method) && !read.object.service.changes.has(read.method.name)
    )
  }

  /** @returns undefined if the difference has an innocent explanation */
  async #confirm(found: GroupHistory, spot: Spot): Promise<Violation | undefined> {
    const setup = this.#setup
    const shows = (runs: PairedRuns): boolean => includesSpot(this.#listDifferences(runs), spot)
    const moves = found.steps.filter((step) => step.do === 'move')
    const showsIn = async (history: GroupHistory): Promise<boolean> =>
      moves.every((move) => history.steps.includes(move)) && shows(await playPair(setup, history))
    const short = await shortenGroup(found, showsIn)
    const runs = await playPair(setup, short, { isFresh: true })
    if (!shows(runs)) return undefined
    for (let luck = 1; luck <= RESEEDED_RUNS; luck++) {
      const hasty = await this.#playHastily(short, luck)
      if (!shows(hasty) || valuesAt(hasty.uniform, spot) !== valuesAt(runs.uniform, spot)) return undefined
    }
    if ((await this.#hasLateWork(short)) || (await this.#isExplainedByOrder(runs, spot))) return undefined
    // Calls in a row take longer than overlapping ones. A delayed message may arrive in that time, so they are also tried quickly.
    if (await this.#isExplainedByOrder(await playPair(setup, { ...short, pace: HASTY }), spot)) return undefined
    const real = await findRealPace(short, showsIn)
    return real && { ...(await playPair(setup, real)), spot, varying: [], isDoubtful: false }
  }

  /** Whether messages are still to come before some call, because one version sends them later, or retries them after a fault. */
  async #hasLateWork(history: GroupHistory): Promise<boolean> {
    for (const at of history.steps.keys()) {
      const before = history.steps.slice(0, at)
      if (isDisturbed(history.steps, at)) continue
      const steps: GroupStep[] = [...before, { do: 'wait', ms: LONGEST_INTERVAL_MS }]
      const { mixed, uniform } = await playPair(this.#setup, { ...history, steps })
      const [late, lateBefore] = [mixed, uniform].map(({ traces }) => traces[at]?.calls.length)
      if (late !== lateBefore || (late !== 0 && before.some(isFault))) return true
    }
    return false
  }

  /** Disturbed calls may take effect in any order. The new version is to blame only if it matches none, and the previous one does. */
  async #isExplainedByOrder({ history, mixed, uniform }: PairedRuns, spot: Spot): Promise<boolean> {
    if (!history.steps.some(isDisturbance)) return false
    const disturbed = listClientCalls(history).filter((call) => isDisturbed(history.steps, history.steps.indexOf(call)))
    const isToldTheSame = (one: GroupRun, other: GroupRun): boolean =>
      disturbed.every((call) => outcomeOf(one, call) === outcomeOf(other, call))
    // The loser of a race may leave a trace that it would not leave if it had come later.
    const hasOtherWinner = !isToldTheSame(mixed, uniform)
    const isSerial = async (run: GroupRun, side: 'mixed' | 'uniform'): Promise<boolean | undefined> => {
      const orders = listSerialOrders(history, run)
      if (orders.length === 0 || orders.length > MAX_ORDERS) return undefined
      for (const steps of orders) {
        const serial = await playGroup(this.#setup, { ...history, steps }, side)
        if (valuesAt(serial, spot) === valuesAt(run, spot)) return true
        if (side === 'mixed' && hasOtherWinner && isToldTheSame(serial, mixed)) return true
      }
      return false
    }
    return (await isSerial(mixed, 'mixed')) !== false || (await isSerial(uniform, 'uniform')) !== true
  }
}
