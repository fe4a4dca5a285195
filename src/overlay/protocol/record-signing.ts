/**
 * How peers sign what they publish (SPEC T11, O29): record and annex are signed with its libp2p Ed25519 key, and the
 * public key is read from the peer id inside, so no peer can sign for another one, and no key needs to be looked up.
 *
 * Sealed form: 64 bytes of signature, then the record or annex as JSON; the signature covers a domain prefix and those
 * exact bytes. JSON, not CBOR: a few bytes of CBOR can claim an array of millions.
 */
import type { KeyObject } from 'node:crypto'
import { hash } from 'node:crypto'
import type { z } from 'zod'
import { decode, encode, explain } from '../../canonical-json.ts'
import { Refusal } from '../../errors.ts'
import {
  peerIdOf,
  privateKeyFromSeed,
  publicKeyOfPeer,
  type Signer,
  signerOf,
  verifyEd25519
} from '../../trust/keys.ts'
import type { Trust } from '../../trust/trust.ts'
import { type Annex, annexSchema, MAX_ANNEX_BYTES, type SignedAnnex, signedAnnex } from './annex.ts'
import type { Authority } from './events.ts'
import { MAX_RECORD_BYTES, type PeerRecord, recordSchema, type SignedRecord, signedRecord } from './record.ts'

const SIGNATURE_BYTES = 64
/** Key objects kept, the oldest goes first: a view holds a few hundred peers. */
const MAX_KEYS = 1024

/** A kind of document that a peer signs of itself. */
interface Form<Body, Signed> {
  readonly what: string
  /** The same key signs libp2p's handshakes and the other kinds: the prefix keeps them apart. */
  readonly domain: string
  readonly maxBytes: number
  readonly schema: z.ZodType<Body>
  readonly signed: (body: Body, bytes: Uint8Array, hash53: (text: string) => number) => Signed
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

/** Signs a body under a domain, by default that of records. It is not validated. */
export function seal(body: Uint8Array, signer: Signer, domain = RECORD.domain): Uint8Array {
  return new Uint8Array(Buffer.concat([signer.sign(message(domain, body)), body]))
}

/** The 53-bit prefix of a text's sha-256: exact as a number, used for salted orders and shares. */
export function hash53(text: string): number {
  const digest = hash('sha256', text, 'buffer')
  return digest.readUIntBE(0, 6) * 32 + (digest[6]! >> 3)
}

/** The keys of peers, by their ids. */
function keyRing(): (peer: string) => KeyObject {
  const keys = new Map<string, KeyObject>()
  return (peer) => {
    const known = keys.get(peer)
    if (known !== undefined) return known
    const key = publicKeyOfPeer(peer)
    if (keys.size >= MAX_KEYS) keys.delete(keys.keys().next().value!)
    keys.set(peer, key)
    return key
  }
}

/** Opens sealed documents of any peer. Synchronous, memoised by identity of the bytes, throws Refusal. */
function opener<Body extends { readonly peer: string }, Signed>(
  form: Form<Body, Signed>,
  keyOf: (peer: string) => KeyObject,
  opened: WeakMap<Uint8Array, Signed>
): (bytes: Uint8Array) => Signed {
  const { what, domain, maxBytes, schema } = form
  return (bytes) => {
    const known = opened.get(bytes)
    if (known !== undefined) return known
    if (bytes.byteLength > maxBytes)
      throw new Refusal('Oversize', `${what}: ${bytes.byteLength} bytes, the limit is ${maxBytes}`)
    if (bytes.byteLength <= SIGNATURE_BYTES) throw new Refusal('Malformed', `${what}: shorter than its signature`)
    const body = bytes.subarray(SIGNATURE_BYTES)
    const parsed = schema.safeParse(decode(body, maxBytes, what))
    if (!parsed.success) throw new Refusal('Malformed', `${what}: ${explain(parsed.error)}`)
    if (!verifyEd25519(keyOf(parsed.data.peer), message(domain, body), bytes.subarray(0, SIGNATURE_BYTES)))
      throw new Refusal('WrongSignature', `${what}: not signed by ${parsed.data.peer}, the peer that it names`)
    const signed = form.signed(parsed.data, bytes, hash53)
    opened.set(bytes, signed)
    return signed
  }
}

/**
 * @param peerKey the peer's libp2p Ed25519 private key: 32 bytes of seed, or libp2p's `raw` of 64 that begins with it
 * @returns the functions that `Peer` is given, and the peer's id
 */
export function authority(trust: Trust, peerKey: Uint8Array): Authority & { readonly peer: string } {
  const privateKey = privateKeyFromSeed(peerKey.subarray(0, 32))
  const peer = peerIdOf(privateKey)
  const signer = signerOf(privateKey)
  const keyOf = keyRing()
  const records = new WeakMap<Uint8Array, SignedRecord>()
  const annexes = new WeakMap<Uint8Array, SignedAnnex>()
  /** What is signed here need not be verified here. */
  const sealed = <Body extends { readonly peer: string }, Signed>(
    { what, domain, maxBytes, signed }: Form<Body, Signed>,
    opened: WeakMap<Uint8Array, Signed>,
    said: Body
  ): Uint8Array => {
    if (said.peer !== peer) throw new Error(`a peer speaks for itself: ${peer} cannot seal the ${what} of ${said.peer}`)
    const body = encode(said)
    const mostBytes = maxBytes - SIGNATURE_BYTES
    if (body.byteLength > mostBytes)
      throw new Refusal('Oversize', `${what}: ${body.byteLength} bytes, the limit is ${mostBytes}`)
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
