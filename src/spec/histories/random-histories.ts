/**
 * Generates random histories in which every call is for a version that is served at that point. Each history favours
 * different methods before and after the upgrade. As a result, states grow large and then shrink again, which rarely happens if
 * all methods are equally likely.
 */
import * as fc from 'fast-check'
import { Generator as Draws } from '../../prng.ts'
import type { Value } from '../../versions/author-api.ts'
import { judge, type Observers, observersOf, someOf } from '../judge/judge.ts'
import { frozen } from '../model/frozen.ts'
import type { Call, Side } from '../model/model.ts'
import { type Domain, mutatorsOf } from '../model/specification.ts'
import type { Coverage } from './coverage.ts'
import { inOrder, shortened } from './shorten.ts'
import { type CheckSetup, callStep, type Step, type Violation } from './steps.ts'

export interface RandomOptions {
  seed: number
  histories: number
  /** The maximum number of steps in an ordinary history. */
  calls: number
  /** The number of steps in a long history. One history in forty is long, so that its state grows large. @default the same as `calls` */
  longest?: number
  /** The average number of crashes per 30 steps. */
  restarts: number
  /** Whether the observers are called after every step. The history itself then contains no observer calls. */
  observe?: boolean
  /** The amounts of time that may pass between calls, in milliseconds. @default time does not pass */
  durationsMs?: readonly number[] | undefined
  /** The fraction of calls that are paused, either to run another call concurrently or to kill the process. @default 0 */
  held?: number
}

/** The pool of argument values for each domain, shared by all histories. */
export type Pools = ReadonlyMap<Domain<any>, readonly Value[]>

const LONG_EVERY = 40
/** The number of random values to generate for each domain. */
const POOL = 48
/** A call is paused at one of its first `MAX_POINTS` interruption points. */
const MAX_POINTS = 6
const SHARE_OF_UPGRADES = 0.85
/** The fraction of upgrades whose transform function is interrupted and run again. */
const SHARE_OF_RERUNS = 0.15
/**
 * The fraction of paused calls whose process is killed. `SHARE_OF_TWINS` is the fraction of the other paused calls that run
 * concurrently with an identical call.
 */
const SHARE_OF_KILLS = 0.25
const SHARE_OF_TWINS = 0.4
/** The fraction of histories in which the future simulation object starts before any call. */
const SHARE_OF_EARLY_STARTS = 0.8
/** The probability that a part of a long history repeats a single mutator. */
const SHARE_OF_REPEATS = 0.7
const SIMULATE: Step = { do: 'simulate' }
/** The fraction of steps in which time passes. */
const ELAPSES = 0.1
/** The average number of times that all observers are called in each part of a history. */
const LOOKS = 1.5
/** Parts that are shorter than this get proportionally fewer rounds of observer calls. */
const MIN_LENGTH = 10
/** The probability, per step, that the weights of the methods are chosen anew. */
const CHANGES = 0.05
/**
 * The sets from which mutator weights are drawn. The first set makes all mutators equally likely. The other sets make some
 * mutators much more frequent, and may exclude some entirely.
 */
const WEIGHTS: readonly (readonly number[])[] = [[1], [0, 1, 8], [1, 8]]

/** Runs random histories with arbitrary arguments. @returns the first violation, after shrinking it */
export async function tryRandom(
  setup: CheckSetup,
  options: RandomOptions,
  coverage: Coverage
): Promise<Violation | undefined> {
  const pools = await drawPools(setup, options)
  for (let number = 0; number < options.histories; number++) {
    const history = new RandomHistory(setup, options, number, pools)
    const steps = history.steps()
    coverage.begin(steps.length)
    const observers = { [options.observe === true ? 'observers' : 'last']: history.observers }
    const found = await judge(setup, steps, { coverage, ...observers })
    if (found !== undefined) return await inOrder(setup, await shortened(setup, found))
  }
  return undefined
}

/** Gives each domain its small values, followed by values from its generator. */
export async function drawPools({ spec }: CheckSetup, { seed }: RandomOptions): Promise<Pools> {
  const methods = [spec.old, spec.new].flatMap((type) => Object.values(type.methods))
  const pools = new Map<Domain<any>, readonly Value[]>()
  for (const domain of new Set(methods.flatMap(({ args }) => args as Domain<any>[]))) {
    const drawn = await fc.sample(domain.any as fc.Arbitrary<Value>, { seed, numRuns: POOL })
    // Normalize -0 to 0.
    const values = [...domain.small, ...drawn].map((value) => (value === 0 ? 0 : frozen(value)))
    pools.set(domain, values)
  }
  return pools
}

interface Weighted {
  side: Side
  method: string
  weight: number
}

/** Generates one history. The seed and the history's number determine it completely. */
export class RandomHistory {
  readonly #setup: CheckSetup
  readonly #options: RandomOptions
  readonly #draws: Draws
  readonly #isLong: boolean
  readonly #pools: Pools
  /** The observer calls that this history uses. */
  readonly observers: Observers
  /** The values that this history uses from each domain. There are only a few, so that different calls access the same data. */
  readonly #chosen = new Map<Domain<any>, readonly Value[]>()

