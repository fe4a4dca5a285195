/**
 * Runs one history on a node and compares every result with the specification. Each violation is labelled with the
 * requirement that it breaks: *type*, *sequence* or *disallow*.
 */
import type { Generator as Draws } from '../../prng.ts'
import type { Value } from '../../versions/author-api.ts'
import type { Coverage } from '../histories/coverage.ts'
import {
  type Answer,
  answerKey,
  type CallStep,
  type CheckSetup,
  callStep,
  callSubject,
  callsOf,
  formatCall,
  isElapse,
  isOfGroup,
  type Line,
  memberOf,
  type Step,
  type Violation
} from '../histories/steps.ts'
import { acceptedNames, isExpectedError, thrownText } from '../model/accepted-answers.ts'
import { answerKeyOf } from '../model/deep-equality.ts'
import { formsOf } from '../model/made-up.ts'
import {
  begun,
  type Call,
  type Expected,
  elapsed,
  expectations,
  initialPair,
  methodOf,
  type Outcome,
  outcomeKey,
  type Pair,
  type Phase,
  resolveArgs,
  type Side,
  smallCalls
} from '../model/model.ts'
import { matchNames, type Names, OpaqueTexts, renamed, translate } from '../model/opaque.ts'
import { makesUp, type Specification } from '../model/specification.ts'
import { LostCall } from '../stages/other-classes.ts'
import { type Hooks, type Member, NeedsDirectory, type Subject } from '../stages/stage.ts'
import { CallGate } from './interleaving.ts'
import { IN_GROUP, suggestRemedy } from './remedies.ts'
import { hasOtherName, judgeUnstated } from './unstated.ts'
import { isExplained } from './violation-kind.ts'

export interface JudgeOptions {
  /** The observers to call after every step. */
  observers?: Observers
  /** The observers to call after the last step. */
  last?: Observers
  /** Whether to call the observers again at the end, in reverse order. This exposes an observer that changes the state. */
  twice?: boolean
  coverage?: Coverage
  /** A callback for calls that the history interrupts. Its argument says whether the call reached its interruption point. */
  held?: (isHeld: boolean) => void
  /** Skips the expensive classification of a violation, for callers that only need the failing history. */
  draft?: boolean
  /** Called after every step, with the model's states after that step. */
  trace?: (line: Line, must: string, pair: Pair) => void
}

/** Runs a history and returns its first violation, if there is one. */
export const judge = (
  setup: CheckSetup,
  steps: readonly Step[],
  options: JudgeOptions = {}
): Promise<Violation | undefined> => judgeUnstated(setup, steps, options, play)

async function play(
  setup: CheckSetup,
  steps: readonly Step[],
  options: JudgeOptions = {}
): Promise<Violation | undefined> {
  const gate = new CallGate()
  const isHeld = steps.some((step) => step.do === 'together' || step.do === 'cut')
  const lost = new LostCall()
  const isAnswered = () => lost.isAnswered()
  const isTimed = setup.spec.durationsMs !== undefined || steps.some(isElapse)
  const subject = await setup.stage.open({ ...(isHeld ? hooksOf(gate) : {}), isAnswered, isTimed })
  const run = new Run(setup, subject, gate, lost, options)
  if (isHeld) run.mostWorlds = mostWorldsOf(setup.spec, steps)
  const { observers, last = observers, twice = false } = options
  const look = async (observers: Observers, isReversed = false): Promise<Violation | undefined> => {
    const served = run.served(observers)
    for (const call of isReversed ? served.toReversed() : served) {
      const seen = await run.apply(call)
      if (seen !== undefined) return seen
    }
    return undefined
  }
  try {
    for (const step of steps) {
      const violation = (await run.apply(step)) ?? (observers && (await look(observers)))
      if (violation !== undefined) return violation
    }
    if (last === undefined) return undefined
    const violation = last === observers ? undefined : await look(last)
    return violation ?? (twice ? await look(last, true) : undefined)
  } finally {
    await subject.close()
  }
}

const hooksOf = (gate: CallGate): Hooks => ({ point: () => gate.point(), isKilled: () => gate.isKilled() })

export type Observers = Readonly<Record<Side, readonly CallStep[]>>

