/**
 * Checks several consecutive upgrades of one class together, after each has been checked on its own. Such a stack of
 * upgrades is called a *tower*.
 *
 * The model has one state per version. A shadow gives a call's effect on the adjacent version. To carry that effect one version
 * further, the check finds mutators of the adjacent version that have the same effect, and applies their shadows.
 */
import * as fc from 'fast-check'
import { isAccepted } from '../../../src/spec/model/accepted-answers.ts'
import { answerKeyOf, argumentText, keyOf } from '../../../src/spec/model/deep-equality.ts'
import {
  type Call,
  effectOf,
  type Outcome,
  outcomeKey,
  type Pair,
  perform,
  shadowed,
  THROWN
} from '../../../src/spec/model/model.ts'
import type { Domain, MethodModel, Specification, TypeModel } from '../../../src/spec/model/specification.ts'
import type { CheckedCode, Stage, Subject } from '../../../src/spec/stages/stage.ts'
import type { Value } from '../../../src/versions/author-api.ts'

/** A call. `level` is the index of its version, starting at 0 for the oldest. */
export type TowerCall = Omit<Call, 'side'> & { readonly level: number }
export type TowerStep = ({ readonly do: 'call' } & TowerCall) | { readonly do: 'upgrade' } | { readonly do: 'restart' }

export interface TowerViolation {
  steps: string[]
  text: string
}

export interface Tower {
  /** One specification per upgrade, oldest first. */
  specs: readonly Specification[]
  codes: readonly CheckedCode[]
  stage: Stage
}

/** The maximum number of mutator calls that may be needed to reproduce one change in an intermediate version. */
const MAX_CALLS = 3

const typesOf = ({ specs }: Tower): TypeModel<any>[] => [specs[0]!.old, ...specs.map((spec) => spec.new)]
const versionsOf = ({ codes }: Tower): number[] => [codes[0]!.from, ...codes.map((code) => code.to)]
const modelOf = (types: readonly TypeModel<any>[], { level, method }: TowerCall): MethodModel<any> =>
  types[level]!.methods[method]!

/** Describes the interceptors that would miss calls because the simulation object below them has no `effects` method. */
export function findUnreachable({ codes }: Pick<Tower, 'codes'>): string[] {
  const found: string[] = []
  for (const [at, code] of codes.entries()) {
    const above = codes[at + 1]
    const isSilent = (so: CheckedCode['past']) => so !== null && so !== 'subtype' && so.effects !== true
    if (above !== undefined && above.future !== null && above.future.intercepts.length > 0 && isSilent(code.future))
      found.push(
        `the future adapter of version ${above.to} intercepts calls to the adapter of version ${code.to}, which emits no effects`
      )
    const { past } = code
    if (
      above !== undefined &&
      past !== null &&
      past !== 'subtype' &&
      past.intercepts.length > 0 &&
      isSilent(above.past)
    )
      found.push(
        `the past adapter of version ${code.from} intercepts calls to the adapter of version ${code.to}, which emits no effects`
      )
  }
  return found
}

/** Runs the steps of one history on a node, keeps the model state of every version up to date, and compares each result with the model. */
class TowerRun {
  readonly steps: string[] = []
  readonly #tower: Tower
  readonly #types: TypeModel<any>[]
  readonly #subject: Subject
  #states: any[]
  #current = 0
  #simulated = 0

  constructor(tower: Tower, subject: Subject) {
    this.#tower = tower
    this.#types = typesOf(tower)
    this.#subject = subject
    this.#states = [this.#types[0]!.initial]
    for (const spec of tower.specs) this.#states.push(spec.mapping(this.#states.at(-1)))
  }

