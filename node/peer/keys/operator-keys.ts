/**
 * Reads and writes the Ed25519 keys that sign upgrades and operator commands. Keys are stored as PEM files. A private
 * key is never overwritten, and only its owner can read it. The public key is stored next to the private key as `NAME.pub`, and
 * is the key that the root lists.
 */

import { createPrivateKey, createPublicKey, generateKeyPairSync, type KeyObject } from 'node:crypto'
import { existsSync } from 'node:fs'
import { open, stat } from 'node:fs/promises'
import { mistakenFor } from '../../../src/canonical-json.ts'
import { Refusal } from '../../../src/errors.ts'
import { formatCommand, system } from '../../../src/remedy.ts'
import {
  keyIdOf,
  type PublicKey,
  publicKeyFromRaw,
  publicKeyOf,
  type Signer,
  signerOf
} from '../../../src/trust/keys.ts'
import { MAX_SHORT_FILE_BYTES, readBounded } from '../../base/files/bounded-file.ts'
import { unreadable, unwritable } from '../../base/os/system-errors.ts'
import { isSealed, openKey, sealedPublic, sealKey } from './encrypted-key.ts'
import { readPassphrase } from './passphrase.ts'

export interface KeyPairFiles {
  privatePath: string
  publicPath: string
  keyid: string
}

async function writeExclusively(path: string, text: string, mode: number): Promise<void> {
  await using handle = await open(path, 'wx', mode).catch((cause: NodeJS.ErrnoException) => {
    if (cause.code !== 'EEXIST') return unwritable(path)(cause)
    throw new Refusal('Usage', `${path} exists, and keys are never overwritten`, {
      fix: 'choose another name, or move the existing file',
      cause
    })
  })
  await handle.writeFile(text)
  await handle.sync()
}

/** Generates a key pair in `path` (mode 0600) and `path.pub`. The private key is encrypted if a passphrase is given. */
export async function generateKeyFiles(path: string, passphrase?: string): Promise<KeyPairFiles> {
  const { privateKey, publicKey } = generateKeyPairSync('ed25519')
  const plain = () => privateKey.export({ format: 'pem', type: 'pkcs8' }) as string
  const secret = passphrase === undefined ? plain() : await sealKey(privateKey, passphrase)
  await writeExclusively(path, secret, 0o600)
  await writeExclusively(`${path}.pub`, publicKey.export({ format: 'pem', type: 'spki' }) as string, 0o644)
  return { privatePath: path, publicPath: `${path}.pub`, keyid: keyIdOf(publicKeyOf(publicKey)) }
}

const KEY_FIX = 'specify a key file that "upstart keygen" wrote'

const readText = async (path: string): Promise<string> => String(await readBounded(path, MAX_SHORT_FILE_BYTES, KEY_FIX))

function parsed(path: string, text: string, parse: () => KeyObject, what: string): KeyObject {
  try {
    return parse()
  } catch (cause) {
    const isPublic = what === 'a private key' && text.includes('BEGIN PUBLIC KEY')
    const mistaken = isPublic
      ? { problem: 'it is a public key', fix: `use the private key ${path.replace(/\.pub$/, '')}` }
      : mistakenFor(Buffer.from(text))
    const { problem, fix } = mistaken ?? { problem: `not ${what} in PEM`, fix: KEY_FIX }
    throw new Refusal('Malformed', `${path}: ${problem}`, { fix, cause })
  }
}

/** Reads a plain or encrypted key from `upstart keygen`, or a PKCS #8 key encrypted by OpenSSL. */
async function readPrivateKey(path: string): Promise<KeyObject> {
  const text = await readText(path)
  if (isSealed(text)) return await openKey(text, await readPassphrase(path), path)
  if (!text.includes('BEGIN ENCRYPTED PRIVATE KEY'))
    return parsed(path, text, () => createPrivateKey(text), 'a private key')
  const passphrase = await readPassphrase(path)
  try {
    return createPrivateKey({ key: text, passphrase })
  } catch (cause) {
    throw new Refusal('WrongPassphrase', `${path}: wrong passphrase, or the file was changed`, { cause })
  }
}

/** The read permission bits for the group and for others. */
const OTHERS_READ = 0o044

/** Returns a warning with a fix if the file is an unencrypted private key that other users can read, and otherwise undefined. */
export async function describeExposure(path: string): Promise<string | undefined> {
  // A missing file is not reported here, because the command may not need the key at all.
  if (!existsSync(path)) return undefined
  const { mode } = await stat(path).catch(unreadable(path, KEY_FIX))
  if ((mode & OTHERS_READ) === 0) return undefined
  const text = await readText(path)
  if (!text.includes('BEGIN PRIVATE KEY')) return undefined
  return `${path}: other users of this host can read this private key; run: ${formatCommand(system`chmod 600 ${path}`)}`
}

export async function readSigner(path: string): Promise<Signer> {
  return signerOf(await readPrivateKey(path))
}

/** Reads the 32-byte secret of a key file. A client uses it to prove that it owns a ticket. */
export async function readSeed(path: string): Promise<Uint8Array> {
  const { d } = (await readPrivateKey(path)).export({ format: 'jwk' })
  return Uint8Array.fromBase64(d!, { alphabet: 'base64url' })
}

/** Reads the public key from either the public or the private key file. */
export async function readPublicKey(path: string): Promise<PublicKey> {
  const text = await readText(path)
  if (isSealed(text)) return publicKeyOf(publicKeyFromRaw(sealedPublic(text, path)))
  return publicKeyOf(parsed(path, text, () => createPublicKey(text), 'a key'))
}
