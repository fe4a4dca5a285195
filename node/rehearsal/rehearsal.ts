/**
 * Tests on a copy of real data that clients cannot notice an upgrade (SPEC Q20, Q34). `upstart rehearse` and the peers both run
 * this code. It blocks while it compares responses, so a daemon runs it in another process.
 *
 * 1. The old version gets the reads, and is stopped. The result is the state that a peer would migrate.
 * 2. The form, if there is one, converts every entry to the new version and back.
 * 3. The state is migrated, and then rolled back. Each version gets the reads, and its data is compared with the original.
 * 4. All three versions get the writes, and then the reads again. The new version's writes are rolled back and read once more.
 * 5. If anything differs, the old version runs again, to show what differs without any upgrade.
 *
 * The old version runs first and last, so a time that has changed for the new version has also changed for the old version.
 */
import { dirname } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { formatCount } from '../../src/format.ts'
import { Evidence, type Judgement, LACKS_NEEDS, mergePhases, type Phase } from './evidence.ts'
import {
  applyDeclarations,
  excused,
  type Finding,
  isDeclared,
  type Moment,
  mergeFindings,
  type Unit
} from './findings.ts'
import type { Counted, Inspections } from './inspection.ts'
import { Inspector, NotInspected } from './inspector.ts'
import type { RehearsalPlan } from './plan.ts'
import { Player, type Round, type Target } from './player.ts'
import { withPublicNames } from './public-names.ts'
import { emptyLeg, type Leg, type RehearsalReport } from './report.ts'
import { isCall, routeOf, type Sample } from './samples.ts'
import { hasCurrentRules } from './settings.ts'
import { currentOf, isHostFailure, MIGRATION, Stage } from './stage.ts'

/** Further runs of the old version make it unlikely that a random value is the same in all of them. */
const MAX_CONTROL_RUNS = 3
/** In each such run, a few reads of each finding are sent several times. */
const [REPEATED_READS, REPEATS] = [2, 4]
/** After this pause, a time in whole seconds has changed. */
const TICK_MS = 1100

const CALLS_OUTWARD = 'the version called another object, which a rehearsal cannot reach'

type Recorder = (phase: Phase, round: Round) => void

/** One rehearsal. A failed step stops only the steps that depend on it, and the report covers everything that did run. */
class Rehearsal {
  readonly #plan: RehearsalPlan
  readonly #stage: Stage
  readonly #inspector: Inspector
  readonly #player: Player
  readonly #evidence: Evidence
  readonly #reads: readonly Sample[]
  readonly #writes: readonly Sample[]
  /** The findings of the form and of failed steps. */
  readonly #findings: Finding[] = []
  #skipped = new Set<string>()
  readonly #legs: { upgrade: Leg; rollback: Leg | null } = { upgrade: emptyLeg(), rollback: null }
  #oldFailure: Leg['failure'] = null
  #converted: RehearsalReport['converted'] = null
  #isUpgraded = false
  #counted: Counted | undefined
  #isConfirmed = false

  constructor(plan: RehearsalPlan) {
    const { reads, writes, declared, scope, credentials } = plan
    this.#plan = plan
    this.#stage = new Stage(plan)
    this.#inspector = new Inspector(plan)
    this.#evidence = new Evidence(plan)
    this.#player = new Player([...reads, ...writes], credentials, !hasCurrentRules(declared))
    this.#reads = scope === 'all' ? reads : []
    // After a write whose behaviour changes on purpose, no response would be comparable.
    this.#writes = scope === 'all' ? writes.filter((one) => !isDeclared(declared.changes, routeOf(one))) : []
    if (scope === 'all' && this.#writes.length < writes.length)
      this.#skipped.add(
        `${formatCount(writes.length - this.#writes.length, 'write')} that upgrade.ts lists in "changes"`
      )
  }

