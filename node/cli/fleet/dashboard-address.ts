/**
 * Says how the operator opens a dashboard, for the results of `fleet new` and `deploy`. The dashboard has no TLS, so a real host
 * keeps it on its own loopback interface, which the operator's browser reaches only through a tunnel.
 */
import { formatCommand, system } from '../../../src/remedy.ts'
import type { Status } from '../../peer/status/report/status.ts'
import { type FleetHost, peerOfHost } from '../context/context-file.ts'
import { guessHost, locateListener } from './service-urls.ts'

function describeTunnel(address: string, destination: string, query: string): string {
  const port = address.split(':').at(-1)!
  const tunnel = formatCommand(system`ssh -N -L ${port}:${address} ${destination}`)
  return `http://127.0.0.1:${port}/${query} while you run: ${tunnel}`
}

/** Every peer's dashboard shows the whole fleet, so one address is enough. Returns nothing for one that a browser cannot open. */
export function describeLocalDashboard(url: string | null): string[] {
  return url?.startsWith('http://') === true ? [`dashboard: ${url}`] : []
}

/** Describes the dashboard of the peer that has sent the status. */
export function describeDashboard(status: Status, hosts: readonly FleetHost[], isPractice: boolean): string[] {
  if (isPractice) return describeLocalDashboard(status.http)
  // In a private fleet, the query has the operator's token.
  const [, address, query = ''] = /^http:\/\/([^/]+)\/(.*)/.exec(status.http ?? '') ?? []
  if (address === undefined) return []
  const listed = hosts.find((one) => peerOfHost(one) === status.peer)
  const listener = locateListener(listed ?? guessHost(status), 'dashboard', address)
  if (listener === undefined) return []
  if (listener.isLocal !== true) return [`dashboard: ${listener.url}${query}`]
  if (listed?.ssh === undefined) return [`dashboard: ${listener.url}${query} (only on ${listener.host})`]
  return [`dashboard: ${describeTunnel(address, listed.ssh, query)}`]
}
