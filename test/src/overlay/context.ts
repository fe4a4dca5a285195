/** One peer's context, for tests that build some of its components by hand. */

import { Gossip } from '../../../src/overlay/gossip/gossip-components.ts'
import { PeerContext } from '../../../src/overlay/protocol/peer-context.ts'
import type { PeerInit } from '../../../src/overlay/protocol/peer-defaults.ts'
import { Signers } from './signers.ts'

/** @param given replaces parts of the context, for example with an upgrade log that several peers share */
export function contextOf(self: string, init: Partial<PeerInit> = {}, given: Partial<PeerContext> = {}): PeerContext {
  const none = { group: null, labels: {}, addresses: [], classes: null, bootstrap: [], seed: 1 }
  const authority = new Signers().authorityOf(() => undefined)
  const context = new PeerContext({ peer: self, ...none, ...init }, authority, new Map())
  return Object.defineProperties(context, Object.getOwnPropertyDescriptors(given))
}

export function gossipOf(self: string, init?: Partial<PeerInit>, given?: Partial<PeerContext>) {
  const context = contextOf(self, init, given)
  return { context, gossip: new Gossip(context, new Map()) }
}
