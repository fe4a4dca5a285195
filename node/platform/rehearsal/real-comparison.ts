/**
 * Compares a host's real data after a migration and the first start with its old data, for every kind of service (SPEC L55). It runs
 * none of the service's code, so it needs no sandbox.
 */
import { errorMessage } from '../../../src/error-codes.ts'
import type { RehearsalSettings } from '../../../src/upgrade/rehearsal-settings.ts'
import { ALL_DATA, describeGaps, explainError, findObstacle, type Outcome, partition, type Why } from './coverage.ts'
import { applyDeclarations, type Finding, mergeFindings, type OwnChange, worstFirst } from './findings.ts'
import { OutcomeMask } from './outcome-mask.ts'
import { emptyLeg, type Leg, type RehearsalReport } from './report.ts'
import { Inspector, type InspectorInit } from './state/inspector.ts'
import { combineLosses, confirmLosses, excuseDeclaredGap, findUnexplained } from './state/losses.ts'
import type { RealOutcome, RealReading, StatePair } from './state/real-changes.ts'

const AT_LIMIT: Why = { cause: 'time', reason: 'the comparison reached its time limit' }
const NOT_REVERSED: Why = { cause: 'error', reason: 'the reverse migration failed' }
const NO_REVERT = 'the migration has also left new files, so "revert" may only bring back an outdated copy'
const NOTHING: RealOutcome = { findings: [], compared: [], gaps: [], totals: { rows: 0, entries: 0, files: 0 } }

const explainFailure = (error: unknown): Why => ({ cause: explainError(error).cause, reason: 'the comparison failed' })

const countHalting = (findings: readonly Finding[]): number => findings.filter(({ halts }) => halts).length

const isFlawless = ({ findings, gaps }: Outcome): boolean =>
  countHalting(findings) === 0 && gaps.every(({ cause }) => cause === 'scope')

/** Returns the names that `upstart recover --only` has for them. */
function listChangedItems({ kind, unit, subject, fields, count, of }: Finding): string[] {
  if (kind !== 'changed' || unit === 'file' || 2 * count <= of) return []
  const name = subject || '*'
  return fields.length === 0 ? [name] : fields.map((field) => `${name} ${field}`)
}

export interface ComparisonPlan extends Pick<InspectorInit, 'host'> {
  /** The directories of both attempts. They are only read, and no process may write to them during a comparison. */
  states: StatePair
  /** An empty directory for copies. The caller deletes it. */
  work: string
  /** A release from a service file converts its data in place, so its values are compared. Other data may have a new format. */
  declared: RehearsalSettings
  /** Whether the version has a form, which checks each entry itself. @default false */
  isConverted?: boolean | undefined
  /** The directories with the code of both versions. Only the names that occur there are published. */
  code: readonly string[]
  /** The disk space that has to remain free. */
  reserveBytes: number
}

export interface ComparisonOptions {
  /** Stops the comparison, whose report then has an obstacle. */
  signal: AbortSignal
  /** What the old version changes by merely starting. @default nothing */
  ownChanges?: readonly OwnChange[] | undefined
  /**
   * Runs the reverse migration from the new state into a directory below `work`, and returns that directory. It is called only if
   * some of the old data is no longer as it was. What it restores is no loss. It returns undefined if the version has no reverse migration.
   * @default the version has none
   */
  roundTrip?: (() => Promise<string | undefined>) | undefined
}

function findOrigin({ declared: { hasMigration }, isConverted }: ComparisonPlan): RealReading['entries'] {
  if (isConverted === true && hasMigration !== true) return 'converted'
  return hasMigration === false ? 'copied' : 'migrated'
}

/** Holds one inspecting process, from `warm` or the first comparison until it is disposed. */
export class RealComparison implements AsyncDisposable {
  readonly #plan: ComparisonPlan
  readonly #inspector: Inspector
  readonly #mask: OutcomeMask
  /** The last comparison, with its real names, and before anything is excused. */
  #observed = NOTHING
  #changed: string[] = []
  #failure: Leg['failure'] = null
  #ownChanges: readonly OwnChange[] = []