  async apply(step: TowerStep): Promise<TowerViolation | undefined> {
    if (step.do === 'call') return await this.#call(step)
    if (step.do === 'upgrade' && this.#current === this.#tower.codes.length) return undefined
    this.steps.push(`*${step.do}*`)
    try {
      await this.#subject[step.do]()
    } catch (error) {
      return { steps: this.steps, text: `${step.do} failed: ${(error as Error).message}` }
    }
    if (step.do === 'upgrade') {
      this.#current += 1
      this.#simulated = Math.max(this.#simulated, this.#current)
    }
    return undefined
  }

  async #call(call: TowerCall): Promise<TowerViolation | undefined> {
    try {
      for (; this.#simulated < call.level; this.#simulated++) await this.#subject.simulate()
    } catch (error) {
      return { steps: this.steps, text: `a future adapter did not start: ${(error as Error).message}` }
    }
    const version = versionsOf(this.#tower)[call.level]!
    const said = `${call.method}(${call.args.map(argumentText).join(', ')})@${version}`
    const model = modelOf(this.#types, call)
    const outcome: Outcome = this.#isDisallowed(call)
      ? { refused: true }
      : perform(call.method, model, this.#states[call.level], call.args)
    const wanted = outcomeKey(outcome)
    let answer: unknown
    const got = await this.#subject.call(version, call.method, call.args).then((value) => {
      answer = value
      return answerKeyOf(value)
    }, nameOf)
    this.steps.push(got === 'null' ? said : `${said} = ${got}`)
    const isRight =
      got === wanted ||
      ('throws' in outcome && got.startsWith(`${THROWN}: `)) ||
      ('value' in outcome && answer !== undefined && isAccepted(call.method, model, answer, outcome.value))
    if (!isRight) return { steps: this.steps, text: `${said} returns ${got}, expected ${wanted}` }
    if ('value' in outcome && model.kind === 'mutator') this.#change(call)
    return undefined
  }

  #isDisallowed({ level, method, args }: TowerCall): boolean {
    if (level === this.#current) return false
    const phase = level > this.#current ? 'before' : 'after'
    const below = phase === 'before' ? level - 1 : level
    const predicate = this.#tower.specs[below]!.disallows[phase][method]
    return predicate?.(this.#states[below], this.#states[below + 1], ...args) ?? false
  }

  /** Applies a mutator to the state of the called version, and then propagates the change to each newer and each older version. */
  #change(call: TowerCall): void {
    const before = this.#states
    this.#states = [...before]
    this.#states[call.level] = effectOf(modelOf(this.#types, call), before[call.level], call.args)
    for (const direction of [1, -1]) {
      let words: TowerCall[] = [call]
      for (let level = call.level + direction; this.#types[level] !== undefined; level += direction) {
        const below = direction > 0 ? level - 1 : level
        const spec = this.#tower.specs[below]!
        let pair: Pair = { old: before[below], next: before[below + 1] }
        for (const word of words) {
          const { method, args } = word
          const side = direction > 0 ? 'new' : 'old'
          const state = shadowed(spec, side, method, pair, args)
          const caller = effectOf(modelOf(this.#types, word), side === 'new' ? pair.old : pair.next, args, method)
          pair = side === 'new' ? { old: caller, next: state } : { old: state, next: caller }
        }
        const state = direction > 0 ? pair.next : pair.old
        this.#states[level] = state
        words = findCalls(this.#types[level]!, level, before[level], state)
      }
    }
  }
}

const nameOf = (error: unknown): string => {
  const { name, message } = error as Error
  return name === 'Disallowed' ? 'refused' : `${name}: ${message}`
}

/**
 * Finds the shortest sequence of mutator calls that leads from one state of a type to another.
 * @throws Error if more than `MAX_CALLS` calls are needed
 */
function findCalls(type: TypeModel<any>, level: number, from: unknown, to: unknown): TowerCall[] {
  const wanted = keyOf(to)
  let edge: { state: unknown; words: TowerCall[] }[] = [{ state: from, words: [] }]
  for (let length = 0; length <= MAX_CALLS; length++) {
    const found = edge.find(({ state }) => keyOf(state) === wanted)
    if (found !== undefined) return found.words
    edge = edge.flatMap(({ state, words }) =>
      mutatorsAt(type, level).map((call) => ({
        state: effectOf(type.methods[call.method]!, state, call.args),
        words: [...words, call]
      }))
    )
  }
  throw new Error(
    `no sequence of up to ${MAX_CALLS} mutators of version ${level + 1} leads from ${keyOf(from)} to ${wanted}`
  )
}

const known = new WeakMap<TypeModel<any>, TowerCall[]>()

function mutatorsAt(type: TypeModel<any>, level: number): TowerCall[] {
  const calls = known.get(type) ?? smallCallsOf(type, level, 'mutator')
  known.set(type, calls)
  return calls
}

function smallCallsOf(type: TypeModel<any>, level: number, kind: 'observer' | 'mutator'): TowerCall[] {
  return Object.entries(type.methods)
    .filter(([, model]) => model.kind === kind)
    .flatMap(([method, model]) =>
      (model.args as Domain<Value>[])
        .reduce<Value[][]>((lists, domain) => lists.flatMap((args) => domain.small.map((one) => [...args, one])), [[]])
        .map((args) => ({ level, method, args }))
    )
}

/**
 * Runs one history. `observe` says whether the observers of all versions are called after every step, only after the last step,
 * or never.
 */
export async function runTower(
  tower: Tower,
  steps: readonly TowerStep[],
  observe: 'always' | 'last' | 'never' = 'always'
): Promise<TowerViolation | undefined> {
  const subject = await tower.stage.open()
  const run = new TowerRun(tower, subject)
  const observers = typesOf(tower).flatMap((type, level) => smallCallsOf(type, level, 'observer'))
  try {
    for (const [at, step] of steps.entries()) {
      const violation = await run.apply(step)
      if (violation !== undefined) return violation
      if (observe === 'never' || (observe === 'last' && at < steps.length - 1)) continue
      for (const call of observers) {
        const seen = await run.apply({ do: 'call', ...call })
        if (seen !== undefined) return seen
      }
    }
    return undefined
  } finally {
    await subject.close()
  }
}

const UPGRADE: TowerStep = { do: 'upgrade' }

/**
 * Generates every sequence of `length` mutator calls, once for each version that the node can run. Only the first of any
 * interchangeable values is used.
 */
function* shortHistories(tower: Tower, length: number): Generator<TowerStep[]> {
  const types = typesOf(tower)
  const calls = types.flatMap((type, level) =>
    smallCallsOf(type, level, 'mutator').filter((call) =>
      (modelOf(types, call).args as Domain<Value>[]).every((one, at) => !one.alike || call.args[at] === one.small[0])
    )
  )
  let sequences: TowerStep[][] = [[]]
  for (let left = length; left > 0; left--)
    sequences = sequences.flatMap((steps) => calls.map((call): TowerStep[] => [...steps, { do: 'call', ...call }]))
  for (let current = 0; current < types.length; current++)
    for (const steps of sequences) yield [...Array<TowerStep>(current).fill(UPGRADE), ...steps]
}

export interface WholeReport {
  unreachable: string[]
  histories: number
  violation: TowerViolation | undefined
}

/** Tries all short histories, shortest first, and then random histories with upgrades and crashes. A failing random history is shrunk. */
export async function checkWhole(
  tower: Tower,
  options: { mutators: number; seed: number; histories: number; calls: number }
): Promise<WholeReport> {
  const found = { unreachable: findUnreachable(tower), histories: 0 }
  for (let length = 1; length <= options.mutators; length++) {
    for (const steps of shortHistories(tower, length)) {
      found.histories += 1
      if ((await runTower(tower, steps, 'last')) !== undefined)
        return { ...found, violation: await shortened(tower, steps) }
    }
  }
  let shrunk: TowerStep[] | undefined
  const property = fc.property(fc.array(stepOf(tower), { maxLength: options.calls, size: 'max' }), async (steps) => {
    found.histories += 1
    const violation = await runTower(tower, steps)
    if (violation === undefined) return
    // Shrinking goes on from each history that fails, so the last one is the smallest.
    shrunk = steps
    throw new Error(violation.text)
  })
  await fc.assert(property, { seed: options.seed, numRuns: options.histories }).catch((error: unknown) => {
    if (shrunk === undefined) throw error
  })
  return { ...found, violation: shrunk === undefined ? undefined : await shortened(tower, shrunk) }
}

function stepOf(tower: Tower): fc.Arbitrary<TowerStep> {
  const mutators = typesOf(tower).flatMap((type, level) => smallCallsOf(type, level, 'mutator'))
  return fc.oneof(
    { weight: 20, arbitrary: fc.constantFrom(...mutators).map((call): TowerStep => ({ do: 'call', ...call })) },
    { weight: 1, arbitrary: fc.constant<TowerStep>(UPGRADE) },
    { weight: 1, arbitrary: fc.constant<TowerStep>({ do: 'restart' }) }
  )
}

/** Reruns a failing history with only the one observer call that reveals the violation. */
async function shortened(tower: Tower, steps: readonly TowerStep[]): Promise<TowerViolation | undefined> {
  for (const [level, type] of typesOf(tower).entries()) {
    for (const call of smallCallsOf(type, level, 'observer')) {
      const violation = await runTower(tower, [...steps, { do: 'call', ...call }], 'never')
      if (violation !== undefined) return violation
    }
  }
  return await runTower(tower, steps)
}
