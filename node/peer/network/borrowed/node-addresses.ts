/** Classifies the addresses of a borrowed node, which may belong to any transport. */

import type { Multiaddr } from '@multiformats/multiaddr'
import { addressesSchema } from '../../../../src/overlay/protocol/record.ts'
import { containerHosts, hostIn, isBeyondLoopback } from '../address-strings.ts'
import { isRelayed, MAX_ADDRESSES } from '../addresses.ts'

/** Whether only programs on this host can use an address. */
export function isLocal(address: Multiaddr): boolean {
  if (isRelayed(address)) return false
  return ['unix', 'memory'].includes(address.getComponents()[0]?.name ?? '') || !isBeyondLoopback(address.toString())
}

const isPlainTcp = (address: Multiaddr): boolean =>
  !isRelayed(address) && address.getComponents().findLast(({ name }) => name !== 'p2p')?.name === 'tcp'

/**
 * Returns the addresses that fit into a record or a message, because other peers disconnect a peer that exceeds those limits. TCP comes
 * first, because daemons and commands dial nothing else, and container bridges make way. Local addresses are included only if there are no others.
 */
export function selectAddresses(all: readonly Multiaddr[]): string[] {
  const fitting = all.filter((address) => addressesSchema.safeParse([address.toString()]).success)
  const outward = fitting.filter((address) => !isLocal(address))
  const selected = outward.length > 0 ? outward : fitting
  const bridges = selected.length > MAX_ADDRESSES ? containerHosts() : []
  const isOnBridge = (address: Multiaddr): boolean => bridges.includes(hostIn(String(address)) ?? '')
  const rank = (address: Multiaddr): number => 2 * Number(isOnBridge(address)) + Number(!isPlainTcp(address))
  const ordered = selected.toSorted((a, b) => rank(a) - rank(b))
  return ordered.slice(0, MAX_ADDRESSES).map(String)
}
