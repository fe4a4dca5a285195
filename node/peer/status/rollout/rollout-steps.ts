/**
 * Lists the steps of the newest upgrade's schedule that apply to this fleet, and determines which step the fleet has reached.
 * Each peer keeps its own timers, so the end of a soak is known only from a peer that has got past it. The steps
 * only inform operators, and no peer bases a decision on them.
 */
import { formatCount } from '../../../../src/format.ts'
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import type { ObjectRecord } from '../../../../src/overlay/protocol/version-vector.ts'
import { exactDuration, formatTime } from '../../../../src/schedule/duration.ts'
import type { Candidate } from '../../../../src/schedule/peer-sample.ts'
import { MILLION } from '../../../../src/schedule/schedule.ts'
import { type Cohort, formatStep, type ScheduleStep, stepsOf } from '../../../../src/schedule/schedule-steps.ts'
import type { RunStatus } from '../applications/run-status.ts'
import { peerArgument } from '../remedies/peer-remedies.ts'
import { isOffAsAllowed } from '../report/absent-hosts.ts'
import { hostsService, isGone, isMisplacedOn, isSwitching, type ObjectWait, waitOf } from '../report/peer-status.ts'
import type { RolloutStep, RolloutSteps, Status } from '../report/status.ts'

/** What the peers report about the upgrade of one object. */
interface Reports {
  version: number
  /** The record of each known peer that hosts the object, by peer id. */
  records: ReadonlyMap<string, ObjectRecord>
  /** For each kind of wait, the wait of the peer at which it ends first. */
  reasons: ReadonlyMap<string, Reported>
}

type Reported = Partial<ObjectWait> & { reason: string }
const NO_WAIT: Reported = { reason: '' }

/** A step together with the peers that upgrade in it. */
interface Stage extends ScheduleStep {
  members: readonly Candidate[]
  minimumCalls: number
}

type Described = Pick<ScheduleStep, 'text' | 'constraints'> & Pick<RolloutStep, 'peers'>

/** The kinds of waits that begin only after all conditions of the schedule are met. */
const AFTER_CONDITIONS: ReadonlySet<string> = new Set([
  ...['permit', 'pace', 'turn', 'rolling', 'guard', 'notWhile', 'adoption', 'rehearsal', 'otherRehearsal'],
  ...['check', 'leader', 'beforeStop', 'unfinished', 'downgrade', 'restore', 'assets', 'migrateOnce', 'smokeTest']
])
const BEFORE_SCHEDULE: ReadonlySet<string> = new Set(['idle', 'fetching'])

/** Returns the steps for each object whose newest upgrade is in progress. */
export function rolloutSteps(
  { log, view }: Pick<PeerQueries, 'log' | 'view'>,
  status: Pick<Status, 'tally' | 'log' | 'peers' | 'halts'>
): RolloutSteps[] {
  return status.tally.objects.flatMap(({ object, className, peers, versions }) => {
    const lineage = log.schema.versions(object)
    const newest = lineage.at(-1)
    const { run = 0, unreachable = 0 } = versions.find((one) => one.version === newest?.version) ?? {}
    const logged = status.log.find((one) => one.version === newest?.version)
    if (newest === undefined || logged?.aborted === true || run + unreachable >= peers) return []
    const { version, entry, upgrade } = newest
    // Some hosts may always be offline, and the steps would then never go away.
    const offlineHosts = status.peers.filter((one) => isOffAsAllowed(one) && hostsService(one, object))
    if (run > 0 && run + offlineHosts.length >= peers) return []
    const reports = collectReports(status, object, version)
    // `upstart hasten` skips all conditions.
    const when =
      logged?.ordered?.includes('hasten') === true ? ({ kind: 'immediately' } as const) : upgrade.schedule.when
    const classes = lineage.map((one) => one.className)
    const offline = status.peers.filter(({ missed }) => missed).map(({ peer }) => peer)
    // The run is a step of its own.
    const constraints = upgrade.schedule.constraints.filter(({ kind }) => kind !== 'migrateOnce')
    const stages = stepsOf({ ...upgrade.schedule, when, constraints }, classes).map((step): Stage => {
      const { cohort } = step
      const members = cohort?.membersOf(view.judged.members(entry, object, cohort.filter, offline)) ?? []
      return { ...step, members, minimumCalls: cohort?.minimumCalls ?? 0 }
    })
    const steps = place(selectApplicable(stages, reports), reports, { known: peers, run })
    const halt = status.halts.find((one) => one.object === object && one.version === version)
    // No guard halts a version that has failed on all of its hosts, since no host is left to be held back.
    const isTried = status.peers.some(({ objects }) => objects[object]?.target === version)
    const reason = halt?.text ?? (logged?.standing === 'faulty' && !isTried ? 'the version is faulty' : undefined)
    // A guard halts the roll-out as soon as its evidence is known, even if the peers are still waiting for something else.
    const halted = (step: RolloutStep): RolloutStep =>
      reason !== undefined && step.state === 'now' ? { ...step, state: 'halted', reason, dueAt: null } : step
    return [{ object, className, version, steps: withRun(steps.map(halted), status, logged?.migrateOnce) }]
  })
}

