/** Recognizes a halt or an alarm that rests only on requests which their clients have abandoned (SPEC Y25). */
import { belongsToApplication } from '../applications/logged-kind.ts'
import type { Status } from '../report/status.ts'
import type { TrafficReport } from '../report/traffic-status.ts'

/** Returns the reports of the given hosts if each of them has an alarm about the version for that reason alone, and otherwise none. */
export function listAbandoned(
  status: Pick<Status, 'peers'>,
  version: number,
  hosts: readonly string[]
): TrafficReport[] {
  const reports = hosts.map((host) => {
    const { traffic = {}, objects = {} } = status.peers.find(({ peer }) => peer === host) ?? {}
    const found = Object.entries(traffic).find(([, one]) => one.version === version && one.onlyAbandoned === true)
    return found !== undefined && objects[found[0]]?.serving === true ? found[1] : undefined
  })
  return reports.every((one) => one !== undefined) ? reports : []
}

/** Returns what to append to the cause of such a halt or alarm, and the empty string for any other. */
export function explainAbandoned(
  status: Pick<Status, 'peers' | 'log'>,
  version: number,
  hosts: readonly string[]
): string {
  const reports = listAbandoned(status, version, hosts)
  if (reports.length === 0 || !belongsToApplication(status.log, version)) return ''
  const [route = 'their path'] = reports.flatMap((one) => one.routeFindings?.broken?.route ?? one.route ?? [])
  return `; clients have abandoned these requests, so if ${route} waits for news, list it in "longPolls" in upstart-service.yaml`
}
