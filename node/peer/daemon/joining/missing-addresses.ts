/**
 * Finds the `--listen` addresses that this host has had before and lacks now, for example because its router or VPN is down (SPEC J9).
 * The peer waits for those. An address that the host has never had is probably mistyped, so the attempt to listen refuses it.
 */
import { hasCode } from '../../../../src/error-codes.ts'
import { attempt } from '../../../../src/errors.ts'
import { hostIn, isLosable } from '../../network/address-strings.ts'
import type { Store } from '../../store/store.ts'

/** The store key for the IP addresses and names on which this peer has been able to listen. */
const HOSTS_KEY = 'listen-hosts'

/** Returns the missing addresses among the given ones, and records the ones that the host has. */
export async function checkAddresses(addresses: readonly string[], store: Store): Promise<string[]> {
  const losable = addresses.filter(isLosable)
  if (losable.length === 0) return []
  const known = (store.read(HOSTS_KEY).get(HOSTS_KEY) ?? []) as string[]
  const { probePort } = await import('../../../base/os/listening-ports.ts')
  const hosts = new Set(known)
  const missing: string[] = []
  for (const address of losable) {
    const host = hostIn(address)!
    const found = await probePort(0, host)
    if (typeof found === 'number') hosts.add(host)
    else if (hasCode(found, 'EADDRNOTAVAIL', 'ENOTFOUND', 'EAI_AGAIN')) missing.push(address)
  }
  // If the disk is full, which the peer reports elsewhere, the next check tries again.
  if (hosts.size > known.length) attempt(() => store.commit({ put: [[HOSTS_KEY, [...hosts]]], delete: [] }))
  // libp2p tolerates an unusable IPv6 address only next to a working IPv4 address, so the peer waits for all or for none.
  return missing.some((address) => hosts.has(hostIn(address)!)) ? missing : []
}
