/** Finds the URLs at which clients reach the HTTP services of a fleet, for the results of `deploy` and `host set`. */
import { formatSome } from '../../../src/format.ts'
import { formatAddress, isWildcard } from '../../base/os/listening-ports.ts'
import { isOwnHost, placeOf } from '../../peer/config/http-address.ts'
import { isGone, nameOf } from '../../peer/status/report/peer-status.ts'
import type { PeerStatus, Status } from '../../peer/status/report/status.ts'
import { type FleetHost, peerOfHost } from '../context/context-file.ts'

export interface OpenListener {
  host: string
  /** The service, with its version if the setting names one, such as `Notes@1`. */
  service: string
  url: string
  /** Set if the URL works only on that host. */
  isLocal?: true
}

/** Groups listeners into one line for each service. */
export const describeListeners = (
  listeners: readonly OpenListener[],
  list = (all: string[]) => all.join(', ')
): string[] =>
  [...Map.groupBy(listeners, ({ service }) => service)].map(([service, all]) => {
    const places = all.map(({ host, url, isLocal }) => `${url} (${isLocal ? 'only on ' : ''}${host})`)
    return `${service} is at ${list(places)}`
  })

/** A real fleet may have hundreds of hosts. */
export const describeSomeListeners = (listeners: readonly OpenListener[]): string[] =>
  describeListeners(listeners, formatSome)

/** Returns undefined for a Unix socket, and for a port that the peer chooses. */
export function locateListener(
  host: Pick<FleetHost, 'name' | 'address'>,
  service: string,
  address: string
): OpenListener | undefined {
  const place = placeOf(address)
  if (place == null || 'path' in place) return undefined
  // The address of a relayed peer is that of its relay.
  const reached = host.address.includes('/p2p-circuit') ? undefined : host.address.split('/')[2]
  const name = isWildcard(place.host) ? reached : place.host
  if (name === undefined || place.port === 0) return undefined
  const url = `http://${formatAddress({ address: name, port: place.port })}/`
  return { host: host.name, service, url, ...(isOwnHost(place) && { isLocal: true }) }
}

export const guessHost = (peer: PeerStatus | Status): Pick<FleetHost, 'name' | 'address'> => ({
  name: peer.name ?? nameOf(peer),
  address: peer.addresses.find((one) => !/^\/ip[46]\/(127\.|::1\/)/.test(one)) ?? peer.addresses[0] ?? ''
})

/** Returns the `proxy` listeners that the reachable peers report for these services. */
export function listServiceUrls(
  { peers }: Pick<Status, 'peers'>,
  hosts: readonly FleetHost[],
  services: readonly string[]
): OpenListener[] {
  const all = peers
    .filter((one) => !isGone(one) && !one.missed)
    .flatMap((peer) => {
      const host = hosts.find((one) => peerOfHost(one) === peer.peer) ?? guessHost(peer)
      const own = (peer.listeners ?? []).filter((one) => one.flag === 'proxy' && services.includes(one.class))
      return own.flatMap((one) => locateListener(host, one.class, one.address) ?? [])
    })
  return all.sort((a, b) => a.host.localeCompare(b.host))
}
