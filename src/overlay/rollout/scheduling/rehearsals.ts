/**
 * Decides whether a peer rehearses a version before it upgrades, and acts on the result. A rehearsal runs once the schedule
 * allows the upgrade, and before the permit is requested. The old version keeps serving, and the object stays in `waiting`.
 *
 * A finding is recorded as a failed attempt, so the guards of every release halt the roll-out. The failure is cleared by
 * `upstart retry`, which rehearses again, or once `upstart accept` has covered every finding.
 *
 * The host of a run of `migrateOnce` also rehearses a declared database, when nothing else keeps that run from beginning (SPEC L54). A
 * peer has one result for each object, so that rehearsal includes the peer's own files.
 *
 * Whether or not it has rehearsed, a peer compares its real data before the commit. `comparison.ts` decides about that (L55).
 */
import { peersInReason, shortenAtWord } from '../../../format.ts'
import { firstWave } from '../../../schedule/canaries-and-waves.ts'
import type { Facts } from '../../../schedule/facts.ts'
import { type Condition, conditionsOf, filtersOf, MILLION } from '../../../schedule/schedule.ts'
import type { Delay, Reason } from '../../../schedule/verdict.ts'
import { SmallMap } from '../../../small-map.ts'
import { hasIndependentHosts } from '../../../upgrade/application/independent-hosts.ts'
import { DEFAULT_REHEARSAL_LIMIT_MS } from '../../../upgrade/bundle-facts.ts'
import {
  type HaltingFinding,
  haltedBy,
  isAccepted,
  type RehearsalScope,
  type RehearsalWish,
  uncomparedDataId,
  unrehearsedDatabaseId
} from '../../../upgrade/peer-rehearsal.ts'
import { chooseProtection, type Protection } from '../../../upgrade/protection.ts'
import { declaresDatabase, decodeVersion } from '../../../upgrade/version-facts.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import { listRollbackCode } from '../../bundles/needed-bundles.ts'
import type { BundleTransfer } from '../../bundles/transfer.ts'
import type { View } from '../../gossip/view.ts'
import type { Membership } from '../../membership/membership.ts'
import { changedFields } from '../../protocol/annex.ts'
import type { Effect, EventOf } from '../../protocol/events.ts'
import { addFailure, attemptOf, fail, type ObjectState, type StoredResult } from '../../protocol/lifecycle.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import { isWrittenOff } from '../../protocol/record.ts'
import { isUnbegun, type Run } from '../applications/run-ledger.ts'
import type { RunKnowledge } from '../applications/run-waits.ts'
import type { Acceptances } from '../documents/acceptances.ts'
import { Comparison, type ComparisonVerdict } from './comparison.ts'
import { areFindingsAccepted, judgeObject, type KnownAcceptances, sortOut, toReports } from './findings.ts'

/** A peer waits this much longer for other peers than their rehearsals may take, which covers their cleanup and the gossip. */
const HOLD_MARGIN_MS = 60_000

const READING: Reason = { kind: 'turn', sentence: 'the new version is being prepared' }
const USUAL_WISH: RehearsalWish = { peers: 'canaries', limitMs: DEFAULT_REHEARSAL_LIMIT_MS, hasForm: false }
const REHEARSING: Reason = { kind: 'rehearsal', sentence: 'the upgrade is being rehearsed on a copy of its data' }

type Request = Extract<Effect, { type: 'rehearsal' }>['request']
type RunRequest = Extract<Request, { step: 'run' }>

interface Host {
  readonly releases: Pick<RunKnowledge, 'runs'> & { isTakenBack(object: string, entry: string): boolean }
  readonly pieces: Pick<BundleTransfer, 'isReady'>
}

interface RehearsedObject {
  readonly state: ObjectState
  persistState(state: ObjectState): void
}

type RehearsedRun = Pick<Run, 'id' | 'object' | 'entry'>

/** A rehearsal for a run that the daemon has not completed yet. It does not depend on the object's target. */
interface RunRehearsal {
  readonly run: RehearsedRun
  readonly basis: string
  readonly number: number
  readonly retries: number
}

