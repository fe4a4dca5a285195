/**
 * Tests on a copy of real data that clients cannot notice an upgrade (SPEC Q20, Q34). `upstart rehearse` and the peers both run
 * this code. It blocks while it compares responses, so a daemon runs it in another process.
 *
 * 1. The old version starts and stops. The result is the state that a peer would migrate.
 * 2. The form, if there is one, converts every entry to the new version and back.
 * 3. The state is migrated and counted. For a release from a service file, it is compared with the original too.
 * 4. The requests are replayed on the old version and the new one (`replay.ts`).
 * 5. The migrated state is rolled back, and compared with the original.
 * 6. If the data differs, the old version runs again, to show what differs without any upgrade.
 * 7. The requests are replayed after the rollback.
 *
 * A decisive finding ends a peer's rehearsal after step 3, 4 or 6.
 */

import { dirname } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { judgeRelease, type Rewrite } from './applications/release-verdict.ts'
import { SharedCode } from './applications/shared-code.ts'
import { listVolumeGaps } from './applications/volume-gaps.ts'
import {
  ALL_DATA,
  describeGaps,
  findObstacle,
  isObstacle,
  joinOutcomes,
  nameOf,
  type Outcome,
  partition,
  placeOf,
  type Why
} from './coverage.ts'
import {
  applyDeclarations,
  type Finding,
  isDeclared,
  isServerError,
  MIGRATION,
  type Moment,
  mergeFindings,
  rankOf,
  UNREADABLE,
  type Unit,
  worstFirst
} from './findings.ts'
import { OutcomeMask } from './outcome-mask.ts'
import type { RehearsalPlan } from './plan.ts'
import { AFTER_ROLLBACK, explainUnconfirmed, type ListWritten, Replay } from './replay/replay.ts'
import type { Gap, RehearsalReport } from './report.ts'
import { currentOf, type Run, type Stage } from './stage.ts'
import type { Counted } from './state/inspection.ts'
import { Inspector } from './state/inspector.ts'
import { type Reading, UNREADABLE_DATABASE } from './state/inventory.ts'
import { isBookkeeping } from './state/loss-table.ts'
import { combineLosses, combineUnreverted, excuseDeclaredGap, STORED_UNITS, withoutOwnChanges } from './state/losses.ts'
import type { Written } from './state/written-values.ts'
import { Steps, UNKNOWN_REVERT } from './steps.ts'

/** The longest time for which the old version idles, so that its timers do what they may have done in the other versions. */
const MAX_IDLE_MS = 5_000

const ONLY_FORM: Why = { cause: 'scope', reason: 'this rehearsal tests only the form' }
const ONLY_DATA: Why = { cause: 'scope', reason: 'this rehearsal tests only the stored data' }
const NO_DATABASE: Why = { cause: 'scope', reason: 'there is no copy of the database' }
const SHARES_DATABASE: Why = { cause: 'scope', reason: 'a service with a database gets no requests on reverted data' }
const NO_ROLLBACK: Why = { cause: 'scope', reason: 'data can only be counted without a rollback' }
const DECIDED: Why = {
  cause: 'scope',
  reason: 'the rehearsal ended at its first findings, and goes on if you accept them'
}
const KILLED: Why = { cause: 'error', reason: 'the rehearsal ended early' }
const NOT_CONVERTED: Why = { cause: 'error', reason: 'the changes of the migration could not be listed' }
const NOT_STARTED = 'the new version had not started on the data'

/** A state after a migration, with the reasons why it does not exist and why its version cannot serve. */
interface Migrated {
  directory: string
  noData: Why | undefined
  noService: Why | undefined
}

