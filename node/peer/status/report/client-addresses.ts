/** Lists the addresses at which clients connect to a peer: its listeners, and the ports of its servers. */
import type { TrafficFlow } from '../../../../src/overlay/protocol/annex-reports.ts'
import type { PeerStatus, Status } from './status.ts'

export interface ClientAddress {
  object: string
  /** The same for the addresses of different peers that serve the same clients. */
  way: string
  /** `HOST:PORT` or `unix:PATH`, as the peer has published it. */
  address: string
  traffic?: TrafficFlow | undefined
}

export function listClientAddresses(
  { listeners = [], ports = [] }: PeerStatus,
  { log }: Pick<Status, 'log'>
): ClientAddress[] {
  const objectOf = (className: string): string =>
    log.flatMap(({ classes }) => classes).find(({ name }) => name === className)?.object ?? className
  return [
    ...listeners.map(({ flag, class: className, version, address, traffic }) => ({
      object: objectOf(className),
      way: `${flag} ${className}@${version}`,
      address,
      traffic
    })),
    ...ports.map((one) => ({ ...one, way: `ports ${one.object}` }))
  ]
}
