/**
 * Lists the checks at which an object may wait before it upgrades, in order (SPEC S). The first check that fails decides, and
 * operators see its reason. The version has been chosen before, in `objects/target.ts`.
 *
 * One step is work instead of a check. Between `outage` and `permit`, `Upgrade` copies the state and lets the leader of a cluster wait
 * for its followers, because a permit would hold the other members back meanwhile.
 */
import type { SchedulingResult } from '../../../schedule/scheduling-function.ts'
import { type Delay, earlier, type Reason } from '../../../schedule/verdict.ts'

/** What the checks know about one object and its target. Each optional field is undefined if that thing is not in the way. */
export interface Situation {
  /** Whether the object has no version yet, so that the upgrade stops nothing. */
  readonly isFirstInstallation: boolean
  /** Whether the target is a rollback to the code that already runs here (L27). */
  readonly keepsProcess: boolean
  /** Whether the target replaces a version for which this member is still in an outage. */
  readonly endsOwnOutage: boolean
  /** Whether an operator has forced this upgrade. */
  readonly isForced: boolean
  readonly isLeaving: boolean
  readonly schedule: SchedulingResult
  readonly otherPlace?: Reason | undefined
  readonly missingBundle?: string | undefined
  readonly unmetNeed?: Reason | undefined
  readonly duplicates?: string | undefined
  readonly unreadable?: string | undefined
  /** It is not looked up while `duplicates` or `pause` fails. */
  readonly missingVersions?: Delay | undefined
  readonly postponement?: Delay | undefined
  /** The purpose of the forced work that is waiting on this peer. */
  readonly forcedWork?: string | undefined
  readonly deletedFiles?: string | undefined
  readonly localWork?: string | undefined
  readonly server?: Reason | undefined
  readonly restoreOrder?: Reason | undefined
  readonly fault?: Reason | undefined
  readonly missingReports?: Delay | undefined
  readonly callee?: Reason | undefined
  readonly adoption?: Reason | undefined
  readonly dataUse?: Reason | undefined
  readonly migrateOnce?: Reason | undefined
  readonly outage?: Reason | undefined
  /** Each of the following steps begins when its check is first reached. They return undefined once they are done. */
  awaitRehearsal(): Delay | undefined
  awaitAssets(): Delay | undefined
  awaitSmokeTest(): Delay | undefined
  awaitPermit(): Reason | undefined
  awaitPace(): Delay | undefined
}

/** A download has no kind of wait, so its reason is a plain sentence. */
export interface Obstacle {
  readonly reason: Reason | string
  readonly inMs: number | undefined
}

interface Check {
  readonly name: string
  /** `arrival` asks whether the version can run here, `schedule` whether it may go now, and `stop` whether the service may stop. */
  readonly stage: 'arrival' | 'schedule' | 'stop'
  /** Whether the check is made again just before the old version stops. The switch confirms the outage and the permit itself. */
  readonly isRepeated: boolean
  readonly find: (situation: Situation) => Obstacle | undefined
}

const untilChanged = (reason: Reason | string | undefined): Obstacle | undefined =>
  reason === undefined ? undefined : { reason, inMs: undefined }

const because = (kind: Reason['kind'], sentence: string | undefined): Obstacle | undefined =>
  sentence === undefined ? undefined : untilChanged({ kind, sentence })