/** One rehearsal. A failed step stops only the steps that depend on it, and a report can be made at any moment. */
class Rehearsal {
  readonly #plan: RehearsalPlan
  readonly #reading: Reading
  readonly #steps: Steps
  readonly #stage: Stage
  readonly #inspector: Inspector
  readonly #replay: Promise<Replay>
  readonly #mask: OutcomeMask
  readonly #formFindings: Finding[] = []
  #converted: RehearsalReport['converted'] = null
  #counted: Counted | undefined
  /** The comparisons after the rollback, one for each kind of data. */
  readonly #restored: Outcome[] = []
  /** For a release from a service file, the comparisons before the rollback. */
  readonly #migrated: Outcome[] = []
  /** For such a release, what was lost even before the rollback. It is compared only if something is lost after it. */
  readonly #unreverted: Outcome[] = []
  #installation: Pick<RehearsalReport, 'isDataChanged' | 'replacedFiles'> = {}
  readonly #starts: NonNullable<RehearsalReport['starts']> = {}
  /** The changes that the old version makes to its data by merely running. */
  readonly #ownChanges: Outcome[] = []
  /** The run of the old version that shows those changes. There is none if the old version cannot run on the copy at all. */
  #control: 'none' | 'due' | 'failed' | 'done' = 'none'
  /** Why the comparison of the data cannot be completed, once that is known. */
  #noData: Why | undefined

  constructor(plan: RehearsalPlan) {
    this.#plan = plan
    const { release } = plan.declared
    this.#reading = release === undefined ? {} : { data: release.data, scratchTables: release.scratchTables }
    this.#inspector = new Inspector(plan)
    this.#steps = new Steps(plan, SharedCode.of(plan, this.#inspector))
    this.#stage = this.#steps.stage
    this.#replay = this.#openReplay()
    this.#mask = new OutcomeMask([...new Set([plan.old, plan.next].map((one) => dirname(currentOf(one).module!)))])
  }

  async #openReplay(): Promise<Replay> {
    const plan = this.#plan
    const begun = performance.now()
    const writes = (await plan.collectWrites?.()) ?? plan.writes
    const limitMs = plan.limitMs === undefined ? undefined : plan.limitMs - (performance.now() - begun)
    return new Replay({ ...plan, writes, limitMs }, this.#steps, () => this.#checkpoint())
  }

  async run(): Promise<RehearsalReport> {
    let unfinished: Why | undefined
    try {
      await using _ = this.#inspector
      unfinished =
        this.#plan.scope === 'conversions' ? ((await this.#tryForm()) ?? ONLY_FORM) : await this.#tryVersions()
    } catch (error) {
      unfinished = this.#recordEnd(error)
    }
    return await this.#report(unfinished)
  }

