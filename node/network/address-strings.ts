/** Handles multiaddrs as strings. A restarting peer needs these functions before it loads the library that parses multiaddrs. */
import { networkInterfaces } from 'node:os'

/** Returns the multiaddrs of this host's interfaces, excluding loopback and link-local addresses. */
export const hostAddresses = (): string[] =>
  Object.values(networkInterfaces())
    .flatMap((addresses) => addresses ?? [])
    .filter(({ internal, scopeid }) => !internal && (scopeid ?? 0) === 0)
    .map(({ family, address }) => `/${family === 'IPv6' ? 'ip6' : 'ip4'}/${address}`)

export const withoutPeer = (address: string): string => address.replace(/\/p2p\/\w+$/, '')

export const isLoopback = (address: string): boolean => /^\/(ip4\/127\.|ip6\/::1\/)/.test(address)

/** Returns whether other hosts can dial a listen address. */
export const isBeyondLoopback = (address: string): boolean =>
  !/^\/(ip4\/127\.|ip6\/::1\/|dns[46]?\/localhost\/)/.test(address)
