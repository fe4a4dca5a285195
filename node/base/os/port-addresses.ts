/** Defines which clients can connect to the addresses that `--ports-address` lists (SPEC X10). */
import { isIPv4, SocketAddress } from 'node:net'
import { Refusal } from '../../../src/errors.ts'
import { probePort } from './listening-ports.ts'

const LOOPBACK = ['127.0.0.1', '::1']

/** Returns the addresses on which the peer listens. @param listed the values of `--ports-address` */
export const listeningAddresses = (listed: readonly string[]): readonly string[] =>
  listed.length === 0 ? LOOPBACK : listed

/**
 * Whether the listener on `::` also accepts IPv4 clients, as it does in most servers. If IPv4 addresses are listed too, only
 * those addresses accept IPv4 clients. The kernel would not let a dual-stack listener share its port with them.
 */
export const isDualStack = (listed: readonly string[]): boolean =>
  listed.some((address) => normalize(address) === '::') && !listed.some((address) => isIPv4(address))

/** Whether the peer accepts connections to this address. */
function accepts(listed: readonly string[], address: string): boolean {
  const own = listeningAddresses(listed).map(normalize)
  const wanted = normalize(address)
  return own.includes(wanted) || (isIPv4(wanted) ? own.includes('0.0.0.0') || isDualStack(listed) : own.includes('::'))
}

/** Returns the canonical spelling of an address. An IPv4-mapped address is written as IPv4. */
function normalize(address: string): string {
  if (isIPv4(address)) return address
  return new SocketAddress({ family: 'ipv6', address }).address.replace(/^::ffff:(?=\d+\.)/, '')
}

/**
 * Returns notes on the clients that a service accepts on one port and the peer will not accept.
 * @param addresses the addresses on which the service listens
 * @throws Refusal if `::` would also expose the service to IPv4 clients, which the operator may not expect
 */
export async function compareAddresses(listed: readonly string[], port: number, addresses: readonly string[]) {
  // The kernel's socket table does not show whether a listener on `::` accepts IPv4. If it does, no IPv4 address can be bound.
  const mayBeDual = addresses.includes('::') && !addresses.some((address) => isIPv4(address))
  const isDual = mayBeDual && typeof (await probePort(port, '127.0.0.1')) !== 'number'
  const served = isDual ? [...addresses, '0.0.0.0'] : addresses
  if (isDualStack(listed) && addresses.includes('::') && !served.includes('0.0.0.0'))
    throw new Refusal(
      'Usage',
      `the peer would accept clients on port ${port} of every IPv4 address, but the service does not`,
      {
        fix: `if you want that, restart the peer with an additional --ports-address 0.0.0.0, and otherwise with --ports-address ${addresses.find((address) => isIPv4(address)) ?? '127.0.0.1'}`
      }
    )
  return served
    .filter((address) => !accepts(listed, address))
    .map(
      (address) =>
        `the service listens on port ${port} of ${address}, but the peer will not. Clients that connect there will be refused, unless you restart the peer with --ports-address ${address}`
    )
}
