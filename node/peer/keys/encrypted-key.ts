/**
 * The file format of a private key that is encrypted with a passphrase. scrypt derives an encryption key from the
 * passphrase. AES-256-GCM encrypts the 32-byte secret and authenticates the other fields of the file. The public key can be
 * read without the passphrase.
 */
import { createCipheriv, createDecipheriv, type KeyObject, randomBytes, scrypt } from 'node:crypto'
import { promisify } from 'node:util'
import { z } from 'zod'
import { encode, explain } from '../../../src/canonical-json.ts'
import { Refusal } from '../../../src/errors.ts'
import { privateKeyFromSeed, publicKeyOf } from '../../../src/trust/keys.ts'

const FORMAT = 'upstart-key-1'
const CIPHER = 'aes-256-gcm'
const TAG_BYTES = 16
/** These are OWASP's parameters for scrypt (N = 2¹⁷, r = 8, p = 1). Each guess takes 128 MiB and a few tenths of a second. */
const COST = 2 ** 17
const BLOCK = 8

const hex = (bytes: number) =>
  z.string().regex(new RegExp(`^[0-9a-f]{${2 * bytes}}$`), `${bytes} bytes in lower-case hex`)
const sealedSchema = z.strictObject({
  format: z.literal(FORMAT),
  public: hex(32),
  /** The cost has an upper and a lower limit, so that a file can neither exhaust memory nor make guessing cheap. */
  cost: z.union([z.literal(2 ** 15), z.literal(2 ** 16), z.literal(COST), z.literal(2 ** 18)]),
  salt: hex(16),
  nonce: hex(12),
  sealed: hex(32 + TAG_BYTES)
})
type Sealed = z.infer<typeof sealedSchema>

const derive = promisify<string, Uint8Array, number, object, Buffer>(scrypt)
const deriveKey = (passphrase: string, { salt, cost }: Pick<Sealed, 'salt' | 'cost'>): Promise<Buffer> =>
  derive(passphrase.normalize('NFKC'), Buffer.from(salt, 'hex'), 32, {
    N: cost,
    r: BLOCK,
    p: 1,
    maxmem: 256 * cost * BLOCK
  })

/** Encodes the additional authenticated data. Changing any of these fields makes decryption fail. */
const authenticatedData = ({ sealed: _, ...rest }: Sealed): Uint8Array => encode(rest)

export const isSealed = (text: string): boolean => text.trimStart().startsWith('{')

export async function sealKey(privateKey: KeyObject, passphrase: string): Promise<string> {
  const { d } = privateKey.export({ format: 'jwk' })
  const draft: Sealed = {
    format: FORMAT,
    public: publicKeyOf(privateKey).keyval.public,
    cost: COST,
    salt: randomBytes(16).toString('hex'),
    nonce: randomBytes(12).toString('hex'),
    sealed: ''
  }
  const cipher = createCipheriv(CIPHER, await deriveKey(passphrase, draft), Buffer.from(draft.nonce, 'hex'))
  cipher.setAAD(authenticatedData(draft))
  const secret = Buffer.concat([cipher.update(Buffer.from(d!, 'base64url')), cipher.final(), cipher.getAuthTag()])
  return `${JSON.stringify({ ...draft, sealed: secret.toString('hex') }, null, 2)}\n`
}

/** Returns the raw public key. It is not authenticated until the file is decrypted. */
export function sealedPublic(text: string, path: string): Uint8Array {
  return Buffer.from(parse(text, path).public, 'hex')
}

/**
 * Decrypts a key file.
 * @throws Refusal `WrongPassphrase` if the passphrase is wrong or the file was modified. The two cases cannot be distinguished.
 */
export async function openKey(text: string, passphrase: string, path: string): Promise<KeyObject> {
  const sealed = parse(text, path)
  const secret = Buffer.from(sealed.sealed, 'hex')
  const decipher = createDecipheriv(CIPHER, await deriveKey(passphrase, sealed), Buffer.from(sealed.nonce, 'hex'))
  decipher.setAAD(authenticatedData(sealed))
  decipher.setAuthTag(secret.subarray(-TAG_BYTES))
  try {
    return privateKeyFromSeed(Buffer.concat([decipher.update(secret.subarray(0, -TAG_BYTES)), decipher.final()]))
  } catch (cause) {
    throw new Refusal('WrongPassphrase', `${path}: wrong passphrase, or the file was changed`, { cause })
  }
}

function parse(text: string, path: string): Sealed {
  let value: unknown
  try {
    value = JSON.parse(text)
  } catch (cause) {
    throw new Refusal('Malformed', `${path}: not a key file`, {
      fix: 'specify a file that "upstart keygen" wrote',
      cause
    })
  }
  const parsed = sealedSchema.safeParse(value)
  if (parsed.success) return parsed.data
  throw new Refusal('Malformed', `${path}: not a key file: ${explain(parsed.error)}`, {
    fix: 'specify a file that "upstart keygen" wrote'
  })
}
