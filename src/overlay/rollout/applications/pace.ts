/**
 * Lets independent hosts take a version a few at a time, without a permit (SPEC S55). A host looks only at its neighbours, whose
 * connections show that they are online, so it never waits for an offline host.
 *
 * A host first publishes a claim, and goes only after the claim has had time to arrive. Hosts that become ready together thus see
 * each other, and the lowest place goes first. This is no guarantee: a slow link or a partition lets more hosts go at once.
 */
import { formatCount } from '../../../format.ts'
import type { Delay } from '../../../schedule/verdict.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import { placeOf } from '../../gossip/places.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import type { PeerRecord } from '../../protocol/record.ts'
import { paceStageOf } from '../../protocol/version-status.ts'

/** More than a round trip between two neighbours. */
const CLAIM_MS = 1_000
/** A neighbour that is stuck in its upgrade or its maintenance holds the others back for at most this long. */
const PATIENCE_MS = 10 * 60_000
/** One in this many hosts may be at work, but always one host and never more than `MOST_AT_ONCE`. */
const HOSTS_PER_SLOT = 4
const MOST_AT_ONCE = 8

export class Pace {
  readonly #context: PeerContext
  readonly #object: string
  #claimedAt: number | undefined
  /** For each neighbour that is at work, when this peer first saw that. */
  #workingSince = new Map<string, number>()

  constructor(context: PeerContext, object: string) {
    this.#context = context
    this.#object = object
  }

  /** Called whenever the object waits for something else, and so publishes no claim. */
  withdraw(): void {
    this.#claimedAt = undefined
  }

  /**
   * Returns what the upgrade waits for, or undefined if it may begin.
   * @param hosts the records of the neighbours that run the service
   */
  awaited(target: LineageVersion, hosts: readonly PeerRecord[], now: number): Delay | undefined {
    const limit = Math.min(MOST_AT_ONCE, Math.max(1, Math.floor((hosts.length + 1) / HOSTS_PER_SLOT)))
    const patienceLeft = this.#watchWorking(hosts, now)
    const ahead = patienceLeft.length + hosts.filter((one) => this.#claimsEarlier(one)).length
    const mayCompete = hosts.some(({ objects }) => objects[this.#object]!.version < target.version)
    this.#claimedAt ??= now
    const claimLeftMs = mayCompete ? this.#claimedAt + CLAIM_MS - now : 0
    if (ahead < limit && claimLeftMs <= 0) return undefined
    const sentence = `waits for its turn, because its neighbours and it upgrade ${formatCount(limit, 'host')} at a time`
    const delays = claimLeftMs > 0 ? [claimLeftMs] : patienceLeft
    return { reason: { kind: 'pace', sentence }, inMs: delays.length === 0 ? undefined : Math.min(...delays) }
  }

  /** Returns for how much longer each neighbour that is at work counts. A holder of a permit is about to stop as well. */
  #watchWorking(hosts: readonly PeerRecord[], now: number): number[] {
    const working = hosts.filter(
      ({ objects, permit }) => paceStageOf(objects[this.#object]) === 'switching' || permit?.holding === true
    )
    this.#workingSince = new Map(working.map(({ peer }) => [peer, this.#workingSince.get(peer) ?? now]))
    return [...this.#workingSince.values()].map((since) => since + PATIENCE_MS - now).filter((leftMs) => leftMs > 0)
  }

  /** The hosts may have different targets, so the order depends only on the object. Otherwise two hosts could wait for each other. */
  #claimsEarlier({ peer, objects }: PeerRecord): boolean {
    const { authority, self } = this.#context
    if (paceStageOf(objects[this.#object]) !== 'claiming' || this.#workingSince.has(peer)) return false
    return placeOf(authority, this.#object, peer) < placeOf(authority, this.#object, self)
  }
}
