/**
 * The bundles on a peer's disk, in pieces and unpacked (SPEC D8 to D12). Files in the directory:
 *   ⟨hash⟩.pieces/⟨index⟩-⟨sha-256⟩   a piece; a file with such a name is verified and durable
 *   ⟨hash⟩/                           the unpacked bundle
 *   ⟨hash⟩.files                      its table of pieces and the hashes of its files
 *   ⟨hash⟩.layout                     what the archive has beside the files; with it pieces are read from them
 * A large bundle loses the files of its pieces when it is unpacked, so that it takes its size once. Small ones keep them: damage is
 * repaired from there, without other peers.
 */

import { lstat, mkdir, open, readdir, readFile, rename, rm, stat, statfs } from 'node:fs/promises'
import { join } from 'node:path'
import { hasCode } from '../../src/error-codes.ts'
import { Refusal } from '../../src/errors.ts'
import { type BundleTable, bundleSchema, MAX_PIECES } from '../../src/upgrade/manifest.ts'
import { pieceRange } from '../../src/upgrade/piece-lookup.ts'
import { asUnshared, isUnshared } from '../encoding/frames.ts'
import { Pool } from './pool.ts'
import { DRAFT, formerName, layoutName, type PieceSource, piecesName, recordName } from './worker-messages.ts'

export interface BundlesInit {
  /** Limit on pieces and unpacked bundles together, bytes. @default 16 GiB */
  quotaBytes?: number
  /** Free disk space that must remain for other data, bytes. @default 64 MiB */
  reserveBytes?: number
  /** Threads that hash and write. With two, pieces are stored and sent while a bundle is unpacked. @default 2 */
  threads?: number
  /** Bundles up to this size keep the files of their pieces when they are unpacked, bytes. @default 16 MiB */
  keepPiecesBytes?: number
  /** Paths of the small files in bundles for `textIn`. @default none */
  texts?: readonly string[]
}

export interface HeldBundle {
  bundle: string
  /** Bit field of the stored pieces; the lowest bit of the first byte is piece 0. */
  pieces: Uint8Array
  unpacked: boolean
}

/** Bundles are named by the sha-256 of their archive, which is `sha256` in their table. */
export interface Bundles {
  /** Disk space that all bundles take, bytes. */
  readonly usedBytes: number
  /** All bundles on the disk, which the core needs at the start. */
  held(): HeldBundle[]
  /** Bit field of the durable pieces of a bundle. */
  has(bundle: string): Uint8Array
  /**
   * Verifies a piece and stores it. Resolves with true when the piece is durable, and with false if its hash is wrong. Bytes that have a
   * buffer of their own are transferred to another thread, so that the caller must not use them afterwards. Rejects with Refusal
   * `NoSpace`, or with the error of the disk.
   */
  store(table: BundleTable, index: number, bytes: Uint8Array): Promise<boolean>
  /**
   * Reuses pieces that other stored bundles have in common with this one. They are verified again, and take no further disk space.
   * Resolves with the bit field of the pieces stored now, even if some could not be reused.
   */
  reuse(table: BundleTable): Promise<Uint8Array>
  /**
   * Reads a stored piece, into a buffer of its own, and verifies it again. Rejects with `WrongBundle` if it is missing or damaged; it then
   * counts as missing.
   */
  read(bundle: string, index: number): Promise<Uint8Array>
  /** Verifies and unpacks a bundle unless that was done; resolves with the directory. Rejects with `WrongBundle`, `NoSpace` … */
  unpack(table: BundleTable): Promise<string>
  /**
   * The directory of an unpacked bundle. It is compared with its record, and repaired from the pieces if it differs. Rejects with
   * `WrongBundle` if pieces are damaged, too, which `has` then omits.
   */
  path(bundle: string): Promise<string>
  /** The text of one of the files `texts` in an unpacked bundle; null: there is none; undefined: the bundle is not unpacked here. */
  textIn(bundle: string, path: string): string | null | undefined
  /**
   * Deletes a bundle. `held` omits it at once, and its files have no names any more when this resolves. Pieces that are stored later are
   * not affected.
   */
  remove(bundle: string): Promise<void>
  /** Ends the threads. Idempotent. */
  close(): Promise<void>
}

