/**
 * Chooses the version that an object upgrades to (SPEC L1, L5, L11). An installed object takes the next version that it may not
 * skip (L26). A new object takes the newest version that its schedule allows now (S10). There is no target if the version is in a
 * disputed fork, has failed on this peer, is aborted, builds on an aborted version, or would be new on a host that it leaves out. The host of an application also
 * considers what has become of the earlier releases (`src/upgrade/standing/choice.ts`).
 */

import type { ConstraintFacts } from '../../../schedule/constraints.ts'
import { withoutPace } from '../../../schedule/gates.ts'
import { placementOf, splitPlacement } from '../../../schedule/placement.ts'
import type { RealSchedule } from '../../../schedule/schedule.ts'
import { evaluateSchedulingFunction, firstDelayOf } from '../../../schedule/scheduling-function.ts'
import { selectsPeer } from '../../../schedule/selected-peers.ts'
import type { Delay, Reason } from '../../../schedule/verdict.ts'
import type { PauseSubject, Statement } from '../../../statements/statement.ts'
import type { StatementSet } from '../../../statements/statement-set.ts'
import { type HeldVersion, listStops, wouldRevert } from '../../../upgrade/application/skipping.ts'
import { listApplications } from '../../../upgrade/application/standing-releases.ts'
import type { UpgradeLog } from '../../../upgrade/log.ts'
import type { Entry } from '../../../upgrade/manifest.ts'
import type { Accepted } from '../../../upgrade/peer-rehearsal.ts'
import { takesRollbackTurns } from '../../../upgrade/rollback-turns.ts'
import {
  type ChoosingHost,
  type ChosenVersion,
  chooseFirst,
  chooseVersion,
  LEAST_FIRST_WAIT_MS
} from '../../../upgrade/standing/choice.ts'
import { isWithdrawn } from '../../../upgrade/standing/standing.ts'
import { decodeVersion, isApplication } from '../../../upgrade/version-facts.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import { findUnmetNeed } from '../../bundles/needed-bundles.ts'
import { type Failure, type ObjectState, targetOf } from '../../protocol/lifecycle.ts'
import { MAX_DELTA_ENTRIES } from '../../protocol/messages.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import { awaitRun, type RunKnowledge } from '../applications/run-waits.ts'
import { areFindingsAccepted } from '../scheduling/findings.ts'
import { findOtherPlace } from '../scheduling/placement.ts'
import { abortOf } from './aborts.ts'
import { type AdoptedClasses, adoptedVersion } from './adoptions.ts'
import { belongsOn } from './misplacement.ts'

/** `inMs` is the delay after which another version may become the right choice, even if nothing else changes. */
export type Choice = ({ target: LineageVersion } | { target: undefined; reason: string | Reason | undefined }) & {
  inMs?: number
}

interface Knowledge extends Accepted {
  log: UpgradeLog
  statements: StatementSet
  self: string
  readonly removed: ReadonlySet<string>
}

interface KnownReleases extends RunKnowledge, Pick<Knowledge, 'log' | 'statements' | 'removed'> {
  /** Returns a wait if a neighbour has versions that this peer has not received yet. */
  awaitLog(now: number): Delay | undefined
}

interface ScheduleContext extends Knowledge {
  readonly releases: KnownReleases
  readonly labels: Readonly<Record<string, string>>
  readonly adopted: Pick<AdoptedClasses, 'all'>
  readonly context: Readonly<Pick<PeerContext, 'allowed' | 'lacks' | 'provided'>> & {
    readonly takenOff: ReadonlySet<string>
  }
  readonly pieces: { isReady(bundle: string): boolean; soughtSince(bundle: string): number | undefined }
  readonly rehearsals?: { findObstacle(state: ObjectState, entry: string): string | undefined } | undefined
  /** Returns the wall-clock time, or the neighbours' time if this peer's clock is far ahead of theirs (S27). */
  fleetTime(now: number): number
  /** Returns the inputs of an upgrade's schedule. */
  facts(entry: Entry, object: string): ConstraintFacts
}

