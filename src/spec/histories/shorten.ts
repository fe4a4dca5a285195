/** Shrinks a failing history to as few steps, and as simple arguments, as possible. */

import type { Value } from '../../versions/author-api.ts'
import { judge } from '../judge/judge.ts'
import { type Call, methodOf } from '../model/model.ts'
import type { Domain } from '../model/specification.ts'
import {
  argumentPositions,
  type CallStep,
  type CheckSetup,
  callStep,
  isPossible,
  type Step,
  type Violation
} from './steps.ts'

/** Histories up to this length are shrunk one step at a time. For longer histories, whole chunks of steps are removed first. */
const MAX_SINGLY = 16
/** The maximum number of candidate histories that are run while shrinking one violation. */
const MAX_ATTEMPTS = 2_000

export const stepsOf = (violation: Violation): Step[] => violation.lines.map((line) => line.step)

/** Shrinks one violation greedily. `best` is always a history that has been seen to fail. */
class Shortener {
  best: Violation
  readonly #setup: CheckSetup
  #left = MAX_ATTEMPTS

  constructor(setup: CheckSetup, violation: Violation) {
    this.#setup = setup
    this.best = violation
  }

  async run(): Promise<Violation> {
    const found = this.best
    await this.#attempt(stepsOf(this.best).filter((step, at, all) => at === all.length - 1 || this.#isEffective(step)))
    await this.#dropParts()
    await this.#separate()
    await this.#dropSingly()
    await this.#dropPairs()
    await this.#dropStarts()
    await this.#simplify()
    // The attempts skip classifying the violation, so run the final history once more in full.
    return this.best === found ? found : ((await judge(this.#setup, stepsOf(this.best))) ?? this.best)
  }

  /** Runs a candidate history, and keeps it as the new best if it still fails within `atMost` steps. */
  async #attempt(steps: readonly Step[], atMost = this.best.lines.length - 1): Promise<boolean> {
    if (!isPossible(this.#setup, steps) || --this.#left < 0) return false
    const found = await judge(this.#setup, steps, { draft: true })
    if (found === undefined || found.lines.length > atMost) return false
    this.best = found
    return true
  }

  async #dropParts(): Promise<void> {
    for (let size = this.best.lines.length >> 1; this.best.lines.length > MAX_SINGLY && size > 0; size >>= 1) {
      for (let at = this.best.lines.length - 1 - size; at >= 0; at -= size)
        await this.#attempt(stepsOf(this.best).toSpliced(at, size))
    }
  }

  /** Tries to replace concurrent calls, killed calls and interrupted transform functions with ordinary steps. */
  async #separate(): Promise<void> {
    for (let at = this.best.lines.length - 1; at >= 0; at--) {
      // An earlier replacement may have made the history fail sooner, so this index may no longer exist.
      const step = this.best.lines[at]?.step
      for (const plain of step === undefined ? [] : plainSteps(step))
        if (
          await this.#attempt(stepsOf(this.best).toSpliced(at, 1, ...plain), this.best.lines.length + plain.length - 1)
        )
          break
    }
  }

  /** Tries to remove explicit `simulate` steps, since a future simulation object starts automatically before its first call. */
  async #dropStarts(): Promise<void> {
    const steps = stepsOf(this.best)
    const others = steps.filter((step) => step.do !== 'simulate')
    if (others.length < steps.length) await this.#attempt(others, steps.length)
  }

  async #dropSingly(): Promise<void> {
    for (let dropped = true; dropped;) {
      dropped = false
      for (let at = 0; at < this.best.lines.length - 1 && !dropped; at++)
        dropped = await this.#attempt(stepsOf(this.best).toSpliced(at, 1))
    }
  }

  /** Tries to remove two steps at once, for cases where one step undoes the other. */
  async #dropPairs(): Promise<void> {
    for (let dropped = true; dropped && this.best.lines.length <= MAX_SINGLY;) {
      dropped = false
      for (let one = 0; one < this.best.lines.length - 2 && !dropped; one++)
        for (let other = one + 1; other < this.best.lines.length - 1 && !dropped; other++)
          dropped = await this.#attempt(stepsOf(this.best).filter((_, at) => at !== one && at !== other))
    }
  }

  /** Tries to replace each randomly generated argument with one of its domain's small values. */
  async #simplify(): Promise<void> {
    for (let at = 0; at < this.best.lines.length; at++) {
      const { step } = this.best.lines[at]!
      if (step.do !== 'call') continue
      for (const [place, [domain, index]] of argumentPositions(this.#setup.spec, step).entries()) {
        if (index >= 0) continue
        for (const value of domain.small) {
          const simpler = callStep({ ...step, args: step.args.with(place, value as Value) })
          if (await this.#attempt(stepsOf(this.best).with(at, simpler), this.best.lines.length)) break
        }
      }
    }
  }

  #isEffective(step: Step): boolean {
    return step.do !== 'call' || methodOf(this.#setup.spec, step).kind === 'mutator'
  }
}

/** Returns the simpler replacements for a step, simplest first. The list is empty for an ordinary step. */
function plainSteps(step: Step): Step[][] {
  if (step.do === 'together') {
    const calls = [callStep(step.first), callStep(step.second)]
    return [calls, calls.toReversed()]
  }
  if (step.do === 'unanswered') return [[callStep(step.first)]]
  if (step.do === 'cut') return [[callStep(step.first)], [{ do: 'restart' }]]
  return step.do === 'upgrade' && step.interruptedAfter !== undefined ? [[{ do: 'upgrade' }]] : []
}

export const shortened = (setup: CheckSetup, violation: Violation): Promise<Violation> =>
  new Shortener(setup, violation).run()

/**
 * Normalizes a violation to the form in which the exhaustive search would find it, so that reports do not show it twice.
 * Interchangeable values are renamed in order of appearance, and the upgrade is moved as early as possible.
 */
export async function inOrder(setup: CheckSetup, violation: Violation): Promise<Violation> {
  const renamed = new Map<Domain<any>, Map<unknown, unknown>>()
  const inCall = (call: Call): Call => {
    const args = argumentPositions(setup.spec, call).map(([domain, index], at) => {
      if (!domain.alike || index < 0) return call.args[at]
      const names = renamed.getOrInsertComputed(domain, () => new Map())
      return names.getOrInsertComputed(index, () => domain.small[names.size]) as Value
    })
    return { ...call, args }
  }
  const inStep = (step: Step): Step => {
    if (step.do === 'call') return callStep(inCall(step)) satisfies CallStep
    if (step.do === 'cut' || step.do === 'unanswered') return { ...step, first: inCall(step.first) }
    return step.do === 'together' ? { ...step, first: inCall(step.first), second: inCall(step.second) } : step
  }
  const steps = stepsOf(violation).map(inStep)
  const upgrade = steps.findIndex((step) => step.do === 'upgrade')
  for (let at = 0; at < upgrade; at++) {
    const earlier = steps.toSpliced(upgrade, 1).toSpliced(at, 0, steps[upgrade]!)
    const found = isPossible(setup, earlier) ? await judge(setup, earlier) : undefined
    if (found !== undefined && found.lines.length === steps.length) return found
  }
  return (await judge(setup, steps)) ?? violation
}
