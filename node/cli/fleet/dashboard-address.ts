/**
 * Says how the operator opens a dashboard, for the results of `fleet new` and `deploy`. The dashboard has no login, so a real host
 * keeps it on its own loopback interface, which the operator's browser reaches only through a tunnel.
 */
import { formatCommand, system } from '../../../src/remedy.ts'
import type { Status } from '../../peer/status/report/status.ts'
import { type FleetHost, peerOfHost } from '../context/context-file.ts'
import { guessHost, locateListener } from './service-urls.ts'

/** The value of `http` in the configuration file that `host add` installs. */
export const INSTALLED_DASHBOARD = '127.0.0.1:7070'

function describeTunnel(address: string, destination: string): string {
  const port = address.split(':').at(-1)!
  const tunnel = formatCommand(system`ssh -N -L ${port}:${address} ${destination}`)
  return `http://127.0.0.1:${port}/ while you run: ${tunnel}`
}

/** A new fleet of real hosts has no dashboard yet. */
export const describeFutureDashboard = (): string =>
  `dashboard, once you have added a host: ${describeTunnel(INSTALLED_DASHBOARD, 'root@HOST')}`

/** Every peer's dashboard shows the whole fleet, so one address is enough. Returns nothing for one that a browser cannot open. */
export function describeLocalDashboard(url: string | null): string[] {
  return url?.startsWith('http://') === true ? [`dashboard: ${url}`] : []
}

/** Describes the dashboard of the peer that has sent the status. */
export function describeDashboard(status: Status, hosts: readonly FleetHost[], isPractice: boolean): string[] {
  if (isPractice) return describeLocalDashboard(status.http)
  const [, address] = /^http:\/\/([^/]+)/.exec(status.http ?? '') ?? []
  if (address === undefined) return []
  const listed = hosts.find((one) => peerOfHost(one) === status.peer)
  const listener = locateListener(listed ?? guessHost(status), 'dashboard', address)
  if (listener === undefined) return []
  if (listener.isLocal !== true) return [`dashboard: ${listener.url}`]
  if (listed?.ssh === undefined) return [`dashboard: ${listener.url} (only on ${listener.host})`]
  return [`dashboard: ${describeTunnel(address, listed.ssh)}`]
}
