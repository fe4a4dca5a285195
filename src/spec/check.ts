/**
 * Checks a class upgrade against its specification (SPEC Q5). It first checks that the specification is consistent, and
 * then tests the real code against it in several passes. The report is plain data, which `upstart check` prints and `pack`
 * records.
 *
 * A specification covers only the old and the new version. Longer chains are tested against models only by the project's own tests
 * (`test/src/spec/tower.ts`).
 */
import type { Interface } from '../upgrade/manifest.ts'
import { hasFormMethods } from '../versions/form-methods.ts'
import { type Breach, examine } from './consistency/laws.ts'
import {
  type Droppable,
  findDroppable,
  findUndecided,
  type Interceptions,
  type Undecided
} from './consistency/needed-refusals.ts'
import { Work } from './consistency/work.ts'
import { checkEffects, emits } from './effects.ts'
import { Coverage, type CoverageRow } from './histories/coverage.ts'
import { tryInGroups } from './histories/group-histories.ts'
import {
  crashAnywhere,
  cutAnywhere,
  elapseAnywhere,
  simulateAnywhere,
  type Tried,
  togetherAnywhere,
  tryWithin,
  unansweredAnywhere,
  upgradeAnywhere,
  type Weave
} from './histories/histories.ts'
import { isModelled } from './histories/kept-steps.ts'
import { tryRandom } from './histories/random-histories.ts'
import { shortened } from './histories/shorten.ts'
import { type CheckSetup, FAILED_BEFORE, isOfGroup, isPossible, type Step, type Violation } from './histories/steps.ts'
import { judge } from './judge/judge.ts'
import { same } from './model/deep-equality.ts'
import { smallCalls } from './model/model.ts'
import { type Domain, mutatorsOf, type Specification } from './model/specification.ts'
import { callersStage, claimsStateless } from './stages/caller-side-stage.ts'
import { hasVotes } from './stages/group-stage.ts'
import type { CheckedCode, CheckedSimulation, Stage } from './stages/stage.ts'

export interface Effort {
  /** The approximate total number of calls in the exhaustive passes. */
  calls: number
  /** The number of random histories. */
  histories: number
  /** The number of steps in the longest random histories. @default 30, the same as for ordinary random histories */
  steps?: number
  /** The number of random histories that run in real processes, which get killed. */
  killed: number
  seed: number
  /**
   * Set if starting a history is expensive, as it is on disk. The check then runs fewer random histories, and calls the
   * observers after every step.
   */
  isSlow?: boolean
  /** Whether to advance time even if the specification declares no durations. */
  isTimed?: boolean
  /** Histories that failed in an earlier check. If any of them still fails, no other histories are tried. */
  known?: readonly (readonly Step[])[]
}

/**
 * How a pass chooses its histories and where it runs them:
 * - `replayed`: It runs the histories that failed in an earlier check.
 * - `exhaustive`: It runs all histories up to some length.
 * - `reduced`: It repeats an exhaustive pass with fewer argument values, which allows longer histories.
 * - `random`, `processes`, `group`: It runs random histories on one node, in real processes, or on a group.
 */
export type PassKind = 'replayed' | 'exhaustive' | 'reduced' | 'random' | 'processes' | 'group'

export interface PassReport {
  kind: PassKind
  name: string
  /** The maximum number of mutators in a history, or null for random histories. */
  mutators: number | null
  /** The fraction of the maximum-length histories that were tried. */
  share: number
  histories: number
  calls: number
  /** The number of steps in the longest history. */
  longest: number
  violation: Violation | null
}

export interface CheckReport {
  breaches: Breach[]
  undecided: Undecided[]
  /**
   * The refusals that are unnecessary in this design. `droppableByInterception` lists the refusals that would become
   * unnecessary if the simulation objects intercepted every mutator.
   */
  droppable: Droppable[]
  droppableByInterception: Droppable[]
  /** Descriptions of what the check could not decide. */
  notes: string[]
  passes: PassReport[]
  coverage: CoverageRow[]
  interleavings: { seen: number; all: number }
  seed: number
  ok: boolean
}

interface Pass {
  name: string
  weave: Weave
  /** This pass's fraction of the total call budget. */
  share: number
  /** The minimum and maximum number of mutators in a history. */
  least: number
  most: number
  alike?: number
}

