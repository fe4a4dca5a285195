/**
 * Builds the piece table of a bundle (SPEC U3). The table holds the SHA-256 of each piece, so that pieces can be verified
 * individually. Piece boundaries are content-defined, so content that two versions have in common mostly yields the same
 * pieces, even if it has moved within the bundle.
 */
import { createHash, hash, subtle } from 'node:crypto'
import { Refusal } from '../errors.ts'
import { type BundleTable, MAX_BUNDLE_BYTES, MAX_PIECE_BYTES, MAX_PIECES, MIN_PIECE_BYTES } from './manifest.ts'

/** Returns the smallest power of two, at least 256 KiB, that splits `length` bytes into at most 512 pieces. */
export function pieceLengthFor(length: number): number {
  if (length < 1 || length > MAX_BUNDLE_BYTES) {
    throw new Refusal('Oversize', `bundle: it is ${length} bytes long, but the limit is ${MAX_BUNDLE_BYTES}`, {
      fix: 'leave some files out of the bundle'
    })
  }
  let pieceLength = MIN_PIECE_BYTES
  while (Math.ceil(length / pieceLength) > MAX_PIECES) pieceLength *= 2
  return pieceLength
}

/** The minimum length of every piece except the last. Shorter pieces would cost more in messages and files than they save in bytes. */
const LEAST_BYTES = 128 * 1024
/** The number of preceding bytes that determine a boundary. It equals the number of bits in the rolling hash. */
const WINDOW = 32
/** A pseudo-random number for each byte value, for the rolling hash ("gear" hashing). */
const GEAR = Uint32Array.from({ length: 256 }, (_, byte) =>
  createHash('sha256').update(Uint8Array.of(byte)).digest().readUInt32LE()
)

/** Returns the minimum length with which a bundle certainly has few enough pieces. */
const leastFor = (length: number): number => Math.max(LEAST_BYTES, Math.ceil(length / MAX_PIECES))

/** Returns the minimum length with which a bundle was split. It cannot be read from a table whose pieces may have the largest size. */
export const leastOf = ({ length, pieceLength, lengths }: BundleTable): number =>
  lengths === undefined || pieceLength === MAX_PIECE_BYTES
    ? leastFor(length)
    : Math.max(LEAST_BYTES, Math.ceil(pieceLength / 4))

interface Piece {
  bytes: Uint8Array
  sha256: string
}

/** Pieces by their first bytes. */
type KnownPieces = ReadonlyMap<string, Piece>

const keyAt = (bytes: Uint8Array, at: number): string => bytes.subarray(at, at + WINDOW).join()
const hashOf = (bytes: Uint8Array): string => hash('sha256', bytes)

interface Cut {
  lengths: number[]
  most: number
  /** The hashes of the pieces that were known already, by index. */
  hashes: Map<number, string>
}

/**
 * Splits a bundle wherever the rolling hash of the last 32 bytes is below a threshold. Pieces average twice the minimum length
 * and never exceed four times that minimum. An edit moves only the boundaries near it.
 * @param least the minimum length of a piece
 * @param known pieces that were cut with the same minimum. They only save time, because a piece's own bytes determine its end.
 */
export function cutByContent(bundle: Uint8Array, least = leastFor(bundle.length), known?: KnownPieces): Cut {
  const cut: Cut = { lengths: [], most: Math.min(4 * least, MAX_PIECE_BYTES), hashes: new Map() }
  for (let start = 0; start < bundle.length; start += cut.lengths.at(-1)!) {
    const piece = known?.get(keyAt(bundle, start))
    if (piece !== undefined && Buffer.compare(piece.bytes, bundle.subarray(start, start + piece.bytes.length)) === 0) {
      cut.hashes.set(cut.lengths.length, piece.sha256)
      cut.lengths.push(piece.bytes.length)
    } else cut.lengths.push(findEnd(bundle, start, least, cut.most) - start)
  }
  return cut
}

function findEnd(bundle: Uint8Array, start: number, least: number, most: number): number {
  const low = 2 ** 32 / least
  const last = Math.min(start + most, bundle.length)
  let end = Math.min(start + least, last)
  let rolling = 0
  for (let at = end - WINDOW; at < end; at++) rolling = ((rolling << 1) + GEAR[bundle[at]!]!) >>> 0
  while (end < last && rolling >= low) {
    rolling = ((rolling << 1) + GEAR[bundle[end]!]!) >>> 0
    end += 1
  }
  return end
}

const remembered = new WeakMap<BundleTable, KnownPieces>()

/**
 * Splits bytes as an earlier bundle was split. A release and its rollback consist mostly of the same pieces, so `pieceTable` will
 * not cut and hash them again for the successors of that bundle.
 * @param bytes they must not be modified afterwards
 */
export function cutAndRemember(bytes: Uint8Array, earlier: BundleTable): Piece[] {
  let offset = 0
  const pieces = cutByContent(bytes, leastOf(earlier)).lengths.map((length) => {
    const part = bytes.subarray(offset, offset + length)
    offset += length
    return { bytes: part, sha256: hashOf(part) }
  })
  // The last piece ends with the bytes, and not at a boundary.
  remembered.set(earlier, new Map(pieces.slice(0, -1).map((piece) => [keyAt(piece.bytes, 0), piece])))
  return pieces
}

/**
 * Builds the piece table for a bundle of known length from a stream of chunks of any size. Without `cut`, the pieces have a
 * fixed length.
 */