export const CHECKS = [
  // The service is meant for other peers. Any other reason would make it look as if it were missing here.
  { name: 'placement', stage: 'arrival', isRepeated: true, find: (one) => untilChanged(one.otherPlace) },

  // The bundle has not arrived. It comes before the schedule, so that it is fetched early, and because it holds custom functions.
  { name: 'bundle', stage: 'arrival', isRepeated: false, find: (one) => untilChanged(one.missingBundle) },

  // The host does not allow or lacks what the version needs. Its operator should learn that before the version is due.
  { name: 'needs', stage: 'arrival', isRepeated: false, find: (one) => untilChanged(one.unmetNeed) },

  // Two processes use this peer's identity. Neither may act, whatever the operators and the schedule say.
  { name: 'duplicates', stage: 'schedule', isRepeated: true, find: (one) => because('turn', one.duplicates) },

  // A document requires a field of a later release (U5). It may be a pause, or change the meaning of any check below.
  { name: 'unreadable', stage: 'schedule', isRepeated: true, find: (one) => because('unknown', one.unreadable) },

  // An operator has paused the version or holds this host. The condition would promise a time that the pause does not keep.
  { name: 'pause', stage: 'schedule', isRepeated: true, find: (one) => one.schedule.pause },

  // The condition of the scheduling function does not hold. It is the usual long wait, so the brief waits below must not hide it.
  { name: 'condition', stage: 'schedule', isRepeated: true, find: (one) => one.schedule.condition },

  // A neighbour has later versions. They may change the target, and with it the result of every check below (L47).
  { name: 'upgrade log', stage: 'schedule', isRepeated: true, find: (one) => one.missingVersions },

  // The peer is leaving, which outlasts the waits below. It can leave only without its permit, and releasing that may take a rollback.
  {
    name: 'departure',
    stage: 'schedule',
    isRepeated: true,
    find: (one) => (one.isLeaving && !one.endsOwnOutage ? because('turn', 'this peer is leaving the fleet') : undefined)
  },

  // The last attempt failed through no fault of the version. Its cause says more than the restart that may follow from it.
  { name: 'postponement', stage: 'schedule', isRepeated: true, find: (one) => one.postponement },

  // An operator has forced other work on this host. That work may be the remedy for the next three checks.
  {
    name: 'forced work',
    stage: 'schedule',
    isRepeated: true,
    find: ({ forcedWork, isForced }) =>
      forcedWork === undefined || isForced ? undefined : because('turn', `waits for the forced ${forcedWork}`)
  },

  // The process holds deleted files, which a stop would lose. That needs an operator, whereas local work ends by itself.
  { name: 'deleted files', stage: 'schedule', isRepeated: true, find: (one) => because('turn', one.deletedFiles) },

  // This object is changing, or another one is upgrading. The state of a server says little until that is over.
  { name: 'local work', stage: 'schedule', isRepeated: true, find: (one) => because('turn', one.localWork) },

  // The rules of a cluster forbid the step. They name the cause, of which a constraint would show only the effect.
  { name: 'server', stage: 'schedule', isRepeated: true, find: (one) => untilChanged(one.server) },

  // A rollback would drop this host's data without a command (L31). The host needs that command even if a constraint lets it go.
  { name: 'restore command', stage: 'schedule', isRepeated: true, find: (one) => untilChanged(one.restoreOrder) },

  // A constraint of the scheduling function, such as a guard, forbids the upgrade. Only a host that could go reports a halt.
  { name: 'constraints', stage: 'schedule', isRepeated: true, find: (one) => one.schedule.constraints },

  // The release is cleared, but has proved faulty (L52). A guard gives more details, so this speaks only where no guard does.
  { name: 'standing', stage: 'schedule', isRepeated: true, find: (one) => untilChanged(one.fault) },

  // The peer has just started, and may have forgotten a halt in a restore (S58). A halt that it knows of says more.
  { name: 'reports', stage: 'schedule', isRepeated: true, find: (one) => one.missingReports },

  // A class that the new version calls has to upgrade first (S49). That wait ends by itself, so it must not hide a halt.
  {
    name: 'callee',
    stage: 'schedule',
    isRepeated: true,
    find: (one) => (one.isFirstInstallation ? undefined : untilChanged(one.callee))
  },

  // An existing service has to hand over its data. This reason lets `adopt` stop that service, so the version must be due.
  { name: 'adoption', stage: 'schedule', isRepeated: true, find: (one) => untilChanged(one.adoption) },

  // The version is rehearsed on a copy. That is expensive, so it begins only for a due version. It may halt the steps below.
  {
    name: 'rehearsal',
    stage: 'stop',
    isRepeated: false,
    find: (one) => (one.keepsProcess ? undefined : one.awaitRehearsal())
  },

  // Other hosts lack the release's assets (S56). This wait has a time limit, which must not run out during the rehearsal.
  {
    name: 'assets',
    stage: 'stop',
    isRepeated: false,
    find: (one) => (one.keepsProcess ? undefined : one.awaitAssets())
  },

  // A task or another process uses the data (Y40, Y41). The rehearsal need not wait for it, and no permit may be held meanwhile.
  { name: 'data in use', stage: 'stop', isRepeated: true, find: (one) => untilChanged(one.dataUse) },

  // The shared database has not been migrated. This reason starts the run, which cannot be taken back, so only the turn comes later.
  { name: 'migrateOnce', stage: 'stop', isRepeated: false, find: (one) => untilChanged(one.migrateOnce) },

  // This host is in another planned stop, which has to release the permit first.
  {
    name: 'outage',
    stage: 'stop',
    isRepeated: false,
    find: (one) => (one.keepsProcess ? undefined : untilChanged(one.outage))
  },

  // The release has not passed its smoke test (L53). This reason claims to go first, so only the turn may come later.
  { name: 'smoke test', stage: 'stop', isRepeated: false, find: (one) => one.awaitSmokeTest() },

  // The group has not granted the permit. A permit holds the other members back, so it is requested last.
  {
    name: 'permit',
    stage: 'stop',
    isRepeated: false,
    find: (one) => (one.keepsProcess ? undefined : untilChanged(one.awaitPermit()))
  },

  // Hosts take turns without a permit (S55, S64). This reason claims a turn, so the host must be able to use it at once.
  {
    name: 'pace',
    stage: 'stop',
    isRepeated: false,
    find: (one) => (one.keepsProcess || one.isFirstInstallation ? undefined : one.awaitPace())
  }
] as const satisfies readonly Check[]

type ListedCheck = (typeof CHECKS)[number]

export interface FailedCheck extends Obstacle, Pick<ListedCheck, 'name' | 'stage'> {}

export const REPEATED_CHECKS: readonly ListedCheck[] = CHECKS.filter(({ isRepeated }) => isRepeated)

const positionOf = (name: ListedCheck['name']): number => CHECKS.findIndex((one) => one.name === name)

export const precedes = (check: ListedCheck['name'], other: ListedCheck['name']): boolean =>
  positionOf(check) < positionOf(other)

/** Returns the first check that makes the object wait, or undefined if the upgrade may begin. No later check is made. */
export function findFailedCheck(
  situation: Situation,
  checks: readonly ListedCheck[] = CHECKS
): FailedCheck | undefined {
  for (const check of checks) {
    const found = check.find(situation)
    if (found === undefined) continue
    const inMs = earlier(found.inMs, findNextChange(check, situation.schedule))
    return { name: check.name, stage: check.stage, reason: found.reason, inMs }
  }
  return undefined
}

/** Returns when the scheduling function has to be evaluated again while the object waits at a check (S3). */
function findNextChange({ name, stage }: ListedCheck, { dueMs, forMs }: SchedulingResult): number | undefined {
  if (stage === 'stop') return forMs
  // A constraint is reached only once the condition no longer matters, and it names its own time.
  return name === 'constraints' ? undefined : dueMs
}
