/**
 * Adapts settings that were written for hosts to the peers of a practice fleet. These peers share one machine, so each needs its
 * own ports and files. The result depends only on the setting and on the peer's position, so a repeated command changes nothing.
 */
import { resolve } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { formatAddress, isWildcard } from '../../base/os/listening-ports.ts'
import { type Place, pinnedOf, placeOf } from '../../peer/config/http-address.ts'
import { FIELDS, type FieldName } from '../../peer/config/settings.ts'
import { addressOf } from '../../peer/daemon/reports/listener-use.ts'
import { type Changes, listenersOf, type RequestedSettings } from '../../platform/hosts/host-settings.ts'

/** The distance between the ports of two peers. It leaves room for the consecutive ports of several listeners. */
export const PORT_STEP = 100
export const LOOPBACK = '127.0.0.1'
const MAX_PORT = 65_535

/** The settings with which `fleet new` makes the peers find each other. */
const MANAGED: readonly FieldName[] = ['data', 'root', 'ticket', 'name', 'group', 'listen', 'announce', 'bootstrap']

/** @throws Refusal `Usage` if a setting cannot be changed on a practice fleet */
export function refuseManaged(settings: RequestedSettings): void {
  const managed = FIELDS.find(({ name }) => MANAGED.includes(name) && settings.has(name))
  if (managed === undefined) return
  throw new Refusal('Usage', `setting ${managed.flag}: a practice fleet chooses this setting itself`, {
    fix: 'omit it'
  })
}

const ownPath = (path: string, position: number): string => resolve(position === 0 ? path : `${path}.${position + 1}`)

/** A listener has no authentication, and the manual's `0.0.0.0` would open it to the whole network of a laptop. */
function ownAddress(address: string, position: number): string {
  const place = placeOf(address)
  if (place == null) return address
  if ('path' in place) return `unix:${ownPath(place.path, position)}`
  const port = place.port === 0 ? 0 : place.port + position * PORT_STEP
  if (port > MAX_PORT)
    throw new Refusal(
      'Usage',
      `${address}: each further peer adds ${PORT_STEP} to the port, which exceeds ${MAX_PORT}`,
      {
        fix: 'choose a lower port'
      }
    )
  return formatAddress({ address: isWildcard(place.host) ? LOOPBACK : place.host, port })
}

/** Returns the settings of one peer. @param position its position among the peers that the command changes, starting at 0 */
export function adaptSettings(settings: RequestedSettings, position: number): RequestedSettings {
  const { proxy, gateway, http, recordRequests, overwriteForwardedFor: direct } = settings.given
  const ownListener = (text: string): string => `${text.split('=')[0]}=${ownAddress(addressOf(text), position)}`
  return settings.withValues({
    ...settings.given,
    ...(proxy !== undefined && { proxy: proxy.map(ownListener) }),
    ...(gateway !== undefined && { gateway: gateway.map(ownListener) }),
    ...(direct !== undefined && { overwriteForwardedFor: direct.map((one) => ownAddress(one, position)) }),
    ...(http !== undefined && { http: ownAddress(http, position) }),
    ...(recordRequests != null && { recordRequests: ownPath(recordRequests, position) })
  })
}

export interface ConfiguredPort {
  host: string
  port: number
  /** The service of a listener, or undefined for the dashboard. */
  service: string | undefined
}

/** Lists the fixed TCP ports on which a peer with these settings listens. */
export function listPorts(settings: Changes): ConfiguredPort[] {
  const listeners = listenersOf(settings).map((text) => pinnedOf(text)!)
  const all = [...listeners, { class: undefined, place: placeOf(settings.http ?? 'off') }]
  return all.flatMap(({ class: service, place }) =>
    place != null && 'port' in place && place.port > 0 ? [{ ...place, service }] : []
  )
}

/** Returns undefined if the peer chooses the port, or if it is a Unix socket. */
export const urlOf = (place: Place): string | undefined =>
  'port' in place && place.port > 0 ? `http://${formatAddress({ address: place.host, port: place.port })}/` : undefined