  constructor(setup: CheckSetup, options: RandomOptions, number: number, pools: Pools) {
    this.#setup = setup
    this.#options = options
    this.#draws = new Draws(options.seed, number)
    this.#isLong = number % LONG_EVERY === LONG_EVERY - 1
    this.#pools = pools
    this.observers = someOf(observersOf(setup.spec), this.#draws)
  }

  steps(): Step[] {
    const { calls, longest = calls, observe = false } = this.#options
    const draws = this.#draws
    const length = this.#isLong ? longest : draws.between(observe ? Math.ceil(calls / 2) : 1, calls)
    if (!this.#isLong && !draws.chance(SHARE_OF_UPGRADES)) return this.#before(length)
    // Put the upgrade in the middle third of a long history, so that the state can grow before the upgrade and shrink after it.
    const third = this.#isLong ? Math.floor(length / 3) : 0
    const at = draws.between(third, length - third)
    const isRerun = draws.chance(SHARE_OF_RERUNS)
    const upgrade: Step = isRerun ? { do: 'upgrade', interruptedAfter: draws.below(4) } : { do: 'upgrade' }
    return [...this.#before(at), upgrade, ...this.#part(this.#setup.past ? ['old', 'new'] : ['new'], length - at)]
  }

  /** Generates one mutator call for a history that is assembled elsewhere. Returns undefined if the served versions have no mutators. */
  mutator(served: readonly Side[]): Call | undefined {
    const methods = this.#weighted(served)
    return methods.length === 0 ? undefined : this.#call(methods)
  }

  /** Generates the steps before the upgrade. The future simulation object starts at the beginning, later, or never. */
  #before(length: number): Step[] {
    if (!this.#setup.future) return this.#part(['old'], length)
    const draws = this.#draws
    const at = draws.chance(SHARE_OF_EARLY_STARTS) ? 0 : draws.between(0, length)
    const without = this.#part(['old'], at)
    return at > 0 && at === length ? without : [...without, SIMULATE, ...this.#part(['old', 'new'], length - at)]
  }

  /** Generates `length` steps whose calls use only the served versions. */
  #part(served: readonly Side[], length: number): Step[] {
    let methods = this.#weighted(served)
    if (methods.length === 0) return []
    const changes = this.#isLong ? 0 : CHANGES
    const observers = served.flatMap((side) => this.observers[side])
    const looks = this.#options.observe === true ? 0 : LOOKS / Math.max(length, MIN_LENGTH)
    const steps: Step[] = []
    for (let left = length; left > 0; left--) {
      if (this.#draws.chance(changes)) methods = this.#weighted(served)
      steps.push(this.#step(methods))
      // Call the observers now and then, to catch states that are only temporarily wrong.
      if (this.#draws.chance(looks)) steps.push(...observers)
    }
    return steps
  }

  #step(methods: readonly Weighted[]): Step {
    const draws = this.#draws
    const { restarts, durationsMs, held = 0 } = this.#options
    if (draws.chance(restarts / 30)) return { do: 'restart' }
    if (durationsMs !== undefined && draws.chance(ELAPSES)) return { do: 'elapse', ms: draws.pick(durationsMs) }
    const first = this.#call(methods)
    if (!draws.chance(held)) return callStep(first)
    const heldAt = draws.below(MAX_POINTS)
    if (draws.chance(SHARE_OF_KILLS)) return { do: 'cut', first, heldAt }
    // Often use the same call twice, to model two clients that compete for the same thing.
    return { do: 'together', first, second: draws.chance(SHARE_OF_TWINS) ? first : this.#call(methods), heldAt }
  }

  /** Assigns a random weight to each mutator of the served versions. */
  #weighted(served: readonly Side[]): Weighted[] {
    const draws = this.#draws
    const weights = draws.pick(WEIGHTS)
    const all = served.flatMap((side) =>
      mutatorsOf(this.#setup.spec[side]).map((method): Weighted => ({ side, method, weight: draws.pick(weights) }))
    )
    // Most long histories repeat one mutator before the upgrade and one after it.
    if (this.#isLong && all.length > 0 && draws.chance(SHARE_OF_REPEATS)) return [{ ...draws.pick(all), weight: 1 }]
    return all.some(({ weight }) => weight > 0) ? all : all.map((one) => ({ ...one, weight: 1 }))
  }

  #call(methods: readonly Weighted[]): Call {
    const all = methods.reduce((sum, { weight }) => sum + weight, 0)
    let left = this.#draws.below(all)
    const { side, method } = methods.find(({ weight }) => {
      left -= weight
      return left < 0
    })!
    const domains = this.#setup.spec[side].methods[method]!.args as Domain<any>[]
    return { side, method, args: domains.map((domain) => this.#draws.pick(this.#valuesOf(domain))) }
  }

  #valuesOf(domain: Domain<any>): readonly Value[] {
    return this.#chosen.getOrInsertComputed(domain, () => {
      const pool = this.#pools.get(domain)!
      const few = () => Array.from({ length: this.#draws.between(1, 3) }, () => this.#draws.pick(pool))
      return this.#draws.pick([() => pool.slice(0, domain.small.length), few, () => pool])()
    })
  }
}
