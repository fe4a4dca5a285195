/** Decodes text files in the encodings that common editors and shells produce, and parses JSON that may be damaged. */
import { Refusal } from './errors.ts'

/**
 * Decodes a text file.
 * @param name the file's name, for error messages
 * @throws Refusal Malformed if the file is neither valid UTF-8 nor valid UTF-16
 */
export function decodeText(name: string, bytes: Uint8Array): string {
  const encoding = detectEncoding(bytes)
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes)
  } catch {
    const text = new TextDecoder(encoding).decode(bytes)
    const line = text.slice(0, text.indexOf('\u{fffd}')).split(/\r\n?|\n/).length
    const fix = `save the file as ${/\.csv$/i.test(name) ? '"CSV UTF-8"' : 'UTF-8'}`
    throw new Refusal('Malformed', `${name}: line ${line}: a character is not valid ${encoding.toUpperCase()}`, { fix })
  }
}

/** Parses JSON, or returns undefined if the text is not valid JSON. */
export function tryParseJson(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    return undefined
  }
}

/** Detects the encoding from the byte-order mark, or from a zero byte in the first character, which is typical of UTF-16. */
function detectEncoding(bytes: Uint8Array): 'utf-8' | 'utf-16le' | 'utf-16be' {
  const [first, second] = bytes
  if ((first === 0xff && second === 0xfe) || (first !== 0 && second === 0)) return 'utf-16le'
  if ((first === 0xfe && second === 0xff) || (first === 0 && second !== 0)) return 'utf-16be'
  return 'utf-8'
}
