/** Explains why a peer could not be dialled at an address. We distinguish the causes because each needs a different fix. */

import { errorMessage } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { obstacle } from '../../base/os/system-errors.ts'
import { withoutPeer } from './address-strings.ts'
import type { DialError } from './dialer.ts'

export type DialCause =
  /** A peer with a different key responded. Either the host was reinstalled, or another peer has taken over its address. */
  | 'other-peer'
  /** The peer responded but does not support this fleet's protocols. */
  | 'other-fleet'
  /** The peer belongs to this fleet, but its release of upstart-peer is too old for this one. */
  | 'too-old'
  /** The peer responded with a ticket that has expired. */
  | 'expired-ticket'
  /**
   * The connection was accepted but no handshake followed. The listener may be another program, a forwarded port with nothing
   * behind it, or a peer that is still starting.
   */
  | 'no-peer'
  /** Packets are being dropped, or the host is down. */
  | 'silent'
  | 'refused'
  | 'no-route'
  | 'unknown-name'
  | 'no-address'
  | 'other'

export interface FailedAddress {
  /** The address as it was passed in, or an empty string if the peer has no address. */
  address: string
  cause: DialCause
  /** The peer that responded instead of the dialled peer, or null if there was none. */
  answering: string | null
  /** A description of the failure, including the address. */
  text: string
}

/** If addresses fail for different reasons, the cause that comes first in this list is reported. */
const ORDER: readonly DialCause[] = [
  'other-peer',
  'other-fleet',
  'too-old',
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

/**
 * Matches the message of Noise for an unexpected peer, which has no error code. `@libp2p/noise` says "peer id". A program that lends
 * us its node may still use `@chainsafe/libp2p-noise`, which says "identity key".
 */
const OTHER_KEY = /(?:peer id|identity key) (\w+) does not match/

/** Formats a multiaddr for display, for example '10.0.0.3 port 4001'. */
export function hostAndPort(address: string): string {
  const [, host, port] = /^\/(?:ip[46]|dns[46]?)\/([^/]+)\/tcp\/(\d+)/.exec(address) ?? []
  return host === undefined ? withoutPeer(address) : `${host} port ${port}`
}

/** The class is not imported, because a restarting peer loads this module before it loads its network. */
const isDialError = (error: unknown): error is DialError => error instanceof Error && error.name === 'DialError'

/** Returns the failure for each address that was tried. @param error The error thrown by the transport or the network. */
export function failedAddresses(error: unknown, addresses: readonly string[]): FailedAddress[] {
  // A Refusal wraps the dialer's error as its cause.
  const found = error instanceof Refusal && error.cause !== undefined ? error.cause : error
  if (!isDialError(found)) return addresses.map((address) => failedAddress(address, found))
  return addresses.flatMap((address) => {
    const own = found.errorAt(address)
    return own === undefined ? [] : [failedAddress(address, own)]
  })
}

/** Returns the most informative failure. */
export function mostTelling(failed: readonly FailedAddress[]): FailedAddress {
  const [first] = ORDER.flatMap((cause) => failed.filter((one) => one.cause === cause))
  return first ?? failed[0] ?? { address: '', cause: 'no-address', answering: null, text: 'it announces no address' }
}

/** Describes why each address failed and suggests a fix. */
export function dialFailureText(error: unknown, addresses: readonly string[]): string {
  const failed = failedAddresses(error, addresses)
  const fix = failed.every(({ cause }) => cause === 'other-peer')
    ? 'correct the peer id after /p2p/ in the address'
    : 'start that peer and wait a few seconds, or specify the address of another peer'
  return `${failed.map(({ text }) => text).join(', ')}; ${fix}`
}

function failedAddress(address: string, error: unknown): FailedAddress {
  const cause = classifyError(error)
  const answering = OTHER_KEY.exec(errorMessage(error))?.[1] ?? null
  return { address, cause, answering, text: describeCause(cause, hostAndPort(address), answering, error) }
}

function describeCause(cause: DialCause, where: string, answering: string | null, error: unknown): string {
  switch (cause) {
    case 'other-peer':
      return `another peer, ${answering}, responds at ${where}`
    case 'other-fleet':
      return `the peer at ${where} belongs to another fleet`
    case 'too-old':
      return (error as Refusal).problem
    case 'no-peer':
      return `${where} accepts connections but does not respond as a peer`
    case 'silent':
      return `no response from ${where}: packets are being dropped, or the host is down`
    case 'refused':
      return `${where} refuses connections: nothing is listening there`
    case 'no-route':
      // A firewall that rejects packets causes the same error.
      return `${where} is unreachable: a firewall rejects connections, or there is no route to the host`
    case 'unknown-name':
      return `the host name in ${where} cannot be resolved`
    default:
      return `${where}: ${obstacle(error)}`
  }
}

function classifyError(error: unknown): DialCause {
  const { name, code } = error as NodeJS.ErrnoException
  if (error instanceof Refusal && error.code === 'WrongFleet') return 'other-fleet'
  if (error instanceof Refusal && error.code === 'PeerTooOld') return 'too-old'
  // The Noise encryption protocol is negotiated first, so a program that is not a peer fails at this step.
  if (name === 'EncryptionFailedError') return OTHER_KEY.test(errorMessage(error)) ? 'other-peer' : 'no-peer'
  if (name === 'HandshakeTimeoutError') return 'no-peer'
  if (name === 'TimeoutError') return 'silent'
  return CODES[code ?? /\bE[A-Z_]{4,}\b/.exec(errorMessage(error))?.[0] ?? ''] ?? 'other'
}