const PASSES: readonly Pass[] = [
  { name: 'the upgrade at every position', weave: upgradeAnywhere, share: 0.3, least: 1, most: 6 },
  {
    name: 'the same, with one value per domain of interchangeable values',
    weave: upgradeAnywhere,
    share: 0.27,
    least: 2,
    most: 8,
    alike: 1
  },
  { name: 'the future adapter starts at every position', weave: simulateAnywhere, share: 0.08, least: 1, most: 4 },
  { name: 'two calls at once', weave: togetherAnywhere, share: 0.2, least: 2, most: 3, alike: 1 },
  { name: 'crashes between calls and in the migration', weave: crashAnywhere, share: 0.1, least: 1, most: 3 },
  { name: 'crashes in the middle of calls', weave: cutAnywhere, share: 0.05, least: 2, most: 3, alike: 1 },
  { name: 'one call to another class is lost', weave: unansweredAnywhere, share: 0.05, least: 2, most: 3, alike: 1 },
  { name: 'time passes', weave: elapseAnywhere, share: 0.1, least: 1, most: 3, alike: 1 }
]
/** The fraction of the call budget for simulation objects that run on the caller's node. */
const CALLERS_SHARE = 0.1

/**
 * Returns the delegate's mutators that a simulation object can observe. If the simulation object is derived from a form or
 * belongs to a replicated class, it shares the delegate's state and so observes every mutator.
 */
const seenBy = ({ interface: own, intercepts }: CheckedSimulation, delegate: Interface): readonly string[] =>
  hasFormMethods(own.methods) || hasVotes(own) ? Object.keys(delegate.methods) : intercepts

export function interceptionsOf({ future, past, ...code }: Omit<CheckedCode, 'transform'>): Interceptions {
  return {
    before: future === null ? null : seenBy(future, code.old.interface),
    after: past === null ? null : past === 'subtype' ? [] : seenBy(past, code.new.interface)
  }
}

/** The approximate fraction of the total time that the exhaustive passes take. It is used for the progress bar. */
const EXHAUSTIVE = 0.7
/** The maximum number of steps in an ordinary random history. */
const RANDOM_STEPS = 30
/**
 * The number of group histories, as a fraction of the random histories. It is small because each call causes about twenty calls
 * between members.
 */
const GROUPS_SHARE = 0.04
const GROUP_STEPS = 24
const IN_GROUPS = 'three members on mixed versions, one sometimes down'
/**
 * The budget for hints, in model evaluations per call to the code under test. It is chosen so that the hints cost less than the
 * check itself.
 */
const HINTS_PER_CALL = 1
const SLOW_HINTS_PER_CALL = 60

interface Stages {
  main: Stage
  processes?: Stage
  /** The stage for a group, which exists only for replicated classes. */
  group?: Stage | undefined
  stacked?: (codes: readonly CheckedCode[]) => Stage
}

/**
 * One run of the check. It runs the passes in order, and records each pass's coverage and first violation. After a violation,
 * the remaining passes are shortened or skipped.
 */
class Check {
  readonly passes: PassReport[] = []
  readonly #spec: Specification
  readonly #code: CheckedCode
  readonly #stages: Stages
  readonly #effort: Effort
  readonly #setup: CheckSetup
  readonly #coverage: Coverage
  readonly #progress: (pass: string, share: number) => void

  constructor(
    spec: Specification,
    code: CheckedCode,
    stages: Stages,
    effort: Effort,
    progress: (pass: string, share: number) => void
  ) {
    this.#spec = spec
    this.#code = code
    this.#stages = stages
    this.#effort = effort
    this.#progress = progress
    const { from, to, future, past } = code
    this.#setup = { spec, from, to, future: future !== null, past: past !== null, stage: stages.main }
    this.#coverage = new Coverage(spec)
  }

  async run(): Promise<CheckReport> {
    const { seed, calls, known = [] } = this.#effort
    const { breaches, notes } = examine(
      this.#spec,
      new Work(Math.max(calls * LAWS_SHARE, MIN_LAWS)),
      interceptionsOf(this.#code)
    )
    if (known.length > 0) await this.#pass('replayed', FAILED_BEFORE, 0, () => this.#replay(known))
    if (!this.#isViolated) {
      await this.#exhaustive()
      await this.#onCallers()
      await this.#effects()
      await this.#random()
      await this.#inGroups()
    }
    const coverage = this.#coverage.rows()
    return {
      breaches,
      ...this.#hints(notes),
      notes,
      passes: this.passes,
      coverage,
      interleavings: this.#coverage.interleavings,
      seed,
      ok: breaches.length === 0 && !this.#isViolated
    }
  }

  /**
   * Whether to run histories in which time passes. If the specification declares no durations, these histories run only if the
   * effort settings allow them and the code has read the clock.
   */
  get #isTimed(): boolean {
    const { durationsMs } = this.#spec
    return (
      durationsMs !== undefined || (this.#effort.isTimed === true && this.#stages.main.hasAskedForTime?.() === true)
    )
  }

  get #isViolated(): boolean {
    return this.passes.some(({ violation }) => violation !== null)
  }