/** Returns why an upgrade to `entry` must not continue, or undefined if it may. */
export function forbidden(knowledge: Knowledge, entry: string): string | undefined {
  const { log } = knowledge
  const known = log.get(entry)
  if (known === undefined || log.at(known.version) !== known) return 'the log forked at this version'
  const replacement = log.schema.replaced.get(entry)
  if (replacement !== undefined) return `it is replaced by version ${replacement.version}`
  const abort = abortOf(knowledge, known)
  return abort === undefined ? undefined : `aborted by statement ${abort.hash.slice(0, 12)}`
}

/** Returns why a first installation must not continue. The host may since have been offline for weeks, or have got other labels (L47, S66). */
export function findReasonToAbandon(
  context: Pick<ScheduleContext, 'log' | 'statements' | 'facts' | 'releases' | 'adopted'>,
  state: ObjectState
): string | undefined {
  const { object, current, phase } = state
  if (current !== null || context.adopted.all.has(object)) return undefined
  const target = context.log.schema.at(object, targetOf(phase))
  const exclusion = target && findExclusion(target, state, context)
  if (exclusion !== undefined) return exclusion.sentence
  if (!listApplications(context.log.schema).includes(object)) return undefined
  const version = context.releases.standings.findCurrent(object) ?? 0
  return version > targetOf(phase) ? `version ${version} has become the current release` : undefined
}

/** Returns the failure of this entry, unless a retry or an acceptance has cleared it since. */
export function failureOf(knowledge: Knowledge, state: ObjectState, entry: string): Failure | undefined {
  const { statements, self } = knowledge
  const failure = state.failures.find((one) => one.entry === entry)
  if (failure?.finding !== undefined && areFindingsAccepted(knowledge, state, entry, failure.finding)) return undefined
  return failure === undefined || failure.retries < statements.retries(entry, self) ? undefined : failure
}

/** Returns the number of `retry` statements for the version that an object is upgrading to. */
export function countRetries(
  { statements, self }: Pick<Knowledge, 'statements' | 'self'>,
  { phase }: ObjectState
): number {
  return 'entry' in phase ? statements.retries(phase.entry, self) : 0
}

/** While the upgrade log arrives in parts, such a host would weigh all of those releases after each part, and fetch their code (L47). */
function isFarBehind({ object, current }: ObjectState, { log: { schema } }: Knowledge): boolean {
  const older = schema.versions(object).at(-MAX_DELTA_ENTRIES)
  if (older === undefined || older.version <= (current?.version ?? 0)) return false
  return listApplications(schema).includes(object)
}

export function chooseTarget(state: ObjectState, knowledge: ScheduleContext, now: number): Choice {
  const isEnding = knowledge.removed.has(state.object) || knowledge.context.takenOff.has(state.object)
  if (isEnding) return { target: undefined, reason: 'it is being removed' }
  const incomplete = isFarBehind(state, knowledge) ? knowledge.releases.awaitLog(now) : undefined
  if (incomplete !== undefined)
    return { target: undefined, reason: incomplete.reason.sentence, inMs: incomplete.inMs ?? LEAST_FIRST_WAIT_MS }
  if (state.current !== null) return nextTarget(state, state.current, knowledge, now)
  if (knowledge.adopted.all.has(state.object)) return adoptionTarget(state, knowledge)
  const choice = firstTarget(state, knowledge, now)
  const exclusion = choice.target && findExclusion(choice.target, state, knowledge)
  // A `never` is a wait, because `hasten` ends it.
  return exclusion?.kind === 'where' ? { target: undefined, reason: exclusion, inMs: choice.inMs } : choice
}

/**
 * Chooses the version for an adoption (Z2). Earlier failures are ignored, because an operator starts each adoption and the
 * service keeps running in the meantime.
 */
function adoptionTarget({ object }: ObjectState, knowledge: Knowledge): Choice {
  const target = adoptedVersion(knowledge.log, object)
  const abort = target === undefined ? undefined : abortOf(knowledge, target.entry)
  if (target !== undefined && abort === undefined) return { target }
  return { target: undefined, reason: `no version of ${object} can read the service's data; replace version 1` }
}

