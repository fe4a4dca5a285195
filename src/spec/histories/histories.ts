/** Enumerates and runs all histories up to a given length, using small argument values and starting with the shortest. */
import { Generator as Draws } from '../../prng.ts'
import { judge, type Observers, observersOf, someOf } from '../judge/judge.ts'
import { type Side, smallCalls } from '../model/model.ts'
import type { Domain, Specification } from '../model/specification.ts'
import type { Coverage } from './coverage.ts'
import { inOrder, shortened } from './shorten.ts'
import {
  argumentPositions,
  type CallStep,
  type CheckSetup,
  callStep,
  isPossible,
  type Step,
  type Violation
} from './steps.ts'

/** Generates histories by inserting events, such as the upgrade or a crash, into a sequence of calls in every possible way. */
export type Weave = (calls: readonly CallStep[], setup: CheckSetup, alike?: number) => Weaving
/**
 * A generator of histories. After running each history, the consumer tells the generator whether the targeted call reached its
 * interruption point.
 */
type Weaving = Generator<Step[], void, boolean>

const SIMULATE: Step = { do: 'simulate' }
const UPGRADE: Step = { do: 'upgrade' }

/** Inserts the upgrade at every position. The future simulation object runs from the beginning. */
export function* upgradeAnywhere(calls: readonly CallStep[], setup: CheckSetup): Generator<Step[]> {
  for (const at of placesIn(calls)) yield [...begun(setup), ...upgradedAt(at, calls)]
}

/**
 * Returns the positions for the upgrade, starting with the end of the history. Observers run after every step, so a history
 * with the upgrade at the end also tests the same calls without an upgrade. If a violation does not depend on the upgrade, its
 * report therefore contains no upgrade step.
 */
const placesIn = (calls: readonly Step[]): number[] => [calls.length, ...calls.keys()]
const upgradedAt = (at: number, steps: readonly Step[]): Step[] => steps.toSpliced(at, 0, UPGRADE)

/**
 * Starts the future simulation object at every position before the upgrade, or not at all. The new version is called only after
 * the simulation object has started or the node has upgraded.
 */
export function* simulateAnywhere(calls: readonly CallStep[], { future }: CheckSetup): Generator<Step[]> {
  if (!future) return
  for (let at = 1; at <= calls.length; at++) {
    if (calls.slice(0, at).some((call) => call.side === 'new')) break
    const begun: Step[] = [...calls.slice(0, at), SIMULATE]
    for (let end = at; end <= calls.length; end++)
      yield [...begun, ...calls.slice(at, end), UPGRADE, ...calls.slice(end)]
  }
  for (let at = 0; at <= calls.length; at++)
    if (!calls.slice(0, at).some((call) => call.side === 'new')) yield upgradedAt(at, calls)
}

/**
 * For every position of the upgrade, inserts one crash at every position, and also interrupts the transform function after a
 * few writes.
 */
export function* crashAnywhere(calls: readonly CallStep[], setup: CheckSetup): Generator<Step[]> {
  for (const steps of upgradeAnywhere(calls, setup)) {
    for (let at = 1; at <= steps.length; at++) yield [...steps.slice(0, at), { do: 'restart' }, ...steps.slice(at)]
    const upgrade = steps.indexOf(UPGRADE)
    for (const interruptedAfter of [0, 1, 2]) yield steps.with(upgrade, { do: 'upgrade', interruptedAfter })
  }
}

/** The maximum number of interruption points to try in one call. */
const MAX_POINTS = 32

/** Runs the last call concurrently with the preceding call or with an observer, both before and after the upgrade. */
export function* togetherAnywhere(calls: readonly CallStep[], setup: CheckSetup, alike?: number): Weaving {
  const last = calls.at(-1)
  if (last === undefined) return
  const observers = observersOf(setup.spec, alike)
  const first = [...observers.old, ...observers.new].map((call) => ({ call, prefix: calls.slice(0, -1) }))
  if (calls.length > 1) first.push({ call: calls.at(-2)!, prefix: calls.slice(0, -2) })
  for (const { call, prefix } of first) {
    const together = (heldAt: number): Step => ({ do: 'together', first: call, second: last, heldAt })
    yield* atEachPoint((heldAt) => [...begun(setup), ...prefix, together(heldAt)])
    for (let at = 0; at <= prefix.length; at++)
      yield* atEachPoint((heldAt) => [...begun(setup), ...upgradedAt(at, prefix), together(heldAt)])
  }
}

/** For every position of the upgrade, kills the process in the middle of each call in turn. */
export function* cutAnywhere(calls: readonly CallStep[], setup: CheckSetup): Weaving {
  yield* disturbAnywhere(calls, setup, (first, heldAt) => ({ do: 'cut', first, heldAt }))
}