/** Returns all observer calls with small arguments. Only the first `alike` values of each interchangeable domain are used. */
export const observersOf = (spec: Specification, alike?: number): Observers => ({
  old: smallCalls(spec, 'old', 'observer', alike).map(callStep),
  new: smallCalls(spec, 'new', 'observer', alike).map(callStep)
})

/** The approximate maximum number of observer calls after one step. If there are more, each history uses a different random subset. */
const MAX_OBSERVERS = 40

/** Returns all of the observer calls, or a random subset if there are too many. */
export function someOf(observers: Observers, draws: Draws): Observers {
  const all = observers.old.length + observers.new.length
  if (all <= MAX_OBSERVERS) return observers
  const drawn = (calls: readonly CallStep[]) => calls.filter(() => draws.chance(MAX_OBSERVERS / all))
  return { old: drawn(observers.old), new: drawn(observers.new) }
}

/** One possible model state that is consistent with all results so far. */
interface World {
  pair: Pair
  names: Names
}

/** Removes duplicate worlds. */
function distinct(worlds: readonly World[]): World[] {
  const keyOf = ({ pair, names }: World) => [pair.old, pair.next, ...names].map(answerKeyOf).join(' / ')
  const found = new Map(worlds.map((world) => [keyOf(world), world]))
  return [...found.values()]
}

/** A call in two forms: `given` has the model's arguments, and `real` has the arguments for the code. */
interface PreparedCall {
  given: Call
  real: Call
  /** The placeholder name for values that this call generates. */
  made: string
  /** The mapping of placeholder names that `given` uses. */
  names: Names
}

/** The upper limit on the number of worlds multiplied by the number of mutators in a history. */
const MAX_UNCERTAINTY = 300

/**
 * Returns the maximum number of worlds for a history. Each paused or killed call can double the number of worlds, and the
 * increase is permanent if no observer reveals the call's outcome. Longer histories have larger states, so they get fewer
 * worlds.
 */
function mostWorldsOf(spec: Specification, steps: readonly Step[]): number {
  const mutators = steps.filter((step) => step.do !== 'call' || methodOf(spec, step).kind === 'mutator')
  return Math.max(1, MAX_UNCERTAINTY / mutators.length)
}

/** How far a node has progressed through the upgrade. */
interface NodeProgress {
  phase: Phase
  /** Whether the node serves the new version, either because its future simulation object has started or because the node has upgraded. */
  isSimulated: boolean
}

type Event = Exclude<Step, { do: 'call' | 'unanswered' | 'together' | 'cut' }>

/**
 * Applies the steps of one history to both the real node and the model. After concurrent or killed calls the model's state is
 * ambiguous, so this class tracks every state that is still possible. A result is a violation if none of those states explains
 * it.
 */
class Run {
  readonly lines: Line[] = []
  /** While there are more worlds than this, calls are run normally instead of being paused or killed. */
  mostWorlds = Number.POSITIVE_INFINITY
  readonly #answers = new Map<Line, Answer>()
  /** The possible model states. There can be several after concurrent or killed calls, until later results rule some out. */
  #worlds: World[]
  /** The progress of each member. A single node counts as member 0. */
  readonly #nodes: NodeProgress[]
  readonly #setup: CheckSetup
  readonly #subject: Subject
  readonly #gate: CallGate
  readonly #lost: LostCall
  readonly #options: JudgeOptions
  readonly #answered: OpaqueTexts | undefined
  #calls = 0

  constructor(setup: CheckSetup, subject: Subject, gate: CallGate, lost: LostCall, options: JudgeOptions) {
    this.#setup = setup
    this.#subject = subject
    this.#gate = gate
    this.#lost = lost
    this.#options = options
    this.#nodes = (subject.members ?? [subject]).map(() => ({ phase: 'before', isSimulated: false }))
    this.#worlds = [{ pair: initialPair(setup.spec), names: new Map() }]
    this.#answered = makesUp(setup.spec) ? new OpaqueTexts(formsOf(setup.spec)) : undefined
  }

