/**
 * Decides whether an object is so clearly down that stopping it takes nothing from its group (SPEC X23). Such an object needs no
 * permit, which is what makes a broken cluster repairable.
 *
 * A short lapse does not count, because an election causes one too. Neither does a server that is running but not ready while
 * another member takes its turn: some `ready` hooks fail on every member while one member is away.
 */
import { peersInReason } from '../../format.ts'
import { shortened } from '../../waiting-times.ts'
import { BEGUN } from '../protocol/lifecycle.ts'
import type { ObjectRecord } from '../protocol/record.ts'
import type { FellowMember, ObjectHost } from './rollout-components.ts'
import type { ServerMember } from './server-member.ts'
import { STRANDED_MS } from './server-readiness.ts'

/** After this long, another member's turn no longer explains why a server is not ready. That member may never come back. */
const LONGEST_TURN_MS = 15 * 60_000

export interface WatchedObject {
  readonly state: { readonly object: string }
  readonly server: ServerMember | undefined
  /** Whether its process is running. */
  readonly isServing: boolean
  /** Whether it serves and, if it is a server, is ready. */
  readonly isUp: boolean
}

const hasFault = ({ version, serving, phase, reason, why }: ObjectRecord): boolean =>
  why?.kind === 'killed' || (version > 0 && !serving && !BEGUN.has(phase) && reason !== '' && why?.kind !== 'ready')

/** Whether a member is taking a turn, or is upgrading, and nothing has gone wrong there so far. */
function isAwayAsPlanned({ record, annex: { turn }, isConnected }: FellowMember): boolean {
  if (record?.permit?.holding !== true || turn?.basis === 'down') return false
  return !isConnected || turn?.stage === 'working' || !Object.values(record.objects).some(hasFault)
}

export class DownObjects {
  readonly #host: ObjectHost
  /** For each object that is not up, since when that is known, and from when it counts as down. */
  readonly #outages = new Map<string, { since: number; downAt: number; cause: string | undefined }>()

  constructor(host: ObjectHost) {
    this.#host = host
  }

  /** Observes the objects, and forgets all others. Returns the next time at which an object will count as down. */
  watch(objects: readonly WatchedObject[], now: number): number {
    let next = Number.POSITIVE_INFINITY
    const missing = objects.filter(({ isUp }) => !isUp)
    for (const name of this.#outages.keys())
      if (!missing.some(({ state }) => state.object === name)) this.#outages.delete(name)
    for (const { state, server, isServing } of missing) {
      const known = this.#outages.get(state.object)
      const since =
        known?.since ?? Math.min(now, (server?.strandedAt ?? Number.POSITIVE_INFINITY) - shortened(STRANDED_MS))
      const cause = isServing ? this.#host.fellowMembers(state.object).find(isAwayAsPlanned)?.peer : undefined
      // When the other member is back, this member gets the usual time to become ready.
      const unexplainedAt =
        known?.cause === undefined ? (known?.downAt ?? since + shortened(STRANDED_MS)) : now + shortened(STRANDED_MS)
      const downAt = Math.min(since + LONGEST_TURN_MS, cause === undefined ? unexplainedAt : Number.POSITIVE_INFINITY)
      this.#outages.set(state.object, { since, downAt, cause })
      if (downAt > now) next = Math.min(next, downAt)
    }
    return next
  }

  isDown({ state, isUp }: WatchedObject, now: number): boolean {
    return !isUp && (this.#outages.get(state.object)?.downAt ?? Number.POSITIVE_INFINITY) <= now
  }

  /** Says why an object that is not up does not count as down yet. */
  explain({ state }: WatchedObject): string {
    const cause = this.#outages.get(state.object)?.cause
    return cause === undefined
      ? `waits to see whether ${state.object} stays down`
      : `waits for ${peersInReason(cause)}, whose turn may be the reason why ${state.object} is not ready`
  }
}
