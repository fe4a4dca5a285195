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
 * A peer that could not rehearse a release compares the data of its real migration before the start (L55). That result takes the
 * place of the rehearsal's, and its findings are treated alike.
 */
import { peersInReason, shortenAtWord } from '../../../format.ts'
import { firstWave } from '../../../schedule/canaries-and-waves.ts'
import type { Facts } from '../../../schedule/facts.ts'
import { type Condition, conditionsOf, filtersOf, MILLION } from '../../../schedule/schedule.ts'
import type { Delay, Reason } from '../../../schedule/verdict.ts'
import { SmallMap } from '../../../small-map.ts'
import { hasIndependentHosts } from '../../../upgrade/application/independent-hosts.ts'
import {
  fitLines,
  type HaltingFinding,
  haltedBy,
  isAccepted,
  isFindingAccepted,
  type RehearsalLists,
  type RehearsalResult,
  type RehearsalScope,
  type RehearsalWish,
  unrehearsedDatabaseId
} from '../../../upgrade/peer-rehearsal.ts'
import { declaresDatabase, decodeVersion } from '../../../upgrade/version-facts.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import { listRollbackCode } from '../../bundles/needed-bundles.ts'
import type { BundleTransfer } from '../../bundles/transfer.ts'
import type { View } from '../../gossip/view.ts'
import type { Membership } from '../../membership/membership.ts'
import { type AnnexFields, changedFields, jsonBytes } from '../../protocol/annex.ts'
import type { Effect, EventOf } from '../../protocol/events.ts'
import { addFailure, attemptOf, fail, type ObjectState } from '../../protocol/lifecycle.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import { isWrittenOff } from '../../protocol/record.ts'
import { isUnbegun, type Run } from '../applications/run-ledger.ts'
import type { RunKnowledge } from '../applications/run-waits.ts'
import type { Acceptances } from '../documents/acceptances.ts'
import { areFindingsAccepted } from '../objects/target.ts'

/** A peer waits this much longer for other peers than their rehearsals may take, which covers their cleanup and the gossip. */
const HOLD_MARGIN_MS = 60_000

/** The share of the annex for the results and their lists, and the least that the lists get of it. */
const REPORT_BYTES = 3_400
const LEAST_LIST_BYTES = 600
/** This many findings are published with their text, however many ids follow them. */
const LEAST_DESCRIBED = 4

const READING: Reason = { kind: 'turn', sentence: 'the new version is being prepared' }
const REHEARSING: Reason = { kind: 'rehearsal', sentence: 'the upgrade is being rehearsed on a copy of its data' }

type Stored = NonNullable<ObjectState['rehearsal']>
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
  /** This is null if the version is not rehearsed, and undefined until the daemon has read the bundle. */
  wish?: RehearsalWish | null
  /** The request that the daemon has not completed yet. */
  pending?: { readonly number: number; readonly retries: number; readonly comparedAttempt?: number } | undefined
  /** When this peer began to wait for the rehearsals of other peers. */
  heldSince?: number
  /** Whether a rehearsal without the rollback has not been enough. */
  needsRollback?: true
  /** Whether the stored result has asked for a comparison. That of a run of a later release may replace it during the upgrade. */
  owesComparison?: boolean
}

/**
 * Has at most one request to the daemon pending for each object. A response to any other request is ignored, so a rehearsal
 * that was cancelled cannot fail a version. Only results are durable: a rehearsal that a restart interrupts runs again.
 */
