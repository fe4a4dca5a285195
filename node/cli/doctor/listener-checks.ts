/**
 * Tries the client ports of the fleet from the machine on which `doctor` runs. A probe opens a TCP connection and
 * closes it without sending anything.
 */
import { connect } from 'node:net'
import { errorCode } from '../../../src/error-codes.ts'
import { formatCount, formatSome } from '../../../src/format.ts'
import { isOwnHost, placeOf } from '../../peer/config/http-address.ts'
import { DISTANT_HOST } from '../../peer/network/address-strings.ts'
import { type ClientAddress, listClientAddresses } from '../../peer/status/report/client-addresses.ts'
import { isGone, nameOf } from '../../peer/status/report/peer-status.ts'
import type { PeerStatus, Status } from '../../peer/status/report/status.ts'
import { type Finding, good, poor } from './finding.ts'

const MAX_PROBES = 64
const TIMEOUT_MS = 5_000
const ABOUT = 'client port'

/** Returns why no connection could be made, or undefined if one was made. */
export type Probe = (host: string, port: number) => Promise<string | undefined>

export const tryConnection: Probe = (host, port) =>
  new Promise((resolve) => {
    const socket = connect({ host, port, timeout: TIMEOUT_MS, ...DISTANT_HOST })
    const settle = (obstacle?: string): void => {
      socket.destroy()
      resolve(obstacle)
    }
    socket.once('connect', () => settle())
    socket.once('timeout', () => settle(`there is no response within ${TIMEOUT_MS / 1000} s`))
    socket.on('error', (error) =>
      settle(errorCode(error) === 'ECONNREFUSED' ? 'the connection is refused' : (errorCode(error) ?? error.message))
    )
  })

interface Target extends ClientAddress {
  peer: PeerStatus
  /** The hosts to try. The port counts as reachable if it is reachable on any of them. */
  hosts: string[]
  port: number
}

/** A listener on a wildcard address is tried at the addresses that its peer gives to other peers. */
function findTargets(peer: PeerStatus, status: Pick<Status, 'log'>): Target[] {
  const direct = peer.addresses.filter((address) => !address.includes('/p2p-circuit'))
  const own = direct.flatMap((address) => /^\/(?:ip[46]|dns[46]?)\/([^/]+)\/tcp\//.exec(address)?.[1] ?? [])
  const isLoopback = (host: string): boolean => isOwnHost({ host, port: 0 })
  const outside = own.filter((host) => !isLoopback(host))
  return listClientAddresses(peer, status).flatMap((one) => {
    const place = placeOf(one.address)
    if (place == null || 'path' in place || place.port === 0 || isLoopback(place.host)) return []
    const isWildcard = place.host === '0.0.0.0' || place.host === '::'
    const hosts = isWildcard ? outside.filter((host) => place.host === '::' || !host.includes(':')) : [place.host]
    return hosts.length === 0 ? [] : [{ ...one, peer, hosts: [...new Set(hosts)], port: place.port }]
  })
}

export async function listenerFindings(
  status: Pick<Status, 'peers' | 'log'>,
  probe = tryConnection
): Promise<Finding[]> {
  // An unreachable peer has a finding of its own.
  const all = status.peers.filter((one) => !isGone(one) && !one.missed).flatMap((peer) => findTargets(peer, status))
  const targets = all
    .toSorted((a, b) => Number(b.traffic === 'stopped') - Number(a.traffic === 'stopped'))
    .slice(0, MAX_PROBES)
  const results = await Promise.all(
    targets.map(async (target) => {
      const obstacles = await Promise.all(target.hosts.map((host) => probe(host, target.port)))
      return { ...target, obstacle: obstacles.includes(undefined) ? undefined : obstacles[0] }
    })
  )
  const findings = [...Map.groupBy(results, ({ way }) => way).values()].flatMap((alike): Finding[] => {
    const { object } = alike[0]!
    const closed = alike.filter(({ obstacle }) => obstacle !== undefined)
    if (closed.length === 0)
      return [good(ABOUT, `this machine can connect to ${object} at ${formatSome(alike.map(addressText))}`)]
    if (closed.length === alike.length) {
      const text = `this machine cannot connect to ${object} at ${formatSome(alike.map(addressText))}: ${closed[0]!.obstacle}`
      return [poor(ABOUT, text, 'if clients connect from where this machine is, open the port in the firewall')]
    }
    const others = `although it can connect at ${alike.length - closed.length} of ${alike.length} addresses`
    return closed.map((one) =>
      poor(
        ABOUT,
        `this machine cannot connect to ${object} on ${nameOf(one.peer)} at ${addressText(one)}, ${others}: ${one.obstacle}`,
        `open port ${one.port} in the firewall of that host`
      )
    )
  })
  const untried = all.length - targets.length
  return untried === 0 ? findings : [...findings, good(ABOUT, `${formatCount(untried, 'further port')} not tried`)]
}

const addressText = ({ hosts: [host = ''], port }: Target): string =>
  `${host.includes(':') ? `[${host}]` : host}:${port}`
