/** Decodes a JSON body, and encodes its replacement in the same character set (SPEC Y33). */
import { isAscii, isUtf8 } from 'node:buffer'

export interface DecodedJson {
  /** It includes the byte order mark. */
  text: string
  encode(text: string): Uint8Array
}

const LAST_ASCII = 0x7f

/** Returns the standard name of the character set that a content type declares. An unknown one counts as UTF-8. */
export function charsetOf(contentType: string | null): string {
  const label = /;[\t ]*charset=[\t ]*"?([^\s";]+)/i.exec(contentType ?? '')?.[1]
  try {
    return label === undefined ? 'utf-8' : new TextDecoder(label).encoding
  } catch {
    return 'utf-8'
  }
}

/** JSON begins with a byte order mark or with an ASCII character. */
function detectUtf16([first, second]: Uint8Array): string | undefined {
  if (first === 0 || (first === 0xfe && second === 0xff)) return 'utf-16be'
  return second === 0 || (first === 0xff && second === 0xfe) ? 'utf-16le' : undefined
}

/** Returns the bytes of each non-ASCII character in a body, as a Latin-1 string. Node has no encoders for such character sets. */
function listCharacters(bytes: Uint8Array, charset: string): Map<string, string> {
  const decoder = new TextDecoder(charset)
  const known = new Map<string, string>()
  let pending = ''
  for (let at = 0; at < bytes.length; at++) {
    if (pending === '' && bytes[at]! <= LAST_ASCII) continue
    pending += String.fromCharCode(bytes[at]!)
    const character = decoder.decode(bytes.subarray(at, at + 1), { stream: true })
    if (character === '') continue
    known.set(character, pending)
    pending = ''
  }
  return known
}

const toEscapes = (character: string): string =>
  character.replaceAll(/./gs, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`)

/** Other characters occur only in strings, where JSON can escape them in any character set. */
const encodeWith = (known: ReadonlyMap<string, string>, text: string): Buffer =>
  Buffer.from(
    text.replaceAll(/\P{ASCII}/gu, (character) => known.get(character) ?? toEscapes(character)),
    'latin1'
  )

export function encodeJson(text: string, charset: string): Uint8Array {
  if (charset === 'utf-8') return Buffer.from(text)
  if (charset === 'utf-16le') return Buffer.from(text, 'utf16le')
  return charset === 'utf-16be' ? Buffer.from(text, 'utf16le').swap16() : encodeWith(new Map(), text)
}

/** @throws TypeError if the bytes are neither Unicode nor valid in the declared character set */
export function decodeJson(bytes: Uint8Array, declared: string): DecodedJson {
  // Some frameworks declare Latin-1 for any body, including one in UTF-8.
  const isUnicode = declared.startsWith('utf-') || (!isAscii(bytes) && isUtf8(bytes))
  const charset = detectUtf16(bytes) ?? (isUnicode ? 'utf-8' : declared)
  const text = new TextDecoder(charset, { fatal: true, ignoreBOM: true }).decode(bytes)
  if (charset.startsWith('utf-')) return { text, encode: (written) => encodeJson(written, charset) }
  return { text, encode: (written) => encodeWith(listCharacters(bytes, charset), written) }
}
