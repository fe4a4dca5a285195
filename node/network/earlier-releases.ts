/**
 * Compatibility with peers that run earlier releases (SPEC J3). Such peers close a session if a message has a field or kind
 * that they do not know.
 */

import { randomBytes } from 'node:crypto'
import { EARLIER_RELEASES } from '../../src/earlier-releases.ts'
import { Inquiry } from '../../src/overlay/membership/duplicate-proof.ts'
import type { Attestation, AttestationForm } from '../../src/overlay/protocol/attestation.ts'
import type { Message } from '../../src/overlay/protocol/messages.ts'

const OWN_VERSION = '1.2.0'
export type OverlayVersion = typeof OWN_VERSION | (typeof EARLIER_RELEASES)[number]['overlay']
/** The versions of the overlay protocol that this release speaks, newest first. */
export const OVERLAY_VERSIONS: readonly OverlayVersion[] = [
  ...new Set([OWN_VERSION, ...EARLIER_RELEASES.map(({ overlay }) => overlay).reverse()] as const)
]

/** Version 1.1.0 sends a piece of a bundle in one message. */
export const sendsWholePieces = (version: OverlayVersion): boolean => version === '1.1.0'

/** Caches conversions, so that a message sent to many neighbours is converted only once. */
const converted = new WeakMap<Message, Message>()

/** Returns the message as a peer of that version can read it, or undefined if the version has no such message. */
export function inVersion(message: Message, version: OverlayVersion): Message | undefined {
  if (version === OWN_VERSION) return message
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

/** Proves that `newer` and `earlier` are different processes: the same process attests both before and after the other one fails to. */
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
