/**
 * Signs and verifies attestations (SPEC I1). Like a record, an attestation is signed with the peer's libp2p key, but under its
 * own domain prefix, which names the fleet. The format is a 64-byte signature followed by JSON.
 */
import { encode, sha256 } from '../../canonical-json.ts'
import { privateKeyFromSeed, signerOf } from '../../trust/keys.ts'
import { type AttestationForm, attestationSchema, MAX_ATTESTATION_BYTES } from './attestation.ts'
import { keyRing, seal, unseal } from './record-signing.ts'

/** @param seed the seed of the peer's key. Without it, attestations can only be verified. */
export function attestationForm(fleet: string, seed?: Uint8Array): AttestationForm {
  const domain = `upstart-peer process 1\n${fleet}\n`
  const format = { what: 'attestation', domain, maxBytes: MAX_ATTESTATION_BYTES, schema: attestationSchema }
  const signer = seed === undefined ? undefined : signerOf(privateKeyFromSeed(seed))
  const keyOf = keyRing()
  return {
    hash: sha256,
    seal(attestation) {
      if (signer === undefined) throw new Error('an attestation cannot be signed without the peer’s key')
      return seal(encode(attestation), signer, domain)
    },
    open: (bytes) => unseal(format, keyOf, bytes).body
  }
}