/** For every position of the upgrade, makes each nested call to another class fail in turn. */
export function* unansweredAnywhere(calls: readonly CallStep[], setup: CheckSetup): Weaving {
  yield* disturbAnywhere(calls, setup, (first, lostAt) => ({ do: 'unanswered', first, lostAt }))
}

/** The maximum number of times that the clock advances in a history. */
const MAX_ELAPSES = 2

/** For every position of the upgrade, advances the clock once or twice after any of the calls. */
export function* elapseAnywhere(calls: readonly CallStep[], setup: CheckSetup): Generator<Step[]> {
  const waits = (setup.spec.durationsMs ?? DEFAULT_DURATIONS_MS).map((ms): Step => ({ do: 'elapse', ms }))
  function* waited(steps: readonly Step[], from: number, left: number): Generator<Step[]> {
    for (let at = from; at <= steps.length; at++)
      for (const wait of waits) {
        const longer = steps.toSpliced(at, 0, wait)
        yield longer
        if (left > 1) yield* waited(longer, at + 1, left - 1)
      }
  }
  // Time passes only after the first call, since nothing can expire before that.
  for (const steps of calls.length === 0 ? [] : waited(calls, 1, MAX_ELAPSES))
    for (const at of placesIn(steps)) yield [...begun(setup), ...upgradedAt(at, steps)]
}

/**
 * The durations to use if the specification declares none. There is one per time unit, which exposes data that expires too
 * early because of a unit mix-up.
 */
const DEFAULT_DURATIONS_MS: readonly number[] = [1_000, 60_000, 3_600_000, 86_400_000, 30 * 86_400_000]

function* disturbAnywhere(
  calls: readonly CallStep[],
  setup: CheckSetup,
  disturbed: (call: CallStep, point: number) => Step
): Weaving {
  for (const [place, call] of calls.entries()) {
    const steps = (point: number) => (calls as readonly Step[]).with(place, disturbed(call, point))
    for (const at of placesIn(calls)) yield* atEachPoint((point) => [...begun(setup), ...upgradedAt(at, steps(point))])
  }
}

const begun = ({ future }: CheckSetup): Step[] => (future ? [SIMULATE] : [])

/** Interrupts a call at each of its interruption points in turn, and stops when the call finishes without reaching the chosen point. */
function* atEachPoint(steps: (heldAt: number) => Step[]): Weaving {
  for (let heldAt = 0; heldAt < MAX_POINTS; heldAt++) if (!(yield steps(heldAt))) return
}

export interface Tried {
  /** The number of mutators in the longest histories that were tried. */
  mutators: number
  /** The fraction of the histories of that length that were tried. */
  share: number
  violation: Violation | undefined
}

export interface Budget {
  /** The approximate number of calls to make. */
  calls: number
  /** Histories with up to this many mutators are always tried, at least in part. */
  least: number
  most: number
  /** How many values to use from each domain of interchangeable values. @default all */
  alike?: number | undefined
  seed: number
  /** The factor by which the number of histories grows with each additional mutator. */
  growth: number
}

/** The search does not start on a new length if less than this fraction of the budget remains. */
const MIN_SHARE_LEFT = 0.2

/**
 * Runs histories of increasing length. For each length it runs all histories if the budget allows, and otherwise a seeded
 * random sample.
 */
export async function tryWithin(
  setup: CheckSetup,
  { calls, least, most, alike, seed, growth }: Budget,
  weave: Weave,
  coverage: Coverage
): Promise<Tried> {
  const trial = new Trial(setup, { alike, seed }, weave, coverage)
  const end = coverage.calls + calls
  let last = 1
  let share = 1
  for (let length = 0; length <= most; length++) {
    const before = coverage.calls
    const left = end - before
    const needed = last * growth
    if (length > least && needed > left && left < calls * MIN_SHARE_LEFT)
      return { mutators: length - 1, share, violation: undefined }
    // Even the shortest histories of a type may need more calls than the whole budget.
    const isWhole = length === 0 || needed <= Math.max(left, calls * MIN_SHARE_LEFT)
    const allowed = Math.max(left, calls * MIN_SHARE_LEFT)
    const violation = await (isWhole ? trial.all(length, allowed * 2) : trial.some(length, allowed))
    const made = coverage.calls - before
    share = isWhole && !trial.wasCut ? 1 : Math.min(0.99, made / Math.max(needed, made))
    if (violation !== undefined || (share < 1 && length >= least)) return { mutators: length, share, violation }
    last = Math.max(made, share < 1 ? needed : 1)
  }
  return { mutators: most, share, violation: undefined }
}

/** Sampling stops after this many consecutive impossible histories. */
const MAX_IMPOSSIBLE = 1_000
/** Up to this length, the observers are called again in reverse order, in case one of them affects the result of another. */
const TWICE_UP_TO = 1

