/** Signs documents as a later release would, with fields that this release does not know. */
import { encode, signedText } from '../../src/canonical-json.ts'
import { seal } from '../../src/overlay/protocol/record-signing.ts'
import { privateKeyFromSeed, type Signer, signerOf } from '../../src/trust/keys.ts'

/** Changes the signed part of TUF metadata, and signs the result. */
export function signLater(bytes: Uint8Array, signers: readonly Signer[], change: (signed: any) => void): Uint8Array {
  const { signed } = JSON.parse(new TextDecoder().decode(bytes))
  change(signed)
  const text = Buffer.from(signedText(signed))
  const signatures = signers.map((one) => ({ keyid: one.keyid, sig: Buffer.from(one.sign(text)).toString('hex') }))
  return encode({ signed, signatures: signatures.sort((a, b) => (a.keyid < b.keyid ? -1 : 1)) })
}

/** Adds fields to the body of an entry, a statement, a ticket, an acceptance or a directive. */
export const withFields = (bytes: Uint8Array, signers: readonly Signer[], fields: object): Uint8Array =>
  signLater(bytes, signers, (signed) => {
    Object.assign(signed[Object.keys(signed).find((name) => name.startsWith('x-upstart-'))!], fields)
  })

export function recordWithFields(record: Uint8Array, seed: Uint8Array, fields: object): Uint8Array {
  const body = JSON.parse(new TextDecoder().decode(record.subarray(64)))
  return seal(encode({ ...body, ...fields }), signerOf(privateKeyFromSeed(seed)))
}
