/**
 * Random histories that can happen (SPEC Q7): each call is served where it stands. Every history prefers other methods, before the
 * upgrade and after it, so that states grow, and are used up, as they never do where all methods are as frequent.
 */
import fc from 'fast-check'
import { Generator as Draws } from '../prng.ts'
import type { Value } from '../versions/author-api.ts'
import type { Coverage } from './coverage.ts'
import { frozen } from './frozen.ts'
import { judge, type Observers, observersOf, someOf } from './judge.ts'
import type { Call, Side } from './model.ts'
import { inOrder, shortened } from './shorten.ts'
import { type Domain, mutatorsOf } from './specification.ts'
import { type CheckSetup, callStep, type Step, type Violation } from './steps.ts'

export interface RandomOptions {
  seed: number
  histories: number
  /** Steps of most histories, at most. */
  calls: number
  /** Steps of one history in forty, whose states grow as far as that. @default as many as of the others */
  longest?: number
  /** Crashes for every 30 calls. */
  restarts: number
  /** Observers follow every step, so that the history itself has only mutators. */
  observe?: boolean
  /** Times that may pass, ms. @default none */
  durationsMs?: readonly number[] | undefined
  /** Share of calls beside which another one runs, or in whose middle the process is killed. @default 0 */
  held?: number
}

/** The values that histories draw from, by domain. */
export type Pools = Map<Domain<any>, readonly Value[]>

const LONG_EVERY = 40
/** Values that are drawn of each domain. */
const POOL = 48
/** Most points of a call at which it is held. */
const MAX_POINTS = 6
const SHARE_OF_UPGRADES = 0.85
/** Of upgrades: those whose TF is interrupted and run again. */
const SHARE_OF_RERUNS = 0.15
/** Of calls that are held: those whose process is killed, and those beside which the same call runs. */
const SHARE_OF_KILLS = 0.25
const SHARE_OF_TWINS = 0.4
/** Share of histories in which the future SO starts before all calls. */
const SHARE_OF_EARLY_STARTS = 0.8
/** Share of the parts of long histories that repeat one mutator. */
const SHARE_OF_REPEATS = 0.7
const SIMULATE: Step = { do: 'simulate' }
/** Share of steps in which time passes. */
const ELAPSES = 0.1
/** Times at which all observers are called, in each part of a history. */
const LOOKS = 1.5
/** Shorter parts have fewer. */
const MIN_LENGTH = 10
/** Share of steps after which other methods are frequent. */
const CHANGES = 0.05
/** Frequencies of mutators, one list for each part of a history: all alike, or some left out and others much more frequent. */
const WEIGHTS: readonly (readonly number[])[] = [[1], [0, 1, 8], [1, 8]]

/** Tries random histories of calls with any arguments. @returns the first violation, shortened */
export async function tryRandom(
  setup: CheckSetup,
  options: RandomOptions,
  coverage: Coverage
): Promise<Violation | undefined> {
  const pools: Pools = new Map()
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

/** Small values, and others that the domain's generator makes. */
function poolOf(domain: Domain<any>, seed: number, known: Pools): readonly Value[] {
  let pool = known.get(domain)
  if (pool === undefined) {
    const drawn = fc.sample(domain.any as fc.Arbitrary<Value>, { seed, numRuns: POOL })
    // A caller that gives -0 has sent 0.
    pool = [...domain.small, ...drawn].map((value) => (value === 0 ? 0 : frozen(value)))
    known.set(domain, pool)
  }
  return pool
}

interface Weighted {
  side: Side
  method: string
  weight: number
}

export class RandomHistory {
  readonly #setup: CheckSetup
  readonly #options: RandomOptions
  readonly #draws: Draws
  readonly #isLong: boolean
  readonly #pools: Pools
  /** Those that this history asks. */
  readonly observers: Observers
  /** Few values make calls meet each other. */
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
    // What a long history has gathered until the upgrade, it can use up after it.
    const third = this.#isLong ? Math.floor(length / 3) : 0
    const at = draws.between(third, length - third)
    const isRerun = draws.chance(SHARE_OF_RERUNS)
    const upgrade: Step = isRerun ? { do: 'upgrade', interruptedAfter: draws.below(4) } : { do: 'upgrade' }
    return [...this.#before(at), upgrade, ...this.#part(this.#setup.past ? ['old', 'new'] : ['new'], length - at)]
  }

  /** One call for a history that is put together elsewhere; undefined if these sides have no mutators. */
  mutator(served: readonly Side[]): Call | undefined {
    const methods = this.#weighted(served)
    return methods.length === 0 ? undefined : this.#call(methods)
  }

  /** Until the upgrade. The future SO starts at once, later, or never. */
  #before(length: number): Step[] {
    if (!this.#setup.future) return this.#part(['old'], length)
    const draws = this.#draws
    const at = draws.chance(SHARE_OF_EARLY_STARTS) ? 0 : draws.between(0, length)
    const without = this.#part(['old'], at)
    return at > 0 && at === length ? without : [...without, SIMULATE, ...this.#part(['old', 'new'], length - at)]
  }

  /** Calls of the sides that are served. */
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
      // What is wrong for a moment only is seen if somebody looks then.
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
    // Often the same call twice: two who want the same thing.
    return { do: 'together', first, second: draws.chance(SHARE_OF_TWINS) ? first : this.#call(methods), heldAt }
  }

  /** The mutators of these sides. Some are left out, and some are much more frequent than others. */
  #weighted(served: readonly Side[]): Weighted[] {
    const draws = this.#draws
    const weights = draws.pick(WEIGHTS)
    const all = served.flatMap((side) =>
      mutatorsOf(this.#setup.spec[side]).map((method): Weighted => ({ side, method, weight: draws.pick(weights) }))
    )
    // Most long histories repeat one mutator until the upgrade, and one after it.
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
    let chosen = this.#chosen.get(domain)
    if (chosen === undefined) {
      const pool = poolOf(domain, this.#options.seed, this.#pools)
      const few = () => Array.from({ length: this.#draws.between(1, 3) }, () => this.#draws.pick(pool))
      chosen = this.#draws.pick([() => pool.slice(0, domain.small.length), few, () => pool])()
      this.#chosen.set(domain, chosen)
    }
    return chosen
  }
}
