/**
 * Judges law 2 for one group: no planned stop or drain takes a serving member while the group's limit is used up by members that
 * are in a planned stop or have been seen without a process. The judge sees only what the toy server and the operator's own
 * commands observed. It knows nothing of permits, readiness or records.
 *
 * A member is in a planned stop from a drain or a stop signal until it serves again, and while a `maintain` command works on it.
 */

/** `work` is the beginning of the command that `maintain` runs. */
export type Taking = 'drain' | 'stop' | 'work'

export type Observation = { atMs: number; member: string } & (
  | { what: 'started' | 'exited' | 'serving' | 'not-serving' | 'work-ended' }
  /** The operator has removed the member from the group, so it no longer counts. */
  | { what: 'removed' }
  /** `isExempt` marks the exceptions of docs/internals/invariants.md, such as `--force`. */
  | { what: Taking; isExempt?: boolean }
)

export interface StopLimits {
  /** How many members may be down at once. */
  limit: number
  /** How long a crash or an exempt stop must have lasted before the other members can be expected to have seen it. */
  noticeMs: number
}

interface Member {
  isServing: boolean
  hasRun: boolean
  /** Each reason for which the member uses up the limit, and the time from which it does. */
  readonly outages: Map<Taking | 'exited', number>
}

const TAKINGS = { drain: 'is drained', stop: 'is stopped', work: 'is taken for maintenance' } as const
const OUTAGES = {
  drain: 'is drained',
  stop: 'is in a planned stop',
  work: 'is under maintenance',
  exited: 'has no process'
} as const

export class StopJudge {
  readonly #limits: StopLimits
  readonly #members = new Map<string, Member>()
  readonly #removed = new Set<string>()

  constructor(limits: StopLimits) {
    this.#limits = limits
  }

  /** Takes the observations in the order of their times. Returns a description if this one breaks the law. */
  observe(seen: Observation): string | undefined {
    const member = this.#members.get(seen.member) ?? { isServing: false, hasRun: false, outages: new Map() }
    this.#members.set(seen.member, member)
    const begin = (outage: Taking | 'exited', delayMs: number): void => {
      if (!member.outages.has(outage)) member.outages.set(outage, seen.atMs + delayMs)
    }
    switch (seen.what) {
      case 'removed':
        this.#removed.add(seen.member)
        return undefined
      case 'started':
        member.outages.delete('exited')
        // An earlier reboot of the host stopped no server, so the first installation is not a part of that stop.
        if (!member.hasRun) member.outages.delete('stop')
        member.hasRun = true
        return undefined
      case 'exited':
        member.isServing = false
        begin('exited', this.#limits.noticeMs)
        return undefined
      case 'serving':
        member.isServing = member.hasRun = true
        for (const outage of ['drain', 'stop', 'exited'] as const) member.outages.delete(outage)
        return undefined
      case 'not-serving':
        member.isServing = false
        return undefined
      case 'work-ended':
        member.outages.delete('work')
        return undefined
      default: {
        // A member under maintenance has been taken already, even if its server still responds.
        const isJudged = member.isServing && seen.isExempt !== true && !member.outages.has('work')
        begin(seen.what, isJudged ? 0 : this.#limits.noticeMs)
        if (seen.what !== 'work') member.isServing = false
        return isJudged ? this.#judge(seen.member, seen.what, seen.atMs) : undefined
      }
    }
  }

  #judge(taken: string, taking: Taking, atMs: number): string | undefined {
    if (this.#removed.has(taken)) return undefined
    const down = [...this.#members].flatMap(([name, { outages }]) => {
      const outage = [...outages].find(([, fromMs]) => fromMs <= atMs)?.[0]
      return name === taken || outage === undefined || this.#removed.has(name) ? [] : `${name} ${OUTAGES[outage]}`
    })
    if (down.length < this.#limits.limit) return undefined
    return `${taken} was serving and ${TAKINGS[taking]}, although ${down.join(' and ')}`
  }
}
