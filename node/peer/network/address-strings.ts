/** Handles multiaddrs as strings. A restarting peer needs these functions before it loads the library that parses multiaddrs. */
import { networkInterfaces } from 'node:os'

/** Returns the multiaddrs of this host's interfaces, excluding loopback and link-local addresses. */
export const hostAddresses = (): string[] =>
  Object.values(networkInterfaces())
    .flatMap((addresses) => addresses ?? [])
    .filter(({ internal, scopeid }) => !internal && (scopeid ?? 0) === 0)
    .map(({ family, address }) => `/${family === 'IPv6' ? 'ip6' : 'ip4'}/${address}`)

/** The names that Docker, Podman, Kubernetes, LXC, Incus and libvirt give to interfaces that lead only to this host's guests. */
const CONTAINER_INTERFACE = /^(docker|br-[0-9a-f]{12}$|veth|podman|cni|cali|lxcbr|lxdbr|incusbr|virbr)/

/** Returns the IP addresses of this host's container bridges. */
export const containerHosts = (): string[] =>
  Object.entries(networkInterfaces()).flatMap(([name, addresses = []]) =>
    CONTAINER_INTERFACE.test(name) ? addresses.map(({ address }) => address) : []
  )

/**
 * Socket options for a connection to another host. If a name has several addresses, Node abandons each but the last after at most
 * half a second. That is shorter than the round trip of a satellite link, and than the retransmission of one lost packet.
 */
export const DISTANT_HOST = { autoSelectFamilyAttemptTimeout: 2_000 }

export const withoutPeer = (address: string): string => address.replace(/\/p2p\/\w+$/, '')

export const isLoopback = (address: string): boolean => /^\/(ip4\/127\.|ip6\/::1\/)/.test(address)

/** Returns whether other hosts can dial a listen address. */
export const isBeyondLoopback = (address: string): boolean =>
  !/^\/(ip4\/127\.|ip6\/::1\/|dns[46]?\/localhost\/)/.test(address)

export const hostIn = (address: string): string | undefined => /^\/(?:ip[46]|dns[46]?)\/([^/]+)\//.exec(address)?.[1]

/** Whether a listen address can disappear, unlike loopback and the wildcards. */
export function isLosable(address: string): boolean {
  return isBeyondLoopback(address) && ![undefined, '0.0.0.0', '::'].includes(hostIn(address))
}

/** Whether a multiaddr begins with one of `hostAddresses`. */
export const isAssigned = (address: string): boolean => hostAddresses().some((host) => address.startsWith(`${host}/`))

/** Returns the TCP port of a multiaddr, or 0 if it has none. */
export const portIn = (address: string): number => Number(/\/tcp\/(\d+)/.exec(address)?.[1] ?? 0)
