/** Finds the addresses that a service listens on before its adoption, and checks that they still respond afterwards. */
import { once } from 'node:events'
import { get } from 'node:http'
import { connect } from 'node:net'
import { networkInterfaces } from 'node:os'
import { errorCode, errorMessage } from '../../../src/error-codes.ts'
import {
  addressesOf,
  addressesOn,
  covers,
  formatAddress,
  holdersOf,
  isWildcard,
  type ListeningAddress
} from '../../base/os/listening-ports.ts'

const PROBE_MS = 10_000
/** The HTTP statuses that the peer itself returns when it does not forward a request. */
const OF_PEER = [421, 502, 503]

export interface Probe {
  /** The address as `HOST:PORT`. */
  address: string
  reached: boolean
  /** The status of the response, or the error. */
  result: string
}

/**
 * Returns the addresses on which a program listens on `port`, with notes on what will change for its clients. Servers use
 * `OldServer` instead.
 */
export function readAddresses(port: number): { addresses: ListeningAddress[]; notes: string[] } {
  const addresses = addressesOn(port).map((address) => ({ address, port }))
  // Ignore PID 1, which holds the sockets of all systemd socket units.
  const processes = holdersOf(port).flatMap(({ pid }) => (pid === 1 ? [] : pid))
  const others = addressesOf(processes).filter((one) => one.port !== port)
  if (others.length === 0) return { addresses, notes: [] }
  const note = `the service also listens on ${others.map(formatAddress).join(', ')}, but nothing will listen there after the adoption. To keep all of its ports, adopt the service as a server`
  return { addresses, notes: [note] }
}

/** Expands a wildcard to all addresses of the host. Link-local addresses are skipped, because they require an interface name. */
function expand({ address, port }: ListeningAddress): ListeningAddress[] {
  if (!isWildcard(address)) return [{ address, port }]
  const own = Object.values(networkInterfaces()).flatMap((all) => all ?? [])
  return own
    .filter((one) => !one.scopeid && covers(address, one.address))
    .map((one) => ({ address: one.address, port }))
}

async function probe(place: ListeningAddress, isHttp: boolean): Promise<Probe> {
  const address = formatAddress(place)
  const options = { host: place.address, port: place.port, signal: AbortSignal.timeout(PROBE_MS) }
  // Request `/health`, which is safe because the peer's own health check sends the same request.
  const client = isHttp ? get({ ...options, path: '/health', agent: false }) : connect(options)
  try {
    const [response] = await once(client, isHttp ? 'response' : 'connect')
    if (!isHttp) return { address, reached: true, result: 'connected' }
    return { address, reached: !OF_PEER.includes(response.statusCode), result: `HTTP ${response.statusCode}` }
  } catch (error) {
    return { address, reached: false, result: errorCode(error) ?? errorMessage(error) }
  } finally {
    // Closing a response that has not ended raises an error, which says nothing about the service.
    client.on('error', () => undefined).destroy()
  }
}

/** Probes each address from this host. For a server it only opens a connection, because the protocol is unknown. */
export function probeAddresses(addresses: readonly ListeningAddress[], isHttp: boolean): Promise<Probe[]> {
  const places = new Map(addresses.flatMap(expand).map((one) => [formatAddress(one), one]))
  return Promise.all([...places.values()].map((one) => probe(one, isHttp)))
}

export const describeProbes = (probes: readonly Probe[]): string =>
  probes.map(({ address, result }) => `${address} (${result})`).join(', ')