  /** Returns the observer calls for the versions that the first node currently serves. */
  served({ old, new: next }: Observers): readonly CallStep[] {
    const { phase, isSimulated } = this.#nodes[0]!
    if (phase === 'before' ? isSimulated : this.#setup.past) return [...old, ...next]
    return phase === 'before' ? old : next
  }

  apply(step: Step): Promise<Violation | undefined> {
    const { trace } = this.#options
    return trace === undefined ? this.#apply(step) : this.#traced(step, trace)
  }

  async #traced(step: Step, trace: NonNullable<JudgeOptions['trace']>): Promise<Violation | undefined> {
    const before = this.lines.length
    const violation = await this.#apply(step)
    // If this step first had to start a future simulation object, the start has already been traced separately.
    if (this.lines.length > before && this.lines.at(-1)!.step === step)
      trace(this.lines.at(-1)!, violation?.expected ?? '', this.#worlds[0]!.pair)
    return violation
  }

  #apply(step: Step): Promise<Violation | undefined> {
    if (step.do === 'call') return this.#call(step)
    if (step.do === 'unanswered') return this.#unansweredCall(step)
    if (step.do !== 'together' && step.do !== 'cut') return this.#event(step)
    return this.#worlds.length > this.mostWorlds ? this.#runSequentially(step) : this.#heldCall(step)
  }