const DEFAULTS: Required<BundlesInit> = {
  quotaBytes: 16 * 2 ** 30,
  reserveBytes: 64 * 2 ** 20,
  threads: 2,
  keepPiecesBytes: 16 * 2 ** 20,
  texts: []
}

/** Opens the directory of bundles, and creates it if it is missing. Only the process that owns the store may call this. */
export async function openBundles(directory: string, init: BundlesInit = {}): Promise<Bundles> {
  await mkdir(directory, { recursive: true, mode: 0o700 })
  const bundles = new DiskBundles(directory, { ...DEFAULTS, ...init })
  await bundles.survey()
  bundles.expect()
  return bundles
}

const HASH = /^[0-9a-f]{64}$/
/** Bytes that are written before the free space of the disk is asked for again, if there is much more than that. */
const TRUSTED_BYTES = 64 * 2 ** 20

class DiskBundles implements Bundles {
  readonly #directory: string
  readonly #init: Required<BundlesInit>
  readonly #pool: Pool
  readonly #pieces = new HeldPieces()
  /** bundle → upper bound of the size of its unpacked files, bytes. */
  readonly #unpacked = new Map<string, number>()
  /** bundle → path → text. */
  readonly #texts = new Map<string, Map<string, string | null>>()
  /** Bundles that this process has unpacked or compared, or is about to: bundle → directory. */
  readonly #ready = new Map<string, Promise<string>>()
  readonly #removals = new Map<string, Promise<void>>()
  /** Bytes of running writes. */
  #writing = 0
  /** Bundles whose pieces are on the disk twice, since the process died after it had unpacked them. */
  readonly #unreleased = new Map<string, BundleTable>()
  /** Bytes that may be written before the free space of the disk is asked for again. */
  #trustedBytes = 0

  constructor(directory: string, init: Required<BundlesInit>) {
    this.#directory = directory
    this.#init = init
    this.#pool = new Pool(init.threads)
  }

