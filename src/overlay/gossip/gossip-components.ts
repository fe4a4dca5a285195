/** The components with which a peer learns the state of its fleet and spreads its own state. */
import type { PeerContext } from '../protocol/peer-context.ts'
import { AntiEntropy } from './anti-entropy.ts'
import { Census } from './census.ts'
import { ClockSkew } from './clock-skew.ts'
import { Ingest } from './ingest.ts'
import { KnownHosts } from './known-hosts.ts'
import { NamedSets } from './named-sets.ts'
import { NeighbourUpdates } from './neighbour-updates.ts'
import { PeerHistory } from './peer-history.ts'
import { Roots } from './roots.ts'
import { SelfRecord } from './self-record.ts'
import { View } from './view.ts'

export class Gossip {
  readonly clock: ClockSkew
  readonly history: PeerHistory
  readonly roots: Roots
  readonly census: Census
  readonly view: View
  readonly hosts: KnownHosts | undefined
  readonly ownRecord: SelfRecord
  readonly antiEntropy: AntiEntropy
  readonly neighbourUpdates: NeighbourUpdates
  readonly ingest: Ingest

  /** @param snapshot the key-value pairs that earlier steps persisted */
  constructor(context: PeerContext, snapshot: ReadonlyMap<string, unknown>) {
    this.clock = new ClockSkew(context)
    this.history = new PeerHistory(context, snapshot)
    this.roots = new Roots(context, this.history)
    this.census = new Census(context)
    this.view = new View(context, this.census, new NamedSets(context, snapshot))
    this.hosts = context.init.isLean ? undefined : new KnownHosts(context, this.view, snapshot)
    this.ownRecord = new SelfRecord(context, this.view, snapshot.get('peer'))
    this.antiEntropy = new AntiEntropy(context, this)
    this.neighbourUpdates = new NeighbourUpdates(context, this)
    this.ingest = new Ingest(context, this.roots, this.view, this.history)
  }
}