/** What this process knows about the rehearsal of an object's target version. */
interface Plan {
  readonly entry: string
  /** This is null if the author has turned rehearsals off, and undefined until the daemon has read the bundle. */
  wish?: RehearsalWish | null
  /** The request that the daemon has not completed yet. */
  pending?: { readonly number: number; readonly retries: number; readonly request: Request } | undefined
  /** When this peer began to wait for the rehearsals of other peers. */
  heldSince?: number
  /** Whether a rehearsal without the rollback has not been enough. */
  needsRollback?: true
  /** The comparisons of the real data, from the first attempt that has started the version. */
  comparison?: Comparison
}

/**
 * Has at most one request to the daemon pending for each object. A response to any other request is ignored, so a rehearsal
 * that was cancelled cannot fail a version. Only results are durable: a rehearsal that a restart interrupts runs again.
 */
export class Rehearsals {
  readonly #context: PeerContext
  readonly #view: View
  readonly #accepted: KnownAcceptances & Pick<PeerContext, 'statements'> & { acceptances: Acceptances | undefined }
  readonly #membership: Membership
  readonly #host: Host
  readonly #plans = new SmallMap<string, Plan>()
  readonly #ofRuns = new SmallMap<string, RunRehearsal>()
  #requests = 0
  /** For each object, the list of failures that its published result reflects. */
  readonly #published = new SmallMap<string, ObjectState['failures']>()
  /** The revision that the published results reflect. */
  #publishedRevision = 0

  constructor(
    context: PeerContext,
    view: View,
    acceptances: Acceptances | undefined,
    membership: Membership,
    host: Host
  ) {
    this.#host = host
    this.#membership = membership
    this.#context = context
    this.#view = view
    this.#accepted = { log: context.log, statements: context.statements, acceptances }
  }

