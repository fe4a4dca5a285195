/**
 * Generates random histories for a replicated group. Calls go to any member while the members upgrade one by one,
 * restart, and get disconnected one at a time.
 */
import { Generator as Draws } from '../../prng.ts'
import { judge } from '../judge/judge.ts'
import type { Side } from '../model/model.ts'
import type { Coverage } from './coverage.ts'
import { drawPools, type Pools, RandomHistory, type RandomOptions } from './random-histories.ts'
import { inOrder, shortened } from './shorten.ts'
import { type CheckSetup, callStep, MEMBERS, type Step, type Violation } from './steps.ts'

/** The probabilities of the different kinds of steps. Most histories end with two or three members upgraded. */
const UPGRADES = 0.14
const ABSENCES = 0.16
const RESTARTS = 0.04
const ELAPSES = 0.05
/**
 * The probability that a mutator is followed by observer calls on some member. It is low because a read can repair a member and
 * so hide a bug.
 */
const LOOKS = 0.2

const ALL = Array.from({ length: MEMBERS }, (_, at) => at)

/** Runs random group histories, and returns the first violation after shrinking it. */
export async function tryInGroups(
  setup: CheckSetup,
  options: RandomOptions,
  coverage: Coverage
): Promise<Violation | undefined> {
  const pools = await drawPools(setup, options)
  for (let number = 0; number < options.histories; number++) {
    const steps = new GroupHistory(setup, options, number, pools).steps()
    coverage.begin(steps.length)
    const found = await judge(setup, steps, { coverage })
    if (found !== undefined) return await inOrder(setup, await shortened(setup, found))
  }
  return undefined
}

/** Generates one history. It tracks which members are upgraded or disconnected, so that every call goes to a member that can serve it. */
class GroupHistory {
  readonly #setup: CheckSetup
  readonly #options: RandomOptions
  readonly #calls: RandomHistory
  readonly #draws: Draws
  readonly #upgraded = new Set<number>()
  #away: number | undefined

  constructor(setup: CheckSetup, options: RandomOptions, number: number, pools: Pools) {
    this.#setup = setup
    this.#options = options
    this.#calls = new RandomHistory(setup, options, number, pools)
    this.#draws = new Draws(options.seed, number).fork()
  }

  steps(): Step[] {
    const { calls } = this.#options
    const length = this.#draws.between(Math.ceil(calls / 4), calls)
    const steps = Array.from({ length }, () => this.#next()).flat()
    return [...steps, ...this.#look(this.#present())]
  }

  #next(): Step[] {
    const draws = this.#draws
    const { durationsMs } = this.#options
    const old = ALL.filter((member) => !this.#upgraded.has(member))
    if (old.length > 0 && draws.chance(UPGRADES)) {
      const member = draws.pick(old)
      this.#upgraded.add(member)
      return [{ do: 'upgrade', member }]
    }
    if (draws.chance(ABSENCES)) return [this.#absence()]
    if (draws.chance(RESTARTS)) return [{ do: 'restart', member: draws.pick(ALL) }]
    if (durationsMs !== undefined && draws.chance(ELAPSES)) return [{ do: 'elapse', ms: draws.pick(durationsMs) }]
    const member = this.#present()
    const call = this.#calls.mutator(this.#served(member))
    const called = call === undefined ? [] : [callStep({ ...call, member })]
    return draws.chance(LOOKS) ? [...called, ...this.#look(this.#present())] : called
  }

  #absence(): Step {
    const member = this.#away
    this.#away = member === undefined ? this.#draws.pick(ALL) : undefined
    return member === undefined ? { do: 'away', member: this.#away! } : { do: 'back', member }
  }

  #look(member: number): Step[] {
    return this.#served(member).flatMap((side) => this.#calls.observers[side].map((call) => ({ ...call, member })))
  }

  /** Picks a connected member, since a disconnected member cannot reach a majority. */
  #present(): number {
    return this.#draws.pick(ALL.filter((member) => member !== this.#away))
  }

  #served(member: number): Side[] {
    const { future, past } = this.#setup
    if (this.#upgraded.has(member)) return past ? ['old', 'new'] : ['new']
    return future ? ['old', 'new'] : ['old']
  }
}
