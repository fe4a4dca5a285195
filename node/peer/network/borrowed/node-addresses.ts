/** Classifies the addresses of a borrowed node, which may belong to any transport. */

import type { Multiaddr } from '@multiformats/multiaddr'
import { addressesSchema } from '../../../../src/overlay/protocol/record.ts'
import { isBeyondLoopback } from '../address-strings.ts'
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
 * first, because daemons and commands dial nothing else. Local addresses are included only if there are no others.
 */
export function selectAddresses(all: readonly Multiaddr[]): string[] {
  const fitting = all.filter((address) => addressesSchema.safeParse([address.toString()]).success)
  const outward = fitting.filter((address) => !isLocal(address))
  const selected = outward.length > 0 ? outward : fitting
  const ordered = [...selected.filter(isPlainTcp), ...selected.filter((address) => !isPlainTcp(address))]
  return ordered.slice(0, MAX_ADDRESSES).map(String)
}
