/**
 * Judges law 2 for one group. The judge sees only what the toy server and the operator's own commands observed. It knows nothing of
 * permits or records.
 *
 * - No planned stop or drain takes a serving member while the group's limit is used up by members that are in a planned stop, have
 *   been seen without a process, or failed a minute ago and do not serve yet.
 * - A member that has only been drained counts as serving. Its drain is reversed if such failed members use up the limit.
 * - A member that has failed itself may be repaired while other failed members run.
 *
 * A member is in a planned stop from a drain or a stop signal until it serves again or its drain has been reversed, and while a
 * `maintain` command works on it. It has failed if its process has never passed `ready`, or has failed `alive` since.
 */
import type { HookName } from '../../src/upgrade/server-recipe.ts'
import type { HookResult } from './rules.ts'

/** `work` is the beginning of the command that `maintain` runs. */
export type Taking = 'drain' | 'stop' | 'work'

/** After `cannot-reverse`, the peer owes no reversal of the present drain. It has tried one, or something keeps it from trying. */
export type HookSighting = 'ready' | 'not-alive' | 'reversed' | 'cannot-reverse'

export type Observation = { atMs: number; member: string } & (
  | { what: 'started' | 'exited' | 'serving' | 'not-serving' | 'work-ended' | HookSighting }
  /** The operator has changed the group. A member counts unless it has been removed. */
  | { what: 'removed' | 'added' }
  /** `isExempt` marks the exceptions of docs/internals/invariants.md, such as `--force`. */
  | { what: Taking; isExempt?: boolean }
)

/** Returns what the judge has to know about a run of a hook, if anything. */
export function describeHook(hook: HookName, { outcome, effect }: HookResult): HookSighting | undefined {
  if (effect === 'reverse') return 'reversed'
  if (hook === 'ready') return outcome === 'succeeds' ? 'ready' : undefined
  if (hook === 'alive') return outcome === 'succeeds' ? undefined : 'not-alive'
  return hook === 'afterAbort' || (hook === 'beforeStop' && outcome === 'hangs') ? 'cannot-reverse' : undefined
}

export interface StopLimits {
  /** How many members may be down at once. */
  limit: number
  /** How long a crash or an exempt stop must have lasted before the other members can be expected to have seen it. */
  noticeMs: number
  /** The minute after which a member that has failed counts, although it has a process. */
  minuteMs: number
  /** How much longer that takes for a member that hangs, because the time limits of its hooks do not fit into a shortened minute. */
  probingMs?: number
  /** Whether the recipe has an `afterAbort` hook. */
  canReverse: boolean
}

type Outage = Taking | 'exited' | 'failed'

interface Member {
  isServing: boolean
  hasRun: boolean
  hasFailed: boolean
  /** It was serving when it was drained, and has not been stopped since. */
  isOnlyDrained: boolean
  /** Its last stop was the operator's own doing, such as a signal to its peer. */
  isStopExempt?: boolean
  /** From when on the member's peer has had the time to reverse the drain, or undefined if it owes no reversal. */
  reversibleAtMs?: number | undefined
  /** From when on the member counts. It is infinite while the member is not in the group. */
  countsAtMs: number
  /** Each reason for which the member uses up the limit, and the time from which it does. */
  readonly outages: Map<Outage, number>
}

const TAKINGS = { drain: 'is drained', stop: 'is stopped', work: 'is taken for maintenance' } as const
const OUTAGES = {
  drain: 'is drained',
  stop: 'is in a planned stop',
  work: 'is under maintenance',
  exited: 'has no process',
  failed: 'failed a minute ago and does not serve'
} as const

function begin({ outages }: Member, outage: Outage, fromMs: number): void {
  if (!outages.has(outage)) outages.set(outage, fromMs)
}

export class StopJudge {
  readonly #limits: StopLimits
  readonly #members = new Map<string, Member>()

  constructor(limits: StopLimits) {
    this.#limits = limits
  }