/** A class passes only the versions that were replaced, and may begin with any other (L1, S10). */
function firstTarget(state: ObjectState, knowledge: ScheduleContext, now: number): Choice {
  const { schema } = knowledge.log
  const host = describeHost(state, knowledge, now)
  if (listApplications(schema).includes(state.object))
    return toChoice(chooseVersion(knowledge.releases.standings.of(state.object), host), state, knowledge)
  const candidates = schema.versions(state.object).filter(({ entry }) => !schema.replaced.has(entry.hash))
  return toChoice(chooseFirst(candidates.reverse(), host), state, knowledge)
}

function describeHost(state: ObjectState, knowledge: ScheduleContext, now: number): ChoosingHost {
  const { self: peer, labels, pieces, context, log, releases } = knowledge
  const { object, current } = state
  const at = (version: number): LineageVersion => log.schema.at(object, version)!
  const bundleOf = (version: number): string => at(version).entry.manifest.bundle.sha256
  return {
    held: current?.version ?? 0,
    stepTo: (goal) =>
      listNextStops(releases, object, current!, { peer, labels }, knowledge.fleetTime(now), goal)[0]?.version,
    wouldRevert: (version) => wouldRevert(log.schema, object, at(version), current!),
    isBarred: (version) => obstacleTo(at(version), state, knowledge) !== undefined,
    isPermitted: (version) => findUnmetNeed(at(version), context) === undefined,
    isForOtherHosts: (version) => isForOtherHosts(at(version), object, knowledge),
    hasCode: (version) => pieces.isReady(bundleOf(version)),
    isCodeOutOfReach: (version) => now - (pieces.soughtSince(bundleOf(version)) ?? now) >= LEAST_FIRST_WAIT_MS,
    isPassedBy: (version) => decodeVersion(at(version).upgrade).passedHosts.includes(peer),
    delayOf: (version, ignoresPace = false) => delayOf(at(version), state, knowledge, now, ignoresPace)
  }
}

function toChoice({ version = 0, inMs }: ChosenVersion, state: ObjectState, knowledge: Knowledge): Choice {
  const target = knowledge.log.schema.at(state.object, version)
  const reason = target && obstacleTo(target, state, knowledge)
  return target !== undefined && reason === undefined ? { target, inMs } : { target: undefined, reason, inMs }
}

/** Whether the service does not belong here from this version on. A `where` in the schedule of a class speaks only for its own version. */
function isForOtherHosts({ upgrade, entry }: LineageVersion, object: string, context: ScheduleContext): boolean {
  const { kind, schedule } = decodeVersion(upgrade)
  if (isApplication(kind)) return findOtherPlace(schedule, () => context.facts(entry, object)) !== undefined
  const placement = placementOf(schedule)
  return placement !== undefined && !selectsPeer(placement, { peer: context.self, labels: context.labels })
}

/**
 * Returns why a peer that does not run a service must not begin with this version. `hasten` changes only when a version is installed,
 * because a further instance would start without data (S66, U32).
 */
export function findExclusion(
  one: LineageVersion,
  { object, current }: ObjectState,
  context: Pick<ScheduleContext, 'log' | 'statements' | 'facts'>
): Reason | undefined {
  if (current !== null) return undefined
  const { kind, schedule } = decodeVersion(one.upgrade)
  const isHastened = !isApplication(kind) && skipsCondition(one, object, context)
  return findOtherPlace(schedule, () => context.facts(one.entry, object), isHastened)
}

type PausedPeer = Pick<ScheduleContext, 'statements' | 'self' | 'labels' | 'fleetTime'>

/** Returns the pause that prevents this object from upgrading on this peer, if there is one. */
export function findPause({ upgrade, entry }: LineageVersion, context: PausedPeer, now: number): Statement | undefined {
  const { statements, self, labels } = context
  if (!statements.mayHave('pause')) return undefined
  return statements.pauses(entry.hash, context.fleetTime(now), {
    peer: self,
    labels,
    classes: [upgrade.from, upgrade.to]
  })[0]
}