export class Rehearsals {
  readonly #context: PeerContext
  readonly #view: View
  readonly #accepted: Pick<PeerContext, 'statements'> & { acceptances: Acceptances | undefined }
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
    this.#accepted = { statements: context.statements, acceptances }
  }

  /** Rises with each statement and each acceptance. */
  get #revision(): number {
    return this.#accepted.statements.size + (this.#accepted.acceptances?.revision ?? 0)
  }

  /** Starts the rehearsal if one is due. Returns what the upgrade waits for, or undefined if it may continue. */
  awaited(state: ObjectState, target: LineageVersion, facts: Facts, now: number): Delay | undefined {
    const { statements, self } = this.#context
    const { hash } = target.entry
    if (this.#ofRuns.get(state.object)?.run.entry.hash === hash) return { reason: REHEARSING, inMs: undefined }
    if (state.current === null || decodeVersion(target.upgrade).server !== undefined || this.#isWaived(hash))
      return undefined
    if (this.#isLeftToRun(state, target)) return undefined
    const plan = this.#planFor(state.object, hash)
    if (plan.wish === null) return undefined
    if (plan.wish === undefined) return this.#ask(state.object, plan, { step: 'read' }, READING)
    if (plan.pending !== undefined) return { reason: REHEARSING, inMs: undefined }
    const isDone = state.rehearsal?.entry === hash && state.rehearsal.retries === statements.retries(hash, self)
    plan.owesComparison = isDone && asksForComparison(state.rehearsal!.result)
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
    const isCoverable = !isLeading && !isUntried && !this.#host.releases.isTakenBack(state.object, state.current.entry)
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
    const isWaiting = plan?.needsRollback === true && !this.#isWaived(plan.entry)
    return isWaiting ? this.#findLackingCode(object, target) : undefined
  }

  /** Starts the comparison of the data that an attempt has migrated, if this peer owes one. Returns whether it has. */
  beginComparison(state: ObjectState): boolean {
    const { object, rehearsal } = state
    const { entry, attempt } = attemptOf(state)
    const plan = this.#planFor(object, entry)
    const isOwed = rehearsal?.entry === entry ? asksForComparison(rehearsal.result) : plan.owesComparison === true
    if (!isOwed || this.#isWaived(entry)) return false
    this.#ask(object, plan, { step: 'compare', attempt }, REHEARSING)
    return true
  }

  /** Whether an attempt still waits for its comparison. An operator can end that wait. */
  isComparing({ object }: ObjectState): boolean {
    const plan = this.#plans.get(object)
    return plan?.pending?.comparedAttempt !== undefined && !this.#isWaived(plan.entry)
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
    const hasFiles = state.current !== null && state.current.version < run.entry.version && !this.#isWaived(entry)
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

  /** Cancels a rehearsal that the object no longer waits for. It is called after each of the object's steps. */
  review({ object, phase, rehearsal, failures }: ObjectState): void {
    const mayBeAccepted = failures.length > 0 && this.#publishedRevision !== this.#revision
    if (rehearsal !== undefined && (mayBeAccepted || this.#published.get(object) !== failures)) this.#publish()
    const plan = this.#plans.get(object)
    if (plan === undefined) return
    const isTarget = 'entry' in phase && phase.entry === plan.entry
    const compared = plan.pending?.comparedAttempt
    const isAbandoned = compared !== undefined && !isTransforming(phase, compared)
    const isWaived = plan.pending !== undefined && this.#isWaived(plan.entry)
    if (!isTarget || isAbandoned || isWaived) this.#drop(object)
  }

  onEvent(owner: RehearsedObject, { number, wish, result, lists, needsRollback }: EventOf<'rehearsal'>): void {
    const { object, phase } = owner.state
    const ofRun = this.#ofRuns.get(object)
    if (ofRun?.number === number && result !== undefined) {
      const { run, retries, basis } = ofRun
      this.#ofRuns.delete(object)
      return this.#record(owner, { entry: run.entry.hash, retries, basis, result, ...(lists && { lists }) })
    }
    const plan = this.#plans.get(object)
    if (plan?.pending?.number !== number) return
    const { retries, comparedAttempt } = plan.pending
    plan.pending = undefined
    if (comparedAttempt !== undefined) this.#recordComparison(owner, plan.entry, result!, lists!)
    else if (needsRollback) plan.needsRollback = true
    else if (result === undefined) plan.wish = wish ?? null
    else if (phase.name === 'waiting' && phase.entry === plan.entry)
      this.#record(owner, { entry: plan.entry, retries, result, ...(lists && { lists }) })
  }

  /** Keeps what only the earlier result knows, such as the rehearsal of a shared database. */
  #recordComparison(owner: RehearsedObject, entry: string, compared: RehearsalResult, lists: RehearsalLists): void {
    const { statements, self } = this.#context
    const { rehearsal } = owner.state
    const earlier = rehearsal?.entry === entry ? rehearsal : undefined
    const { level: _, ...known }: Partial<RehearsalResult> = earlier?.result ?? {}
    const gaps = known.hasDatabase ? (earlier!.lists?.notCompared ?? []) : []
    const notCompared = [...new Set([...gaps, ...lists.notCompared])]
    const result = { ...known, ...compared, skipped: fitLines(notCompared), comparison: 'done' } as const
    const retries = statements.retries(entry, self)
    this.#record(owner, { ...earlier, entry, retries, result, lists: { ...lists, notCompared } })
  }

  #record(owner: RehearsedObject, rehearsal: Stored): void {
    const { statements, self, outbox } = this.#context
    const { entry } = rehearsal
    const { level, version } = rehearsal.result
    let state: ObjectState = { ...owner.state, rehearsal }
    if (level !== undefined && !areFindingsAccepted(this.#accepted, state, entry, level)) {
      const { result, open } = this.#judge(rehearsal, true)
      const isIncomplete = open.length > 0 && open.every(({ rank }) => rank === 'unknown')
      const outcome = `${isIncomplete ? 'is incomplete' : 'found'}: ${result.findings.join('; ')}`
      const reason = shortenAtWord(`its rehearsal on a copy of the data ${outcome}`, 300)
      const retries = statements.retries(entry, self)
      // The host of a run may itself be on its way to another version.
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

  #isWaived(entry: string): boolean {
    const { statements } = this.#context
    return statements.hastened(entry) || isAccepted(statements, entry, 'data')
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
      const compared = request.step === 'compare' ? { comparedAttempt: request.attempt } : {}
      plan.pending = { number: ++this.#requests, retries: statements.retries(entry, self), ...compared }
      outbox.run({ type: 'rehearsal', object, entry, number: plan.pending.number, request })
    }
    return { reason, inMs: undefined }
  }

  #drop(object: string): void {
    const plan = this.#plans.get(object)
    this.#plans.delete(object)
    if (plan?.pending === undefined) return
    const { entry, pending } = plan
    this.#context.outbox.run({ type: 'rehearsal', object, entry, number: pending.number, request: { step: 'cancel' } })
  }

  /** Applies the acceptances to a result. It has its level only for as long as a finding halts this peer. */
  #judge({ entry, result, lists }: Stored, halts: boolean): Judged {
    const { level: _, ...overridden } = result
    if (lists === undefined) return { result: halts ? result : overridden, open: [], accepted: [], notCompared: [] }
    const { findings, notCompared } = lists
    const { open = [], accepted = [] } = Object.groupBy(findings, (one) =>
      isFindingAccepted(this.#accepted, entry, one) ? 'accepted' : 'open'
    )
    const counts = result.counts && { ...result.counts }
    for (const { rank } of accepted) if (counts !== undefined && rank !== 'unknown') counts[rank] -= 1
    const totals = { open: open.length, accepted: accepted.length, notCompared: notCompared.length }
    const verdict = !halts ? overridden : { ...result, ...(open.length > 0 && haltedBy(open)) }
    return { result: { ...verdict, ...(counts && { counts }), totals }, open, accepted, notCompared }
  }

  #publish(): void {
    this.#publishedRevision = this.#revision
    const judged = this.#context.hosted.flatMap(({ state: { object, rehearsal, failures } }) => {
      if (rehearsal === undefined) return []
      this.#published.set(object, failures)
      const halts = failures.some(({ entry, finding }) => entry === rehearsal.entry && finding !== undefined)
      return [{ object, ...this.#judge(rehearsal, halts) }]
    })
    // The annex may omit the last results, so the newest versions come first.
    judged.sort((a, b) => b.result.version - a.result.version)
    this.#context.annex = changedFields(this.#context.annex, toReports(judged))
  }
}

const isWaitingFor = ({ phase }: ObjectState, entry: string): boolean =>
  phase.name === 'waiting' && phase.entry === entry

const isTransforming = (phase: ObjectState['phase'], attempt: number): boolean =>
  phase.name === 'transforming' && phase.attempt === attempt

/** After an operator has accepted what a comparison has found, or that it could not run, the service does not pause for it again. */
const asksForComparison = ({ comparison, level }: RehearsalResult): boolean =>
  comparison === 'due' || (comparison === 'done' && level === undefined)

interface Judged {
  result: RehearsalResult
  open: readonly HaltingFinding[]
  accepted: readonly HaltingFinding[]
  notCompared: readonly string[]
}

/** Spends the space on what an operator needs most: the ids that halt, then what was not compared, and then further texts. */
function toReports(judged: readonly (Judged & { object: string })[]): AnnexFields {
  const rehearsals = Object.fromEntries(judged.map(({ object, result }) => [object, result]))
  let left = Math.max(LEAST_LIST_BYTES, REPORT_BYTES - jsonBytes(rehearsals))
  const fits = (item: object): boolean => {
    left -= jsonBytes(item) + 1
    return left >= 0
  }
  // A list that nobody is waiting for would take space from the peer's other reports for good.
  const current = judged.filter(
    ({ result }) => result.level !== undefined || result.version === judged[0]!.result.version
  )
  const listed = current
    .flatMap(({ object, open }) => open.map(({ id, rank, text }, at) => ({ item: { object, id, rank }, text, at })))
    .sort((a, b) => a.at - b.at)
    .filter(({ item, text }, at) => fits(at < LEAST_DESCRIBED ? { ...item, text } : item))
  const notCompared = current
    .filter(({ result, notCompared }) => notCompared.join() !== result.skipped.join())
    .flatMap(({ object, notCompared }) => notCompared.map((text) => ({ object, text })))
    .filter(fits)
  const open = listed.map(({ item, text }, at) => (at < LEAST_DESCRIBED || fits({ text }) ? { ...item, text } : item))
  const accepted = current
    .flatMap(({ object, accepted }) => accepted.map(({ id, rank }) => ({ object, id, rank, accepted: true as const })))
    .filter(fits)
  return { rehearsals, findings: [...open, ...accepted], notCompared }
}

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
