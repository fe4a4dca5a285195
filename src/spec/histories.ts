/** All histories up to a length over small values, the shortest first (SPEC Q7). */
import { Generator as Draws } from '../prng.ts'
import type { Coverage } from './coverage.ts'
import { judge, type Observers, observersOf, someOf } from './judge.ts'
import { type Side, smallCalls } from './model.ts'
import { inOrder, shortened } from './shorten.ts'
import type { Domain, Specification } from './specification.ts'
import { type CallStep, type CheckSetup, callStep, isPossible, placesOf, type Step, type Violation } from './steps.ts'

export { tryRandom } from './random-histories.ts'
export { shortened }

export interface Bounds {
  /** Most mutators in a history. */
  mutators: number
  /** Values that are used of domains with interchangeable values. @default all */
  alike?: number | undefined
  seed?: number
}

/** Puts events among calls, in every possible way. */
export type Weave = (calls: readonly CallStep[], setup: CheckSetup, alike?: number) => Weaving
/** Yields histories. The judge of each answers whether the call to be held reached its point. */
type Weaving = Generator<Step[], void, boolean>

const SIMULATE: Step = { do: 'simulate' }
const UPGRADE: Step = { do: 'upgrade' }

/** The upgrade at every position; the future SO from the start. */
export function* upgradeAnywhere(calls: readonly CallStep[], setup: CheckSetup): Generator<Step[]> {
  for (const at of placesIn(calls)) yield [...begun(setup), ...upgradedAt(at, calls)]
}

/**
 * Positions of the upgrade. The end comes first: observers follow every step, so that this is also the history without an
 * upgrade, and violations before it are shown without one.
 */
const placesIn = (calls: readonly Step[]): number[] => [calls.length, ...calls.keys()]
const upgradedAt = (at: number, steps: readonly Step[]): Step[] => steps.toSpliced(at, 0, UPGRADE)

/** The future SO starts at every position before the upgrade, or never: calls of the new version come after it. */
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

/** One crash of the object's process at every position, of the TF after a few writes, beside the upgrade at every position. */
export function* crashAnywhere(calls: readonly CallStep[], setup: CheckSetup): Generator<Step[]> {
  for (const steps of upgradeAnywhere(calls, setup)) {
    for (let at = 1; at <= steps.length; at++) yield [...steps.slice(0, at), { do: 'restart' }, ...steps.slice(at)]
    const upgrade = steps.indexOf(UPGRADE)
    for (const interruptedAfter of [0, 1, 2]) yield steps.with(upgrade, { do: 'upgrade', interruptedAfter })
  }
}

/** Points of one call that are tried, at most. */
const MAX_POINTS = 32

/** The last two calls at once, or an observer beside the last one; before the upgrade and after it. */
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

/** The process is killed in the middle of any one call; beside the upgrade at every position. */
export function* cutAnywhere(calls: readonly CallStep[], setup: CheckSetup): Weaving {
  yield* disturbAnywhere(calls, setup, (first, heldAt) => ({ do: 'cut', first, heldAt }))
}

/** One call to another class is lost, in any one call; beside the upgrade at every position. */
export function* unansweredAnywhere(calls: readonly CallStep[], setup: CheckSetup): Weaving {
  yield* disturbAnywhere(calls, setup, (first, lostAt) => ({ do: 'unanswered', first, lostAt }))
}

/** Most clock steps in a history. */
const MAX_ELAPSES = 2

/** Time passes once or twice, after any calls; beside the upgrade at every position. */
export function* elapseAnywhere(calls: readonly CallStep[], setup: CheckSetup): Generator<Step[]> {
  const waits = (setup.spec.durationsMs ?? UNNAMED_MS).map((ms): Step => ({ do: 'elapse', ms }))
  function* waited(steps: readonly Step[], from: number, left: number): Generator<Step[]> {
    for (let at = from; at <= steps.length; at++)
      for (const wait of waits) {
        const longer = steps.toSpliced(at, 0, wait)
        yield longer
        if (left > 1) yield* waited(longer, at + 1, left - 1)
      }
  }
  // What no call has begun is not over later.
  for (const steps of calls.length === 0 ? [] : waited(calls, 1, MAX_ELAPSES))
    for (const at of placesIn(steps)) yield [...begun(setup), ...upgradedAt(at, steps)]
}

/** One of each unit: a time that is taken for one of another unit is over too early after one of them. */
const UNNAMED_MS: readonly number[] = [1_000, 60_000, 3_600_000, 86_400_000, 30 * 86_400_000]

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

/** Holds a call at each of its points in turn. */
function* atEachPoint(steps: (heldAt: number) => Step[]): Weaving {
  for (let heldAt = 0; heldAt < MAX_POINTS; heldAt++) if (!(yield steps(heldAt))) return
}