export function awaitPause(target: LineageVersion, context: PausedPeer, now: number): Delay | undefined {
  const pause = findPause(target, context, now)
  if (pause === undefined) return undefined
  const note = pause.body.note === '' ? '' : ` (${pause.body.note})`
  const sentence = `paused by statement ${pause.hash.slice(0, 12)}${note}`
  return { reason: { kind: 'pause', sentence, statement: pause.hash }, inMs: pause.expires - context.fleetTime(now) }
}

/** Returns the schedule by which this object installs a version. */
export function scheduleFor(
  target: LineageVersion,
  { object, current }: ObjectState,
  context: Pick<ScheduleContext, 'releases' | 'log' | 'statements' | 'removed' | 'self' | 'labels'>
): RealSchedule {
  const { schedule, installsCode } = decodeVersion(target.upgrade)
  if (installsCode) return context.releases.standings.scheduleFor(object, target, current?.version ?? 0)
  const { placement, timing } = splitPlacement(schedule.when)
  const host = { peer: context.self, labels: context.labels }
  if (current === null || placement === undefined || selectsPeer(placement, host)) return schedule
  // A class installs its versions in order, so a host that belongs to it again also needs the versions that excluded that host (S66).
  return belongsOn(context, object, host) ? { ...schedule, when: timing } : schedule
}

/** Whether an operator has let the run of a release go ahead, so that it begins as soon as a host waits for it. */
function isRunHastened(one: LineageVersion, object: string, { releases }: ScheduleContext): boolean {
  const { run, isHastened } = releases.standings.at(object, one)
  return run === 'pending' && isHastened
}

/** Returns 0 if the version may be installed now, and Infinity if the end of the delay is not known. */
function delayOf(
  one: LineageVersion,
  state: ObjectState,
  context: ScheduleContext,
  now: number,
  ignoresPace: boolean
): number {
  const { object, current } = state
  if (context.rehearsals?.findObstacle(state, one.entry.hash) !== undefined) return Number.POSITIVE_INFINITY
  // The timers of an object that runs a version count, and it draws no random delay.
  const running = current === null ? undefined : state
  const startsRun = running !== undefined && isRunHastened(one, object, context)
  if (!startsRun && awaitRun(context.releases, object, one) !== undefined) return Number.POSITIVE_INFINITY
  const isHastened = skipsCondition(one, object, context)
  if (isHastened && findExclusion(one, state, context) !== undefined) return Number.POSITIVE_INFINITY
  const schedule = scheduleFor(one, state, context)
  const result = evaluateSchedulingFunction(ignoresPace ? withoutPace(schedule) : schedule, {
    facts: { ...context.facts(one.entry, object), ...(running && { random: () => 1 }) },
    progress: running?.progressOf === one.entry.hash ? running.progress : {},
    passedMs: undefined,
    pause: awaitPause(one, context, now),
    isHastened,
    stopsService: false,
    isRepair: false
  })
  return firstDelayOf(result)
}

/** For a rollback that takes turns, `hasten` ends only the turns (S64). */
export function skipsCondition(
  one: LineageVersion,
  object: string,
  { log, statements }: Pick<ScheduleContext, 'log' | 'statements'>
): boolean {
  return statements.hastened(one.entry.hash) && !takesRollbackTurns(log.schema, object, one)
}

/**
 * Returns the versions that a peer will install, in order, as far as no abort applies. A peer does not skip a version that has a
 * pause of its own, because later releases contain the changes that the operator wants to hold back.
 * @param time the fleet's time, in Unix milliseconds
 * @param goal the highest version to consider. @default the newest that is neither aborted nor withdrawn
 */
