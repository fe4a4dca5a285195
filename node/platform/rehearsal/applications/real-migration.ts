/**
 * Compares the data that a release has really migrated with the old data, on a host that could not rehearse the release (SPEC L55).
 * It runs none of the application's code, so it needs no sandbox.
 */
import { errorMessage } from '../../../../src/error-codes.ts'
import type { RehearsalSettings } from '../../../../src/upgrade/rehearsal-settings.ts'
import { ALL_DATA, describeGaps, findObstacle, joinOutcomes, type Outcome, partition, type Why } from '../coverage.ts'
import { applyDeclarations, mergeFindings, type Unit, worstFirst } from '../findings.ts'
import { OutcomeMask } from '../outcome-mask.ts'
import { emptyLeg, type Leg, type RehearsalReport } from '../report.ts'
import type { StatePair } from '../state/changed-copies.ts'
import type { Counted, Reading } from '../state/inspection.ts'
import { Inspector, type InspectorInit } from '../state/inspector.ts'
import { combineUnreverted } from '../state/losses.ts'
import { judgeRelease } from './release-verdict.ts'

/** An application has no entries in the key-value store. */
const UNITS = ['row', 'file'] as const

const AT_LIMIT: Why = { cause: 'time', reason: 'the comparison reached its time limit' }
const NO_SPACE: Why = { cause: 'space', reason: 'the disk has too little space for the copies' }
const FAILED: Why = { cause: 'error', reason: 'the comparison failed' }

export interface ComparisonPlan extends Pick<InspectorInit, 'host'> {
  /** No process may write to them, and they are only read. */
  states: StatePair
  /** Two empty directories. The caller deletes them. */
  copies: StatePair
  declared: RehearsalSettings & Required<Pick<RehearsalSettings, 'release'>>
  /** The directories with the code of both versions. Only the names that occur there are published. */
  code: readonly string[]
  /** The disk space that has to remain free. */
  reserveBytes: number
  /** Resolves with whether it has freed any space. */
  makeRoom?: ((neededBytes: number) => Promise<boolean>) | undefined
  /** Stops the comparison, which then reports what it has found so far. */
  signal: AbortSignal
}

/** What the steps have observed until they were complete, or until one of them failed. */
interface Observed {
  counted?: Counted
  /** One for each kind of data that was compared. */
  outcomes: Outcome[]
  gaps: Outcome['gaps']
  failure: Leg['failure']
}

async function observe(plan: ComparisonPlan): Promise<Observed> {
  const { host, states, copies, reserveBytes, signal } = plan
  const { data, scratchTables } = plan.declared.release!
  const reading: Reading = { data, scratchTables }
  const observed: Observed = { outcomes: [], gaps: [], failure: null }
  const endWith = (why: Why): Observed => ({ ...observed, gaps: [...observed.gaps, { ...ALL_DATA, ...why }] })
  const readable = [states.before, states.after]
  await using inspector = new Inspector({ host, snapshot: copies.before, work: copies.after, readable, signal })
  const copy = () => inspector.run('copyChanges', states, copies, data, reserveBytes)
  try {
    let copied = await copy()
    if ('neededBytes' in copied && (await plan.makeRoom?.(copied.neededBytes))) copied = await copy()
    if ('neededBytes' in copied) return endWith(NO_SPACE)
    observed.gaps = copied.gaps
    observed.counted = await inspector.run('count', copies.before, copies.after, reading)
    for (const unit of UNITS)
      observed.outcomes.push(await inspector.run('compare', copies.before, copies.after, unit, reading, true))
    return observed
  } catch (error) {
    if (signal.aborted) return endWith(AT_LIMIT)
    return { ...endWith(FAILED), failure: { step: 'comparison of the data', reason: errorMessage(error), said: [] } }
  }
}

/** Whatever keeps the data from being compared becomes the obstacle of the report. */
export async function compareMigration(plan: ComparisonPlan): Promise<RehearsalReport> {
  const { declared } = plan
  const { counted, outcomes, gaps, failure } = await observe(plan)
  const compared = joinOutcomes(outcomes)
  const losses = combineUnreverted(counted?.findings ?? [], compared).map((one) => applyDeclarations(one, declared))
  // The equal places are left out, because they are not published, and masking a name requires a search of the code.
  const parts = [
    { findings: losses, gaps },
    { gaps: counted?.gaps ?? [] },
    { gaps: compared.gaps },
    counted?.schemas ?? {}
  ]
  const outcome = await new OutcomeMask(plan.code).apply(joinOutcomes(parts))
  const coverage = partition(outcome)
  const collections = counted?.collections ?? []
  const sizes = outcomes.length === UNITS.length ? collections : []
  const total = (unit: Unit): number => sizes.reduce((sum, one) => sum + (one.unit === unit ? (one.before ?? 0) : 0), 0)
  const requests = { reads: 0, writes: 0, refusedReads: 0, refusedWrites: 0 }
  return {
    findings: judgeRelease(mergeFindings(outcome.findings), declared.release!, true).sort(worstFirst),
    coverage,
    obstacle: findObstacle(coverage),
    isDataChanged: true,
    compared: { ...requests, rows: total('row'), entries: 0, files: total('file'), converted: 0, rollback: false },
    skipped: describeGaps(coverage.notCompared),
    ignored: [],
    lacking: [],
    collections,
    converted: null,
    oldFailure: null,
    upgrade: { ...emptyLeg(), failure },
    rollback: null
  }
}