  /** Rises with each statement and each acceptance. */
  get #revision(): number {
    return this.#accepted.statements.size + (this.#accepted.acceptances?.revision ?? 0)
  }

  /** Starts the rehearsal if one is due. Returns what the upgrade waits for, or undefined if it may continue. */
  awaited(state: ObjectState, target: LineageVersion, facts: Facts, now: number): Delay | undefined {
    const { hash } = target.entry
    if (this.#ofRuns.get(state.object)?.run.entry.hash === hash) return { reason: REHEARSING, inMs: undefined }
    if (!this.#protect(state, hash).comparesData) return undefined
    const plan = this.#planFor(state.object, hash)
    if (plan.wish === undefined) return this.#ask(state.object, plan, { step: 'read' }, READING)
    this.#cancelNeedless(state, plan)
    if (plan.pending !== undefined)
      return { reason: plan.pending.request.step === 'run' ? REHEARSING : READING, inMs: undefined }
    const obstacle = this.findObstacle(state, hash)
    if (obstacle !== undefined) return { reason: { kind: 'comparison', sentence: obstacle }, inMs: undefined }
    const { rehearsal } = this.#protect(state, hash, plan.wish)
    if (rehearsal === 'none' || plan.wish === null || this.#isLeftToRun(state, target)) return undefined
    const isDone = this.#isCurrent(state.rehearsal, hash)
    if (rehearsal === 'form')
      return isDone ? undefined : this.#run(state.object, plan, target, { step: 'run', scope: 'conversions' })
    const isLeading = plan.wish.peers === 'all' || goesFirst(decodeVersion(target.upgrade).schedule.when, facts)
    const isUntried = facts.others().countBetween(-1, 1).run === 0
    const held = isUntried && (isDone || !isLeading) ? this.#hold(state.object, target, plan, now) : undefined
    if (isDone && state.rehearsal!.result.isPartial) {
      // The findings have been accepted, but the steps after them may still find lost data.
      const scope = state.rehearsal!.result.scope === 'all' ? this.#fullScope(state, target) : 'data'
      return this.#run(state.object, plan, target, { step: 'run', scope, mustFinish: true })
    }
    if (held !== undefined || isDone) return held
    // A peer that goes ahead because the canaries are late is the first to run the version, so it rehearses like a canary. So does
    // a peer whose canaries have compared nothing, for example because they had no data or no sandbox.
    const fullScope = this.#fullScope(state, target)
    // Only a peer that runs a faulty version has its data, and the rehearsal of such a peer replays no requests.
    const isCoverable = !isLeading && !isUntried && !this.#host.releases.isTakenBack(state.object, state.current!.entry)
    const rehearsed = isCoverable ? this.#rehearsedByOthers(state.object, target, fullScope === 'all') : []
    const isCovered = rehearsed.includes(target.version)
    if (isCovered && !plan.wish.hasForm) return undefined
    // The result of a later version does not show that its peer has passed through this one, so the data is still at risk.
    const isBehind = rehearsed.some((version) => version > target.version)
    const scope = isCovered ? 'conversions' : isBehind ? 'data' : fullScope
    return this.#run(state.object, plan, target, { step: 'run', scope })
  }

  /** Only the rollback shows whether a migration loses data. A release that leaves the data alone need not wait for that code (U36). */
  #run(object: string, plan: Plan, target: LineageVersion, request: RunRequest): Delay {
    const lacking = request.scope === 'conversions' ? undefined : this.#findLackingCode(object, target)
    if (lacking === undefined) return this.#ask(object, plan, request, REHEARSING)
    if (plan.needsRollback !== true) return this.#ask(object, plan, { ...request, lacksRollback: true }, REHEARSING)
    const sentence = `fetches the bundle of version ${lacking.version} to rehearse the rollback, because the release may change the data`
    return { reason: { kind: 'turn', sentence }, inMs: undefined }
  }

  #findLackingCode(object: string, target: LineageVersion): LineageVersion | undefined {
    const { pieces } = this.#host
    const code = listRollbackCode(this.#context.log, object, target)
    return code.find(({ entry }) => !pieces.isReady(entry.manifest.bundle.sha256))
  }

  /** Returns the version whose bundle the rehearsal of a target is waiting for. */
  findAwaitedCode(object: string, target: LineageVersion): LineageVersion | undefined {
    const plan = this.#plans.get(object)
    const isWaiting = plan?.needsRollback === true && this.#isRehearsed(object, plan.entry)
    return isWaiting ? this.#findLackingCode(object, target) : undefined
  }

  /** @param wish @default what `deploy` asks for, which is the most that the version can need */
  #protect({ object, current }: ObjectState, entry: string, wish: Plan['wish'] = USUAL_WISH): Protection {
    const { log, statements, acceptances } = this.#accepted
    const schema = log.schemaOf(entry)
    const { kind, server, repeats, migration, isClass } = decodeVersion(
      schema.at(object, log.get(entry)!.version)!.upgrade
    )
    const repeated = repeats === undefined ? undefined : schema.at(object, repeats)
    // A version that reintroduces a replaced one names it as a rollback does, but a rollback never asks for rehearsals.
    const restoresCode =
      repeated !== undefined && !schema.replaced.has(repeated.entry.hash) && wish?.peers === undefined
    const mayHaveForm = wish?.peers !== undefined || (isClass && migration === 'hand-written')
    return chooseProtection({
      isUpgrade: current !== null,
      isServer: server !== undefined,
      isRollback: kind === 'rollback' || (kind !== 'release' && restoresCode),
      wish: wish && { ...wish, hasForm: wish.hasForm && mayHaveForm },
      isHastened: statements.hastened(entry),
      isWaived: isAccepted(statements, entry, 'data') || acceptances?.has(entry, uncomparedDataId(object)) === true
    })
  }

  #isRehearsed(object: string, entry: string): boolean {
    return this.#protect(this.#context.objects.get(object)!.state, entry).rehearsal === 'usual'
  }

  /** Whether an attempt is in progress, and nothing exempts its version from the comparisons of the real data. */
  comparesData(state: ObjectState): boolean {
    if (!('attempt' in state.phase)) return false
    const { entry } = state.phase
    const plan = this.#plans.get(state.object)
    return this.#protect(state, entry, plan?.entry === entry ? plan.wish : undefined).comparesData
  }

  /** Whether the attempt in progress may have to be compared, so that the daemon can prepare for that while the old version serves. */
  mayCompare(state: ObjectState): boolean {
    if (!this.comparesData(state)) return false
    const { entry } = attemptOf(state)
    // If an operator has accepted that this host cannot compare, the service does not pause for the same obstacle again.
    const last = this.#findComparison(state, entry)
    return last === undefined || !sortOut(this.#accepted, state, last).accepted.some(({ rank }) => rank === 'unknown')
  }

  /** Says whether the attempt in progress may commit, and starts the comparison of its data if that is due. */
  judgeAttempt(state: ObjectState): ComparisonVerdict {
    const { entry, attempt } = attemptOf(state)
    const plan = this.#plans.get(state.object)
    const verdict = plan?.entry === entry ? plan.comparison?.verdictOn(attempt) : undefined
    if (verdict !== undefined) return verdict
    if (!this.mayCompare(state)) return { step: 'commit' }
    // After a restart of the peer, an attempt continues without having passed `awaited`.
    const current = this.#planFor(state.object, entry)
    current.comparison ??= new Comparison()
    const compare = { step: 'compare', attempt, followsControl: current.comparison.isUndecided } as const
    this.#ask(state.object, current, current.wish === undefined ? { step: 'read' } : compare, READING)
    return { step: 'wait' }
  }

  /** Returns the last comparison of an entry, unless an operator has asked for another since. */
  #findComparison({ comparison }: ObjectState, entry: string): StoredResult | undefined {
    return this.#isCurrent(comparison, entry) ? comparison : undefined
  }

  /** Whether a test was of this entry, and no `retry` has followed it. */
  #isCurrent(test: StoredResult['displaced'], entry: string): boolean {
    const { statements, self } = this.#context
    return test?.entry === entry && test.retries === statements.retries(entry, self)
  }

  /** Says why this peer could not compare its data. Another try would stop the service again, so that is the operator's decision. */
  findObstacle(state: ObjectState, entry: string): string | undefined {
    const { comparison } = state
    const isDisplaced = this.#isCurrent(comparison?.displaced, entry)
    const open = isDisplaced
      ? this.#listOpen(state, comparison!.entry)
      : this.#listOpen(state, entry).filter(({ rank }) => rank === 'unknown')
    return open.length > 0 && this.#protect(state, entry).comparesData ? open[0]!.text : undefined
  }

  /** Lists the findings of the last comparison that still keep this peer from an entry. */
  #listOpen(state: ObjectState, entry: string): readonly HaltingFinding[] {
    const last = this.#findComparison(state, entry)
    if (last?.result.level === undefined || last.result.version <= (state.current?.version ?? 0)) return []
    return this.#protect(state, entry).comparesData ? sortOut(this.#accepted, state, last).open : []
  }

  /** Whether this peer's files will be rehearsed together with the database. */
  #isLeftToRun({ object }: ObjectState, { entry }: LineageVersion): boolean {
    if (!declaresDatabase(entry) || this.#isDatabaseWaived({ object, entry })) return false
    const ledger = this.#host.releases.runs?.ledger
    const run = ledger?.runsOf(entry.hash).at(-1)
    return run?.peer === this.#context.self && ledger!.isOpen(run) && isUnbegun(ledger!.stateOf(run))
  }

  /** `hasten` does not waive this rehearsal, because what a migration does to a shared database cannot be taken back. */
  #isDatabaseWaived({ object, entry }: Omit<RehearsedRun, 'id'>): boolean {
    const { statements, acceptances } = this.#accepted
    return (
      isAccepted(statements, entry.hash, 'data') || acceptances?.has(entry.hash, unrehearsedDatabaseId(object)) === true
    )
  }

  /**
   * Whether a run may begin as far as its database is concerned. Starts the rehearsal if there has been none.
   * @param basis changes whenever another run may have changed the schema
   */
  clearsRun(run: RehearsedRun, basis: string): boolean {
    const { statements, self, outbox, objects } = this.#context
    const { object } = run
    const entry = run.entry.hash
    const state = objects.get(object)?.state
    if (state === undefined) return this.#isDatabaseWaived(run)
    const retries = statements.retries(entry, self)
    const { rehearsal } = state
    if (rehearsal?.entry === entry && rehearsal.basis === basis && rehearsal.retries === retries) {
      const { level } = rehearsal.result
      return level === undefined || areFindingsAccepted(this.#accepted, state, entry, level)
    }
    if (this.#isDatabaseWaived(run)) return true
    if (this.#ofRuns.get(object)?.basis === basis) return false
    this.#cancelForRun(object)
    const number = ++this.#requests
    this.#ofRuns.set(object, { run, basis, number, retries })
    const hasFiles =
      state.current !== null && state.current.version < run.entry.version && this.#isRehearsed(object, entry)
    const scope = hasFiles ? this.#fullScope(state, run) : 'all'
    const request = { step: 'run', scope, database: hasFiles ? 'with files' : 'alone' } as const
    outbox.run({ type: 'rehearsal', object, entry, number, request })
    return false
  }

  /** Cancels the rehearsals that no run needs any more. @param unbegun this peer's runs that may still begin */
  keepRuns(unbegun: readonly RehearsedRun[]): void {
    for (const [object, { run }] of this.#ofRuns)
      if (!unbegun.some(({ id }) => id === run.id) || this.#isDatabaseWaived(run)) this.#cancelForRun(object)
  }

  #cancelForRun(object: string): void {
    const pending = this.#ofRuns.get(object)
    if (pending === undefined) return
    this.#ofRuns.delete(object)
    const { run, number } = pending
    this.#context.outbox.run({ type: 'rehearsal', object, entry: run.entry.hash, number, request: { step: 'cancel' } })
  }

  /** Cancels a request that the object no longer waits for. It is called after each of the object's steps. */
  review(state: ObjectState): void {
    const { object, phase, rehearsal, comparison, failures } = state
    const mayHalt = failures.length > 0 || comparison?.result.level !== undefined
    const mayBeAccepted = mayHalt && this.#publishedRevision !== this.#revision
    const hasResult = (rehearsal ?? comparison) !== undefined
    if (hasResult && (mayBeAccepted || this.#published.get(object) !== failures)) this.#publish()
    const plan = this.#plans.get(object)
    if (plan === undefined) return
    // Between a rollback and the next attempt, the object is idle for a moment.
    const isTarget = 'entry' in phase ? phase.entry === plan.entry : plan.comparison?.isUndecided === true
    if (!isTarget) this.#drop(object)
    else this.#cancelNeedless(state, plan)
  }

  #cancelNeedless(state: ObjectState, plan: Plan): void {
    const { pending } = plan
    if (pending !== undefined && !this.#isNeeded(state, plan, pending.request)) this.#cancel(state.object, plan)
  }

  #isNeeded(state: ObjectState, { entry, wish }: Plan, request: Request): boolean {
    const { rehearsal, comparesData } = this.#protect(state, entry, wish)
    const { phase } = state
    if (request.step === 'run')
      return rehearsal === 'usual' || (rehearsal === 'form' && request.scope === 'conversions')
    if (request.step === 'compare') return phase.name === 'proving' && phase.attempt === request.attempt
    return request.step === 'read' || comparesData
  }

  onEvent(
    owner: RehearsedObject,
    { number, wish, result, lists, needsRollback, outdated }: EventOf<'rehearsal'>
  ): void {
    const { object, phase } = owner.state
    const ofRun = this.#ofRuns.get(object)
    if (ofRun?.number === number && result !== undefined) {
      const { run, retries, basis } = ofRun
      this.#ofRuns.delete(object)
      return this.#recordRehearsal(owner, { entry: run.entry.hash, retries, basis, result, ...(lists && { lists }) })
    }
    const plan = this.#plans.get(object)
    if (plan?.pending?.number !== number) return
    const { retries, request } = plan.pending
    const stored = result && { entry: plan.entry, retries, result, ...(lists && { lists }) }
    plan.pending = undefined
    if (request.step === 'read') plan.wish = wish ?? null
    else if (request.step === 'compare' && outdated !== undefined)
      plan.comparison!.onOutdated(request.attempt, outdated)
    else if (request.step !== 'run') this.#onCompared(owner, plan, request, stored)
    else if (needsRollback) plan.needsRollback = true
    else if (phase.name === 'waiting' && phase.entry === plan.entry) this.#recordRehearsal(owner, stored!)
  }

  #onCompared(owner: RehearsedObject, plan: Plan, request: Request, stored: StoredResult | undefined): void {
    const { state } = owner
    const open = stored === undefined ? [] : sortOut(this.#accepted, state, stored).open
    const comparison = plan.comparison!
    const final =
      request.step === 'compare'
        ? comparison.onCompared(request.attempt, stored, open)
        : comparison.onControlled(stored, open)
    if (comparison.needsControl) this.#ask(state.object, plan, { step: 'control' }, READING)
    if (final === undefined) return
    const before = state.comparison
    const hasFallenBack = before !== undefined && before.result.version > final.result.version
    const isBlocked = hasFallenBack && this.findObstacle(state, before.entry) !== undefined
    const kept = isBlocked ? { ...final, displaced: { entry: before.entry, retries: before.retries } } : final
    this.#record(owner, { ...state, comparison: kept }, kept)
  }

  #recordRehearsal(owner: RehearsedObject, rehearsal: StoredResult): void {
    const { comparison, ...state } = owner.state
    const isOutdated = comparison === undefined || comparison.entry === rehearsal.entry
    this.#record(owner, { ...state, rehearsal, ...(!isOutdated && { comparison }) }, rehearsal)
  }

  /** Stores a state with a new result, and with a failure if that result halts the roll-out. */
  #record(owner: RehearsedObject, next: ObjectState, stored: StoredResult): void {
    const { statements, self, outbox } = this.#context
    const { entry } = stored
    const { level, version } = stored.result
    const { open } = sortOut(this.#accepted, next, stored)
    const isIncomplete = open.length > 0 && open.every(({ rank }) => rank === 'unknown')
    const isReal = stored === next.comparison
    // A comparison that could not run has seen nothing, so the other hosts have no reason to stop.
    const halts = level !== undefined && !(isReal && isIncomplete)
    let state = next
    if (halts && !areFindingsAccepted(this.#accepted, state, entry, level)) {
      const { findings } = open.length > 0 ? haltedBy(open) : stored.result
      const test = isReal ? 'the comparison of its data' : 'its rehearsal on a copy of the data'
      const reason = shortenAtWord(`${test} ${isIncomplete ? 'is incomplete' : 'found'}: ${findings.join('; ')}`, 300)
      const retries = statements.retries(entry, self)
      // The host of a run may itself be on its way to another version, and a comparison ends after its attempt.
      state = isWaitingFor(state, entry)
        ? fail(state, reason, retries)
        : addFailure(state, { version, entry, reason, retries })
      state.failures = state.failures.map((one) => (one.entry === entry ? { ...one, finding: level } : one))
      outbox.alarm('UpgradeFailed', `${state.object}: version ${version} was not installed, because ${reason}`)
    }
    owner.persistState(state)
    this.#publish()
  }

  /**
   * Returns the versions whose migration other peers have rehearsed. A peer publishes only its newest result. A result that
   * has compared nothing, or only the conversions, says nothing about the migration. A host that goes first because of its code has
   * compared the responses with that code, and they still have to be compared with good code (S69).
   */
  #rehearsedByOthers(object: string, target: LineageVersion, needsRequests: boolean): number[] {
    const first = decodeVersion(target.upgrade).firstHosts?.peers ?? []
    return this.#view.all().flatMap(({ record: { peer } }) => {
      const result = this.#view.annexes.get(peer)?.annex.rehearsals?.[object]
      if (peer === this.#context.self || result?.compared === undefined || result.isPartial) return []
      if (!needsRequests) return result.scope === 'conversions' ? [] : result.version
      // Another peer's reads may be comparable. A peer that had no reads still counts, or all peers of an idle fleet would rehearse.
      if ((result.uncomparedReads ?? 0) > 0) return []
      return result.scope === 'all' && !first.includes(peer) ? result.version : []
    })
  }

  /** The replacement of a faulty version is meant to respond differently from that version, but not from earlier versions. */
  #fullScope({ object, current }: ObjectState, target: Pick<LineageVersion, 'entry'>): RehearsalScope {
    if (this.#host.releases.isTakenBack(object, current!.entry)) return 'data'
    return isAccepted(this.#context.statements, target.entry.hash, 'responses') ? 'data' : 'all'
  }

  /**
   * Waits while other peers rehearse a version that no peer runs yet, even if the deadline of the schedule has passed. The wait
   * is limited, because the record of a peer that has died during its rehearsal never changes.
   */
  #hold(object: string, { version, upgrade }: LineageVersion, plan: Plan, now: number): Delay | undefined {
    const { self, statements } = this.#context
    const rehearsing = this.#view.all().flatMap(({ record }) => {
      const other = record.objects[object]
      const isRehearsing = other?.target === version && other.why?.kind === 'rehearsal'
      return isRehearsing && record.peer !== self && !isWrittenOff(record, statements) ? [record.peer] : []
    })
    const peers = rehearsing.filter((peer) => !hasIndependentHosts(upgrade) || !this.#membership.isSilent(peer))
    if (peers.length === 0) return undefined
    plan.heldSince ??= now
    const inMs = plan.heldSince + plan.wish!.limitMs + HOLD_MARGIN_MS - now
    if (inMs <= 0) return undefined
    const sentence = `waits until ${peersInReason(peers[0]!)} has rehearsed version ${version}`
    return { reason: { kind: 'otherRehearsal', sentence, peers }, inMs }
  }

  #planFor(object: string, entry: string): Plan {
    if (this.#plans.get(object)?.entry !== entry) {
      this.#drop(object)
      this.#plans.set(object, { entry })
    }
    return this.#plans.get(object)!
  }

  #ask(object: string, plan: Plan, request: Request, reason: Reason): Delay {
    const { statements, self, outbox } = this.#context
    if (plan.pending === undefined) {
      const { entry } = plan
      plan.pending = { number: ++this.#requests, retries: statements.retries(entry, self), request }
      outbox.run({ type: 'rehearsal', object, entry, number: plan.pending.number, request })
    }
    return { reason, inMs: undefined }
  }

  #drop(object: string): void {
    const plan = this.#plans.get(object)
    this.#plans.delete(object)
    if (plan !== undefined) this.#cancel(object, plan)
  }

  #cancel(object: string, plan: Plan): void {
    const { entry, pending } = plan
    if (pending === undefined) return
    plan.pending = undefined
    this.#context.outbox.run({ type: 'rehearsal', object, entry, number: pending.number, request: { step: 'cancel' } })
  }

  #publish(): void {
    this.#publishedRevision = this.#revision
    const judged = this.#context.hosted.flatMap(({ state }) => {
      const { object, failures } = state
      const halts = (stored: StoredResult): boolean =>
        failures.some(({ entry, finding }) => entry === stored.entry && finding !== undefined) ||
        this.findObstacle(state, stored.entry) !== undefined
      const one = judgeObject(this.#accepted, state, halts)
      if (one === undefined) return []
      this.#published.set(object, failures)
      return [{ object, ...one }]
    })
    // The annex may omit the last results, so the newest versions come first.
    judged.sort((a, b) => b.result.version - a.result.version)
    this.#context.annex = changedFields(this.#context.annex, toReports(judged))
  }
}

const isWaitingFor = ({ phase }: ObjectState, entry: string): boolean =>
  phase.name === 'waiting' && phase.entry === entry

/** Whether this peer is a canary, or in the first wave or domain. If the schedule has none of these, every peer goes first. */
export function goesFirst(when: Condition, facts: Facts): boolean {
  const verdicts = [...conditionsOf(when, facts.classes())].flatMap((one) => {
    if (one.kind === 'domains') return [one.order[0]!.includes(facts.labels[one.by] ?? '')]
    if (one.kind !== 'canary' && one.kind !== 'waves') return []
    const share = one.kind === 'canary' ? one.share : { perMillion: one.ends[0]! }
    const peers = facts.others()
    if ('perMillion' in share && peers.place * MILLION < share.perMillion) return [true]
    return [firstWave(share, peers.panel(filtersOf(one)[0]!)).some(({ peer }) => peer === peers.self)]
  })
  return verdicts.length === 0 || verdicts.includes(true)
}
