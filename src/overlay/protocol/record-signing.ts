/**
 * Signs and verifies records and annexes (SPEC T11, O29). A peer signs with its libp2p Ed25519 key. The verifier derives the
 * public key from the peer id in the document, so no peer can sign for another, and no key has to be looked up.
 *
 * A sealed document is a 64-byte signature followed by JSON. The signature covers a domain prefix and those exact bytes. The
 * format is not CBOR, because a few bytes of CBOR can declare an array with millions of elements.
 */
import { hash, type KeyObject } from 'node:crypto'
import type { z } from 'zod'
import { setBounded } from '../../caches.ts'
import { checkSize, decode, encode, explain } from '../../canonical-json.ts'
import { PlacedRefusal, Refusal } from '../../errors.ts'
import {
  peerIdOf,
  privateKeyFromSeed,
  publicKeyOfPeer,
  type Signer,
  signerOf,
  verifyEd25519
} from '../../trust/keys.ts'
import type { Trust } from '../../trust/trust.ts'
import { readKnownFields, type UnknownFields } from '../../unknown-fields.ts'
import { type Annex, annexSchema, MAX_ANNEX_BYTES, type SignedAnnex, signedAnnex } from './annex.ts'
import type { Authority } from './events.ts'
import { MAX_RECORD_BYTES, type PeerRecord, recordSchema, type SignedRecord, signedRecord } from './record.ts'

const SIGNATURE_BYTES = 64
/** The size of the cache of public keys, which evicts the oldest key first. A view holds only a few hundred peers. */
const MAX_KEYS = 1024

/** A kind of document that a peer signs about itself. */
interface Format<Body> {
  readonly what: string
  /** The prefix of the signed bytes. It is needed because the same key also signs libp2p handshakes and other documents. */
  readonly domain: string
  readonly maxBytes: number
  readonly schema: z.ZodType<Body>
}

/** A format whose documents are stored and forwarded. `signed` builds the value that is stored. */
interface Form<Body, Signed> extends Format<Body> {
  readonly signed: (body: Body, bytes: Uint8Array, hash53: (text: string) => number, unknown?: UnknownFields) => Signed
}

const RECORD: Form<PeerRecord, SignedRecord> = {
  ...{ what: 'record', domain: 'upstart-peer record 1\n', maxBytes: MAX_RECORD_BYTES },
  ...{ schema: recordSchema, signed: signedRecord }
}
const ANNEX: Form<Annex, SignedAnnex> = {
  ...{ what: 'annex', domain: 'upstart-peer annex 1\n', maxBytes: MAX_ANNEX_BYTES },
  ...{ schema: annexSchema, signed: signedAnnex }
}

const message = (domain: string, body: Uint8Array): Uint8Array => Buffer.concat([Buffer.from(domain), body])

/** Signs a body without validating it. The default domain is that of records. */
export function seal(body: Uint8Array, signer: Signer, domain = RECORD.domain): Uint8Array {
  return new Uint8Array(Buffer.concat([signer.sign(message(domain, body)), body]))
}

/** Returns the first 53 bits of a string's SHA-256, which is as much as a number can hold exactly. */
export function hash53(text: string): number {
  const digest = hash('sha256', text, 'buffer')
  return digest.readUIntBE(0, 6) * 32 + (digest[6]! >> 3)
}

/** Returns a cached lookup from a peer id to its public key. */
export function keyRing(): (peer: string) => KeyObject {
  const keys = new Map<string, KeyObject>()
  return (peer) => {
    const known = keys.get(peer)
    if (known !== undefined) return known
    const key = publicKeyOfPeer(peer)
    setBounded(keys, peer, key, MAX_KEYS)
    return key
  }
}

interface Opened<Body> {
  readonly body: Body
  readonly unknown: UnknownFields | undefined
}

/** Parses a sealed document, and verifies that the peer named in it has signed it. @throws Refusal otherwise */
export function unseal<Body extends { readonly peer: string }>(
  { what, maxBytes, schema, domain }: Format<Body>,
  keyOf: (peer: string) => KeyObject,
  bytes: Uint8Array
): Opened<Body> {
  checkSize(bytes, maxBytes, what)
  if (bytes.byteLength <= SIGNATURE_BYTES)
    throw new Refusal('Malformed', `${what}: it is too short to contain a signature and a body`)
  const { result, unknown } = readKnownFields(schema, decode(bytes.subarray(SIGNATURE_BYTES), maxBytes, what))
  if (!result.success) throw new PlacedRefusal('Malformed', what, explain(result.error))
  const { peer } = result.data
  const signed = message(domain, bytes.subarray(SIGNATURE_BYTES))
  if (!verifyEd25519(keyOf(peer), signed, bytes.subarray(0, SIGNATURE_BYTES)))
    throw new Refusal('WrongSignature', `${what}: it names peer ${peer}, but is not signed by that peer`)
  return { body: result.data, unknown }
}

/** Returns `unseal` for one format. Results are cached by the identity of the byte array. */
function opener<Body extends { readonly peer: string }, Signed>(
  form: Form<Body, Signed>,
  keyOf: (peer: string) => KeyObject,
  opened: WeakMap<Uint8Array, Signed>
): (bytes: Uint8Array) => Signed {
  return (bytes) =>
    opened.getOrInsertComputed(bytes, () => {
      const { body, unknown } = unseal(form, keyOf, bytes)
      return form.signed(body, bytes, hash53, unknown)
    })
}

/**
 * @param peerKey the peer's Ed25519 private key, either as a 32-byte seed or as libp2p's 64-byte `raw` form
 * @returns the cryptographic functions that `Peer` needs, and the peer's id
 */
export function authority(trust: Trust, peerKey: Uint8Array): Authority & { readonly peer: string } {
  const privateKey = privateKeyFromSeed(peerKey.subarray(0, 32))
  const peer = peerIdOf(privateKey)
  const signer = signerOf(privateKey)
  const keyOf = keyRing()
  const records = new WeakMap<Uint8Array, SignedRecord>()
  const annexes = new WeakMap<Uint8Array, SignedAnnex>()
  /** Seals a document and adds it to the cache, so that this peer never verifies its own signature. */
  const sealed = <Body extends { readonly peer: string }, Signed>(
    { what, domain, maxBytes, signed }: Form<Body, Signed>,
    opened: WeakMap<Uint8Array, Signed>,
    said: Body
  ): Uint8Array => {
    if (said.peer !== peer) throw new Error(`peer ${peer} cannot sign the ${what} of another peer (${said.peer})`)
    const body = encode(said)
    checkSize(body, maxBytes - SIGNATURE_BYTES, what)
    const bytes = seal(body, signer, domain)
    opened.set(bytes, signed(said, bytes, hash53))
    return bytes
  }
  return {
    peer,
    fleet: trust.fleet,
    trust,
    hash53,
    openRecord: opener(RECORD, keyOf, records),
    sealRecord: (record) => sealed(RECORD, records, record),
    openAnnex: opener(ANNEX, keyOf, annexes),
    sealAnnex: (annex) => sealed(ANNEX, annexes, annex)
  }
}
