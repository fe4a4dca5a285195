/**
 * Suggests ways to fix a violation. It finds either the smallest set of calls that the simulation objects could
 * refuse, or the calls that they would have to intercept in order to refuse nothing.
 */
import { CallError } from '../errors.ts'
import type { Value } from '../versions/author-api.ts'
import { findUndecided, type Interceptions } from './consistency/needed-refusals.ts'
import { OutOfWork, Work } from './consistency/work.ts'
import { Coverage } from './histories/coverage.ts'
import { tryWithin, upgradeAnywhere } from './histories/histories.ts'
import { stepsOf } from './histories/shorten.ts'
import type { CheckSetup, Step } from './histories/steps.ts'
import { judge } from './judge/judge.ts'
import { keyOf } from './model/deep-equality.ts'
import { allSmallCalls, currentSide, type Phase, simulatedSide } from './model/model.ts'
import { type Domain, mutatorsOf, type Specification } from './model/specification.ts'
import type { CheckedCode, CheckedSimulation, Stage } from './stages/stage.ts'

export interface Refusal {
  phase: Phase
  method: string
  /** The value to match for each argument, where null matches any value. */
  args: readonly (Value | null)[]
}

export interface SuggestBounds {
  /** Each candidate must pass the histories that have up to this many mutators. */
  mutators: number
  alike?: number
  /** The approximate number of calls to spend on one candidate. @default 20,000 */
  calls?: number
  /**
   * The maximum number of candidates to try. Most candidates fail immediately, on a history that has already ruled out an
   * earlier candidate.
   * @default 1,000
   */
  tries?: number
  /** Called if the search stops before it has tried all candidates. */
  gaveUp?: () => void
}

const matches = (refusal: Refusal, method: string, args: readonly unknown[]): boolean =>
  refusal.method === method && refusal.args.every((one, at) => one === null || keyOf(one) === keyOf(args[at]))

/** Returns the weakest set of refusals under which no short history fails, or undefined if no candidate works. */
export async function suggest(
  spec: Specification,
  code: CheckedCode,
  stageOf: (code: CheckedCode) => Stage,
  { mutators, alike, calls = 20_000, tries = 1_000, gaveUp = () => undefined }: SuggestBounds
): Promise<readonly Refusal[] | undefined> {
  const { from, to, future, past } = code
  const phases: Phase[] = [
    ...(future === null ? [] : ['before' as const]),
    ...(past === null ? [] : ['after' as const])
  ]
  /** The histories on which earlier candidates failed, most recent first. */
  const failed: (readonly Step[])[] = []
  const candidates = listCandidates(spec, phases)
  for (const refusals of candidates.slice(0, tries)) {
    const changed = specWith(spec, refusals)
    const stage = stageOf(codeWith(code, refusals))
    const setup: CheckSetup = { spec: changed, from, to, future: future !== null, past: past !== null, stage }
    if (await failsAgain(setup, failed)) continue
    const budget = { calls, least: 1, most: mutators, alike, seed: 1, growth: 1 }
    const { violation } = await tryWithin(setup, budget, upgradeAnywhere, new Coverage(changed))
    if (violation === undefined) return refusals
    failed.unshift(stepsOf(violation))
  }
  if (candidates.length > tries) gaveUp()
  return undefined
}

async function failsAgain(setup: CheckSetup, failed: (readonly Step[])[]): Promise<boolean> {
  for (const [at, steps] of failed.entries()) {
    if ((await judge(setup, steps, { draft: true })) === undefined) continue
    failed.unshift(...failed.splice(at, 1))
    return true
  }
  return false
}

/** The maximum number of single refusals that are combined into pairs. */
const MAX_SINGLE = 200

/**
 * Returns all candidates: single refusals, sets of values for one argument, and pairs of refusals. Candidates that affect fewer
 * methods and refuse fewer calls come first.
 */