  async run(): Promise<RehearsalReport> {
    const { scope, signal, isIsolated } = this.#plan
    try {
      await using _ = this.#inspector
      if (scope === 'conversions') await this.#tryForm()
      else await this.#tryVersions()
    } catch (error) {
      if (signal?.aborted !== true) throw error
      const why = isIsolated ? 'reached its time limit' : 'had to stop'
      // A peer publishes only the first few lines, and this one matters most.
      const stop = `everything from the step "${this.#stage.step}" on, because the rehearsal ${why}`
      this.#skipped = new Set([stop, ...this.#skipped])
    }
    return await this.#report()
  }

  async #tryVersions(): Promise<void> {
    const { snapshot, old, next, rollback } = this.#plan
    const recordOld: Recorder = (phase, round) => void this.#evidence.old[phase].push(round)
    await this.#tryOld(() => this.#stage.run({ version: old, directory: snapshot, use: this.#reading('', recordOld) }))
    if (!(await this.#tryForm())) return
    const [upgraded, restored] = [await this.#stage.newDirectory(), await this.#stage.newDirectory()]
    const isUpgraded = await this.#migrate('upgrade', snapshot, upgraded)
    this.#isUpgraded = isUpgraded
    if (isUpgraded) await this.#countData(upgraded)
    else await this.#countWithoutStart(upgraded)
    const isRestored = isUpgraded && rollback !== undefined && (await this.#migrate('rollback', upgraded, restored))
    if (isRestored) this.#evidence.restored = await this.#compareData(restored)
    if (rollback === undefined) this.#skipped.add('the stored values, which can only be compared after a rollback')
    const writeOld = (copy: string) =>
      this.#stage.run({ version: old, directory: copy, use: this.#writing('', recordOld) })
    const hasWrites = isUpgraded && this.#writes.length > 0 && this.#oldFailure === null
    if (hasWrites && (await this.#tryOld(() => this.#stage.withCopy(snapshot, writeOld)))) {
      const write = (after: Moment, version: typeof next, directory: string) =>
        this.#try(after, () =>
          this.#stage.run({ version, directory, use: this.#writing(after, this.#recorder(after)) })
        )
      const isWritten = await write('upgrade', next, upgraded)
      if (isRestored) await write('rollback', rollback, restored)
      await this.#stage.remove(restored)
      if (isRestored && isWritten) await this.#rollBackWrites(upgraded, restored)
    }
    for (const directory of [upgraded, restored]) await this.#stage.remove(directory)
    if (this.#oldFailure === null) await this.#confirm(recordOld)
  }

  /** Runs a step of the old version, and returns whether it succeeded. Its failure says nothing about the upgrade. */
  async #tryOld(step: () => Promise<void>): Promise<boolean> {
    try {
      await step()
      return true
    } catch (error) {
      this.#plan.signal?.throwIfAborted()
      this.#oldFailure = this.#stage.describeFailure(error)
      const why = isHostFailure(error)
        ? 'the host lacks space or other resources'
        : 'the old version failed on the copy'
      this.#skipped.add(`some or all responses, because ${why}`)
      return false
    }
  }

  /** Runs a step of the upgrade or of the rollback, and returns whether it succeeded. */
  async #try(after: Moment, step: () => Promise<void>): Promise<boolean> {
    const { isIsolated, signal } = this.#plan
    this.#legs[after] ??= emptyLeg()
    try {
      await step()
      return true
    } catch (error) {
      signal?.throwIfAborted()
      const failure = this.#stage.describeFailure(error)
      this.#legs[after]!.failure ??= failure
      if (isIsolated && isHostFailure(error)) {
        this.#skipped.add(
          `the ${after} from the step "${failure.step}" on, because the host lacks space or other resources`
        )
        return false
      }
      const counts = { fields: [], count: 1, of: 1, unit: 'call' as const }
      const finding: Finding = {
        kind: 'failure',
        after,
        subject: failure.step,
        ...counts,
        halts: true,
        examples: [failure.reason]
      }
      const hasCalledOutward = isIsolated && this.#stage.outwardCalls > 0
      const excuse = this.#evidence.mayLackNeeds ? LACKS_NEEDS : hasCalledOutward ? CALLS_OUTWARD : undefined
      this.#findings.push(excuse === undefined ? finding : excused(finding, excuse))
      return false
    }
  }

  async #tryForm(): Promise<boolean> {
    const { old, next, snapshot, declared, isIsolated } = this.#plan
    if (declared.hasForm === false) return true
    return await this.#try('upgrade', async () => {
      const result = await this.#stage.tryForm(old, next, snapshot, this.#inspector)
      if (result === undefined) return
      const { entries, unmatched, rules } = result.form
      this.#converted = result.form
      this.#findings.push(...result.findings.map((one) => applyDeclarations(one, declared)))
      if (entries > 0 || unmatched === 0 || rules.every(({ prefix }) => isDeclared(declared.loses, prefix))) return
      // One peer may well have none of the entries that a form converts.
      const counts = { fields: [], count: unmatched, of: unmatched, unit: 'entry' as const }
      this.#findings.push({
        kind: 'unmatched',
        after: 'upgrade',
        subject: '',
        ...counts,
        halts: !isIsolated,
        examples: []
      })
    })
  }

  /** Migrates a state, and sends the reads to the result. */
  #migrate(after: Moment, from: string, directory: string): Promise<boolean> {
    const { next, rollback, isIsolated } = this.#plan
    // If the old version cannot run in isolation, the new version cannot be expected to.
    const isMigrationOnly = isIsolated && this.#oldFailure !== null
    const run = { version: after === 'upgrade' ? next : rollback!, from, directory, isMigrationOnly }
    const use = this.#reading(after, this.#recorder(after))
    return this.#try(after, () => this.#stage.run({ ...run, leg: this.#legs[after]!, use }))
  }

  /**
   * A failed start may be excused, because a peer's rehearsal has no network. The migration must not go untested then. It runs
   * again, because the failed start may have left the data half changed.
   */
  async #countWithoutStart(failed: string): Promise<void> {
    const { snapshot: from, next: version, isIsolated } = this.#plan
    if (!isIsolated || !this.#hasFailed('upgrade') || this.#stage.step === MIGRATION) return
    await this.#stage.remove(failed)
    const directory = await this.#stage.newDirectory()
    if (await this.#try('upgrade', () => this.#stage.run({ version, from, directory, isMigrationOnly: true })))
      await this.#countData(directory)
    await this.#stage.remove(directory)
  }

  #hasFailed(moment: Moment): boolean {
    return this.#findings.some(({ kind, after }) => kind === 'failure' && after === moment)
  }

  async #rollBackWrites(from: string, directory: string): Promise<void> {
    const use = this.#reading('rollback', this.#recorder('rollback'), 'restarted')
    await this.#try('rollback', () => this.#stage.run({ version: this.#plan.rollback!, from, directory, use }))
  }

  #recorder(after: Moment): Recorder {
    return (phase, round) => this.#evidence.add(after, phase, round)
  }

  /** @param after the empty string for the old version */
  async #begin(target: Target, after: Moment | ''): Promise<void> {
    this.#stage.begin(after === '' ? 'requests before the upgrade' : `requests after the ${after}`)
    await this.#player.play(target, this.#player.logins)
  }

  #reading(after: Moment | '', record: Recorder, phase: Phase = 'reads') {
    return async (target: Target): Promise<void> => {
      if (this.#reads.length === 0) return
      await this.#begin(target, after)
      record(phase, await this.#player.play(target, this.#reads, this.#stage.progress))
    }
  }

  #writing(after: Moment | '', record: Recorder) {
    return async (target: Target): Promise<void> => {
      await this.#begin(target, after)
      record('writes', await this.#player.play(target, this.#writes, this.#stage.progress))
      record('rereads', await this.#player.play(target, this.#reads, this.#stage.progress))
    }
  }

  /** Returns undefined if a peer cannot read the data, so that the responses are still compared. */
  async #inspect<Name extends 'count' | 'compare'>(name: Name, directory: string) {
    const { snapshot, isIsolated, signal } = this.#plan
    this.#stage.begin('comparison of the data')
    try {
      return await this.#inspector.run(name, ...([snapshot, directory] as Parameters<Inspections[Name]>))
    } catch (error) {
      signal?.throwIfAborted()
      if (!isIsolated || !(error instanceof NotInspected)) throw error
      this.#skipped.add('some or all stored data, because the process that compares it failed')
      return undefined
    }
  }

  async #countData(upgraded: string): Promise<void> {
    this.#counted = await this.#inspect('count', upgraded)
    this.#evidence.counted = this.#counted?.findings ?? []
  }

  async #compareData(directory: string): Promise<Finding[] | undefined> {
    const { findings, unreadable = 0 } = (await this.#inspect('compare', directory)) ?? {}
    if (unreadable > 0)
      this.#skipped.add(`the values in ${formatCount(unreadable, 'database')} that SQLite cannot compare`)
    return findings
  }

  /** Runs the old version again for as long as that may explain a finding. */
  async #confirm(record: Recorder): Promise<void> {
    const { snapshot, old: version, signal } = this.#plan
    for (let runs = 0; runs < MAX_CONTROL_RUNS; runs++) {
      const { responses, losses } = this.#evidence.judge()
      const hasLosses = losses.some(({ halts }) => halts)
      const open = responses.filter(({ finding }) => finding.halts || (runs === 0 && finding.kind === 'order'))
      if (runs === 0 ? open.length === 0 && !hasLosses : open.length === 0 || hasLosses) return
      const repeated = open.flatMap(({ phase, samples }) => (phase === 'reads' ? samples.slice(0, REPEATED_READS) : []))
      const use = async (target: Target): Promise<void> => {
        await this.#reading('', record)(target)
        if (runs === 0 && open.length > 0) await delay(TICK_MS, undefined, signal && { signal })
        for (let left = REPEATS; left > 0; left--) record('reads', await this.#player.play(target, repeated))
      }
      const again = async (directory: string): Promise<void> => {
        await this.#stage.run({ version, directory, use })
        if (hasLosses) this.#evidence.ownChanges.push(...((await this.#compareData(directory)) ?? []))
        if (open.every(({ phase }) => phase === 'reads')) return
        await this.#stage.run({ version, directory, use: this.#writing('', record) })
        if (open.some(({ phase }) => phase === 'restarted'))
          await this.#stage.run({ version, directory, use: this.#reading('', record, 'restarted') })
      }
      if (!(await this.#tryOld(() => this.#stage.withCopy(snapshot, again)))) return
      this.#isConfirmed = true
      if (runs === 0) await this.#repeatWrites()
    }
  }

  /** Sends the writes to the new version once more, if its own random values may explain a finding. */
  async #repeatWrites(): Promise<void> {
    const { snapshot: from, next: version } = this.#plan
    if (!this.#evidence.judge().responses.some(({ finding, phase }) => finding.halts && phase !== 'reads')) return
    const directory = await this.#stage.newDirectory()
    const use = this.#writing('upgrade', (phase, round) => {
      this.#evidence.repeated[phase] = round
    })
    await this.#try('upgrade', () => this.#stage.run({ version, from, directory, use }))
    await this.#stage.remove(directory)
  }

  async #report(): Promise<RehearsalReport> {
    const { old, next } = this.#plan
    const judgement = this.#evidence.judge()
    const responses = mergePhases(judgement.responses).map((finding) =>
      this.#isConfirmed || finding.kind === 'fails'
        ? finding
        : excused(finding, 'the old version did not run again, so the difference may be a time or a random value')
    )
    const code = [...new Set([old, next].map((version) => dirname(currentOf(version).module!)))]
    const findings = mergeFindings(await withPublicNames([...this.#findings, ...judgement.losses, ...responses], code))
    for (const after of ['upgrade', 'rollback'] as const) {
      const calls = [...judgement.compared[after]].filter(isCall).length
      Object.assign(this.#legs[after] ?? {}, { calls, requests: judgement.compared[after].size - calls })
    }
    return {
      findings: findings.sort((a, b) => Number(b.halts) - Number(a.halts)),
      coverage: { equal: [], different: [], notCompared: [] },
      obstacle: null,
      compared: this.#countCompared(judgement),
      skipped: [...this.#skipped, ...this.#listUnreached(), ...this.#listGaps(judgement)],
      ignored: judgement.ignored,
      lacking: [...this.#player.lacking],
      collections: this.#counted?.collections ?? [],
      converted: this.#converted,
      oldFailure: this.#oldFailure,
      ...this.#legs
    }
  }

  #countCompared({ compared }: Judgement): RehearsalReport['compared'] {
    const [reads, writes] = [this.#reads, this.#writes].map((some) => some.filter((one) => compared.upgrade.has(one)))
    const countRefused = (samples: readonly Sample[], [round]: readonly Round[]) =>
      samples.filter((one) => round?.get(one)?.outcome !== 'success').length
    const total = (unit: Unit) =>
      (this.#counted?.collections ?? []).reduce((sum, one) => sum + (one.unit === unit ? (one.before ?? 0) : 0), 0)
    return {
      reads: reads!.length,
      writes: writes!.length,
      refusedReads: countRefused(reads!, this.#evidence.old.reads),
      refusedWrites: countRefused(writes!, this.#evidence.old.writes),
      rows: total('row'),
      entries: total('entry'),
      files: total('file'),
      converted: this.#converted?.entries ?? 0,
      rollback: this.#evidence.restored !== undefined
    }
  }

  #listGaps({ compared, skipped }: Judgement): string[] {
    const missed = [...this.#reads, ...this.#writes].filter((one) => !compared.upgrade.has(one)).length
    const unreadable = this.#counted?.unreadable ?? 0
    const why = 'for example because of a timeout or a call to another object'
    return [
      ...skipped,
      ...(missed > 0 && this.#isUpgraded && !this.#oldFailure ? [`${formatCount(missed, 'request')}, ${why}`] : []),
      ...(unreadable > 0 ? [`${formatCount(unreadable, 'database')} that SQLite cannot read`] : []),
      ...this.#listUnsampled()
    ]
  }

  /** Lists what a failed step has left untested. On a peer, such a step may be excused, so that the roll-out continues. */
  #listUnreached(): string[] {
    const { isIsolated, scope } = this.#plan
    if (!isIsolated || scope === 'conversions') return []
    if (this.#isUpgraded)
      return this.#hasFailed('rollback') && this.#evidence.restored === undefined
        ? ['the stored values, because the rollback failed on the copy']
        : []
    const data = this.#counted === undefined ? 'the stored data' : 'the stored values'
    return this.#hasFailed('upgrade') ? [`the responses and ${data}, because the upgrade failed on the copy`] : []
  }

  #listUnsampled(): string[] {
    const { isIsolated, scope, reads, writes } = this.#plan
    if (!isIsolated || scope !== 'all') return []
    if (reads.length + writes.length === 0) return ['responses, because the peer had no requests to replay']
    if (reads.length === 0) return ['reads, because the peer had none to replay']
    return writes.length === 0 ? ['writes, because the peer had none to replay'] : []
  }
}

/** Rehearses the upgrade of one object. Faults of the code are findings, so this rejects only if the rehearsal itself fails. */
export const rehearseObject = (plan: RehearsalPlan): Promise<RehearsalReport> => new Rehearsal(plan).run()
