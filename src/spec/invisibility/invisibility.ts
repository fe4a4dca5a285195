/**
 * Tests that an upgrade is invisible to callers (SPEC Q39). The same calls must get the same responses no matter when a
 * peer upgrades, restarts or rolls back. The already released code serves as the specification.
 */

import { Generator } from '../../prng.ts'
import type { Value } from '../../versions/author-api.ts'
import { listUnusedExamples } from './call-examples.ts'
import { startChain } from './chain-start.ts'
import { callText, clipped, describeBrokenLaw, type Finding } from './findings.ts'
import { type GeneratedHistory, HistoryGenerator, type HistoryOptions } from './generated-histories.ts'
import { findMissedWrites } from './missed-writes.ts'
import {
  type ChainCall,
  type ChainMethod,
  type ChainPeer,
  type ChainSetup,
  compare,
  type Obstacle,
  type PairedHistory,
  play,
  type Response
} from './paired-histories.ts'
import { judgeDifference, judgeFailure, judgeMisfit, misfitAt, ofOnePeer, type Suspicion } from './suspicions.ts'

export interface InvisibilityInit extends Suspicion {
  /** The methods that the form routes to the new class with `through`. Like the methods in `changes`, they change on purpose. */
  through: readonly string[]
  /** Whether the code reads files on its host. */
  needsHost: boolean
  histories: number
  seed: number
  /** The methods that are not called, because a call did not return. */
  excluded: ReadonlySet<string>
  /** Returns valid arguments that the code has passed to a method in a group. */
  samplesOf(method: string): readonly (readonly Value[])[]
  /** Returns true to stop the search early, which is needed for code with slow calls. */
  isOutOfTime(): boolean
  progress(share: number): void
  /** Is called before the histories with large values. They are left out if it is undefined. */
  beginLarge?: (() => void) | undefined
}

export interface MethodEvidence {
  method: string
  version: number
  /** The number of this method's responses that were compared between two peers. */
  compared: number
  /** The reason why the method does not count as tested, or null if it does. */
  gap: string | null
  /** Whether the method declares a result type against which responses could be checked. */
  isTyped: boolean
  /** Set if the method was not tested because it rejected all generated arguments, so that examples would help. */
  needsExample?: true
}

export interface InvisibilityReport {
  histories: number
  /** The number of responses that were compared between two peers. `comparedWithRollback` counts those that followed a rollback. */
  compared: number
  comparedWithRollback: number
  methods: MethodEvidence[]
  findings: Finding[]
  /** The declared changes that explained a difference. */
  intended: string[]
  /** Descriptions of anything else that was not checked, and why. */
  gaps: string[]
}

/**
 * The maximum number of findings. A single finding is enough to fail the check, but authors who are declaring their changes
 * want to see several at once.
 */
const MAX_FINDINGS = 6
/** The maximum number of differences per method to shrink and diagnose. Diagnosing a difference takes much longer than finding it. */
const MAX_EXAMINED = 3
/**
 * The fraction of histories that use only ordinary arguments. These histories run first, so that a fault is reported with
 * ordinary arguments if possible.
 */
const ORDINARY_SHARE = 0.6
/**
 * The fraction of histories that have no rollback. These histories run first, so that a fault is reported without a rollback if
 * possible.
 */
const FORWARD_SHARE = 0.2
/** The number of histories that run one version alone, to see whether the class's responses match its declared result types. */
const OWN_HISTORIES = 25
/** A method that has only thrown in this many histories gets the arguments that the code itself has passed to it. */
const SAMPLES_FROM_HISTORIES = 15
const LONG_FROM_HISTORIES = 500
/** The histories with large values come on top of the others, and each costs about twice as much. */
const LARGE_SHARE = 0.06
const MIN_LARGE_HISTORIES = 8
/** The laws of a form are tested on the entries of this many histories. Later histories mostly store the same values. */
const LAW_HISTORIES = 100

const OBSTACLES: Readonly<Record<Obstacle, string>> = {
  refused: 'an adapter refused the generated calls',
  unserved: 'no adapter serves it',
  unavailable: 'the object was unavailable for the generated calls',
  outside: 'it calls another object, or uses the network, other programs or files on the host',
  waits: 'a generated call did not return',
  conversion: 'a conversion threw',
  badConversion: 'a conversion threw',
  start: 'the object did not start'
}

interface Tally {
  compared: number
  /** The number of compared responses that were not errors. */
  returned: number
  /** The first error that a compared call threw. */
  error?: string
  obstacle?: string
  /** The reason why the method's responses cannot be compared, once one is known. */
  gap?: string
  /** Whether the method is no longer called, because it was excluded or one of its calls did not return. */
  isSkipped: boolean
  /** Whether the method has returned a value in a history of the previous version alone. */
  returnsAlone?: true
  /** The type mismatches that have already been examined, or that also occur without an upgrade. */
  misfits: Set<string>
}

