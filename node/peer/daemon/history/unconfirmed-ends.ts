/**
 * Decides whether the absence of a problem from a status shows that the problem has ended. A peer that has restarted
 * has forgotten its problems, and has only old records of other peers, so for a while its silence proves nothing.
 */
import { shortened } from '../../../../src/waiting-times.ts'
import { isGone } from '../../status/report/peer-status.ts'
import type { Status } from '../../status/report/status.ts'

/** The slowest sources report a problem once it has lasted for a minute. The rest allows for a poll and for gossip. */
const REDISCOVERY_MS = 90_000

interface Missing {
  kind: string
  peer?: string
  object?: string
}

/** When this process last saw a problem, and which peers it affected. */
export interface ProblemSighting {
  at: number
  peers: readonly string[]
}

const hasFault = ({ fleetProblems }: Status, peer: string, object: string | undefined): boolean =>
  fleetProblems.some(({ kind, subject }) => kind === 'unhealthy' && subject.peer === peer && subject.object === object)

export class UnconfirmedEnds {
  #firstAt: number | undefined
  /** When each peer's current incarnation was first seen. */
  #starts = new Map<string, { incarnation: number | undefined; at: number }>()

  onStatus({ peers, at: time }: Status): void {
    const at = Date.parse(time)
    this.#firstAt = Math.min(this.#firstAt ?? at, at)
    this.#starts = new Map(
      peers.map(({ peer, incarnation }) => {
        const known = this.#starts.get(peer)
        return [peer, { incarnation, at: known?.incarnation === incarnation ? Math.min(known?.at ?? at, at) : at }]
      })
    )
  }

  /** Whether the status could not show the problem, however long one waits. @param last undefined if an earlier process saw it */
  isHidden({ kind, peer, object }: Missing, last: ProblemSighting | undefined, status: Status): boolean {
    const host = status.peers.find((one) => one.peer === peer)
    if (host !== undefined) {
      if (isGone(host)) return false
      // The status leaves out the faults of a peer that cannot be reached, and the outage of a peer that is in its turn.
      if (host.missed) return true
      // The warning about a crash gives way to the fault when the process crashes again.
      if (kind === 'crashed' && hasFault(status, host.peer, object)) return true
      return host.objects[object ?? '']?.serving === false && this.#restartedAt(last, peer) > 0
    }
    if (last !== undefined || kind === 'operator-ticket') return false
    if (peer === undefined) return !status.joined || status.fleetProblems.some((one) => one.kind === 'alone')
    if (status.rosters.some(({ excluded }) => excluded.includes(peer))) return false
    return status.peers.length < 2 || status.rosters.some(({ members }) => members.includes(peer))
  }

  /** Whether a peer has restarted so recently that it may yet find the problem again. */
  isTooEarly({ kind, peer }: Missing, last: ProblemSighting | undefined, { peers, at }: Status): boolean {
    const isBack = ['unreachable', 'exited'].includes(kind) && peers.some((one) => one.peer === peer && one.connected)
    return !isBack && Date.parse(at) < this.#restartedAt(last, peer) + shortened(REDISCOVERY_MS)
  }

  /** Returns the latest start of this peer or of an affected peer since the last sighting, or 0 if there was none. */
  #restartedAt(last: ProblemSighting | undefined, subject = ''): number {
    const starts = [subject, ...(last?.peers ?? [])].map((peer) => this.#starts.get(peer)?.at ?? 0)
    return Math.max(0, ...[this.#firstAt!, ...starts].filter((at) => at > (last?.at ?? 0)))
  }
}