  /** Explains a stop, or records an error of the rehearsal itself. */
  #recordEnd(error: unknown): Why {
    const { signal, isIsolated } = this.#plan
    const where = `in the step "${this.#stage.step}"`
    if (signal?.aborted === true)
      return {
        cause: 'time',
        reason: `the rehearsal ${isIsolated ? 'reached its time limit' : 'had to stop'} ${where}`
      }
    this.#steps.legs.upgrade.failure ??= this.#stage.describeFailure(error)
    return this.#steps.explain(error, `the rehearsal itself failed ${where}`)
  }

  async #checkpoint(): Promise<void> {
    this.#plan.interim?.(await this.#report(KILLED))
  }

  /** Returns why the remaining steps were not taken, if any were left. */
  async #tryVersions(): Promise<Why | undefined> {
    const { snapshot, rollback, scope, isIsolated } = this.#plan
    // The inspector takes longer to start than a small application, so the two start concurrently.
    if (isIsolated && this.#plan.declared.release !== undefined) this.#inspector.warm()
    const noOld = this.#plan.database === 'absent' ? NO_DATABASE : await this.#startOld()
    const noForm = await this.#tryForm()
    if (noForm !== undefined) return noForm
    if (this.#converted !== null) await this.#checkpoint()
    // If the old version cannot run in isolation, the new version cannot be expected to.
    const upgraded = await this.#migrate('upgrade', snapshot, isIsolated ? noOld : undefined)
    if (upgraded.noService === undefined) this.#starts.next = true
    if (upgraded.noData !== undefined) return upgraded.noData
    this.#noData = await this.#inspect(async () => {
      this.#counted = await this.#inspector.run('count', snapshot, upgraded.directory, this.#reading)
    })
    // A release converts its data in place, so its values can be compared without a rollback, which could not restore them either.
    if (this.#isIrrevocable) this.#noData ??= await this.#compareData(upgraded.directory, this.#restored, true)
    else if (rollback === undefined) this.#noData ??= NO_ROLLBACK
    await this.#checkpoint()
    return await this.#compareVersions(upgraded, scope === 'data' ? ONLY_DATA : (noOld ?? upgraded.noService))
  }

  get #isIrrevocable(): boolean {
    const { rollback, declared } = this.#plan
    return rollback === undefined && declared.release !== undefined && this.#installation.isDataChanged !== false
  }

  /** Returns why the old version has failed, if it has. */
  async #startOld(): Promise<Why | undefined> {
    const { snapshot, old, fleet } = this.#plan
    this.#plan.activity?.('starting the old version')
    const start = (): Promise<void> => this.#stage.run({ version: old, directory: snapshot })
    const startWithFleet = (error: unknown): Promise<void> => {
      if (fleet === undefined || this.#stage.outwardCalls === 0) throw error
      this.#stage.startsWithFleet = true
      return start()
    }
    const failure = await this.#steps.tryOld(() => start().catch(startWithFleet))
    this.#starts.old = failure === undefined
    if (failure === undefined) this.#control = 'due'
    else await this.#checkpoint()
    return failure
  }

  /** @param unserved why no request can be replayed */
  async #compareVersions(upgraded: Migrated, unserved: Why | undefined): Promise<Why | undefined> {
    const { rollback, declared, spareCodeIn } = this.#plan
    const replay = await this.#replay
    const hasRequests = unserved === undefined && replay.hasSample
    const listWritten = declared.release !== undefined && hasRequests ? this.#listWritten : undefined
    if (await this.#isDecided()) return DECIDED
    if (listWritten !== undefined) await this.#compareData(upgraded.directory, this.#migrated)
    const unsent = unserved ?? (await replay.tryUpgrade(upgraded.directory, listWritten))
    if (hasRequests && (await this.#isDecided())) return DECIDED
    const restored = rollback === undefined ? undefined : await this.#rollBack(upgraded)
    // The next run of the old version needs the space.
    if (hasRequests) await this.#stage.remove(upgraded.directory)
    await this.#confirmLosses()
    if (hasRequests && (await this.#listDecisive()).some((one) => rankOf(one) === 'data')) return DECIDED
    if (listWritten === undefined && spareCodeIn === undefined) await this.#inspector.kill()
    await replay.finish(restored)
    return unsent
  }

  async #listDecisive(): Promise<Finding[]> {
    const { isDecisive, rollback } = this.#plan
    if (isDecisive === undefined || rollback === undefined) return []
    return (await this.#report(DECIDED)).findings.filter((one) => one.halts && isDecisive(one))
  }

  /** Whether the version will be halted, whatever the remaining steps find. The old version first gets its chance to explain that. */
  async #isDecided(): Promise<boolean> {
    const suspected = await this.#listDecisive()
    if (suspected.length === 0) return false
    await this.#confirmLosses()
    // The old version has already repeated such a request, and no time or random value explains its failure.
    if (!suspected.some(isServerError)) await (await this.#replay).settle()
    return (await this.#listDecisive()).length > 0
  }

  readonly #listWritten: ListWritten = async (directory) => {
    if (!this.#isMigrationListed) return NOT_CONVERTED
    const converted = joinOutcomes(this.#migrated).findings
    let written: Written | undefined
    const failure = await this.#inspect(async () => {
      written = await this.#inspector.run('listWritten', this.#plan.snapshot, directory, this.#reading, converted)
    })
    return failure ?? written!
  }

  get #isMigrationListed(): boolean {
    const { gaps } = joinOutcomes(this.#migrated)
    return this.#migrated.length === STORED_UNITS.length && !gaps.some(({ cause }) => isObstacle(cause))
  }

  /** Lists the changes to existing data that the old version does not also make by merely running. */
  #findRewrites(): Finding[] {
    const own = joinOutcomes(this.#ownChanges).findings
    const changes = joinOutcomes(this.#migrated).findings.filter((one) => !isBookkeeping(one))
    return changes.flatMap((one) => withoutOwnChanges(one, own).findings ?? [])
  }

  #judge(findings: Finding[]): Finding[] {
    const { release } = this.#plan.declared
    if (release === undefined) return findings
    const hasUnread = joinOutcomes(this.#migrated).gaps.some(({ reason }) => reason === UNREADABLE_DATABASE.reason)
    const isKnown = (this.#isMigrationListed && !hasUnread) || this.#installation.isDataChanged === false
    const rewrite: Rewrite = this.#findRewrites().length > 0 || (isKnown ? false : undefined)
    return judgeRelease(findings, release, rewrite)
  }

  #tryForm(): Promise<Why | undefined> {
    const { old, next, snapshot, declared, isIsolated } = this.#plan
    if (declared.hasForm !== false) this.#plan.activity?.('converting all entries')
    return this.#steps.try('upgrade', async () => {
      const result =
        declared.hasForm === false ? undefined : await this.#stage.tryForm(old, next, snapshot, this.#inspector)
      if (result === undefined) return
      const { entries, unmatched, rules } = result.form
      this.#converted = result.form
      this.#formFindings.push(...result.findings.map((one) => applyDeclarations(one, declared)))
      if (entries > 0 || unmatched === 0 || rules.every(({ prefix }) => isDeclared(declared.loses, prefix))) return
      // One peer may well have none of the entries that a form converts.
      const found = { kind: 'unmatched', after: 'upgrade', subject: '', unit: 'entry', halts: !isIsolated } as const
      this.#formFindings.push({ ...found, fields: [], count: unmatched, of: unmatched, examples: [] })
    })
  }

  /**
   * Migrates a state, and starts its version once. A failed start may be excused, because a peer's rehearsal has no network. The
   * migration must not go untested then. It runs again, because the failed start may have left the data half changed.
   * @param noService why the version is not to be started
   */
  async #migrate(after: Moment, from: string, noService: Why | undefined): Promise<Migrated> {
    const { next, rollback, isIsolated } = this.#plan
    const { legs } = this.#steps
    const version = after === 'upgrade' ? next : rollback!
    const directory = await this.#stage.newDirectory()
    this.#plan.activity?.(after === 'upgrade' ? 'migrating and starting the new version' : 'rolling back')
    const isMigrationOnly = noService !== undefined
    let isWatched = false
    const migrated: Run['migrated'] = async ({ isDataChanged, replacedFiles }) => {
      if (after === 'rollback' || isDataChanged === undefined) return
      const data = this.#reading.data
      const isKnown = isDataChanged || data?.length === 0
      this.#installation = { ...(isKnown && { isDataChanged }), replacedFiles }
      await this.#checkpoint()
      if (!isKnown && !isMigrationOnly && data !== undefined) isWatched = await this.#watchStart(directory, data)
    }
    const stopped = async () => (isWatched ? await this.#judgeStart(directory) : undefined)
    const use = () => this.#idle(after === 'upgrade' ? this.#backgroundMs : 0)
    const run = { version, from, directory, migrated, use, stopped, isMigrationOnly }
    const excuse = after === 'rollback' && this.#hasFailed('upgrade') ? NOT_STARTED : undefined
    const noData = await this.#steps.try(after, () => this.#stage.run({ ...run, leg: legs[after]! }), excuse)
    if (noData === undefined) return { directory, noData, noService }
    await this.#stage.remove(directory)
    const isFailedStart = noService === undefined && this.#hasFailed(after) && this.#stage.step !== MIGRATION
    if (isIsolated && isFailedStart) return await this.#migrate(after, from, noData)
    return { directory, noData, noService: noData }
  }

  get #backgroundMs(): number {
    const hasData = (this.#reading.data?.length ?? 0) > 0
    return hasData ? (this.#plan.backgroundMs ?? 0) : 0
  }

  async #idle(ms: number): Promise<void> {
    const { signal } = this.#plan
    if (ms > 0) await delay(ms, undefined, signal && { signal })
  }

  /** Many applications migrate their data when they start. Returns false if the data cannot be watched. */
  async #watchStart(directory: string, data: readonly string[]): Promise<boolean> {
    return (await this.#inspect(() => this.#inspector.run('beginWatch', directory, data))) === undefined
  }

  async #judgeStart(directory: string): Promise<void> {
    await this.#inspect(async () => {
      this.#installation.isDataChanged = await this.#inspector.run('endWatch', directory)
    })
    await this.#checkpoint()
  }

  #hasFailed(moment: Moment): boolean {
    return this.#steps.findings.some(({ after }) => after === moment)
  }

  /** Rolls the state back and compares it. Returns that state, or the reason why its version cannot serve. */
  async #rollBack(upgraded: Migrated): Promise<string | Why> {
    const { directory, noData, noService } = await this.#migrate('rollback', upgraded.directory, upgraded.noService)
    const onlyLosses = this.#plan.declared.release !== undefined
    // The rollback of a correction also reverses what the faulty version has added, so it cannot restore the original data.
    // If this host cannot be rolled back, the migrated data is still searched for losses.
    const isRefused = noData === UNKNOWN_REVERT
    const compared = this.#plan.isCorrected === true || isRefused ? upgraded.directory : directory
    const obstacle = isRefused ? undefined : noData
    const failure = obstacle ?? (await this.#compareData(compared, this.#restored, onlyLosses))
    this.#noData ??= failure
    // Other hosts compare their data right after the upgrade, and have to give the same loss the same id.
    const hasLosses = joinOutcomes(this.#restored).findings.some(({ halts }) => halts)
    if (onlyLosses && hasLosses) await this.#compareData(upgraded.directory, this.#unreverted, true)
    if (noService !== undefined) await this.#stage.remove(directory)
    return noService ?? directory
  }

  /** Returns why the inspection failed, if it did. The next inspection then gets a new process. */
  async #inspect(inspection: () => Promise<unknown>): Promise<Why | undefined> {
    this.#stage.begin('comparison of the data')
    try {
      await inspection()
      return undefined
    } catch (error) {
      this.#plan.signal?.throwIfAborted()
      return this.#recordEnd(error)
    }
  }

  /** Compares each kind of data separately, so that a crash or a stop keeps the findings about the other kinds. */
  async #compareData(directory: string, outcomes: Outcome[], onlyLosses = false): Promise<Why | undefined> {
    this.#plan.activity?.('comparing the data')
    let failure: Why | undefined
    for (const unit of STORED_UNITS) {
      const compare = () =>
        this.#inspector.run('compare', this.#plan.snapshot, directory, unit, this.#reading, onlyLosses)
      failure = (await this.#inspect(async () => outcomes.push(await compare()))) ?? failure
      await this.#checkpoint()
    }
    return failure
  }

  async #confirmLosses(): Promise<void> {
    const { snapshot, old: version } = this.#plan
    const { upgrade, rollback } = this.#steps.legs
    if (this.#control === 'none') return
    if (!this.#judgeLosses().findings.some(({ halts }) => halts) && this.#findRewrites().length === 0) return
    const idleMs = this.#backgroundMs + Math.min(MAX_IDLE_MS, upgrade.startMs + (rollback?.startMs ?? 0))
    // An earlier run cannot have seen what has expired since.
    this.#control = 'due'
    // If this run fails, the losses stand.
    await this.#steps.tryOld(() =>
      this.#stage.withCopy(snapshot, async (directory) => {
        await this.#stage.run({ version, directory, use: () => this.#idle(idleMs) })
        this.#ownChanges.length = 0
        await this.#compareData(directory, this.#ownChanges)
      })
    )
    this.#control = this.#ownChanges.length === STORED_UNITS.length ? 'done' : 'failed'
    await this.#checkpoint()
  }

  /** Marks the losses that the old version may also cause by merely running, as long as it has not shown whether it does. */
  #markUnconfirmed(losses: Outcome, unfinished: Why | undefined): Outcome {
    if (this.#control === 'none' || this.#control === 'done') return losses
    const unconfirmed = explainUnconfirmed(this.#control === 'failed', unfinished)
    const mark = (one: Finding): Finding => (one.halts && one.kind !== 'constraint' ? { ...one, unconfirmed } : one)
    return { ...losses, findings: losses.findings.map(mark) }
  }

  #judgeLosses(): Outcome {
    const restored = joinOutcomes(this.#restored)
    const own = joinOutcomes(this.#ownChanges).findings
    const counted = this.#counted?.findings ?? []
    const losses = this.#isIrrevocable
      ? combineUnreverted(counted, restored)
      : combineLosses(combineUnreverted(counted, joinOutcomes(this.#unreverted)), restored)
    const { findings, gaps } = joinOutcomes(losses.map((one) => withoutOwnChanges(one, own)))
    const { declared } = this.#plan
    return {
      findings: findings.map((one) => applyDeclarations(one, declared)),
      compared: restored.compared,
      gaps: [...(this.#counted?.gaps ?? []), ...restored.gaps, ...gaps].map((gap) => excuseDeclaredGap(gap, declared))
    }
  }

  /** Lists the stored data that no comparison has reached. */
  #listUnreached({ compared }: Outcome, why: Why): Gap[] {
    if (this.#counted === undefined) return [{ ...ALL_DATA, ...why }]
    if (this.#restored.length === STORED_UNITS.length) return []
    const reached = new Set(compared.map(nameOf))
    const places = this.#counted.collections
      .flatMap(({ unit, name, before }) => (before === null ? [] : [placeOf(unit, name)]))
      .filter((place) => !reached.has(nameOf(place)))
    const isAll = this.#restored.length === 0 && places.length > 0
    return [...(isAll ? [{ ...ALL_DATA, element: 'values' }] : []), ...places].map((place) => ({ ...place, ...why }))
  }

  /** The rehearsal of the database replays the requests, but it gives the old code only data that was never migrated. */
  #listLeftByDatabase(): Gap[] {
    return this.#installation.isDataChanged === true ? [{ ...AFTER_ROLLBACK, ...SHARES_DATABASE }] : []
  }

  /** @param unfinished why the remaining steps were not taken */
  async #report(unfinished: Why | undefined): Promise<RehearsalReport> {
    const replay = await this.#replay
    const { legs, oldFailure } = this.#steps
    const losses = this.#markUnconfirmed(this.#judgeLosses(), unfinished)
    const replayed = replay.conclude(unfinished)
    if (this.#plan.database !== undefined) replayed.gaps = this.#listLeftByDatabase()
    const gaps = this.#listUnreached(losses, this.#noData ?? unfinished ?? KILLED)
    if (this.#plan.database === 'absent') gaps.push({ ...ALL_DATA, element: 'data after the start', ...NO_DATABASE })
    const others = { findings: [...this.#formFindings, ...this.#steps.findings], gaps }
    const outcome = await this.#mask.apply(
      joinOutcomes([others, losses, this.#counted?.schemas ?? {}, replayed, { gaps: listVolumeGaps(this.#plan) }])
    )
    const coverage = partition(outcome)
    const collections = this.#counted?.collections ?? []
    const total = (unit: Unit) => collections.reduce((sum, one) => sum + (one.unit === unit ? (one.before ?? 0) : 0), 0)
    const unread = joinOutcomes(this.#restored).findings.filter(({ excuse }) => excuse === UNREADABLE)
    const files = unread.reduce((left, { count }) => left - count, total('file'))
    return {
      findings: this.#judge(mergeFindings(outcome.findings)).sort(worstFirst),
      coverage,
      obstacle: findObstacle(coverage),
      ...(unfinished === DECIDED && { isPartial: true }),
      ...this.#installation,
      starts: { ...this.#starts },
      compared: {
        ...replayed.counts,
        ...{ rows: total('row'), entries: total('entry'), files },
        converted: this.#converted?.entries ?? 0,
        rollback: this.#restored.length === STORED_UNITS.length && !this.#isIrrevocable
      },
      skipped: describeGaps(coverage.notCompared),
      ...(replayed.uncomparedReads !== undefined && { uncomparedReads: replayed.uncomparedReads }),
      ignored: replayed.ignored,
      lacking: replayed.lacking,
      collections,
      converted: this.#converted,
      oldFailure,
      firstFailure: replayed.firstFailure,
      upgrade: { ...legs.upgrade, ...replayed.legs.upgrade },
      rollback: legs.rollback && { ...legs.rollback, ...replayed.legs.rollback }
    }
  }
}

/** Rehearses the upgrade of one object. Faults of the code are findings, and whatever else goes wrong leaves a gap. */
export const rehearseObject = (plan: RehearsalPlan): Promise<RehearsalReport> => new Rehearsal(plan).run()