const isDifferent = ({ severity }: Finding): boolean => severity === 'different'

/**
 * The search through random histories. It continues after a finding unless the upgrade has been proven broken, and it does not
 * report a difference in the same method twice.
 */
class Search {
  readonly findings: Finding[] = []
  readonly intended = new Set<string>()
  histories = 0
  comparedWithRollback = 0
  readonly #init: InvisibilityInit
  readonly #suspicion: Suspicion
  readonly #first: number
  readonly #draws: Generator
  readonly #tallies = new Map<ChainMethod, Tally>()
  /** The findings about each method's responses, by method name and across all versions. */
  readonly #differences = new Map<string, Finding[]>()
  readonly #failures = new Set<Obstacle>()
  /** The levels whose classes have been run without an upgrade. */
  readonly #tried = new Set<number>()
  /** The ordinary calls that did not return. */
  readonly #waiting: ChainCall[] = []
  /** The setup from which histories are generated. It gains examples for the methods that reject generated arguments. */
  #setup: ChainSetup
  #isLawBroken = false
  #isLarge = false

  constructor(init: InvisibilityInit, first: number) {
    this.#init = init
    this.#suspicion = { ...init, changes: new Set([...init.changes, ...init.through]) }
    this.#first = first
    this.#draws = new Generator(init.seed)
    this.#setup = init.setup
    for (const { methods } of init.setup.versions)
      for (const method of methods) {
        const gap = init.excluded.has(method.name) ? OBSTACLES.waits : undefined
        this.#tallies.set(method, {
          compared: 0,
          returned: 0,
          misfits: new Set(),
          isSkipped: gap !== undefined,
          ...(gap && { gap })
        })
      }
  }

  tallyOf(method: ChainMethod): Tally {
    return this.#tallies.get(method)!
  }

  get isBroken(): boolean {
    return this.findings.some(({ severity }) => severity === 'broken')
  }

  async run(): Promise<void> {
    const { histories, isOutOfTime, progress, setup, changes } = this.#init
    for (; this.histories < histories && !this.isBroken && !isOutOfTime(); this.histories++) {
      if (this.histories === SAMPLES_FROM_HISTORIES) this.#adoptSamples()
      const mayBeUnusual = this.histories >= histories * ORDINARY_SHARE
      await this.#try({ mayBeUnusual })
      progress(this.histories / histories)
    }
    if (this.isBroken) return
    for (const call of this.#waiting.splice(0)) await this.#judgeWait(call)
    if (isOutOfTime()) return
    const isCallable = (_: number, method: ChainMethod) => this.#isCallable(method) && !changes.has(method.name)
    const missed = await findMissedWrites(setup, this.#draws, Math.ceil(histories / 4), isCallable)
    if (missed !== undefined) this.findings.push(missed)
  }

  /** Runs after the other histories, so that a fault is reported with small values if possible. */
  async runLarge(beginLarge: () => void): Promise<void> {
    const { histories, isOutOfTime } = this.#init
    const count = Math.max(MIN_LARGE_HISTORIES, Math.ceil(histories * LARGE_SHARE))
    beginLarge()
    this.#isLarge = true
    for (let left = count; left > 0 && !this.isBroken && !isOutOfTime(); left--)
      await this.#try({ mayBeUnusual: false, hasLargeValues: true })
  }

  async #try(values: Pick<HistoryOptions, 'mayBeUnusual' | 'hasLargeValues'>): Promise<void> {
    const { setup } = this.#init
    const history = await this.#generate({ first: this.#first, last: setup.target, ...values })
    await this.#examine(history, 0, history.responses)
    for (const variant of history.variants) {
      const responses = await play(setup, variant, 1)
      await this.#examine(variant, 1, responses)
      await this.#compare(variant, [history.responses, responses])
    }
  }

  /** Runs only the previous version, with ordinary arguments. */
  async runReleased(histories: number): Promise<void> {
    const base = this.#init.setup.target - 1
    for (let left = histories; left > 0 && !this.#init.isOutOfTime(); left--) {
      const { steps, responses } = await this.#generate({ first: base, last: base, mayBeUnusual: false })
      for (const [at, step] of steps.entries())
        if (step.do === 'call' && responses[at]!.kind === 'value') this.tallyOf(step.method).returnsAlone = true
    }
  }

  /** Reports a call that does not return, unless the method also waits in the previous version, as one that waits for news does. */
  async #judgeWait(call: ChainCall): Promise<void> {
    const { setup, changes } = this.#init
    const released = setup.versions[setup.target - 1]!.methods.find(({ name }) => name === call.method.name)
    const isReported = this.findings.some(({ declare }) => declare.includes(call.method.name))
    if (released === undefined || changes.has(released.name) || isReported) return
    const probe = new Search({ ...this.#init, excluded: this.#listSkipped(released.name) }, this.#first)
    await probe.runReleased(OWN_HISTORIES * 4)
    const { isSkipped, returnsAlone } = probe.tallyOf(released)
    if (isSkipped || returnsAlone !== true) return
    const text = `${callText(setup, call)} does not return, although that method always returns in the previous version`
    const fix = 'Look for a promise that never settles, in the class and in its adapters.'
    this.#report({ severity: 'different', rule: 'response', text, history: [], fix, declare: [released.name] })
  }

  #listSkipped(except: string): Set<string> {
    return new Set(
      [...this.#tallies].flatMap(([{ name }, { isSkipped }]) => (isSkipped && name !== except ? [name] : []))
    )
  }

  #adoptSamples(): void {
    const { setup, samplesOf } = this.#init
    const calls = new Map(Object.entries(setup.known.calls ?? {}))
    for (const [{ name }, { returned }] of this.#tallies)
      if (returned === 0 && !calls.has(name)) calls.set(name, samplesOf(name))
    this.#setup = { ...setup, known: { ...setup.known, calls: Object.fromEntries(calls) } }
  }

  #isCallable(method: ChainMethod): boolean {
    return !this.tallyOf(method).isSkipped
  }

  #generate(
    options: Pick<HistoryOptions, 'first' | 'last' | 'mayBeUnusual' | 'hasLargeValues'>
  ): Promise<GeneratedHistory> {
    // A difference proves nothing if it follows a call to an intentionally changed mutator, so half of the histories avoid
    // those mutators.
    const avoided = this.#draws.chance(0.5) ? this.#suspicion.changes : new Set<string>()
    return new HistoryGenerator(this.#setup, this.#draws, {
      ...options,
      mayRollBack: this.histories >= this.#init.histories * FORWARD_SHARE,
      mayBeLong: this.#init.histories >= LONG_FROM_HISTORIES,
      isCallable: (_, method) => this.#isCallable(method) && !(method.kind === 'mutator' && avoided.has(method.name)),
      leftOut: (call, response) => this.#noteObstacle(call, response),
      // A form need not handle unusual values such as half a cent.
      inspect: options.mayBeUnusual ? undefined : (level, peer) => this.#testLaws(level, peer)
    }).generate()
  }

  async #testLaws(level: number, peer: ChainPeer): Promise<void> {
    const hasNewValues = this.#isLarge || this.histories < LAW_HISTORIES
    if (this.#isLawBroken || !hasNewValues) return
    const law = await this.#init.setup.findBrokenLaw?.(level, peer.entries())
    if (law === undefined) return
    this.#isLawBroken = true
    this.#report(describeBrokenLaw(law))
  }

  #noteObstacle(call: ChainCall, response: Response): void {
    // What stops a large value says nothing about how well the method was tested.
    if (response.kind !== 'none' || this.#isLarge) return
    const tally = this.tallyOf(call.method)
    tally.obstacle = response.gap ?? OBSTACLES[response.obstacle]
    if (response.obstacle !== 'waits') return
    if (call.isUnusual !== true) this.#waiting.push(call)
    tally.gap = OBSTACLES.waits
    tally.isSkipped = true
  }

  #report(finding: Finding | undefined): void {
    if (finding !== undefined && (finding.severity === 'broken' || this.findings.length < MAX_FINDINGS))
      this.findings.push(finding)
  }

  /** Looks for faults that are visible on a single peer, such as conversions that throw and responses that do not match their types. */
  async #examine(history: PairedHistory, side: 0 | 1, responses: readonly Response[]): Promise<void> {
    let isOrdinary = true
    for (const [at, response] of responses.entries()) {
      const step = history.steps[at]!
      if (this.isBroken) return
      if (step.do === 'call') this.#noteObstacle(step, response)
      if (response.kind === 'none' && ['conversion', 'badConversion', 'start'].includes(response.obstacle)) {
        if (this.#failures.has(response.obstacle)) return
        this.#failures.add(response.obstacle)
        return this.#report(await judgeFailure(this.#suspicion, ofOnePeer(history, side, at), response))
      }
      if (step.do !== 'call') continue
      isOrdinary &&= step.isUnusual !== true
      const misfit = isOrdinary && !this.#init.changes.has(step.method.name) ? misfitAt(step, response) : undefined
      if (misfit === undefined) continue
      await this.#runAlone(step.level)
      const { misfits } = this.tallyOf(step.method)
      if (misfits.has(misfit.text)) continue
      misfits.add(misfit.text)
      this.#report(await judgeMisfit(this.#suspicion, ofOnePeer(history, side, at), misfit))
    }
  }

  /**
   * Records the type mismatches that a class has without any upgrade. Declared types are often imprecise, and these mismatches
   * must not be attributed to the upgrade.
   */
  async #runAlone(level: number): Promise<void> {
    if (this.#tried.has(level)) return
    this.#tried.add(level)
    for (let left = OWN_HISTORIES; left > 0; left--) {
      const { steps, responses } = await this.#generate({ first: level, last: level, mayBeUnusual: false })
      for (const [at, step] of steps.entries()) {
        const misfit = misfitAt(step, responses[at])
        if (misfit !== undefined) this.tallyOf((step as ChainCall).method).misfits.add(misfit.text)
      }
    }
  }

  async #compare(history: PairedHistory, runs: readonly [Response[], Response[]]): Promise<void> {
    const { first, steps } = history
    const { compared, differsAt, intended } = compare(history, runs, {
      changes: this.#suspicion.changes,
      isKnown: ({ method }, isSameCode) => {
        const earlier = this.#differences.get(method.name) ?? []
        if (this.tallyOf(method).gap !== undefined || earlier.length >= MAX_EXAMINED) return true
        // If both peers ran the same code, examining a known difference again may prove that the upgrade is broken.
        return !isSameCode && (earlier.some(isDifferent) || this.findings.length >= MAX_FINDINGS)
      }
    })
    const rollback = steps.findIndex((step) => step.do === 'move' && step.levels[1] > this.#init.setup.target)
    for (const at of compared) {
      const tally = this.tallyOf((steps[at] as ChainCall).method)
      tally.compared += 1
      const response = runs[0][at]!
      if (response.kind === 'value') tally.returned += 1
      else tally.error ??= clipped(response.text)
      if (rollback >= 0 && at > rollback) this.comparedWithRollback += 1
    }
    if (intended !== undefined) this.intended.add(intended)
    if (differsAt === undefined || this.isBroken) return
    const verdict = await judgeDifference(this.#suspicion, { first, steps: steps.slice(0, differsAt + 1) })
    const { method } = verdict.call
    if ('gap' in verdict) {
      this.tallyOf(method).gap = verdict.gap
      return
    }
    const { finding } = verdict
    const earlier = this.#differences.get(method.name) ?? []
    this.#differences.set(method.name, [...earlier, finding])
    const isRepeated =
      finding.severity === 'warning'
        ? this.findings.some(({ severity }) => severity === 'warning')
        : isDifferent(finding) && earlier.some(isDifferent)
    if (!isRepeated) this.#report(finding)
  }
}