  /** Takes the observations in the order of their times. Returns a description if this one breaks the law. */
  observe(seen: Observation): string | undefined {
    const { atMs, what } = seen
    const { noticeMs, minuteMs, probingMs = 0 } = this.#limits
    const member = this.#find(seen.member)
    switch (what) {
      case 'removed':
        member.countsAtMs = Number.POSITIVE_INFINITY
        return undefined
      case 'added':
        member.countsAtMs = Math.min(member.countsAtMs, atMs + noticeMs)
        return undefined
      case 'started':
        member.outages.delete('exited')
        // An earlier reboot of the host stopped no server, so the first installation is not a part of that stop.
        if (!member.hasRun) member.outages.delete('stop')
        // After such a stop, the new process is one that has never been ready, as after a crash. It counts without a pause.
        if (member.isStopExempt === true && member.outages.has('stop')) {
          member.outages.set('failed', member.outages.get('stop')!)
          member.outages.delete('stop')
        }
        member.hasRun = true
        member.hasFailed = true
        return undefined
      case 'exited':
        member.isServing = member.isOnlyDrained = false
        begin(member, 'exited', atMs + noticeMs)
        begin(member, 'failed', atMs + minuteMs)
        return undefined
      case 'serving':
        member.isServing = member.hasRun = true
        member.isOnlyDrained = false
        for (const outage of ['drain', 'stop', 'exited', 'failed'] as const) member.outages.delete(outage)
        return undefined
      case 'not-serving':
        member.isServing = false
        return undefined
      case 'ready':
        member.hasFailed = false
        return undefined
      case 'not-alive':
        member.hasFailed = true
        if (!member.isServing) begin(member, 'failed', atMs + minuteMs + probingMs)
        return undefined
      case 'reversed':
        member.outages.delete('drain')
        member.reversibleAtMs = undefined
        return undefined
      case 'cannot-reverse':
        member.reversibleAtMs = undefined
        return undefined
      case 'work-ended':
        member.outages.delete('work')
        return undefined
      default:
        return this.#take(seen.member, what, seen.isExempt === true, atMs)
    }
  }

  /** Returns a description if a drain should have been reversed by now. */
  findOverdueDrain(atMs: number): string | undefined {
    for (const [name, { isOnlyDrained, hasFailed, reversibleAtMs, countsAtMs }] of this.#members) {
      if (!isOnlyDrained || hasFailed || reversibleAtMs === undefined) continue
      if (atMs < Math.max(reversibleAtMs, countsAtMs + this.#limits.minuteMs)) continue
      const down = this.#describeOthers(name, atMs, (outage) => outage === 'failed')
      if (down !== undefined) return `${name} stays drained, although ${down}`
    }
    return undefined
  }

  #find(name: string): Member {
    const fresh = { isServing: false, hasRun: false, hasFailed: false, isOnlyDrained: false, countsAtMs: 0 }
    return this.#members.getOrInsertComputed(name, () => ({ ...fresh, outages: new Map() }))
  }

  #take(name: string, taking: Taking, isExempt: boolean, atMs: number): string | undefined {
    const { noticeMs, minuteMs, canReverse } = this.#limits
    const member = this.#find(name)
    const { isServing, isOnlyDrained, hasFailed, outages, countsAtMs } = member
    // A member under maintenance has been taken already, even if its server still responds.
    const isJudged = (isServing || (isOnlyDrained && !hasFailed)) && !isExempt && !outages.has('work')
    begin(member, taking, atMs + (isJudged ? 0 : noticeMs))
    if (taking !== 'work') member.isServing = false
    if (taking === 'stop') member.isStopExempt = isExempt
    member.isOnlyDrained = isJudged && taking === 'drain'
    member.reversibleAtMs = canReverse ? atMs + minuteMs : undefined
    if (!isJudged || countsAtMs === Number.POSITIVE_INFINITY) return undefined
    const down = this.#describeOthers(name, atMs, (outage) => outage !== 'failed' || !hasFailed || taking === 'work')
    return down && `${name} was ${isServing ? 'serving' : 'only drained'} and ${TAKINGS[taking]}, although ${down}`
  }

  /** Names the other members that are down, if they use up the limit. */
  #describeOthers(taken: string, atMs: number, counts: (outage: Outage) => boolean): string | undefined {
    const down = [...this.#members].flatMap(([name, { outages, countsAtMs }]) => {
      const outage = [...outages].find(([one, fromMs]) => fromMs <= atMs && counts(one))?.[0]
      return name === taken || outage === undefined || atMs < countsAtMs ? [] : `${name} ${OUTAGES[outage]}`
    })
    return down.length < this.#limits.limit ? undefined : down.join(' and ')
  }
}
