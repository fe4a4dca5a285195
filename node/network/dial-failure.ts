/** Why an address does not lead to a peer (SPEC J8). Causes are distinguished, since each has a fix of its own. */

import { multiaddr } from '@multiformats/multiaddr'
import { errorMessage } from '../../src/error-codes.ts'
import { Refusal } from '../../src/errors.ts'
import { obstacle } from '../os/system-errors.ts'
import { withoutPeer } from './addresses.ts'
import { DialError } from './dialer.ts'

export type DialCause =
  /** A peer with another key answers: the host was installed again, or another peer has its address. */
  | 'other-peer'
  /** The peer answers, but does not speak the protocols of this fleet. */
  | 'other-fleet'
  /** The connection is accepted, but no handshake follows: another program, a forwarded port without a target, or a peer that is starting. */
  | 'no-peer'
  /** Packets are dropped on the way, or the host is off. */
  | 'silent'
  | 'refused'
  | 'no-route'
  | 'unknown-name'
  | 'no-address'
  | 'other'

export interface FailedAddress {
  /** As it was given; empty where there was none. */
  address: string
  cause: DialCause
  /** The peer that answers in place of the one that was dialled, or null. */
  answering: string | null
  /** One clause that includes the address. */
  text: string
}

/** Where addresses fail in different ways, the first of these causes is reported. */
const ORDER: readonly DialCause[] = [
  'other-peer',
  'other-fleet',
  'silent',
  'no-peer',
  'refused',
  'unknown-name',
  'no-route'
]

const CODES: Readonly<Record<string, DialCause>> = {
  ECONNREFUSED: 'refused',
  ECONNRESET: 'no-peer',
  ETIMEDOUT: 'silent',
  EHOSTUNREACH: 'no-route',
  ENETUNREACH: 'no-route',
  ENOTFOUND: 'unknown-name',
  EAI_AGAIN: 'unknown-name'
}

/** libp2p has no error code for this. */
const OTHER_KEY = /identity key (\w+) does not match/

/** '10.0.0.3 port 4001' */
export function hostAndPort(address: string): string {
  const [, host, port] = /^\/(?:ip[46]|dns[46]?)\/([^/]+)\/tcp\/(\d+)/.exec(address) ?? []
  return host === undefined ? withoutPeer(address) : `${host} port ${port}`
}

const normal = (address: string): string => withoutPeer(multiaddr(address).toString())

/**
 * The failure of a dial at each of these addresses, except those that were not tried.
 * @param error thrown by the transport or the network
 */
export function failedAddresses(error: unknown, addresses: readonly string[]): FailedAddress[] {
  // The cause of a refusal is the dialer's error.
  const found = error instanceof Refusal && error.cause !== undefined ? error.cause : error
  if (!(found instanceof DialError)) return addresses.map((address) => failedAddress(address, found))
  const errors = new Map(found.failures.map((one) => [normal(one.address.toString()), one.error]))
  return addresses.flatMap((address) => {
    const own = errors.get(normal(address))
    return own === undefined ? [] : [failedAddress(address, own)]
  })
}

/** The most informative failure. */
export function mostTelling(failed: readonly FailedAddress[]): FailedAddress {
  const [first] = ORDER.flatMap((cause) => failed.filter((one) => one.cause === cause))
  return first ?? failed[0] ?? { address: '', cause: 'no-address', answering: null, text: 'it announces no address' }
}

/** Why a dial failed, address by address, and the fix. */
export function dialFailureText(error: unknown, addresses: readonly string[]): string {
  const failed = failedAddresses(error, addresses)
  const fix = failed.every(({ cause }) => cause === 'other-peer')
    ? 'correct the address, which ends in /p2p/⟨peer⟩'
    : 'start that peer, or give the address of another; a peer that was started just now needs some seconds'
  return `${failed.map(({ text }) => text).join(', ')}; ${fix}`
}

function failedAddress(address: string, error: unknown): FailedAddress {
  const cause = causeOf(error)
  const answering = OTHER_KEY.exec(errorMessage(error))?.[1] ?? null
  return { address, cause, answering, text: textOf(cause, hostAndPort(address), answering, error) }
}

function textOf(cause: DialCause, where: string, answering: string | null, error: unknown): string {
  switch (cause) {
    case 'other-peer':
      return `another peer, ${answering}, answers at ${where}`
    case 'other-fleet':
      return `the peer at ${where} belongs to another fleet`
    case 'no-peer':
      return `what accepts connections at ${where} does not answer as a peer`
    case 'silent':
      return `no answer from ${where}: packets are dropped on the way, or that host is off`
    case 'refused':
      return `${where} refuses connections: nothing listens there`
    case 'no-route':
      // Firewalls that reject packets answer so, too.
      return `there is no way to ${where}: a firewall rejects connections, or no route leads there`
    case 'unknown-name':
      return `the name of ${where} is not found`
    default:
      return `${where}: ${obstacle(error)}`
  }
}

function causeOf(error: unknown): DialCause {
  const { name, code } = error as NodeJS.ErrnoException
  if (error instanceof Refusal && error.code === 'WrongFleet') return 'other-fleet'
  // Noise is the first protocol that both ends must speak.
  if (name === 'EncryptionFailedError') return OTHER_KEY.test(errorMessage(error)) ? 'other-peer' : 'no-peer'
  if (name === 'HandshakeTimeoutError') return 'no-peer'
  if (name === 'TimeoutError') return 'silent'
  return CODES[code ?? /\bE[A-Z_]{4,}\b/.exec(errorMessage(error))?.[0] ?? ''] ?? 'other'
}
