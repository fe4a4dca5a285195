/**
 * Keys of operators and releasers (SPEC C2): Ed25519 in PEM files. A private key is never overwritten, and readable by its owner
 * only. The public key, which roots contain, is the file `NAME.pub` beside it.
 */
import { createPrivateKey, createPublicKey, generateKeyPairSync, type KeyObject } from 'node:crypto'
import { existsSync } from 'node:fs'
import { open, readFile, stat } from 'node:fs/promises'
import { mistakenFor } from '../../src/canonical-json.ts'
import { Refusal } from '../../src/errors.ts'
import { keyIdOf, type PublicKey, publicKeyFromRaw, publicKeyOf, type Signer, signerOf } from '../../src/trust/keys.ts'
import { unreadable, unwritable } from '../os/system-errors.ts'
import { isSealed, openKey, sealedPublic, sealKey } from './encrypted-key.ts'
import { readPassphrase } from './passphrase.ts'

export interface KeyPairFiles {
  privatePath: string
  publicPath: string
  keyid: string
}

async function writeExclusively(path: string, text: string, mode: number): Promise<void> {
  const handle = await open(path, 'wx', mode).catch((cause: NodeJS.ErrnoException) => {
    if (cause.code !== 'EEXIST') return unwritable(path)(cause)
    throw new Refusal('Usage', `${path} exists, and keys are never overwritten`, {
      fix: 'choose another name, or move it away',
      cause
    })
  })
  try {
    await handle.writeFile(text)
    await handle.sync()
  } finally {
    await handle.close()
  }
}

/** Makes a key pair: `path` (mode 0600), encrypted if a passphrase is given, and `path.pub`. */
export async function generateKeyFiles(path: string, passphrase?: string): Promise<KeyPairFiles> {
  const { privateKey, publicKey } = generateKeyPairSync('ed25519')
  const plain = () => privateKey.export({ format: 'pem', type: 'pkcs8' }) as string
  const secret = passphrase === undefined ? plain() : await sealKey(privateKey, passphrase)
  await writeExclusively(path, secret, 0o600)
  await writeExclusively(`${path}.pub`, publicKey.export({ format: 'pem', type: 'spki' }) as string, 0o644)
  return { privatePath: path, publicPath: `${path}.pub`, keyid: keyIdOf(publicKeyOf(publicKey)) }
}

const KEY_FIX = 'give a key file that "upstart keygen" wrote'

const readText = (path: string): Promise<string> => readFile(path, 'utf8').catch(unreadable(path, KEY_FIX))

function parsed(path: string, text: string, parse: () => KeyObject, what: string): KeyObject {
  try {
    return parse()
  } catch (cause) {
    const isPublic = what === 'a private key' && text.includes('BEGIN PUBLIC KEY')
    const mistaken = isPublic
      ? { problem: 'it is a public key', fix: `give the private one, ${path.replace(/\.pub$/, '')}` }
      : mistakenFor(Buffer.from(text))
    const { problem, fix } = mistaken ?? {
      problem: `not ${what} in PEM`,
      fix: 'give a key file that "upstart keygen" wrote'
    }
    throw new Refusal('Malformed', `${path}: ${problem}`, { fix, cause })
  }
}

/** Reads a key that this program wrote, encrypted or not, or one that OpenSSL encrypted (PKCS #8). */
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

/** Reading rights of the group and of all other users. */
const OTHERS_READ = 0o044

/**
 * Whether a private key without a passphrase can be read by other users of this host: in words, with the fix; undefined if it
 * cannot, or if the file is no such key.
 */
export async function exposureOf(path: string): Promise<string | undefined> {
  // Whether the command needs the key at all is for it to say.
  if (!existsSync(path)) return undefined
  const { mode } = await stat(path).catch(unreadable(path, KEY_FIX))
  if ((mode & OTHERS_READ) === 0) return undefined
  const text = await readText(path)
  if (!text.includes('BEGIN PRIVATE KEY')) return undefined
  return `${path}: other users of this host can read this private key; run: chmod 600 ${path}`
}

export async function readSigner(path: string): Promise<Signer> {
  return signerOf(await readPrivateKey(path))
}

/** The 32 secret bytes of a key file, by which a client proves that a ticket is its own. */
export async function readSeed(path: string): Promise<Uint8Array> {
  const { d } = (await readPrivateKey(path)).export({ format: 'jwk' })
  return new Uint8Array(Buffer.from(d!, 'base64url'))
}

/** The public key, from the file of the private or of the public key. */
export async function readPublicKey(path: string): Promise<PublicKey> {
  const text = await readText(path)
  if (isSealed(text)) return publicKeyOf(publicKeyFromRaw(sealedPublic(text, path)))
  return publicKeyOf(parsed(path, text, () => createPublicKey(text), 'a key'))
}
