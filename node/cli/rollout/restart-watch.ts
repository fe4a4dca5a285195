/**
 * Notices when a restart waits for something that will not happen (SPEC X22). A member reports a failure only after its turn has
 * begun, and a fault can keep every turn from beginning.
 *
 * A fault that is older than the command proves nothing, because the operator may have corrected its cause and now wants to apply
 * the correction. Neither does a fault during a member's turn, which may have caused that fault or may cure it.
 */
import { hasBegun } from '../../../src/overlay/protocol/turn.ts'
import { runsServer } from '../../peer/status/remedies/repairs.ts'
import { isGone, isSwitching } from '../../peer/status/report/peer-status.ts'
import type { PeerStatus, Status } from '../../peer/status/report/status.ts'
import { findOutage, type Obstacle } from '../../peer/status/rollout/peer-obstacles.ts'

/** The first crash may be that of a process from before the command. The second shows that a new process does not help. */
const NEW_CRASHES = 2
/** How long an object that the command will not restart may keep the group from giving permits. */
const DOWN_MS = 30_000

const isAtWork = ({ turn, objects }: PeerStatus): boolean =>
  (hasBegun(turn) && turn?.hasFailed !== true) || Object.values(objects).some(isSwitching)

export class RestartWatch {
  readonly #object: string
  /** For each object on each peer, its lowest count of crashes since the last turn, and since when it has had a fault. */
  readonly #seen = new Map<string, { crashes: number; faultSince: number | undefined }>()

  constructor(object: string) {
    this.#object = object
  }

  /**
   * Returns the fault that keeps the restart from continuing, if there is one.
   * @param open the members that have not restarted yet
   */
  findFault(status: Status, open: readonly PeerStatus[]): Obstacle | undefined {
    const now = Date.parse(status.at)
    const present = status.peers.filter((peer) => !isGone(peer))
    // Any object that is down makes its peer count as down for the other members of its group.
    const isNeeded = ({ peer, group }: PeerStatus): boolean =>
      group !== null && open.some((one) => one.group === group && one.peer !== peer)
    const watched = present.flatMap((peer) =>
      Object.keys(peer.objects).flatMap((object) =>
        object === this.#object || isNeeded(peer) ? [{ peer, object }] : []
      )
    )
    if (watched.some(({ peer }) => isAtWork(peer))) this.#seen.clear()
    const faults = watched.flatMap(({ peer, object }) => {
      const { crashes = 0, serving } = peer.objects[object]!
      const isOwn = object === this.#object
      const awaitsOrder = isOwn && !serving && open.some((one) => one.peer === peer.peer)
      // Only a server may need a permit while it is down. For other objects the order decides, because gossip may bring old crashes.
      if (awaitsOrder && !runsServer(status, peer, object)) return []
      const key = `${peer.peer} ${object}`
      const fault = findOutage(status, peer, object)
      const before = this.#seen.get(key)
      const seen = {
        crashes: Math.min(crashes, before?.crashes ?? crashes),
        faultSince: fault && (before?.faultSince ?? now)
      }
      this.#seen.set(key, seen)
      if (fault === undefined) return []
      // A record shows no crashes until there are two, and the first of them may be old.
      if (isOwn && crashes >= Math.max(1, seen.crashes) + NEW_CRASHES) return [fault]
      return !awaitsOrder && !serving && now - seen.faultSince! >= DOWN_MS ? [fault] : []
    })
    return faults[0]
  }
}
