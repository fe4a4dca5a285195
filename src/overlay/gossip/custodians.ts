/**
 * Pins the hosts whose hand-over a run of `migrateOnce` needs (SPEC O9). The hand-over is the head in such a host's record. In a fleet
 * that is larger than the view, that record reaches the host of the next run only if the peers between them store it.
 */
import type { Candidate } from '../../schedule/peer-sample.ts'
import type { PeerContext } from '../protocol/peer-context.ts'
import type { PeerRecord } from '../protocol/record.ts'
import type { PanelListener } from './panel-ranking.ts'
import { Ranking } from './ranking.ts'

export class Custodians extends Ranking {
  readonly #listener: PanelListener
  /** For each host, the head in its last record. A new head is news for the neighbours. */
  readonly #heads: Map<string, string | undefined>

  constructor(context: PeerContext, listener: PanelListener, hosts: ReadonlySet<string>) {
    super(context, listener, 'custodians', hosts.size)
    this.#listener = listener
    this.#heads = new Map([...hosts].map((peer) => [peer, undefined]))
  }

  consistsOf(hosts: ReadonlySet<string>): boolean {
    return hosts.size === this.#heads.size && [...hosts].every((peer) => this.#heads.has(peer))
  }

  protected rank({ peer }: PeerRecord): number | undefined {
    return this.#heads.has(peer) ? this.ownPlaceOf(peer) : undefined
  }

  protected candidateOf({ peer }: PeerRecord, place: number): Candidate {
    return { peer, place, state: 'waits', reason: '' }
  }

  update(record: PeerRecord): void {
    const place = this.rank(record)
    if (place === undefined) return
    if (!this.pins(record.peer)) this.insert(record, place)
    if (this.#heads.get(record.peer) === record.head.hash) return
    this.#heads.set(record.peer, record.head.hash)
    if (!this.context.fleet.awaitsEveryChange) this.#listener.onNews(record.peer)
  }
}
