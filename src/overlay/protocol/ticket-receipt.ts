/**
 * A receipt identifies the ticket that a peer uses after a delivery (SPEC A20). The ticket's owner signs its receipt, so that a
 * peer that forwards the ticket cannot confirm a delivery that never happened. The format is that of a record, under a domain
 * prefix of its own that names the fleet.
 */
import { z } from 'zod'
import { encode } from '../../canonical-json.ts'
import { countSchema as count, peerIdSchema } from '../../names.ts'
import { privateKeyFromSeed, signerOf } from '../../trust/keys.ts'
import { keyRing, seal, unseal } from './record-signing.ts'

export const MAX_RECEIPT_BYTES = 1024

export const receiptSchema = z.object({ peer: peerIdSchema, number: count, expires: count })
export type Receipt = z.infer<typeof receiptSchema>

const domainOf = (fleet: string): string => `upstart-peer ticket receipt 1\n${fleet}\n`

export function signReceipt({ peer, number, expires }: Receipt, fleet: string, seed: Uint8Array): Uint8Array {
  return seal(encode({ peer, number, expires }), signerOf(privateKeyFromSeed(seed)), domainOf(fleet))
}

/** @throws Refusal if the bytes are malformed, or are not signed by the peer that they name */
export function openReceipt(bytes: Uint8Array, fleet: string): Receipt {
  const format = { what: 'receipt', domain: domainOf(fleet), maxBytes: MAX_RECEIPT_BYTES, schema: receiptSchema }
  return unseal(format, keyRing(), bytes).body
}