  /** Finds the stored bundles by the names of files, and removes what a crash left behind. */
  async survey(): Promise<void> {
    const names = new Set(await readdir(this.#directory))
    const remove = async (name: string): Promise<void> => {
      names.delete(name)
      await rm(join(this.#directory, name), { recursive: true, force: true })
    }
    for (const name of names) {
      const bundle = name.slice(0, 64)
      if (name.includes(DRAFT)) await remove(name)
      else if (name === formerName(bundle)) {
        // The process died while a repaired directory replaced this one.
        if (names.has(bundle)) await remove(name)
        else {
          await rename(join(this.#directory, name), this.#location(bundle))
          names.delete(name)
          names.add(bundle)
        }
      } else if (name === piecesName(bundle) && HASH.test(bundle)) await this.#surveyPieces(bundle)
    }
    for (const name of names) {
      // The record is durable before the directory gets its name, so a directory without a record is not a bundle.
      if (HASH.test(name) && names.has(recordName(name))) {
        if (names.has(layoutName(name))) await this.#surveyFiles(name)
        await this.#readTexts(name)
        const pieces = [...this.#pieces.of(name).values()]
        this.#unpacked.set(
          name,
          pieces.reduce((sum, { bytes }) => sum + bytes, 0)
        )
      } else if (name.endsWith(layoutName('')) && !names.has(name.slice(0, 64))) await remove(name)
    }
  }

  /** Starts a thread in advance, since unpacked bundles are compared before their objects start. */
  expect(): void {
    if (this.#unpacked.size > 0) this.#pool.begin()
  }

  get usedBytes(): number {
    let bytes = this.#pieces.bytes
    for (const unpacked of this.#unpacked.values()) bytes += unpacked
    return bytes
  }

  held(): HeldBundle[] {
    const known = new Set([...this.#pieces.bundles(), ...this.#unpacked.keys()])
    return [...known].map((bundle) => ({ bundle, pieces: this.has(bundle), unpacked: this.#unpacked.has(bundle) }))
  }

  has(bundle: string): Uint8Array {
    const bits = new Uint8Array(MAX_PIECES / 8)
    for (const index of this.#pieces.of(bundle).keys()) bits[index >> 3]! |= 1 << (index & 7)
    return bits
  }

  async store(table: BundleTable, index: number, bytes: Uint8Array): Promise<boolean> {
    const sha256 = table.pieces[index]
    if (sha256 === undefined) throw new RangeError(`bundle ${table.sha256} has no piece ${index}`)
    const name = `${index}-${sha256}`
    await this.#settled(table.sha256)
    const { byteLength } = bytes
    const stored = await this.#writingBytes(byteLength, () => {
      const own = isUnshared(bytes) ? bytes : new Uint8Array(bytes)
      const file = this.#file(table.sha256, name)
      return this.#pool.run({ kind: 'store', file, bytes: own, sha256 }, [own.buffer as ArrayBuffer])
    })
    if (stored) await this.#hold(table.sha256, index, { name, bytes: byteLength, offset: null })
    return stored
  }

  async reuse(table: BundleTable): Promise<Uint8Array> {
    await this.#settled(table.sha256)
    const sources = new Map<string, PieceSource>()
    for (const bundle of this.#pieces.bundles())
      for (const piece of this.#pieces.of(bundle).values()) {
        const hash = hashOf(piece)
        // One with a file of its own is linked, the others are copied.
        if (piece.offset === null || !sources.has(hash)) sources.set(hash, this.#source(bundle, piece))
      }
    const own = this.#pieces.of(table.sha256)
    const found = table.pieces.flatMap((sha256, index) => {
      const [name, from] = [`${index}-${sha256}`, sources.get(sha256)]
      if (from === undefined || own.get(index)?.name === name) return []
      const { length } = pieceRange(table, index)
      return [{ index, name, length, from, file: this.#file(table.sha256, name), sha256 }]
    })
    if (found.length === 0) return this.has(table.sha256)
    const pieces = found.map(({ from, file, sha256 }) => ({ from, file, sha256 }))
    const copied = found.reduce((sum, { from, length }) => sum + ('file' in from ? 0 : length), 0)
    const run = (): Promise<boolean[]> => this.#pool.run({ kind: 'reuse', pieces })
    const reused = copied === 0 ? await run() : await this.#writingBytes(copied, run)
    for (const [at, { index, name, length }] of found.entries())
      if (reused[at]) await this.#hold(table.sha256, index, { name, bytes: length, offset: null })
    return this.has(table.sha256)
  }

  async read(bundle: string, index: number): Promise<Uint8Array> {
    const piece = this.#pieces.of(bundle).get(index)
    if (piece === undefined)
      throw new Refusal('WrongBundle', `piece ${index} of bundle ${bundle} is missing`, { fix: 'fetch it' })
    const from = this.#source(bundle, piece)
    const bytes = await this.#pool.run({ kind: 'read', from, sha256: hashOf(piece) })
    if (bytes !== null) return asUnshared(bytes)
    // Meanwhile the bundle may have been unpacked, and the file of the piece deleted.
    if (this.#pieces.of(bundle).get(index) !== piece) return await this.read(bundle, index)
    await this.#discard(bundle, index, piece)
    const place = 'file' in from ? from.file : `piece ${index} in ${this.#location(bundle)}`
    throw new Refusal('WrongBundle', `${place} was damaged and no longer counts`, { fix: 'fetch the piece again' })
  }

  async #discard(bundle: string, index: number, piece: HeldPiece): Promise<void> {
    this.#pieces.delete(bundle, index)
    if (piece.offset === null) await rm(this.#file(bundle, piece.name), { force: true })
    // The unpacked files are damaged: they are compared again before they are next used.
    else this.#ready.delete(bundle)
  }

  unpack(table: BundleTable): Promise<string> {
    return this.#once(table.sha256, async () => {
      const difference = this.#unpacked.has(table.sha256) ? await this.#inspect(table.sha256) : 'it is not unpacked'
      return difference === null ? this.#location(table.sha256) : await this.#unpack(table)
    })
  }

  path(bundle: string): Promise<string> {
    return this.#once(bundle, async () => {
      if (!this.#unpacked.has(bundle))
        throw new Refusal('WrongBundle', `bundle ${bundle} is not unpacked`, { fix: 'fetch and unpack it' })
      const difference = await this.#inspect(bundle)
      if (difference === null) return this.#location(bundle)
      try {
        const { table } = await this.#pool.run({ kind: 'record', root: this.#directory, bundle })
        return await this.#unpack(table)
      } catch (cause) {
        const text = `${difference}, and the pieces do not repair it (${(cause as Error).message})`
        throw new Refusal('WrongBundle', text, { fix: 'fetch the bundle again', cause })
      }
    })
  }

  textIn(bundle: string, path: string): string | null | undefined {
    return this.#unpacked.has(bundle) ? this.#texts.get(bundle)?.get(path) : undefined
  }

  async #readTexts(bundle: string): Promise<void> {
    const texts = new Map<string, string | null>()
    for (const path of this.#init.texts) {
      const file = join(this.#location(bundle), path)
      // What is damaged is found when the bundle is next compared. To read a pipe would take for ever.
      const isFile = await lstat(file).then(
        (found) => found.isFile(),
        () => false
      )
      texts.set(path, isFile ? await readFile(file, 'utf8') : null)
    }
    this.#texts.set(bundle, texts)
  }

  remove(bundle: string): Promise<void> {
    this.#pieces.deleteAll(bundle)
    this.#unpacked.delete(bundle)
    this.#texts.delete(bundle)
    this.#unreleased.delete(bundle)
    this.#ready.delete(bundle)
    const removal = this.#settled(bundle).then(() => this.#delete(bundle))
    this.#removals.set(bundle, removal)
    const done = (): void => {
      if (this.#removals.get(bundle) === removal) this.#removals.delete(bundle)
    }
    removal.then(done, done)
    return removal
  }

  async #delete(bundle: string): Promise<void> {
    // The directory first: after a crash in between, only pieces remain, and no unpacked bundle that could not be repaired.
    await this.#deleteNames([bundle, recordName(bundle), layoutName(bundle), piecesName(bundle)])
  }

  /** The names go first, in this order. */
  async #deleteNames(names: readonly string[]): Promise<void> {
    const drafts: string[] = []
    for (const name of names) {
      const draft = join(this.#directory, name + DRAFT)
      try {
        await rename(join(this.#directory, name), draft)
        drafts.push(draft)
      } catch (error) {
        if (!hasCode(error, 'ENOENT')) throw error
      }
    }
    const directory = await open(this.#directory, 'r')
    await directory.sync().finally(() => directory.close())
    for (const draft of drafts) await rm(draft, { recursive: true, force: true })
  }

  /** Waits for a running removal before the bundle is stored again. Its caller receives the error if it fails. */
  async #settled(bundle: string): Promise<void> {
    await Promise.allSettled([this.#removals.get(bundle)])
  }

  async close(): Promise<void> {
    await this.#pool.close()
  }

  async #unpack(table: BundleTable): Promise<string> {
    const bundle = table.sha256
    const held = table.pieces.map((sha256, index) => {
      const piece = this.#pieces.of(bundle).get(index)
      if (piece?.name === `${index}-${sha256}`) return piece
      throw new Refusal('WrongBundle', `bundle ${bundle} lacks piece ${index}`, { fix: 'fetch it' })
    })
    const pieces = held.map((piece) => this.#source(bundle, piece))
    // Once pieces are read from the files there is no way back, whatever the limit is.
    const withLayout = table.length > this.#init.keepPiecesBytes || held.some(({ offset }) => offset !== null)
    const work = { kind: 'unpack', root: this.#directory, table, pieces, withLayout } as const
    await this.#settled(bundle)
    const wasUnpacked = this.#unpacked.get(bundle)
    this.#unpacked.delete(bundle)
    try {
      await this.#writingBytes(table.length, () => this.#pool.run(work))
    } catch (error) {
      if (wasUnpacked !== undefined) this.#unpacked.set(bundle, wasUnpacked)
      if (!(error instanceof Refusal) || error.code === 'NoSpace' || !(await this.#discardDamaged(bundle, held)))
        throw error
      throw new Refusal('WrongBundle', `pieces of bundle ${bundle} are damaged`, {
        fix: 'fetch them again',
        cause: error
      })
    }
    await this.#readTexts(bundle)
    this.#unpacked.set(bundle, table.length)
    if (withLayout) await this.#releasePieces(bundle, piecesInFiles(table))
    return this.#location(bundle)
  }

  /** Finds the damaged pieces of a bundle that could not be unpacked, so that only they are fetched again. @returns whether there are any */
  async #discardDamaged(bundle: string, held: readonly HeldPiece[]): Promise<boolean> {
    const areGood = await this.#verify(bundle, held)
    for (const [index, piece] of held.entries()) if (!areGood[index]) await this.#discard(bundle, index, piece)
    return areGood.includes(false)
  }

  #verify(bundle: string, held: readonly HeldPiece[]): Promise<boolean[]> {
    const pieces = held.map((piece) => ({ from: this.#source(bundle, piece), sha256: hashOf(piece) }))
    return this.#pool.run({ kind: 'verify', pieces })
  }

  /** From now on reads the pieces of a bundle from its unpacked files, and deletes their own. */
  async #releasePieces(bundle: string, inFiles: readonly HeldPiece[]): Promise<void> {
    for (const [index, piece] of inFiles.entries()) this.#pieces.set(bundle, index, piece)
    await this.#deleteNames([piecesName(bundle)])
  }

  /** Runs an action once for each bundle, and again after a failure. */
  #once(bundle: string, action: () => Promise<string>): Promise<string> {
    const known = this.#ready.get(bundle)
    if (known !== undefined) return known
    const outcome = action().catch((error: unknown) => {
      this.#ready.delete(bundle)
      throw error
    })
    this.#ready.set(bundle, outcome)
    return outcome
  }

  async #inspect(bundle: string): Promise<string | null> {
    const difference = await this.#pool.run({ kind: 'inspect', root: this.#directory, bundle })
    const table = this.#unreleased.get(bundle)
    this.#unreleased.delete(bundle)
    if (difference !== null || table === undefined) return difference
    const inFiles = piecesInFiles(table)
    if ((await this.#verify(bundle, inFiles)).includes(false))
      return `the layout of ${this.#location(bundle)} is damaged`
    await this.#releasePieces(bundle, inFiles)
    return null
  }

  async #hold(bundle: string, index: number, piece: HeldPiece): Promise<void> {
    const earlier = this.#pieces.set(bundle, index, piece)
    // Two entries may cut the same bundle into different pieces. The last one is used.
    if (earlier !== undefined && earlier.offset === null && earlier.name !== piece.name)
      await rm(this.#file(bundle, earlier.name), { force: true })
  }

  /** Runs a write that keeps within the quota, and leaves the reserve of the disk free. */
  async #writingBytes<T>(bytes: number, write: () => Promise<T>): Promise<T> {
    const { quotaBytes, reserveBytes } = this.#init
    if (this.usedBytes + this.#writing + bytes > quotaBytes) {
      throw new Refusal('NoSpace', `${this.#directory}: bundles may use ${quotaBytes} bytes`, {
        fix: 'raise --bundle-quota, or retire versions'
      })
    }
    this.#writing += bytes
    try {
      this.#trustedBytes -= bytes
      if (this.#trustedBytes < 0) await this.#askForSpace(reserveBytes)
      return await write()
    } finally {
      this.#writing -= bytes
    }
  }

  async #askForSpace(reserveBytes: number): Promise<void> {
    const { bavail, bsize } = await statfs(this.#directory)
    const freeBytes = bavail * bsize
    if (freeBytes - this.#writing < reserveBytes) {
      const text = `${this.#directory}: ${freeBytes} bytes are free, ${this.#writing + reserveBytes} are needed`
      throw new Refusal('NoSpace', text, { fix: 'free some' })
    }
    if (freeBytes - this.#writing > reserveBytes + 16 * TRUSTED_BYTES) this.#trustedBytes = TRUSTED_BYTES
  }

  /** The pieces of an unpacked bundle that have no files of their own. Without a readable record they are fetched again. */
  async #surveyFiles(bundle: string): Promise<void> {
    const table = tableIn(await readFile(join(this.#directory, recordName(bundle)), 'utf8'))
    if (table === undefined) return
    const held = this.#pieces.of(bundle)
    if (held.size === table.pieces.length) this.#unreleased.set(bundle, table)
    for (const [index, piece] of piecesInFiles(table).entries())
      if (!held.has(index)) this.#pieces.set(bundle, index, piece)
  }

  async #surveyPieces(bundle: string): Promise<void> {
    const folder = join(this.#directory, piecesName(bundle))
    for (const name of await readdir(folder)) {
      const index = Number(PIECE.exec(name)?.[1] ?? Number.NaN)
      if (Number.isInteger(index) && index < MAX_PIECES) {
        await this.#hold(bundle, index, { name, bytes: (await stat(join(folder, name))).size, offset: null })
      } else if (name.endsWith(DRAFT)) await rm(join(folder, name), { force: true })
    }
  }

  #location(bundle: string): string {
    return join(this.#directory, bundle)
  }

  #source(bundle: string, { name, bytes, offset }: HeldPiece): PieceSource {
    return offset === null
      ? { file: this.#file(bundle, name) }
      : { root: this.#directory, bundle, offset, length: bytes }
  }

  #file(bundle: string, name: string): string {
    return join(this.#directory, piecesName(bundle), name)
  }
}

/** All pieces of a bundle, read from its unpacked files. */
function piecesInFiles(table: BundleTable): HeldPiece[] {
  return table.pieces.map((sha256, index) => {
    const { offset, length } = pieceRange(table, index)
    return { name: `${index}-${sha256}`, bytes: length, offset }
  })
}

/** The table in a record; undefined: the record is damaged. */
function tableIn(record: string): BundleTable | undefined {
  try {
    return bundleSchema.parse((JSON.parse(record) as { table?: unknown }).table)
  } catch {
    return undefined
  }
}

interface HeldPiece {
  /** ⟨index⟩-⟨sha-256⟩, also of a piece that has no file of its own. */
  name: string
  bytes: number
  /** Where it begins in the archive, if it is read from the unpacked files; null: it has a file of its own. */
  offset: number | null
}

const PIECE = /^(\d{1,3})-([0-9a-f]{64})$/
const hashOf = ({ name }: HeldPiece): string => name.slice(name.indexOf('-') + 1)

const NONE: ReadonlyMap<number, HeldPiece> = new Map()

/** The pieces on the disk, and the space that they take. */
class HeldPieces {
  /** Space of the pieces with files of their own. Bundles share the file of a common piece. */
  bytes = 0
  readonly #bundles = new Map<string, Map<number, HeldPiece>>()
  /** By sha-256, how many bundles have a file of this piece. */
  readonly #files = new Map<string, number>()

  bundles(): IterableIterator<string> {
    return this.#bundles.keys()
  }

  of(bundle: string): ReadonlyMap<number, HeldPiece> {
    return this.#bundles.get(bundle) ?? NONE
  }

  /** @returns the piece that had this place, if another one */
  set(bundle: string, index: number, piece: HeldPiece): HeldPiece | undefined {
    const pieces = this.#bundles.get(bundle) ?? new Map<number, HeldPiece>()
    this.#bundles.set(bundle, pieces)
    const earlier = pieces.get(index)
    pieces.set(index, piece)
    this.#count(piece, 1)
    if (earlier !== undefined) this.#count(earlier, -1)
    return earlier
  }

  delete(bundle: string, index: number): void {
    const piece = this.#bundles.get(bundle)?.get(index)
    if (piece === undefined) return
    this.#bundles.get(bundle)!.delete(index)
    this.#count(piece, -1)
  }

  deleteAll(bundle: string): void {
    for (const piece of this.of(bundle).values()) this.#count(piece, -1)
    this.#bundles.delete(bundle)
  }

  #count(piece: HeldPiece, change: 1 | -1): void {
    if (piece.offset !== null) return
    const hash = hashOf(piece)
    const before = this.#files.get(hash) ?? 0
    const after = before + change
    if (after === 0) this.#files.delete(hash)
    else this.#files.set(hash, after)
    if (before === 0 || after === 0) this.bytes += change * piece.bytes
  }
}