function gapOf({ gap, compared, returned, obstacle, error }: Tally): string | null {
  if (gap !== undefined || returned > 0) return gap ?? null
  if (compared > 0) return `every generated call threw an error, such as ${JSON.stringify(error)}`
  return obstacle ?? 'none of its generated calls was served by peers on both versions'
}

/** Runs histories on the previous version alone. The caller wants to know whether its process survives them. */
export async function runReleased(init: InvisibilityInit): Promise<{ gaps: string[] }> {
  await new Search(init, init.setup.target - 1).runReleased(init.histories)
  return { gaps: [] }
}

export async function checkInvisibility(init: InvisibilityInit): Promise<InvisibilityReport> {
  const { setup } = init
  const { first, findings, gaps } = await startChain(setup, init.needsHost)
  if (first === undefined || findings.some(({ severity }) => severity === 'broken'))
    return { histories: 0, compared: 0, comparedWithRollback: 0, methods: [], findings, intended: [], gaps }
  const search = new Search(init, first)
  await search.run()
  if (init.beginLarge !== undefined) await search.runLarge(init.beginLarge)
  if (search.histories < init.histories && !search.isBroken)
    gaps.push(`${init.histories - search.histories} of ${init.histories} histories, because the calls are slow`)
  const methods = setup.versions.slice(first, setup.target + 1).flatMap(({ version, methods }) =>
    methods.map((method): MethodEvidence => {
      const tally = search.tallyOf(method)
      const isTyped = method.result.kind !== 'unknown'
      const needsExample = tally.gap === undefined && tally.returned === 0 && tally.compared > 0
      const evidence = { method: method.name, version, compared: tally.compared, gap: gapOf(tally), isTyped }
      return needsExample ? { ...evidence, needsExample } : evidence
    })
  )
  return {
    histories: search.histories,
    compared: methods.reduce((sum, one) => sum + (one.gap === null ? one.compared : 0), 0),
    comparedWithRollback: search.comparedWithRollback,
    methods,
    findings: [...findings, ...search.findings, ...listUnusedExamples(setup)],
    intended: [...search.intended].sort(),
    gaps
  }
}
