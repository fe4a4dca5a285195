/**
 * Turns libp2p's objects for a peer and for an address into the strings that a peer uses. They are recognized by their shape, because
 * the caller may have its own copy of their packages.
 */
import type { CallTarget } from '../../../src/versions/author-api.ts'

/** A `PeerId` of libp2p, such as `node.peerId`. */
export interface PeerIdObject {
  toCID(): unknown
}

/** A multiaddr, as a string or as an object such as those of `node.getMultiaddrs()`. */
export type Address = string | { getComponents(): unknown }

/** A target or a request whose peer may also be given as a `PeerId`. */
export type WithPeerId<Target extends CallTarget> = Omit<Target, 'to'> & {
  to?: CallTarget['to'] | { peer: PeerIdObject }
}

const hasMethod = (value: unknown, name: string): boolean =>
  typeof (value as Record<string, unknown> | undefined)?.[name] === 'function'

export function toTarget(to: WithPeerId<CallTarget>['to']): CallTarget['to'] {
  const peer = (to as { peer?: unknown } | undefined)?.peer
  return hasMethod(peer, 'toCID') ? { peer: String(peer) } : (to as CallTarget['to'])
}

/** Leaves any other value as it is, so that its validation can name the mistake. */
export const toAddressString = (address: Address): string =>
  hasMethod(address, 'getComponents') ? String(address) : (address as string)
