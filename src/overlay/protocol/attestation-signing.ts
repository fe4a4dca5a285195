/**
 * Signs and verifies attestations (SPEC I1). Like a record, an attestation is signed with the peer's libp2p key, but under its
 * own domain prefix, which names the fleet. The format is a 64-byte signature followed by JSON.
 */
import type { KeyObject } from 'node:crypto'
import { decode, encode, explain, sha256 } from '../../canonical-json.ts'
import { Refusal } from '../../errors.ts'
import { privateKeyFromSeed, publicKeyOfPeer, signerOf, verifyEd25519 } from '../../trust/keys.ts'
import { type AttestationForm, attestationSchema, MAX_ATTESTATION_BYTES } from './attestation.ts'

const SIGNATURE_BYTES = 64

/** @param seed the seed of the peer's key. Without it, attestations can only be verified. */
export function attestationForm(fleet: string, seed?: Uint8Array): AttestationForm {
  const domain = Buffer.from(`upstart-peer process 1\n${fleet}\n`)
  const message = (body: Uint8Array): Uint8Array => Buffer.concat([domain, body])
  const signer = seed === undefined ? undefined : signerOf(privateKeyFromSeed(seed))
  let known: { peer: string; key: KeyObject } | undefined
  const keyOf = (peer: string): KeyObject => {
    if (known?.peer !== peer) known = { peer, key: publicKeyOfPeer(peer) }
    return known.key
  }
  return {
    hash: sha256,
    seal(attestation) {
      if (signer === undefined) throw new Error('a form without a key cannot seal')
      const body = encode(attestation)
      return new Uint8Array(Buffer.concat([signer.sign(message(body)), body]))
    },
    open(bytes) {
      if (bytes.byteLength > MAX_ATTESTATION_BYTES)
        throw new Refusal('Oversize', `attestation: ${bytes.byteLength} bytes, the limit is ${MAX_ATTESTATION_BYTES}`)
      if (bytes.byteLength <= SIGNATURE_BYTES) throw new Refusal('Malformed', 'attestation: shorter than its signature')
      const body = bytes.subarray(SIGNATURE_BYTES)
      const parsed = attestationSchema.safeParse(decode(body, MAX_ATTESTATION_BYTES, 'attestation'))
      if (!parsed.success) throw new Refusal('Malformed', `attestation: ${explain(parsed.error)}`)
      if (!verifyEd25519(keyOf(parsed.data.peer), message(body), bytes.subarray(0, SIGNATURE_BYTES)))
        throw new Refusal('WrongSignature', `attestation: not signed by ${parsed.data.peer}, the peer that it names`)
      return parsed.data
    }
  }
}
