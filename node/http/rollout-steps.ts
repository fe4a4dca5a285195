/** The steps of the schedule by which the newest upgrade goes through the fleet, and where the fleet is in them (SPEC W13). */
import type { Peer } from '../../src/overlay/peer.ts'
import type { Candidate } from '../../src/schedule/peer-sample.ts'
import { MILLION } from '../../src/schedule/schedule.ts'
import { type Cohort, stepsOf } from '../../src/schedule/schedule-steps.ts'
import type { LineageVersion } from '../../src/upgrade/version-schema.ts'
import { isGone } from '../operator/peer-status.ts'
import type { Status } from '../operator/status.ts'

export interface RolloutStep {
  text: string
  /** `halted`: it does not go on by itself. */
  state: 'done' | 'now' | 'halted' | 'next'
  /** The peers that the step is about, as far as they are known, and those of them that run the version; null: it is about none. */
  peers: { known: number; run: number } | null
  /** Why a peer waits at this step, in its own words; empty if none does. */
  reason: string
}

export interface RolloutSteps {
  object: string
  className: string
  version: number
  steps: RolloutStep[]
}

/** What is known of the peers that are still to upgrade. */
interface Waiting {
  /** Kinds of what they wait for, with a reason of each. */
  reasons: ReadonlyMap<string, string>
  /** Some peer has looked at the schedule. */
  isDecided: boolean
}

interface CohortCounts {
  known: number
  run: number
  isMet: boolean
  /** More of its peers failed than the next step allows, or no peer has the label that names them. */
  isHalted: boolean
}

/** Kinds of waits that end only when somebody does something. */
const HALTS: ReadonlySet<string> = new Set(['guard', 'pause', 'manual', 'label'])
const BEFORE_SCHEDULE: ReadonlySet<string> = new Set(['idle', 'fetching'])

/** Of each object whose newest upgrade is under way. */
export function rolloutSteps(
  core: Pick<Peer, 'log' | 'view'>,
  status: Pick<Status, 'tally' | 'log' | 'peers'>
): RolloutSteps[] {
  return status.tally.objects.flatMap(({ object, className, peers, versions }) => {
    const newest = core.log.schema.versions(object).at(-1)
    const run = versions.find((one) => one.version === newest?.version)?.run ?? 0
    const isAborted = status.log.find((one) => one.version === newest?.version)?.aborted === true
    if (newest === undefined || isAborted || run >= peers) return []
    const steps = placed(core, object, newest, waitingOf(status, object, newest.version), { known: peers, run })
    return [{ object, className, version: newest.version, steps }]
  })
}

function waitingOf({ peers }: Pick<Status, 'peers'>, object: string, version: number): Waiting {
  const known = peers.filter((peer) => !isGone(peer)).flatMap(({ objects }) => objects[object] ?? [])
  const reasons = new Map<string, string>()
  for (const { phase, target, why, reason } of known)
    if (phase === 'waiting' && target === version && why !== undefined) {
      // Only domains wait for a label that no peer has.
      const kind = why.kind === 'label' ? 'domains' : why.kind
      if (!reasons.has(kind)) reasons.set(kind, reason)
    }
  const isDecided = known.some(
    (one) => one.version >= version || (one.target === version && !BEFORE_SCHEDULE.has(one.phase))
  )
  return { reasons, isDecided }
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
  let isReached = false
  return steps.map(({ text, kind, cohort }): RolloutStep => {
    const isRest = kind === 'rest'
    const standing = cohort === null ? null : cohortOf(cohort, view.judged.members(entry, object, cohort.filter))
    const { known, run } = standing ?? all
    const peers = isRest || standing !== null ? { known, run } : null
    const [waits, reason] = isRest ? rest : [kind, reasons.get(kind) ?? '']
    if (isReached) return { text, state: 'next', peers, reason: '' }
    const isMet = !isRest && reason === '' && (standing?.isMet ?? isDecided)
    if (isMet) return { text, state: 'done', peers, reason }
    isReached = true
    return { text, state: standing?.isHalted === true || HALTS.has(waits) ? 'halted' : 'now', peers, reason }
  })
}

function cohortOf({ filter, membersOf, success }: Cohort, fitting: readonly Candidate[]): CohortCounts {
  const members = membersOf(fitting)
  const needed = Math.ceil((members.length * success) / MILLION)
  const count = (...states: Candidate['state'][]): number =>
    members.filter(({ state }) => states.includes(state)).length
  const run = count('runs')
  return {
    known: members.length,
    run,
    isMet: members.length > 0 && run >= needed,
    isHalted: members.length === 0 ? filter.by === 'label' : count('failed', 'sick') > members.length - needed
  }
}