  /** Runs the calls of a step sequentially, without interrupting them. */
  async #runSequentially(step: Step): Promise<Violation | undefined> {
    for (const call of callsOf(step)) {
      const violation = await this.apply(callStep(call))
      if (violation !== undefined) return violation
    }
    return undefined
  }

  async #event(step: Event): Promise<Violation | undefined> {
    this.lines.push({ step, got: '' })
    try {
      await this.#perform(step)
    } catch (error) {
      return this.#failureViolation(step, error as Error)
    }
    const node = this.#nodes[memberOf(step) ?? 0]!
    const { spec } = this.#setup
    if (step.do === 'elapse') this.#change((pair) => elapsed(spec, pair, step.ms))
    if (step.do === 'simulate' || step.do === 'upgrade') {
      if (!this.#nodes.some((one) => one.isSimulated)) this.#change((pair) => begun(spec, pair))
      node.isSimulated = true
    }
    if (step.do === 'upgrade') node.phase = 'after'
    return undefined
  }

  #change(by: (pair: Pair) => Pair): void {
    this.#worlds = this.#worlds.map(({ pair, names }) => ({ pair: by(pair), names }))
  }

  #perform(step: Event): Promise<void> {
    switch (step.do) {
      case 'elapse':
        return this.#subject.elapse(step.ms)
      case 'away':
      case 'back':
        return this.#subject.members![step.member]!.setAway(step.do === 'away')
      case 'upgrade':
        return this.#subjectOf(step).upgrade(step.interruptedAfter)
      case 'simulate':
        return this.#subjectOf(step).simulate()
      case 'restart':
        return this.#subjectOf(step).restart()
    }
  }

  #subjectOf({ member }: { member?: number }): Subject | Member {
    return member === undefined ? this.#subject : this.#subject.members![member]!
  }

  #phaseOf({ member = 0 }: Call): Phase {
    return this.#nodes[member]!.phase
  }

  /** Reports a failure to start or upgrade. That is a violation regardless of what the specification says. */
  #failureViolation(step: Step, { name, message }: Error): Violation {
    if (name === 'NeedsDirectory') throw new NeedsDirectory(message)
    const text = name === 'RerunDiffers' ? message : `${step.do} failed: ${name}: ${message}`
    const rule = name === 'RerunDiffers' ? 'rerun' : 'type'
    return { rule, lines: this.lines, expected: 'no failure', text, ...(isOfGroup([step]) && { remedy: IN_GROUP }) }
  }

  async #call(step: CallStep): Promise<Violation | undefined> {
    const starting = this.#simulateFor(step)
    const missing = starting && (await starting)
    if (missing !== undefined) return missing
    const asked = this.#prepare(step)
    if (asked === undefined) return undefined
    return this.#compare(step, asked, await this.#answer(asked))
  }

  /**
   * Runs a call while one of its nested calls fails. The call must either throw without changing anything, or still behave like
   * the model.
   */
  async #unansweredCall(step: Extract<Step, { do: 'unanswered' }>): Promise<Violation | undefined> {
    const missing = await this.#simulateFor(step.first)
    if (missing !== undefined) return missing
    const asked = this.#prepare(step.first)
    if (asked === undefined) return undefined
    this.#lost.lose(step.lostAt)
    const got = await this.#answer(asked)
    this.#lost.end()
    this.#options.held?.(this.#lost.isLost)
    if (!this.#lost.isLost || !('failed' in got)) return this.#compare(step, asked, got)
    this.lines.push({ step, got: answerKey(got) })
    if (this.#options.coverage !== undefined) this.#options.coverage.calls += 1
    return undefined
  }

  #compare(
    step: Extract<Step, { do: 'call' | 'unanswered' }>,
    asked: PreparedCall,
    got: Answer
  ): Violation | undefined {
    const call = step.do === 'call' ? step : callStep(step.first)
    const line = { step, got: answerKey(got) }
    this.lines.push(line)
    this.#answers.set(line, got)
    const left: World[] = []
    let wanted: Outcome | undefined
    for (const world of this.#worlds) {
      const expected = this.#expected(world, asked)
      wanted ??= expected[0]!.outcome
      left.push(...this.#explained(asked.given, expected, got, world.names))
    }
    this.#options.coverage?.call(call, this.#phaseOf(call), 'refused' in wanted!)
    const isRenamed =
      step.do === 'call' && this.#worlds.length === 1 && hasOtherName(this.#setup.spec, call, wanted!, got)
    if (left.length === 0 || isRenamed) return this.#violation(call, wanted!, got)
    this.#worlds = left
    return undefined
  }

  /** Returns the worlds that result from a call if `got` is a correct result, or an empty list if it is not. */
  #explained(call: Call, expected: readonly Expected[], got: Answer, names: Names): World[] {
    for (const { outcome, pair } of expected) {
      const matched = this.#matched(call, outcome, got, names)
      if (matched.length > 0) return matched.map((names) => ({ pair, names }))
    }
    return []
  }

  #expected({ pair, names }: World, { given, made, names: own }: PreparedCall): Expected[] {
    // Different worlds may use different placeholder names for a generated value in the arguments.
    const call = names === own ? given : { ...given, args: renamed(given.args, own, names) }
    return expectations(this.#setup.spec, pair, this.#phaseOf(given), call, made)
  }

  /** Returns the placeholder mappings under which a result is correct. There are none if it is wrong, and several if it is ambiguous. */
  #matched(call: Call, outcome: Outcome, got: Answer, names: Names): Names[] {
    const { spec } = this.#setup
    const model = methodOf(spec, call)
    if (model.accepts !== undefined && 'value' in outcome && 'value' in got)
      return acceptedNames(call.method, model, got.value, outcome.value, names, this.#answered?.repeating)
    const known = matchNames(outcomeKey(outcome), answerKey(got), names, this.#answered?.repeating)
    if (known === null) return []
    const isWrong = 'throws' in outcome && 'failed' in got && !isExpectedError(spec.errors, got.text, outcome.throws)
    return isWrong ? [] : [known]
  }

  /**
   * Prepares a call. Returns undefined if it needs a generated value that the code has not returned yet, since no real caller
   * could make such a call.
   */
  #prepare(call: Call): PreparedCall | undefined {
    const made = `${++this.#calls}`
    const { pair, names } = this.#worlds[0]!
    const given = resolveArgs(this.#setup.spec, pair, call)
    const args = this.#answered === undefined ? given.args : this.#answered.real(given.args, names, call.side)
    return args === null ? undefined : { given, made, names, real: { ...call, args: args as Value[] } }
  }

  #answer({ real }: PreparedCall): Promise<Answer> {
    const answer = callSubject(this.#subjectOf(real), this.#setup, real)
    const answered = this.#answered
    if (answered === undefined) return answer
    return answer.then((got) => ('value' in got ? { value: answered.named(got.value, real.side) } : got))
  }

  /** Starts the future simulation object if this is the first call that needs it. */
  #simulateFor({ side, member }: Call): Promise<Violation | undefined> | undefined {
    if (side === 'old' || this.#nodes[member ?? 0]!.isSimulated) return undefined
    return this.apply({ do: 'simulate', ...(member !== undefined && { member }) })
  }

  /**
   * Runs a concurrent or killed call. Two concurrent calls must be equivalent to one of their serial orders. A killed call must
   * take effect either completely or not at all.
   */
  async #heldCall(step: Extract<Step, { do: 'together' | 'cut' }>): Promise<Violation | undefined> {
    for (const call of step.do === 'cut' ? [step.first] : [step.first, step.second]) {
      const missing = await this.#simulateFor(call)
      if (missing !== undefined) return missing
    }
    const first = this.#prepare(step.first)
    const second = step.do === 'cut' ? null : this.#prepare(step.second)
    if (first === undefined || second === undefined) return undefined
    const end = step.do === 'cut' ? 'killed' : 'waits'
    const { held, answer } = this.#gate.hold(step.heldAt, end, () => this.#answer(first))
    const isHeld = await held
    this.#options.held?.(isHeld)
    if (second === null) {
      await this.#subject.restart()
      this.lines.push({ step, got: isHeld ? 'unknown' : answerKey(await answer) })
      this.#gate.kill()
      this.#worlds = distinct(
        this.#worlds.flatMap((world) => [world, { ...world, pair: this.#expected(world, first)[0]!.pair }])
      )
      return undefined
    }
    const { stage } = this.#setup
    const other = await this.#gate.releaseBeside(this.#answer(second), stage.patience?.bind(stage))
    const got = [await answer, other]
    const said = got.map(answerKey)
    this.lines.push({ step, got: said.join(', ') })
    const worlds = this.#worlds.flatMap((world) => [
      ...this.#inOrder(world, [first, second], got),
      ...this.#inOrder(world, [second, first], got.toReversed())
    ])
    if (worlds.length > 0) {
      this.#worlds = distinct(worlds)
      return undefined
    }
    const text = `${formatCall(this.#setup, first.given)} and ${formatCall(this.#setup, second.given)} ran concurrently and returned ${said.join(' and ')}, which no serial order explains`
    return { rule: 'sequence', lines: this.lines, expected: 'the results of a serial order', text }
  }

  /** Returns the worlds that result from running the calls in this order, or an empty list if the order does not explain their results. */
  #inOrder(world: World, calls: readonly PreparedCall[], got: readonly Answer[]): World[] {
    let worlds = [world]
    for (const [at, call] of calls.entries())
      worlds = worlds.flatMap((one) => this.#explained(call.given, this.#expected(one, call), got[at]!, one.names))
    return worlds
  }

  #violation(step: CallStep, outcome: Outcome, got: Answer): Violation {
    const steps = this.lines.map((line) => line.step)
    const remedy = suggestRemedy(this.#setup, steps, step, outcome, got)
    const names = this.#worlds[0]!.names
    const expected = 'throws' in outcome ? `an exception: ${outcome.throws}` : translate(outcomeKey(outcome), names)
    const called = formatCall(this.#setup, step)
    const common = {
      lines: this.lines,
      expected,
      ...('throws' in outcome && { mustThrow: true as const }),
      ...(remedy !== undefined && { remedy })
    }
    if ('refused' in outcome) {
      const text = `${called} must be refused here according to the specification, but returned ${answerKey(got)}`
      return { ...common, rule: 'disallow', text }
    }
    if ('refused' in got || ('failed' in got && NOT_SERVED.has(got.failed))) {
      const why = 'failed' in got ? `${got.failed}: ${got.text}` : 'Disallowed'
      return {
        ...common,
        rule: 'disallow',
        text: `${called} is refused (${why}), but the specification does not allow a refusal here`
      }
    }
    if ('failed' in got && !('throws' in outcome))
      return { ...common, rule: 'type', text: `${called} failed: ${got.failed}: ${got.text}` }
    if ('failed' in got && 'throws' in outcome) {
      const text = `${called} throws ${thrownText(got.text)}, but must throw ${outcome.throws}`
      return { ...common, rule: 'type', text }
    }
    const isType = this.#options.draft !== true && !isExplained(this.#setup.spec, step.side, this.lines, this.#answers)
    const text = `${called} returns ${answerKey(got)}, expected ${expected}`
    return { ...common, rule: isType ? 'type' : 'sequence', text }
  }
}

/** The errors that indicate that the node does not serve a call. */
const NOT_SERVED: ReadonlySet<string> = new Set(['Disallowed', 'NoSuchMethod', 'Unavailable', 'Retired'])
