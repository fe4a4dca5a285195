/** Finds long runs of a secret's characters in a text, also where they are escaped or encoded (SPEC Y46). */

/** A shorter run would often be ordinary text. */
export const RUN_LENGTH = 8
/** The length for a value that may be only a setting, and for hexadecimal digits, of which each says little. */
export const LONG_RUN_LENGTH = 12
/** These limits bound the memory for a file with certificates. Whole values and lines are masked regardless. */
const MAX_ENCODED_LENGTH = 256
const MAX_RUNS = 50_000

/** Hiding a word in a well-known message would tell the reader that the password has that word. */
const WORD = /^[A-Za-z][a-z]{7}$/
const ESCAPE =
  /(?:%(?:25)?|\\x)([\da-f]{2})|\\u([\da-f]{4})|&#x([\da-f]{1,4});|&#(\d{1,5});|&(amp|lt|gt|quot|apos);|\\(\W)/gi
const ENTITIES: Readonly<Record<string, string>> = { amp: '&', lt: '<', gt: '>', quot: '"', apos: "'" }

export interface Range {
  start: number
  end: number
  name: string
}

export interface SecretPart {
  name: string
  text: string
  /** The length of the shortest run that is hidden. */
  minLength: number
}

/** The Base64 of a part depends on what precedes it, such as the user name in an `Authorization` header. */
function listEncodings(part: SecretPart): SecretPart[] {
  if (part.text.length > MAX_ENCODED_LENGTH) return [part]
  const bytes = Buffer.from(part.text)
  const shifted = [0, 1, 2].map((start) => bytes.subarray(start))
  const texts = [
    part.text,
    // A URL parser may take the part for a host name.
    part.text.toLowerCase(),
    bytes.toString('latin1').replaceAll(' ', '+'),
    bytes.toString('latin1'),
    ...shifted.flatMap((one) => [one.toString('base64'), one.toString('base64url')])
  ]
  const hex = bytes.toString('hex')
  return [
    ...texts.map((text) => ({ ...part, text })),
    ...[hex, hex.toUpperCase()].map((text) => ({ ...part, text, minLength: LONG_RUN_LENGTH }))
  ]
}

function decodeEscape([, byte, unit, hexEntity, decimal, entity, character]: RegExpExecArray): string {
  if (character !== undefined) return character
  if (entity !== undefined) return ENTITIES[entity.toLowerCase()]!
  const hex = byte ?? unit ?? hexEntity
  return String.fromCharCode(hex === undefined ? Number(decimal) : Number.parseInt(hex, 16))
}

/** Libraries disagree on which characters they escape, so the text is decoded. `offsets` leads back to the original. */
function decodeEscapes(text: string): { decoded: string; offsets: number[] } {
  const offsets: number[] = []
  let decoded = ''
  let position = 0
  for (const match of text.matchAll(ESCAPE)) {
    decoded += text.slice(position, match.index) + decodeEscape(match)
    for (let at = position; at <= match.index; at++) offsets.push(at)
    position = match.index + match[0].length
  }
  for (let at = position; at <= text.length; at++) offsets.push(at)
  return { decoded: decoded + text.slice(position), offsets }
}

/** The hash has 16 bits, so it depends only on the last `RUN_LENGTH` characters. */
const rollHash = (hash: number, code: number): number => ((hash << 2) ^ code) & 0xffff

/** An index of the shortest runs. Every line of a service passes through it, so a hash rules out most positions. */
export class SecretRuns {
  readonly #names = new Map<string, string>()
  readonly #hashes = new Uint8Array(0x10000)

  /** @param readable the text whose runs are no secret, even if a secret has them too */
  constructor(parts: readonly SecretPart[], readable: string) {
    const shortestFirst = parts.toSorted((a, b) => a.text.length - b.text.length)
    for (const { name, text, minLength } of shortestFirst.flatMap(listEncodings)) {
      let hash = 0
      for (let end = 1; end <= text.length && this.#names.size < MAX_RUNS; end++) {
        hash = rollHash(hash, text.charCodeAt(end - 1))
        for (const length of [minLength, LONG_RUN_LENGTH].filter((one) => one <= end)) {
          const run = text.slice(end - length, end)
          if (WORD.test(run) || readable.includes(run)) continue
          this.#names.set(run, name)
          this.#hashes[hash] = 1
        }
      }
    }
  }

  /** A longer run yields ranges that overlap. */
  find(text: string): Range[] {
    const plain = this.#findPlain(text)
    if (text.search(ESCAPE) === -1) return plain
    const { decoded, offsets } = decodeEscapes(text)
    const escaped = this.#findPlain(decoded).map((one) => ({
      ...one,
      start: offsets[one.start]!,
      end: offsets[one.end]!
    }))
    return [...plain, ...escaped]
  }

  #findPlain(text: string): Range[] {
    const ranges: Range[] = []
    let hash = 0
    for (let end = 1; end <= text.length; end++) {
      hash = rollHash(hash, text.charCodeAt(end - 1))
      if (this.#hashes[hash] === 0) continue
      for (const start of [end - RUN_LENGTH, end - LONG_RUN_LENGTH]) {
        const name = start < 0 ? undefined : this.#names.get(text.slice(start, end))
        if (name !== undefined) ranges.push({ start, end, name })
      }
    }
    return ranges
  }
}