  constructor(plan: ComparisonPlan) {
    const { host, work, states, code } = plan
    this.#plan = plan
    this.#inspector = new Inspector({ host, work, readable: [states.before, states.after] })
    this.#mask = new OutcomeMask(code)
  }

  /**
   * Starts the inspecting process while the old version serves, and has it watch what the migration and the start will write. That
   * only shortens the comparison, which starts the process again if it has failed. Never rejects.
   */
  async warm(): Promise<void> {
    const { states, declared } = this.#plan
    await Promise.allSettled([this.#inspector.run('watchDatabases', states, declared.release?.data ?? [])])
    this.#inspector.warm()
  }

  /** Whatever keeps the data from being compared becomes the obstacle of the report. */
  async compare({ signal, ownChanges = [], roundTrip }: ComparisonOptions): Promise<RehearsalReport> {
    const { states, work, declared, reserveBytes } = this.#plan
    const { data, scratchTables } = declared.release ?? {}
    const reading = { data, scratchTables, entries: findOrigin(this.#plan), work, reserveBytes }
    this.#ownChanges = ownChanges
    this.#failure = null
    try {
      this.#observed = await this.#inspector.runUntil(signal, 'compareReal', states, reading)
      this.#changed = this.#observed.findings.flatMap(listChangedItems)
      if (this.#observed.isKept === false) await this.#judgeConverted(signal, roundTrip)
      else if (data !== undefined) await this.#excuseReverted(signal, roundTrip)
    } catch (error) {
      this.#observed = { ...NOTHING, gaps: [{ ...ALL_DATA, ...(signal.aborted ? AT_LIMIT : explainFailure(error)) }] }
      if (!signal.aborted) this.#failure = { step: 'comparison of the data', reason: errorMessage(error), said: [] }
    }
    return await this.#report()
  }

  /** The real names of the columns and fields in which the last comparison has seen most values change, with or without an excuse. */
  get changed(): readonly string[] {
    return this.#changed
  }

  /** Copies the old data that seems to be lost, before the old version starts on it again. @throws NotInspected */
  async keepOriginals(signal: AbortSignal): Promise<void> {
    const places = this.#listLosses().map(({ unit, subject }) => ({ unit, subject }))
    await this.#inspector.runUntil(signal, 'keepOriginals', this.#plan.states, places)
  }

  /**
   * Finds what the old version has changed by starting, since `keepOriginals`, and judges the last comparison again.
   * @throws NotInspected
   */
  async learnOwnChanges(signal: AbortSignal): Promise<{ ownChanges: OwnChange[]; report: RehearsalReport }> {
    const { findings } = await this.#inspector.runUntil(signal, 'compareOriginals', this.#plan.states)
    const ownChanges = this.#listLosses().flatMap((loss) =>
      findings
        // Only the files that had changed were copied, so the copy does not show how many there are.
        .map((own) => ({ ...own, of: loss.of, examples: [] }))
        .filter((own) => findUnexplained(loss, [own]) !== loss)
    )
    this.#ownChanges = [...ownChanges, ...this.#ownChanges]
    return { ownChanges, report: await this.#report() }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#inspector[Symbol.asyncDispose]()
  }

  /** The values of a hand-written migration cannot be compared with the old ones, but those that its reverse gives back can. */
  async #judgeConverted(signal: AbortSignal, roundTrip: ComparisonOptions['roundTrip']): Promise<void> {
    const restored = await this.#compareRestored(signal, roundTrip)
    const constraints = this.#observed.findings.filter(({ kind }) => kind === 'constraint')
    const isTrusted = restored !== undefined && !(await this.#mayHaveCopy(signal))
    if (isTrusted && isFlawless(restored)) {
      this.#observed = { ...this.#observed, findings: constraints, gaps: restored.gaps }
      return
    }
    // Counting takes as long as the migration, so it waits until something seems to be lost.
    const counted = await this.#inspector.runUntil(signal, 'countReal', this.#plan.states)
    // A reverse migration that is not trusted can still show losses, but a place that it has restored counts as not compared.
    const evidence = isTrusted ? restored : { ...NOTHING, findings: restored?.findings ?? [] }
    // Counts cannot show a wrong value, and a reverse migration often fails because of one.
    const gaps = this.#failure === null ? counted.gaps : [...counted.gaps, { ...ALL_DATA, ...NOT_REVERSED }]
    this.#observed = { ...counted, gaps, findings: combineLosses(counted.findings, evidence) }
  }

  async #excuseReverted(signal: AbortSignal, roundTrip: ComparisonOptions['roundTrip']): Promise<void> {
    if (this.#listLosses().every(({ kind }) => kind === 'constraint')) return
    const restored = await this.#compareRestored(signal, roundTrip)
    if (restored === undefined) return
    const { findings } = this.#observed
    // What only the rollback would lose is a matter for the rehearsal.
    const confirmed = confirmLosses(findings, restored)
    const isExcusing = countHalting(confirmed) < countHalting(findings)
    const isDoubtful = isExcusing && (await this.#mayHaveCopy(signal))
    const doubted = findings.map((one) => (one.halts ? { cause: NO_REVERT, ...one } : one))
    this.#observed = { ...this.#observed, findings: isDoubtful ? doubted : confirmed }
  }

  #mayHaveCopy(signal: AbortSignal): Promise<boolean> {
    return this.#inspector.runUntil(signal, 'mayHaveCopy', this.#plan.states)
  }

  /** Compares the old data with what the reverse migration makes of the new data. Returns undefined if it has none, or has failed. */
  async #compareRestored(signal: AbortSignal, roundTrip: ComparisonOptions['roundTrip']): Promise<Outcome | undefined> {
    let directory: string | undefined
    try {
      directory = await roundTrip?.()
    } catch (error) {
      signal.throwIfAborted()
      // Nothing has shown that the data can be restored, so the losses stand.
      this.#failure = { step: 'reverse migration', reason: errorMessage(error), said: [] }
    }
    if (directory === undefined) return undefined
    return await this.#inspector.runUntil(signal, 'compareRestored', this.#plan.states, directory)
  }

  #judge(): Finding[] {
    const unexplained = this.#observed.findings.flatMap((one) => findUnexplained(one, this.#ownChanges) ?? [])
    return unexplained.map((one) => applyDeclarations(one, this.#plan.declared))
  }

  #listLosses(): Finding[] {
    return this.#judge().filter(({ halts }) => halts)
  }

  async #report(): Promise<RehearsalReport> {
    const { findings, gaps, totals } = this.#observed
    // The equal places are left out, because they are not published, and masking a name requires a search of the code.
    const outcome = await this.#mask.apply({
      findings: this.#judge(),
      compared: [],
      gaps: gaps.map((gap) => excuseDeclaredGap(gap, this.#plan.declared))
    })
    const coverage = partition(outcome)
    const requests = { reads: 0, writes: 0, refusedReads: 0, refusedWrites: 0 }
    return {
      findings: mergeFindings(outcome.findings).sort(worstFirst),
      coverage,
      obstacle: findObstacle(coverage),
      isDataChanged: true,
      ownChanges: findings.flatMap((one) => this.#ownChanges.find((own) => findUnexplained(one, [own]) !== one) ?? []),
      compared: { ...requests, ...totals, converted: 0, rollback: false },
      skipped: describeGaps(coverage.notCompared),
      ignored: [],
      lacking: [],
      collections: [],
      converted: null,
      oldFailure: null,
      upgrade: { ...emptyLeg(), failure: this.#failure },
      rollback: null
    }
  }
}
