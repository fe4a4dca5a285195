/**
 * Compatibility with peers that run earlier releases (SPEC J3). Such peers close a session if a message has a field or kind
 * that they do not know.
 */

import { randomBytes } from 'node:crypto'
import { EARLIER_RELEASES } from '../../../src/earlier-releases.ts'
import { Inquiry } from '../../../src/overlay/membership/duplicate-proof.ts'
import type { Attestation, AttestationForm } from '../../../src/overlay/protocol/attestation.ts'
import type { Message } from '../../../src/overlay/protocol/messages.ts'

const OWN_VERSION = '1.3.0'
export type OverlayVersion = typeof OWN_VERSION | (typeof EARLIER_RELEASES)[number]['overlay']
/** The versions of the overlay protocol that this release speaks, newest first. */
export const OVERLAY_VERSIONS: readonly OverlayVersion[] = [
  ...new Set([OWN_VERSION, ...EARLIER_RELEASES.map(({ overlay }) => overlay).reverse()] as const)
]

/** Version 1.1.0 sends a piece of a bundle in one message. */
export const sendsWholePieces = (version: OverlayVersion): boolean => version === '1.1.0'

/** Caches conversions, so that a message sent to many neighbours is converted only once. */
const converted = new WeakMap<Message, Message>()

/**
 * Converts a message to a form that a peer with the given protocol version can read. Returns undefined if that version does not
 * have this kind of message.
 */
export function inVersion(message: Message, version: OverlayVersion): Message | undefined {
  if (version === OWN_VERSION) return message
  if (message.kind === 'halt') return undefined
  if (version === '1.2.0') return message
  if (message.kind === 'seek' || message.kind === 'queued' || message.kind === 'withdraw') return undefined
  if (!('annexes' in message)) return message
  const { annexes, ...others } = message
  if (!converted.has(message)) converted.set(message, others as Message)
  return converted.get(message)
}

/** A process that is asked to attest that it is alive. It responds with undefined if its release does not know that protocol. */
interface Asked {
  ask(chain: readonly Uint8Array[]): Promise<Uint8Array | undefined>
}

/**
 * Proves that `newer` and `earlier` are different processes. It asks `newer`, then `earlier`, and then `newer` again. The proof
 * holds if `earlier` cannot attest and both attestations from `newer` come from the same process.
 */
export async function attestNextToEarlierRelease(
  peer: string,
  form: AttestationForm,
  newer: Asked,
  earlier: Asked
): Promise<Attestation | undefined> {
  const attest = async (): Promise<Attestation | undefined> => {
    const inquiry = new Inquiry(peer, form, randomBytes(32))
    const answer = await newer.ask(inquiry.next!.chain)
    return answer === undefined ? undefined : inquiry.receive(answer)
  }
  const before = await attest()
  if (before === undefined || (await earlier.ask([randomBytes(32)])) !== undefined) return undefined
  const after = await attest()
  return after?.process === before.process ? after : undefined
}
