/** Reports how clients reach this peer: its listeners, the ports of its servers, and a shortage of file descriptors. */
import { isIPv6 } from 'node:net'
import { MAX_PORTS, type ReportedPort } from '../../../../src/overlay/protocol/annex-reports.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import { CLIENT_DESCRIPTORS, type Shortage } from '../../../base/os/descriptor-budget.ts'
import { pinnedOf } from '../../config/http-address.ts'
import type { LocalListeners } from '../calls/local-listeners.ts'
import type { ServedCalls } from '../calls/served-calls.ts'
import type { Monitors } from '../monitors.ts'
import type { Resources } from '../resources.ts'
import type { RunningCore } from '../running-core.ts'
import { addressOf, ListenerUse, PortUse } from './listener-use.ts'
import { FlowWatches } from './traffic-flow.ts'

/** Store keys. */
const STOPPED_TRAFFIC = 'stopped-traffic'
const LISTENER_USE = 'listener-use'
const PORT_USE = 'port-use'

export type ClientReportsInit = Pick<Resources, 'snapshot' | 'options'> &
  Pick<RunningCore, 'core' | 'now'> &
  Pick<Monitors, 'annex' | 'problems'> & {
    listeners: Pick<LocalListeners, 'configured' | 'visited' | 'refusing' | 'requestsAt'>
    served: Pick<ServedCalls, 'counts'>
  }

export function connectClientReports(init: ClientReportsInit): void {
  const { snapshot, now, annex, problems, listeners } = init
  const stopped = (snapshot.get(STOPPED_TRAFFIC) ?? []) as Record<string, number>[]
  const flows = new FlowWatches(stopped[0])
  const servers = new FlowWatches(stopped[1])
  const use = new ListenerUse((snapshot.get(LISTENER_USE) ?? {}) as Record<string, number>, flows, (name) =>
    init.core.log.schema.firstVersionOf(name)
  )
  const portUse = new PortUse((snapshot.get(PORT_USE) ?? {}) as Record<string, number>)
  let shortage: Shortage | undefined
  annex.addFields(() => {
    // The descriptors are counted only here, because the sources of problems also run for every status request.
    shortage = CLIENT_DESCRIPTORS.poll()
    const reported = use.poll(listeners.configured, listeners.visited(), now(), (one) => listeners.requestsAt(one))
    annex.remember(LISTENER_USE, use.lastHours, {})
    const ports = listPorts(init, servers, portUse)
    annex.remember(PORT_USE, portUse.lastHours, {})
    annex.remember(STOPPED_TRAFFIC, [flows.stoppedAt, servers.stoppedAt], [{}, {}])
    return { listeners: reported.length === 0 ? undefined : reported, ports: ports.length === 0 ? undefined : ports }
  })
  problems.add(() => {
    if (shortage === undefined) return []
    const severity = shortage.effect === 'refusing' ? 'bad' : 'poor'
    return [{ kind: 'descriptors', subject: {}, severity, facts: { ...shortage, pid: process.pid } }]
  })
  problems.add(() =>
    listeners.refusing().map(({ text }) => {
      const { class: name } = pinnedOf(text)!
      const address = addressOf(text)
      const subject = { object: init.core.log.schema.lineageOf(name) ?? name, name: address }
      return { kind: 'host-name', subject, severity: 'bad', facts: { address } }
    })
  )
}

/** Lists the ports that `--ports-address` has opened. Connections are counted for each server, so its ports share one flow. */
function listPorts(
  { core, options, served, now }: ClientReportsInit,
  watches: FlowWatches,
  use: PortUse
): ReportedPort[] {
  const ports = [...core.objects].flatMap(([object, { state }]) => {
    const upgrade = state.current && core.log.schemaOf(state.current.entry).at(object, state.current.version)?.upgrade
    return (decodeVersion(upgrade ?? undefined)?.server?.ports ?? []).flatMap(([port]) =>
      options.portsAddresses.map((host) => ({ object, address: `${isIPv6(host) ? `[${host}]` : host}:${port}` }))
    )
  })
  const connections = new Map(ports.map(({ object }) => [object, 0]))
  for (const { object, calls } of ports.length === 0 ? [] : served.counts())
    if (connections.has(object)) connections.set(object, connections.get(object)! + calls)
  const flows = watches.poll(connections, now())
  use.poll(connections, now())
  return ports.slice(0, MAX_PORTS).map((one) => {
    const traffic = flows.get(one.object)
    return { ...one, ...(traffic && { traffic }), ...(one.object in use.lastHours && { inUse: true as const }) }
  })
}
