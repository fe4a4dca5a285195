/**
 * Converts Ed25519 keys to and from their two representations: TUF keys for people, and libp2p ids for peers (SPEC T1, T11).
 * Generating a key needs randomness, so that is done in `node/peer/keys/operator-keys.ts`.
 */

import { createPrivateKey, createPublicKey, type KeyObject, sign, verify } from 'node:crypto'
import { fromString } from 'uint8arrays/from-string'
import { toString as encodeString } from 'uint8arrays/to-string'
import { canonicalHash } from '../canonical-json.ts'
import { Refusal } from '../errors.ts'
import { advise, upstart } from '../remedy.ts'

/** A TUF key as `root.json` lists it. */
export interface PublicKey {
  keytype: 'ed25519'
  scheme: 'ed25519'
  keyval: { public: string }
}

/** Signs with one private key, regardless of where that key is stored. */
export interface Signer {
  readonly keyid: string
  readonly key: PublicKey
  /** Returns the 64-byte Ed25519 signature of the message. */
  sign(message: Uint8Array): Uint8Array
}

const SPKI = fromString('302a300506032b6570032100', 'base16')
const PKCS8 = fromString('302e020100300506032b657004220420', 'base16')
/** The bytes that precede the public key in an Ed25519 peer id: the headers of an identity multihash and of a protobuf key. */
const PEER_ID = fromString('002408011220', 'base16')

function der(prefix: Uint8Array, raw: Uint8Array): Buffer {
  return Buffer.concat([prefix, raw])
}

export function publicKeyFromRaw(raw: Uint8Array): KeyObject {
  return createPublicKey({ key: der(SPKI, raw), format: 'der', type: 'spki' })
}

export function privateKeyFromSeed(seed: Uint8Array): KeyObject {
  return createPrivateKey({ key: der(PKCS8, seed), format: 'der', type: 'pkcs8' })
}

/** Returns the raw public key, given either the public or the private Ed25519 key. */
export function rawPublicKey(key: KeyObject): Uint8Array {
  if (key.asymmetricKeyType !== 'ed25519') {
    throw new Refusal('Malformed', `the key is ${key.asymmetricKeyType}, but only Ed25519 keys are supported`, {
      fix: advise('repair', 'create an Ed25519 key', upstart`keygen NAME`)
    })
  }
  return fromString(key.export({ format: 'jwk' }).x as string, 'base64url')
}

export function publicKeyOf(key: KeyObject): PublicKey {
  return { keytype: 'ed25519', scheme: 'ed25519', keyval: { public: encodeString(rawPublicKey(key), 'base16') } }
}

/** TUF defines a key's id as the hash of its canonical form, so the same key cannot be counted twice under different ids. */
export function keyIdOf(key: PublicKey): string {
  return canonicalHash(key)
}

export function signerOf(privateKey: KeyObject): Signer {
  const key = publicKeyOf(privateKey)
  return { key, keyid: keyIdOf(key), sign: (message) => new Uint8Array(sign(null, message, privateKey)) }
}

export function verifyEd25519(key: KeyObject, message: Uint8Array, signature: Uint8Array): boolean {
  return verify(null, message, key, signature)
}

export function peerIdOf(key: KeyObject): string {
  return encodeString(der(PEER_ID, rawPublicKey(key)), 'base58btc')
}

/** Extracts the public key from an Ed25519 peer id (12D3KooW…). */
export function publicKeyOfPeer(peer: string): KeyObject {
  let bytes: Uint8Array
  try {
    bytes = fromString(peer, 'base58btc')
  } catch (cause) {
    throw new Refusal('Malformed', `${peer} is not a peer id: it is not base58`, { cause })
  }
  const prefix = bytes.subarray(0, PEER_ID.length)
  if (bytes.length !== PEER_ID.length + 32 || !PEER_ID.every((byte, at) => byte === prefix[at])) {
    throw new Refusal('Malformed', `${peer} is not the id of an Ed25519 peer; Ed25519 peer ids begin with 12D3KooW`)
  }
  return publicKeyFromRaw(bytes.subarray(PEER_ID.length))
}