/** Tries every history within these bounds, the shortest first. @returns the first violation, shortened */
export async function tryAll(
  setup: CheckSetup,
  bounds: Bounds,
  weave: Weave,
  coverage: Coverage
): Promise<Violation | undefined> {
  const trial = new Trial(setup, bounds, weave, coverage)
  for (let length = 0; length <= bounds.mutators; length++) {
    const violation = await trial.all(length)
    if (violation !== undefined) return violation
  }
  return undefined
}

export interface Tried {
  /** Mutators of the longest histories that were tried. */
  mutators: number
  /** Share of these that was tried. */
  share: number
  violation: Violation | undefined
}

export interface Budget {
  /** Approximate number of calls. */
  calls: number
  /** Histories of so many mutators are tried at least in part. */
  least: number
  most: number
  alike?: number | undefined
  seed: number
  /** How many more histories there are of one more mutator. */
  growth: number
}

/** Histories of one length that have less of the calls left are not begun. */
const MIN_SHARE_LEFT = 0.2

/** Tries ever longer histories: all of a length where the calls suffice for them, else a part that the seed draws. */
export async function tryWithin(
  setup: CheckSetup,
  { calls, least, most, alike, seed, growth }: Budget,
  weave: Weave,
  coverage: Coverage
): Promise<Tried> {
  const trial = new Trial(setup, { mutators: most, alike, seed }, weave, coverage)
  const end = coverage.calls + calls
  let [last, share] = [1, 1]
  for (let length = 0; length <= most; length++) {
    const before = coverage.calls
    const [left, needed] = [end - before, last * growth]
    if (length > least && needed > left && left < calls * MIN_SHARE_LEFT)
      return { mutators: length - 1, share, violation: undefined }
    // What is first tried of a type may be more than all that it may take.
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

/** Histories that are drawn in vain, where hardly any can happen. */
const MAX_VAIN = 1_000
/** Up to this length observers are asked again in another order, since one may change what the next one sees. */
const TWICE_UP_TO = 1

class Trial {
  /** `all` ended early. */
  wasCut = false
  readonly #setup: CheckSetup
  readonly #alike: number | undefined
  readonly #weave: Weave
  readonly #coverage: Coverage
  readonly #draws: Draws
  readonly #calls: readonly CallStep[]
  readonly #observers: Observers

  constructor(setup: CheckSetup, { alike, seed = 0 }: Bounds, weave: Weave, coverage: Coverage) {
    this.#setup = setup
    this.#alike = alike
    this.#weave = weave
    this.#coverage = coverage
    this.#draws = new Draws(seed)
    this.#calls = mutatorCalls(setup.spec, alike)
    this.#observers = observersOf(setup.spec, alike)
  }

  /** @param most calls, after which it ends */
  async all(length: number, most = Number.POSITIVE_INFINITY): Promise<Violation | undefined> {
    const end = this.#coverage.calls + most
    this.wasCut = false
    for (const sequence of sequences(this.#setup.spec, this.#calls, length)) {
      const weaving = this.#weave(sequence, this.#setup, this.#alike)
      for (let next = weaving.next(); !next.done; ) {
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

  /** Histories that are drawn among all of this length, until so many calls were made. */
  async some(length: number, most: number): Promise<Violation | undefined> {
    const end = this.#coverage.calls + most
    if (this.#calls.length === 0) return undefined
    for (let vain = 0; this.#coverage.calls < end && vain < MAX_VAIN; vain++) {
      const sequence = Array.from({ length }, () => this.#draws.pick(this.#calls))
      const count = countOf(this.#weave(sequence, this.#setup, this.#alike))
      if (count === 0) continue
      const weaving = this.#weave(sequence, this.#setup, this.#alike)
      let next = weaving.next()
      for (let left = this.#draws.below(count); left > 0; left--) next = weaving.next(false)
      // If a call is drawn for its first point, it is tried at all of them.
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

/** Histories of a weaving, with calls held at their first point only. */
function countOf(weaving: Weaving): number {
  let count = 0
  for (let next = weaving.next(); !next.done; next = weaving.next(false)) count += 1
  return count
}

function mutatorCalls(spec: Specification, alike?: number): CallStep[] {
  const sides: Side[] = ['old', 'new']
  return sides.flatMap((side) => smallCalls(spec, side, 'mutator', alike)).map(callStep)
}

/** All sequences of this many mutators of both sides, with small arguments. */
export function mutatorSequences(spec: Specification, length: number): Generator<CallStep[]> {
  return sequences(spec, mutatorCalls(spec), length)
}

/** All sequences of a length. Of those that differ only by exchanging interchangeable values, the first. */
function* sequences(spec: Specification, calls: readonly CallStep[], length: number): Generator<CallStep[]> {
  const places = new Map(calls.map((call) => [call, placesOf(spec, call).filter(([domain]) => domain.alike)]))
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
