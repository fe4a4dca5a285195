/** Lists the steps of the newest upgrade's schedule, and determines which step the fleet has reached (SPEC W13). */
import { formatCount } from '../../src/format.ts'
import type { Peer } from '../../src/overlay/peer.ts'
import { exactDuration } from '../../src/schedule/duration.ts'
import { expectedEnd } from '../../src/schedule/earlier-releases.ts'
import type { Candidate } from '../../src/schedule/peer-sample.ts'
import { MILLION } from '../../src/schedule/schedule.ts'
import { type Cohort, stepsOf } from '../../src/schedule/schedule-steps.ts'
import type { LineageVersion } from '../../src/upgrade/version-schema.ts'
import { isGone } from './peer-status.ts'
import type { RolloutStep, RolloutSteps, Status } from './status.ts'

/** The reasons why the peers that have not upgraded yet are waiting. */
interface Waiting {
  /** For each kind of wait, the reason given by the peer whose wait ends first. */
  reasons: ReadonlyMap<string, string>
  /** Whether any peer has evaluated the schedule. */
  isDecided: boolean
}

interface CohortCounts {
  known: number
  run: number
  /** Whether any peer of the cohort has tried the version. */
  hasBegun: boolean
  isMet: boolean
  /** Whether more peers failed than the next step allows, or no peer has the label that defines the cohort. */
  isHalted: boolean
}

/** The kinds of waits that end only when an operator acts. */
const HALTS: ReadonlySet<string> = new Set(['guard', 'pause', 'manual', 'label'])
const BEFORE_SCHEDULE: ReadonlySet<string> = new Set(['idle', 'fetching'])

/** Returns the steps for each object whose newest upgrade is in progress. */
export function rolloutSteps(
  core: Pick<Peer, 'log' | 'view'>,
  status: Pick<Status, 'tally' | 'log' | 'peers' | 'halts'>
): RolloutSteps[] {
  return status.tally.objects.flatMap(({ object, className, peers, versions }) => {
    const newest = core.log.schema.versions(object).at(-1)
    const { run = 0, unreachable = 0 } = versions.find((one) => one.version === newest?.version) ?? {}
    const isAborted = status.log.find((one) => one.version === newest?.version)?.aborted === true
    if (newest === undefined || isAborted || run + unreachable >= peers) return []
    const steps = placed(core, object, newest, collectWaits(status, object, newest.version), { known: peers, run })
    const halt = status.halts?.find((one) => one.object === object && one.version === newest.version)
    // A guard halts the roll-out as soon as its evidence is known, even if the peers are still waiting for something else.
    const halted = (step: RolloutStep): RolloutStep =>
      halt !== undefined && step.state === 'now' ? { ...step, state: 'halted', reason: halt.text, dueAt: null } : step
    return [{ object, className, version: newest.version, steps: steps.map(halted) }]
  })
}

function collectWaits({ peers }: Pick<Status, 'peers'>, object: string, version: number): Waiting {
  const known = peers.filter((peer) => !isGone(peer)).flatMap(({ objects }) => objects[object] ?? [])
  const reasons = new Map<string, string>()
  for (const { phase, target, why, reason } of known)
    if (phase === 'waiting' && target === version && why !== undefined) {
      // Only a `domains` step can wait for a label that no peer has.
      const kind = why.kind === 'label' ? 'domains' : why.kind
      if (!reasons.has(kind) || endsEarlier(reason, reasons.get(kind)!)) reasons.set(kind, reason)
    }
  const isDecided = known.some(
    (one) => one.version >= version || (one.target === version && !BEFORE_SCHEDULE.has(one.phase))
  )
  return { reasons, isDecided }
}

function endsEarlier(reason: string, other: string): boolean {
  const [end, otherEnd] = [expectedEnd(reason), expectedEnd(other)]
  return end !== undefined && (otherEnd === undefined || end < otherEnd)
}

function placed(
  { log, view }: Pick<Peer, 'log' | 'view'>,
  object: string,
  { entry, upgrade }: LineageVersion,
  { reasons, isDecided }: Waiting,
  all: { known: number; run: number }
): RolloutStep[] {
  const steps = stepsOf(
    upgrade.schedule,
    log.schema.versions(object).map((one) => one.className)
  )
  const kinds = new Set<string>(steps.map(({ kind }) => kind))
  const rest = [...reasons].find(([kind]) => !kinds.has(kind)) ?? ['', '']
  const standings = steps.map(
    ({ cohort }) => cohort && countCohort(cohort, view.judged.members(entry, object, cohort.filter))
  )
  let isReached = false
  /** The first step that is not done is the current one. */
  const place = (
    step: Pick<RolloutStep, 'text' | 'peers' | 'reason'>,
    isDone: boolean,
    isHalted: boolean
  ): RolloutStep => {
    if (isReached || isDone) return { ...step, state: isReached ? 'next' : 'done', reason: '', dueAt: null }
    isReached = true
    return { ...step, state: isHalted ? 'halted' : 'now', dueAt: isHalted ? null : (expectedEnd(step.reason) ?? null) }
  }
  return steps.flatMap(({ text, kind, soakMs, cohort }, at): RolloutStep[] => {
    if (kind === 'rest') return [place({ text, peers: all, reason: rest[1] }, false, HALTS.has(rest[0]))]
    const reason = reasons.get(kind) ?? ''
    const standing = standings[at]
    if (standing == null) return [place({ text, peers: null, reason }, reason === '' && isDecided, HALTS.has(kind))]
    // All waves use the same kind of wait, so the only sign that this wave's wait is over is that the next wave has started.
    const isOver = reason === '' || (steps[at + 1]?.kind === kind && standings[at + 1]?.hasBegun === true)
    const { known, run, isMet, isHalted } = standing
    const soak = describeSoak(soakMs, cohort?.minimumCalls)
    const upgrade = place({ text, peers: { known, run }, reason }, isMet && (isOver || soak !== undefined), isHalted)
    return soak === undefined ? [upgrade] : [upgrade, place({ text: soak, peers: null, reason }, isOver, false)]
  })
}

function describeSoak(soakMs: number, minimumCalls = 0): string | undefined {
  const parts = [
    ...(soakMs > 0 ? [exactDuration(soakMs)] : []),
    ...(minimumCalls > 0 ? [`at least ${formatCount(minimumCalls, 'call')}`] : [])
  ]
  return parts.length === 0 ? undefined : `soak for ${parts.join(' and ')}`
}

function countCohort({ filter, membersOf, success }: Cohort, fitting: readonly Candidate[]): CohortCounts {
  const members = membersOf(fitting)
  const needed = Math.ceil((members.length * success) / MILLION)
  const count = (...states: Candidate['state'][]): number =>
    members.filter(({ state }) => states.includes(state)).length
  const run = count('runs')
  return {
    known: members.length,
    run,
    hasBegun: count('runs', 'failed', 'sick') > 0,
    isMet: members.length > 0 && run >= needed,
    isHalted: members.length === 0 ? filter.by === 'label' : count('failed', 'sick') > members.length - needed
  }
}