export function listNextStops(
  knowledge: Pick<KnownReleases, 'log' | 'statements' | 'removed' | 'standings'>,
  object: string,
  held: HeldVersion,
  peer: Omit<PauseSubject, 'classes'>,
  time: number,
  goal?: number
): LineageVersion[] {
  const { log, statements, standings } = knowledge
  const isOpen = ({ entry }: LineageVersion): boolean => abortOf(knowledge, entry) === undefined
  const isWanted = (one: LineageVersion): boolean =>
    isOpen(one) && !isWithdrawn(standings.of(object), standings.at(object, one))
  const last =
    goal ?? log.schema.versions(object).findLast((one) => one.version <= held.version || isWanted(one))?.version
  const isPaused = ({ entry, upgrade }: LineageVersion): boolean =>
    statements.mayHave('pause') &&
    statements
      .pauses(entry.hash, time, { ...peer, classes: [upgrade.from, upgrade.to] })
      .some(({ body }) => body.what === 'pause' && body.target !== null)
  // A later release builds on the restored data, so only an operator lets a peer pass with its newer data (L31).
  const awaitsRestore = ({ entry, upgrade }: LineageVersion): boolean =>
    held.version > (decodeVersion(upgrade).restoreTo ?? held.version) && !statements.approved(entry.hash)
  const mustStop = (one: LineageVersion): boolean =>
    ((isPaused(one) && !standings.at(object, one).isTakenBack) || awaitsRestore(one)) && isOpen(one)
  return listStops(log.schema, object, held, last ?? 0, mustStop)
}

function nextTarget(state: ObjectState, held: HeldVersion, knowledge: ScheduleContext, now: number): Choice {
  const step = knowledge.log.schema.stepFrom(state.object, held)
  if (step === undefined) return { target: undefined, reason: undefined }
  const { target, way } = step
  if (way === undefined) {
    // The object runs an abandoned or disputed branch of a fork (T6). The entry that resolved the fork may have no upgrade path
    // from that branch.
    const isOnChain = knowledge.log.at(held.version)?.hash === held.entry
    const reason = `version ${target.version} has no upgrade path from version ${held.version} (${held.entry.slice(0, 12)}), which runs here; replace version ${target.version} with a version that has such a path`
    return { target: undefined, reason: isOnChain || knowledge.log.fork.length === 0 ? reason : undefined }
  }
  const isAborted = (version: number): boolean => {
    const entry = knowledge.log.at(version)
    return entry !== undefined && abortOf(knowledge, entry) !== undefined
  }
  // A future simulation object hands its state to the migration of its own version, unless that migration will never run (R5).
  const maySkip = decodeVersion(target.upgrade).installsCode && state.futures.every(isAborted)
  if (maySkip) return nextRelease(state, target, knowledge, now)
  const obstacle = obstacleTo(target, state, knowledge)
  return obstacle === undefined ? { target } : { target: undefined, reason: obstacle }
}

/** @param following the first version after the current one that has not been replaced */
function nextRelease(state: ObjectState, following: LineageVersion, knowledge: ScheduleContext, now: number): Choice {
  const { statements, log } = knowledge
  const { standings } = knowledge.releases
  const { version, inMs } = chooseVersion(standings.of(state.object), describeHost(state, knowledge, now))
  if (version === undefined) {
    const last = log.schema.versions(state.object).at(-1)!
    return { target: undefined, reason: obstacleTo(following, state, knowledge) ?? obstacleTo(last, state, knowledge) }
  }
  // A release with a pause of its own is not skipped, so the choice may change when such a pause expires.
  const time = knowledge.fleetTime(now)
  const expiresInMs = statements.findNextExpiryOfVersionPause(time) - time
  return toChoice({ version, inMs: Math.min(expiresInMs, inMs ?? expiresInMs) }, state, knowledge)
}

function obstacleTo(one: LineageVersion, state: ObjectState, knowledge: Knowledge): string | undefined {
  const abort = abortOf(knowledge, one.entry)
  if (abort !== undefined) {
    const note = abort.body.note === '' ? '' : ` (${abort.body.note})`
    return `version ${one.version} is aborted by statement ${abort.hash.slice(0, 12)}${note}`
  }
  const failure = failureOf(knowledge, state, one.entry.hash)
  return failure === undefined ? undefined : `failed to install version ${failure.version}: ${failure.reason}`
}
