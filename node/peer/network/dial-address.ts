/** Completes an address for a dial. This is not in `addresses.ts`, because the library for peer ids is slow to load. */
import { peerIdFromString } from '@libp2p/peer-id'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import { peerIn } from './addresses.ts'
import { unreachable } from './wire.ts'

/**
 * Parses an address and appends the peer's id if it is missing. Throws Refusal `Unreachable` if the address is malformed or
 * belongs to another peer.
 */
export function parseAddress(peer: string, address: string): Multiaddr {
  let parsed: Multiaddr
  try {
    parsed = multiaddr(address)
  } catch (error) {
    throw unreachable(peer, `"${address}" is not an address of the form /ip4/1.2.3.4/tcp/4001/p2p/…`, error)
  }
  const named = peerIn(parsed)
  if (named === undefined) return parsed.encapsulate(`/p2p/${peerIdFromString(peer).toString()}`)
  if (named !== peer) throw unreachable(peer, `"${address}" is the address of a different peer`)
  return parsed
}