export class PieceHasher {
  readonly #length: number
  readonly #pieceLength: number
  readonly #whole = createHash('sha256')
  readonly #lengths: readonly number[] | undefined
  readonly #pieces: string[] = []
  #piece = createHash('sha256')
  #taken = 0
  /** The number of bytes that are still missing from the current piece. */
  #room: number

  constructor(length: number, cut?: { lengths: readonly number[]; most: number }) {
    this.#length = length
    this.#pieceLength = cut?.most ?? pieceLengthFor(length)
    this.#lengths = cut?.lengths
    this.#room = this.#nextLength
  }

  get #nextLength(): number {
    return this.#lengths?.[this.#pieces.length] ?? this.#pieceLength
  }

  update(chunk: Uint8Array): void {
    this.#whole.update(chunk)
    for (let at = 0; at < chunk.length;) {
      const part = chunk.subarray(at, at + this.#room)
      this.#piece.update(part)
      this.#taken += part.length
      this.#room -= part.length
      at += part.length
      if (this.#room === 0) this.#closePiece()
    }
  }

  finish(): BundleTable {
    if (this.#room < this.#nextLength) this.#closePiece()
    if (this.#taken !== this.#length) {
      throw new Refusal(
        'Malformed',
        `bundle: it has ${this.#taken} bytes instead of ${this.#length} because it changed while it was being read`,
        { fix: 'try again' }
      )
    }
    return {
      length: this.#length,
      sha256: this.#whole.digest('hex'),
      pieceLength: this.#pieceLength,
      pieces: this.#pieces,
      ...(this.#lengths === undefined ? {} : { lengths: [...this.#lengths] })
    }
  }

  #closePiece(): void {
    this.#pieces.push(this.#piece.digest('hex'))
    this.#piece = createHash('sha256')
    this.#room = this.#nextLength
  }
}

/**
 * Splits a bundle with the minimum length of its predecessor, unless the size has changed too much for that. A minimum that
 * differs by only half a percent moves the boundaries of a fifth of the pieces.
 */
function cutLike(bundle: Uint8Array, earlier: BundleTable | undefined): Cut {
  const least = chooseLeast(bundle.length, earlier)
  const known = earlier !== undefined && least === leastOf(earlier) ? remembered.get(earlier) : undefined
  const cut = cutByContent(bundle, least, known)
  return cut.lengths.length <= MAX_PIECES ? cut : cutByContent(bundle)
}

function chooseLeast(length: number, earlier: BundleTable | undefined): number {
  const own = leastFor(length)
  const inherited = earlier === undefined ? own : leastOf(earlier)
  return inherited > own / 2 && inherited < 2 * own ? inherited : own
}

/**
 * Builds the piece table of a bundle. A bundle of up to 256 KiB is a single piece.
 * @param earlier the table of the previous version, whose pieces the peers already have
 */
export function pieceTable(bundle: Uint8Array, earlier?: BundleTable): BundleTable {
  const { length } = bundle
  const sha256 = hashOf(bundle)
  if (length <= MIN_PIECE_BYTES) return { length, sha256, pieceLength: pieceLengthFor(length), pieces: [sha256] }
  const { lengths, most, hashes } = cutLike(bundle, earlier)
  let offset = 0
  const pieces = lengths.map((bytes, index) => {
    offset += bytes
    return hashes.get(index) ?? hashOf(bundle.subarray(offset - bytes, offset))
  })
  return { length, sha256, pieceLength: most, pieces, lengths }
}

/** This many pieces of a stream may wait for their hashes. */
const HASHED_AT_ONCE = 4

/** Hashes a copy of the bytes on another thread. */
const hashInBackground = async (bytes: Uint8Array<ArrayBuffer>): Promise<string> =>
  Buffer.from(await subtle.digest('SHA-256', bytes)).toString('hex')

async function cutStream(chunks: AsyncIterable<Uint8Array>, least: number): Promise<BundleTable> {
  const most = Math.min(4 * least, MAX_PIECE_BYTES)
  const whole = createHash('sha256')
  const window = new Uint8Array(most)
  const pieces: Promise<string>[] = []
  const lengths: number[] = []
  let length = 0
  let filled = 0
  const cutPiece = (): void => {
    const end = findEnd(window.subarray(0, filled), 0, least, most)
    pieces.push(hashInBackground(window.subarray(0, end)))
    lengths.push(end)
    window.copyWithin(0, end, filled)
    filled -= end
  }
  for await (const chunk of chunks) {
    whole.update(chunk)
    length += chunk.length
    for (let at = 0; at < chunk.length;) {
      const part = chunk.subarray(at, at + most - filled)
      window.set(part, filled)
      filled += part.length
      at += part.length
      if (filled === most) cutPiece()
      await pieces.at(-HASHED_AT_ONCE)
    }
  }
  while (filled > 0) cutPiece()
  return { length, sha256: whole.digest('hex'), pieceLength: most, pieces: await Promise.all(pieces), lengths }
}

/** Like `pieceTable`, for a bundle of more than 256 KiB that is not in memory. @param read yields the same `length` bytes each time */
export async function streamPieceTable(
  read: () => AsyncIterable<Uint8Array>,
  length: number,
  earlier?: BundleTable
): Promise<BundleTable> {
  const table = await cutStream(read(), chooseLeast(length, earlier))
  return table.pieces.length <= MAX_PIECES ? table : await cutStream(read(), leastFor(length))
}