/** A run of `migrateOnce` follows the conditions that apply to all hosts, and precedes the upgrade of the first host. */
function withRun(steps: RolloutStep[], status: Pick<Status, 'peers'>, run: RunStatus | undefined): RolloutStep[] {
  if (run === undefined) return steps
  const first = steps.findIndex(({ peers }) => peers !== null)
  const before = first < 0 ? steps : steps.slice(0, first)
  const after = steps.slice(before.length)
  const title = `run "migrateOnce" on ${peerArgument(status, run.peer)}`
  const own = { text: title, title, constraints: [], peers: null, reason: run.reason ?? '', dueAt: null }
  if (run.state === 'succeeded') return [...before, { ...own, state: 'done' }, ...after]
  const isDue = run.state !== 'pending' || before.every(({ state }) => state === 'done')
  if (!isDue) return [...before, { ...own, state: 'next' }, ...after]
  const current = steps.find(({ state }) => state === 'now' || state === 'halted')
  // Until the run begins, it waits for whatever its host waits for, such as a pause or the preceding release.
  const { state = 'now', reason = '' } = run.state === 'pending' ? (current ?? {}) : {}
  const hasEnded = run.state !== 'pending' && run.state !== 'running'
  const inState = (wanted: RolloutStep['state']) => (step: RolloutStep) => ({
    ...step,
    state: wanted,
    reason: '',
    dueAt: null
  })
  return [
    ...before.map(inState('done')),
    hasEnded ? { ...own, state: 'halted' } : { ...own, state, reason },
    ...after.map(inState('next'))
  ]
}

function collectReports({ peers }: Pick<Status, 'peers'>, object: string, version: number): Reports {
  // A peer that runs twice reports only that, wherever it is in the schedule.
  const present = peers.filter((peer) => !isGone(peer) && peer.duplicates == null)
  const hosting = present.filter((peer) => hostsService(peer, object) && !isMisplacedOn(peer, object))
  const reasons = new Map<string, Reported>()
  // The last reason of an unreachable peer may be long out of date.
  for (const peer of hosting.filter(({ missed }) => !missed)) {
    const { phase, target, why, reason } = peer.objects[object]!
    if (phase !== 'waiting' || target !== version || why === undefined) continue
    // Only a `domains` step can wait for a label that no peer has.
    const kind = why.kind === 'label' ? 'domains' : why.kind
    const wait = { ...waitOf(peer, object), reason }
    if (!reasons.has(kind) || (wait.until ?? Infinity) < (reasons.get(kind)!.until ?? Infinity)) reasons.set(kind, wait)
  }
  return { version, reasons, records: new Map(hosting.map(({ peer, objects }) => [peer, objects[object]!])) }
}

/** Returns the peers that upgrade in these steps. `after({ class })` is left out, because it waits for another object. */
const membersIn = (stages: readonly Stage[]): Set<string> =>
  new Set(stages.flatMap(({ kind, members }) => (kind === 'afterClass' ? [] : members.map(({ peer }) => peer))))

/**
 * Drops a lock that no program holds, and canaries or waves that add no peer to the earlier steps. In a fleet of three, for
 * example, 0.1% of the peers are just the first canary again. The soak of a dropped step is merged into the step before it.
 */
function selectApplicable(stages: readonly Stage[], { reasons }: Reports): Stage[] {
  const kept: Stage[] = []
  for (const stage of stages) {
    const { kind, members, soakMs, minimumCalls, isSequential } = stage
    if (kind === 'lock' && !reasons.has(kind)) continue
    const earlier = membersIn(kept)
    const previous = kept.at(-1)
    const isRepeat = (kind === 'canary' || kind === 'waves') && members.every(({ peer }) => earlier.has(peer))
    if (!isRepeat || previous?.cohort == null) kept.push(stage)
    else
      kept[kept.length - 1] = {
        ...previous,
        soakMs: isSequential ? previous.soakMs + soakMs : Math.max(previous.soakMs, soakMs),
        minimumCalls: Math.max(previous.minimumCalls, minimumCalls)
      }
  }
  return kept
}