  /** The fraction of the budget to use. It is reduced after a violation, because any other bugs usually show up quickly. */
  get #effortShare(): number {
    return this.#isViolated ? EFFORT_AFTER_VIOLATION : 1
  }

  async #pass(
    kind: PassKind,
    name: string,
    progress: number,
    run: () => Promise<Partial<Tried> | undefined>
  ): Promise<void> {
    this.#progress(name, progress)
    const coverage = this.#coverage
    const calls = coverage.calls
    const histories = coverage.histories
    coverage.longest = 0
    const { mutators = null, share = 1, violation = null } = (await run()) ?? {}
    this.passes.push({
      kind,
      name,
      mutators,
      share,
      histories: coverage.histories - histories,
      calls: coverage.calls - calls,
      longest: coverage.longest,
      violation
    })
  }

  async #replay(known: readonly (readonly Step[])[]): Promise<Partial<Tried>> {
    for (const steps of known) {
      const stage = isOfGroup(steps) ? this.#stages.group : this.#stages.main
      if (stage === undefined || !(await isModelled(this.#spec, steps)) || !isPossible(this.#setup, steps)) continue
      const setup = { ...this.#setup, stage }
      this.#coverage.begin(steps.length)
      const found = await judge(setup, steps, { coverage: this.#coverage })
      if (found !== undefined) return { violation: await shortened(setup, found) }
    }
    return {}
  }

  async #exhaustive(): Promise<void> {
    const { seed, calls } = this.#effort
    let begun = 0
    for (const { name, weave, share, least, most, alike } of PASSES) {
      const progress = begun * EXHAUSTIVE
      begun += share
      const kind = weave === upgradeAnywhere && alike !== undefined ? 'reduced' : 'exhaustive'
      if (kind === 'reduced' && !hasAlike(this.#spec)) continue
      if (weave === simulateAnywhere && !this.#setup.future) continue
      if (weave === unansweredAnywhere && this.#spec.others === undefined) continue
      if (weave === elapseAnywhere && !this.#isTimed) continue
      const budget = {
        calls: calls * share * this.#effortShare,
        least,
        most,
        alike,
        seed,
        growth: estimateGrowth(this.#spec, alike)
      }
      await this.#pass(kind, name, progress, () => tryWithin(this.#setup, budget, weave, this.#coverage))
    }
  }

  async #onCallers(): Promise<void> {
    if (!claimsStateless(this.#code)) return
    const { seed, calls } = this.#effort
    const callers = { ...this.#setup, stage: callersStage(this.#code, this.#stages.main) }
    const budget = { calls: calls * CALLERS_SHARE, least: 1, most: 4, seed, growth: estimateGrowth(this.#spec) }
    await this.#pass('exhaustive', "stateless adapters on their callers' nodes", EXHAUSTIVE, () =>
      tryWithin(callers, budget, upgradeAnywhere, this.#coverage)
    )
  }

  async #effects(): Promise<void> {
    const { stacked } = this.#stages
    for (const phase of ['before', 'after'] as const) {
      if (stacked === undefined || !emits(this.#code, phase)) continue
      const name = `the effects that the ${phase === 'before' ? 'future' : 'past'} adapter reports`
      await this.#pass('exhaustive', name, EXHAUSTIVE, async () => ({
        mutators: 2,
        violation: await checkEffects(this.#spec, this.#code, phase, stacked, this.#coverage)
      }))
    }
  }

  async #random(): Promise<void> {
    const { seed, histories, killed, steps = RANDOM_STEPS, isSlow = false } = this.#effort
    // On a slow stage there are few histories, so make each of them long.
    const calls = isSlow ? steps : Math.min(steps, RANDOM_STEPS)
    const random = {
      seed,
      histories: Math.ceil(histories * this.#effortShare),
      calls,
      longest: steps,
      restarts: 1,
      observe: isSlow,
      held: pausedShare(this.#code),
      durationsMs: this.#spec.durationsMs
    }
    await this.#pass('random', 'random histories', EXHAUSTIVE, async () => ({
      violation: await tryRandom(this.#setup, random, this.#coverage)
    }))
    const { processes } = this.#stages
    // Each of these histories takes about a second, so skip them if a violation is already known.
    if (processes === undefined || killed === 0 || this.#isViolated) return
    // Real processes use the real clock, so data could expire in the code but not in the model.
    if (this.#spec.durationsMs !== undefined) return
    const few = { seed, histories: killed, calls: 8, restarts: 10 }
    await this.#pass('processes', 'random histories in processes that are killed', 0.9, async () => ({
      violation: await tryRandom({ ...this.#setup, stage: processes }, few, this.#coverage)
    }))
  }

  /** Runs the group histories. It does so only if a single node passed, so that any violation is specific to groups. */
  async #inGroups(): Promise<void> {
    const { group: stage } = this.#stages
    if (stage === undefined || this.#isViolated) return
    const { seed, histories } = this.#effort
    const { durationsMs } = this.#spec
    const few = { seed, histories: Math.ceil(histories * GROUPS_SHARE), calls: GROUP_STEPS, restarts: 0, durationsMs }
    await this.#pass('group', IN_GROUPS, 0.95, async () => ({
      violation: await tryInGroups({ ...this.#setup, stage }, few, this.#coverage)
    }))
  }

  /** Computes hints about the design, with a smaller budget than the check itself. Adds a note if the budget runs out. */
  #hints(notes: string[]): Pick<CheckReport, 'undecided' | 'droppable' | 'droppableByInterception'> {
    const sight = interceptionsOf(this.#code)
    const everything: Interceptions = { before: mutatorsOf(this.#spec.old), after: mutatorsOf(this.#spec.new) }
    const perCall = this.#effort.isSlow === true ? SLOW_HINTS_PER_CALL : HINTS_PER_CALL
    const share = () => new Work(Math.max(this.#coverage.calls * perCall, MIN_HINTS) / 3)
    const works = [share(), share(), share()] as const
    let undecided: Undecided[] = []
    works[0].within(() => {
      undecided = findUndecided(this.#spec, sight, works[0])
    })
    const droppable = findDroppable(this.#spec, sight, works[1])
    const byInterception = findDroppable(this.#spec, everything, works[2])
    if (works.some((work) => work.isDone))
      notes.push(
        'not all states were covered when the adapters were checked for missing information and unnecessary refusals'
      )
    return {
      undecided,
      droppable,
      droppableByInterception: byInterception.filter((one) => !covers(droppable, one))
    }
  }
}

/**
 * Returns the fraction of calls to pause or kill. It is higher if the code has concurrent methods. Without such methods,
 * pausing reveals little, because the host runs only one mutator at a time.
 */
function pausedShare({ old, new: next, future, past }: CheckedCode): number {
  const links = [old, next, future, past === 'subtype' ? null : past]
  const isConcurrent = links.some((link) =>
    Object.values(link?.interface.methods ?? {}).some(({ concurrent }) => concurrent === true)
  )
  return isConcurrent ? 0.3 : 0.05
}

const EFFORT_AFTER_VIOLATION = 0.25
/** The minimum budget for checking the specification itself. It is enough to explore all states of most finite types. */
const MIN_LAWS = 20_000
const LAWS_SHARE = 0.2
/** The minimum budget for hints, which matters when a violation was found after very few calls. */
const MIN_HINTS = 30_000

/** Checks the code of a class upgrade against its specification. @throws Refusal Malformed if a model is invalid */
export const check = (
  spec: Specification,
  code: CheckedCode,
  stages: Stages,
  effort: Effort,
  progress: (pass: string, share: number) => void = () => undefined
): Promise<CheckReport> => new Check(spec, code, stages, effort, progress).run()

const covers = (found: readonly Droppable[], one: Droppable): boolean =>
  found.some(
    ({ phase, method, args }) => phase === one.phase && method === one.method && (args === null || same(args, one.args))
  )

const hasAlike = (spec: Specification): boolean =>
  (['old', 'new'] as const).some((side) =>
    Object.values(spec[side].methods).some((model) =>
      model.args.some((one: Domain<unknown>) => one.alike && one.small.length > 1)
    )
  )

/**
 * Estimates the factor by which the number of calls grows with each additional mutator in a history. An additional mutator also
 * adds a position for the upgrade.
 */
function estimateGrowth(spec: Specification, alike?: number): number {
  const mutators = smallCalls(spec, 'old', 'mutator', alike).length + smallCalls(spec, 'new', 'mutator', alike).length
  return Math.max(1, mutators) * 1.5
}