function listCandidates(spec: Specification, phases: readonly Phase[]): Refusal[][] {
  const methods = phases.flatMap((phase) =>
    Object.entries(spec[simulatedSide(phase)].methods).map(([method, model]) => ({
      phase,
      method,
      domains: model.args as Domain<Value>[]
    }))
  )
  const single = methods.flatMap(({ phase, method, domains }) =>
    domains
      .reduce<(Value | null)[][]>(
        (lists, one) => lists.flatMap((args) => [null, ...valuesOf(one)].map((value) => [...args, value])),
        [[]]
      )
      .map((args): Refusal => ({ phase, method, args }))
  )
  const together = methods.flatMap(({ phase, method, domains }) =>
    domains.flatMap((domain, place) =>
      subsets(valuesOf(domain)).map((values) =>
        values.map((value): Refusal => ({ phase, method, args: domains.map((_, at) => (at === place ? value : null)) }))
      )
    )
  )
  const few = single.slice(0, MAX_SINGLE)
  const pairs = few.flatMap((one, at) =>
    few
      .slice(at + 1)
      .flatMap((other) => (one.phase === other.phase && one.method === other.method ? [] : [[one, other]]))
  )
  const calls = [...allSmallCalls(spec, 'old'), ...allSmallCalls(spec, 'new')]
  const weight = (refusals: readonly Refusal[]) =>
    calls.filter(({ side, method, args }) =>
      refusals.some((one) => simulatedSide(one.phase) === side && matches(one, method, args))
    ).length
  return [...single.map((one) => [one]), ...together, ...pairs]
    .map((refusals) => ({ refusals, methods: new Set(refusals.map(({ phase, method }) => phase + method)).size }))
    .map((one) => ({ ...one, weight: weight(one.refusals) }))
    .sort((a, b) => a.methods - b.methods || a.weight - b.weight || a.refusals.length - b.refusals.length)
    .map(({ refusals }) => refusals)
}

/** Returns the values that can be refused individually. Null is excluded because it is the wildcard. */
const valuesOf = (domain: Domain<Value>): readonly Value[] =>
  domain.alike ? [] : domain.small.filter((value) => value !== null)

/** Returns the proper subsets that have at least two values. */
function subsets(values: readonly Value[]): Value[][] {
  const found: Value[][] = []
  for (let bits = 1; bits < 2 ** values.length - 1; bits++) {
    const chosen = values.filter((_, at) => (bits >> at) & 1)
    if (chosen.length > 1) found.push(chosen)
  }
  return found
}

export interface Interceptors {
  phase: Phase
  /** The additional delegate mutators that this phase's simulation object would have to intercept. */
  methods: readonly string[]
}

/** The budget for all candidates together, in model evaluations. */
const INTERCEPTOR_WORK = 400_000

/**
 * Returns the smallest set of additional interceptions that would give the simulation objects all missing information. The list
 * is empty if no information is missing.
 */
export function suggestInterceptors(spec: Specification, sight: Interceptions): Interceptors[] {
  const found: Interceptors[] = []
  for (const phase of ['before', 'after'] as const) {
    const own = sight[phase]
    if (own === null) continue
    const work = new Work(INTERCEPTOR_WORK)
    const lacks = (intercepted: readonly string[]) => {
      const only = { before: null, after: null, [phase]: intercepted }
      return findUndecided(spec, only, work).length > 0
    }
    const others = mutatorsOf(spec[currentSide(phase)]).filter((method) => !own.includes(method))
    const pairs = others.flatMap((one, at) => others.slice(at + 1).map((other) => [one, other]))
    try {
      if (!lacks(own)) continue
      const methods = [...others.map((one) => [one]), ...pairs, others].find((more) => !lacks([...own, ...more]))
      if (methods !== undefined) found.push({ phase, methods })
    } catch (error) {
      if (!(error instanceof OutOfWork)) throw error
    }
  }
  return found
}

function specWith(spec: Specification, refusals: readonly Refusal[]): Specification {
  const disallows = { before: { ...spec.disallows.before }, after: { ...spec.disallows.after } }
  for (const refusal of refusals) {
    const declared = disallows[refusal.phase][refusal.method]
    disallows[refusal.phase][refusal.method] = (old, next, ...args) =>
      matches(refusal, refusal.method, args) || (declared?.(old, next, ...args) ?? false)
  }
  return { ...spec, disallows }
}

function codeWith(code: CheckedCode, refusals: readonly Refusal[]): CheckedCode {
  const wrap = (so: CheckedSimulation, phase: Phase): CheckedSimulation => {
    const own = refusals.filter((one) => one.phase === phase)
    return own.length === 0 ? so : { ...so, construct: (context) => refusing(so.construct(context), own) }
  }
  const { future, past } = code
  return {
    ...code,
    future: future === null ? null : wrap(future, 'before'),
    past: past === null || past === 'subtype' ? past : wrap(past, 'after')
  }
}

function refusing<Instance extends object>(instance: Instance, refusals: readonly Refusal[]): Instance {
  const methods = instance as Record<string, (...args: unknown[]) => unknown>
  for (const method of new Set(refusals.map((one) => one.method))) {
    const served = methods[method]!.bind(instance)
    Object.defineProperty(instance, method, {
      value: (...args: unknown[]) => {
        if (refusals.some((one) => matches(one, method, args)))
          throw new CallError('Disallowed', 'refused by the suggestion')
        return served(...args)
      }
    })
  }
  return instance
}