function place(stages: readonly Stage[], reports: Reports, all: { known: number; run: number }): RolloutStep[] {
  const { reasons, records, version } = reports
  const kinds = new Set<string>(stages.map(({ kind }) => kind))
  const rest = [...reasons].find(([kind]) => !kinds.has(kind))?.[1] ?? NO_WAIT
  const isDecided = [...records.values()].some(
    (one) => one.version >= version || (one.target === version && !BEFORE_SCHEDULE.has(one.phase))
  )
  let isReached = false
  /** The first step that is not done is the current one. */
  const placed = (given: Described, wait: Reported, isDone: boolean): RolloutStep => {
    const { text: title, constraints = [], peers } = given
    const step = { text: formatStep(given), title, constraints, peers }
    if (isReached || isDone) return { ...step, state: isReached ? 'next' : 'done', reason: '', dueAt: null }
    isReached = true
    const { reason, until, endedBy } = wait
    if (endedBy === 'operator') return { ...step, state: 'halted', reason, dueAt: null }
    return { ...step, state: 'now', reason, dueAt: until === undefined ? null : formatTime(until) }
  }
  return stages.flatMap((stage, at): RolloutStep[] => {
    const { text, kind, cohort, members } = stage
    const covered = membersIn(stages.slice(0, at + 1))
    const isLast = covered.size >= all.known
    if (kind === 'rest') {
      const run = [...covered].filter((peer) => (records.get(peer)?.version ?? 0) >= version).length
      const peers = { known: all.known - covered.size, run: Math.max(0, all.run - run) }
      return isLast ? [] : [placed({ ...stage, peers }, rest, false)]
    }
    // A pause hides what else the peers are waiting for.
    const isPaused = !reasons.has(kind) && reasons.has('pause')
    const wait = reasons.get(isPaused ? 'pause' : kind) ?? NO_WAIT
    const isPassed = hasPassed(
      reports,
      covered,
      stages.slice(at + 1).filter((later) => later.kind !== kind)
    )
    if (cohort === null) {
      const isDone = isPaused ? isPassed : wait === NO_WAIT && isDecided
      return [placed({ text, peers: null }, wait, isDone)]
    }
    const { run, isMet, isHalted } = countCohort(cohort, members)
    // A schedule may stop waiting for members that take too long. If none of them has upgraded, the step never took place.
    if (isPassed && run === 0 && !isHalted) return []
    const isDone = isMet || (isPassed && !isHalted)
    const own = isHalted ? { ...wait, endedBy: 'operator' as const } : wait
    const upgrade = placed({ text, peers: { known: members.length, run } }, own, isDone)
    const soak = isLast ? undefined : describeSoak(stage)
    return soak === undefined ? [upgrade] : [upgrade, placed({ text: soak, peers: null }, wait, isPassed)]
  })
}

/**
 * Returns whether a peer has been seen beyond a step.
 * @param covered the peers that upgrade in this step or before it, and so do not wait for it
 * @param later the later steps whose waits can be told apart from this step's wait
 */
function hasPassed({ records, version }: Reports, covered: ReadonlySet<string>, later: readonly Stage[]): boolean {
  return [...records].some(([peer, record]) => {
    if (covered.has(peer)) return false
    if (record.version >= version || record.failed.some((one) => one.version === version)) return true
    const kind = record.why?.kind ?? ''
    const isBeyond = isSwitching(record) || AFTER_CONDITIONS.has(kind) || later.some((one) => one.kind === kind)
    return record.target === version && isBeyond
  })
}

function describeSoak({ soakMs, minimumCalls }: Stage): string | undefined {
  const parts = [
    ...(soakMs > 0 ? [exactDuration(soakMs)] : []),
    ...(minimumCalls > 0 ? [`at least ${formatCount(minimumCalls, 'call')}`] : [])
  ]
  return parts.length === 0 ? undefined : `soak for ${parts.join(' and ')}`
}

function countCohort(
  { filter, success }: Cohort,
  members: readonly Candidate[]
): { run: number; isMet: boolean; isHalted: boolean } {
  const needed = Math.ceil((members.length * success) / MILLION)
  const count = (...states: Candidate['state'][]): number =>
    members.filter(({ state }) => states.includes(state)).length
  const run = count('runs')
  return {
    run,
    isMet: members.length > 0 && run >= needed,
    // Either more peers failed than the next step allows, or no peer has the label that defines the cohort.
    isHalted: members.length === 0 ? filter.by === 'label' : count('failed', 'sick') > members.length - needed
  }
}
