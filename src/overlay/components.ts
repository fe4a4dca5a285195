/**
 * Constructs the components of one peer, from the lowest layer up (see docs/internals/architecture.md). The table in
 * `reconcile.ts` defines which components run after a change, and in which order.
 */

import { SmallMap } from '../small-map.ts'
import { BundleRetention } from './bundles/retention.ts'
import { Gossip } from './gossip/gossip-components.ts'
import { Membership } from './membership/membership.ts'
import { TicketAdmission } from './membership/ticket-admission.ts'
import type { Authority } from './protocol/events.ts'
import { PeerContext } from './protocol/peer-context.ts'
import type { PeerInit } from './protocol/peer-defaults.ts'
import { readEnded } from './protocol/snapshot.ts'
import { HostedObjects } from './rollout/hosted-objects.ts'
import type { HostedObject } from './rollout/objects/hosted-object.ts'
import { ObjectHost } from './rollout/rollout-components.ts'

export class Components {
  readonly context: PeerContext
  readonly gossip: Gossip
  readonly membership: Membership
  readonly retention: BundleRetention
  readonly host: ObjectHost
  readonly objects: HostedObjects

  /** @param snapshot the key-value pairs that earlier steps persisted */
  constructor(init: PeerInit, authority: Authority, snapshot: ReadonlyMap<string, unknown>) {
    const objects = new SmallMap<string, HostedObject>()
    const context = new PeerContext(init, authority, objects)
    this.context = context
    this.gossip = new Gossip(context, snapshot)
    this.membership = new Membership(context, this.gossip, snapshot.get('contacts'))
    if (authority.trust.isPrivate) context.admission = new TicketAdmission(context, this.gossip, this.membership)
    this.retention = new BundleRetention(context, this.gossip.view, this.membership)
    this.host = new ObjectHost(context, this.gossip, this.membership, this.retention.pieces, snapshot)
    this.retention.releases = this.host.releases
    this.objects = new HostedObjects(context, this.host, objects, readEnded(snapshot))
  }

  /** Returns why a peer that was told to leave the fleet must stay for now, or undefined if it may leave (SPEC O12). */
  obstacleToLeaving(): string | undefined {
    const { outage } = this.host
    const { runs } = this.host.releases
    if (runs?.obstacle !== undefined) return runs.obstacle
    const busy = this.objects.all.find((object) => object.busy)
    if (outage.keepsPermit && busy === undefined) {
      const { purpose } = outage.record!
      const reason = this.objects.all.find(({ server }) => server?.hold)?.server?.hold ?? outage.reason
      return `waits until the ${purpose} on its host is over${reason === undefined ? '' : `: it ${reason.sentence}`}`
    }
    return this.host.departure.obstacle(this.host.permit.state, busy?.state.object) ?? this.retention.soleCopy
  }
}
