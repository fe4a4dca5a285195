/**
 * An attestation is a signed response to a challenge (SPEC I1). It proves that a process holds its peer's key right now, and
 * identifies the process. The signature covers the challenge, so an old attestation cannot be replayed.
 */
import { z } from 'zod'
import { countSchema as count, hashSchema, peerIdSchema } from '../../names.ts'
import { addressesSchema } from './record.ts'

export const MAX_ATTESTATION_BYTES = 4 * 1024

/**
 * What a process has decided to do after meeting another process with the same identity. `staying` means that it continues to
 * serve. `stopped` means that it never serves calls again.
 */
export const ROLES = ['undecided', 'staying', 'stopped'] as const

/** Unknown fields are ignored. */
export const attestationSchema = z.object({
  peer: peerIdSchema,
  /** A random number that the process chose when it started. */
  process: z.string().regex(/^[0-9a-f]{16}$/, 'a process number must be 16 lower-case hex digits'),
  /** The number of attestations that the process has made, including this one. */
  count: count.min(1),
  /** The uptime of the process, measured by a monotonic clock. */
  upMs: count,
  /** How long the process has had neighbours. */
  memberMs: count,
  /** The SHA-256 of the challenge, which is either a random string or the previous attestation. */
  over: hashSchema,
  /** The addresses at which this process can be dialled. */
  addresses: addressesSchema,
  role: z.enum(ROLES)
})

export type Role = (typeof ROLES)[number]
export type Attestation = z.infer<typeof attestationSchema>

/** The cryptographic functions for attestations. `attestation-signing.ts` implements them. */
export interface AttestationForm {
  seal(attestation: Attestation): Uint8Array
  /** @throws Refusal if the bytes are malformed, or are not signed by the peer that they name */
  open(bytes: Uint8Array): Attestation
  /** Returns the SHA-256 in hexadecimal. */
  hash(bytes: Uint8Array): string
}