/** Runs the histories of one pass, either exhaustively or by sampling, and adds their calls to the coverage. */
class Trial {
  /** Whether the most recent call to `all` ran out of budget before it had tried every history. */
  wasCut = false
  readonly #setup: CheckSetup
  readonly #alike: number | undefined
  readonly #weave: Weave
  readonly #coverage: Coverage
  readonly #draws: Draws
  readonly #calls: readonly CallStep[]
  readonly #observers: Observers

  constructor(setup: CheckSetup, { alike, seed }: Pick<Budget, 'alike' | 'seed'>, weave: Weave, coverage: Coverage) {
    this.#setup = setup
    this.#alike = alike
    this.#weave = weave
    this.#coverage = coverage
    this.#draws = new Draws(seed)
    this.#calls = mutatorCalls(setup.spec, alike)
    this.#observers = observersOf(setup.spec, alike)
  }

  /** Runs all histories of one length. @param most the number of calls after which to stop */
  async all(length: number, most: number): Promise<Violation | undefined> {
    const end = this.#coverage.calls + most
    this.wasCut = false
    for (const sequence of sequences(this.#setup.spec, this.#calls, length)) {
      const weaving = this.#weave(sequence, this.#setup, this.#alike)
      for (let next = weaving.next(); !next.done;) {
        const { violation, wasHeld } = await this.#judge(next.value, length)
        if (violation !== undefined) return violation
        if (this.#coverage.calls > end) {
          this.wasCut = true
          return undefined
        }
        next = weaving.next(wasHeld)
      }
    }
    return undefined
  }

  /** Runs randomly sampled histories of one length until `most` calls have been made. */
  async some(length: number, most: number): Promise<Violation | undefined> {
    const end = this.#coverage.calls + most
    if (this.#calls.length === 0) return undefined
    for (let vain = 0; this.#coverage.calls < end && vain < MAX_IMPOSSIBLE; vain++) {
      const sequence = Array.from({ length }, () => this.#draws.pick(this.#calls))
      const count = countHistories(this.#weave(sequence, this.#setup, this.#alike))
      if (count === 0) continue
      const weaving = this.#weave(sequence, this.#setup, this.#alike)
      let next = weaving.next()
      for (let left = this.#draws.below(count); left > 0; left--) next = weaving.next(false)
      // If the sampled history interrupts a call, try all interruption points of that call.
      for (let wasHeld = true; wasHeld && !next.done; next = weaving.next(wasHeld)) {
        const judged = await this.#judge(next.value, length)
        if (judged.violation !== undefined) return await inOrder(this.#setup, judged.violation)
        if (judged.isPossible) vain = 0
        wasHeld = judged.wasHeld
      }
    }
    return undefined
  }

  async #judge(steps: readonly Step[], length: number) {
    if (!isPossible(this.#setup, steps)) return { violation: undefined, wasHeld: false, isPossible: false }
    let wasHeld = false
    this.#coverage.begin(steps.length)
    const found = await judge(this.#setup, steps, {
      observers: someOf(this.#observers, this.#draws),
      twice: length <= TWICE_UP_TO,
      coverage: this.#coverage,
      held: (isHeld) => {
        wasHeld = isHeld
      }
    })
    const violation = found && (await shortened(this.#setup, found))
    return { violation, wasHeld, isPossible: true }
  }
}

/** Counts the histories that a generator yields if each call is interrupted only at its first point. */
function countHistories(weaving: Weaving): number {
  let count = 0
  for (let next = weaving.next(); !next.done; next = weaving.next(false)) count += 1
  return count
}

function mutatorCalls(spec: Specification, alike?: number): CallStep[] {
  const sides: Side[] = ['old', 'new']
  return sides.flatMap((side) => smallCalls(spec, side, 'mutator', alike)).map(callStep)
}

/** Generates all sequences of `length` mutator calls of either version, with small arguments. */
export function mutatorSequences(spec: Specification, length: number): Generator<CallStep[]> {
  return sequences(spec, mutatorCalls(spec), length)
}

/** Generates all sequences of a given length. Sequences that differ only by swapping interchangeable values are generated once. */
function* sequences(spec: Specification, calls: readonly CallStep[], length: number): Generator<CallStep[]> {
  const places = new Map(calls.map((call) => [call, argumentPositions(spec, call).filter(([domain]) => domain.alike)]))
  const used = new Map<Domain<any>, number>()
  const sequence: CallStep[] = []
  function* extend(): Generator<CallStep[]> {
    if (sequence.length === length) {
      yield sequence
      return
    }
    for (const call of calls) {
      const before = new Map(used)
      const inOrder = places.get(call)!.every(([domain, index]) => {
        const next = used.get(domain) ?? 0
        if (index === next) used.set(domain, next + 1)
        return index <= next
      })
      if (inOrder) {
        sequence.push(call)
        yield* extend()
        sequence.pop()
      }
      used.clear()
      for (const [domain, next] of before) used.set(domain, next)
    }
  }
  yield* extend()
}
