/**
 * Stores bundles on a peer's disk, both as pieces and unpacked (SPEC D8 to D10). The directory contains:
 *   ⟨hash⟩.pieces/⟨index⟩-⟨sha-256⟩   a piece, which gets this name only once it is verified and durable
 *   ⟨hash⟩/                           the unpacked bundle
 *   ⟨hash⟩.files                      the record: the bundle's piece table and the hashes of its files
 *   ⟨hash⟩.layout                     the tar headers and padding needed to rebuild pieces from the unpacked files
 * A large bundle's piece files are deleted after unpacking, so that it is stored only once. A small bundle keeps its piece
 * files, so that damage can be repaired without other peers.
 */

import { lstat, mkdir, open, readdir, readFile, rename, rm, stat, statfs } from 'node:fs/promises'
import { join } from 'node:path'
import { cached } from '../../../src/caches.ts'
import { hasCode } from '../../../src/error-codes.ts'
import { Refusal, toRefusal } from '../../../src/errors.ts'
import { tryParseJson } from '../../../src/text-decoding.ts'
import { type BundleTable, bundleSchema, MAX_PIECES } from '../../../src/upgrade/manifest.ts'
import { pieceRange } from '../../../src/upgrade/piece-lookup.ts'
import { asUnshared, isUnshared } from '../../base/encoding/frames.ts'
import { Pool } from './pool.ts'
import { inspect } from './unpack-record.ts'
import { DRAFT, formerName, layoutName, type PieceSource, piecesName, recordName } from './worker-messages.ts'

const DEFAULTS = {
  /** The maximum total size of pieces and unpacked bundles, in bytes. */
  quotaBytes: 16 * 2 ** 30,
  /** The disk space that must remain free for other data, in bytes. */
  reserveBytes: 64 * 2 ** 20,
  /** The number of worker threads. With two threads, pieces can be stored and sent while a bundle is being unpacked. */
  threads: 2,
  /** Bundles of up to this many bytes keep their piece files after unpacking. */
  keepPiecesBytes: 16 * 2 ** 20,
  /** The paths, within a bundle, of the small files whose contents are cached for `textIn`. */
  texts: [] as readonly string[]
}

export type BundlesInit = Partial<typeof DEFAULTS>

/** Removes another bundle, so that a write to this bundle fits. Resolves with false if none may be removed. */
export type MakeRoom = (bundle: string) => Promise<boolean>

const NO_ROOM: MakeRoom = async () => false

export interface HeldBundle {
  bundle: string
  /** A bit field of the stored pieces. The lowest bit of the first byte is piece 0. */
  pieces: Uint8Array
  unpacked: boolean
}

/** Opens the directory of bundles, and creates it if it is missing. Only the process that owns the store may call this. */
export async function openBundles(directory: string, init: BundlesInit = {}): Promise<Bundles> {
  await mkdir(directory, { recursive: true, mode: 0o700 })
  const bundles = new Bundles(directory, { ...DEFAULTS, ...init })
  await bundles.survey()
  return bundles
}

const HASH = /^[0-9a-f]{64}$/
/** The number of bytes that may be written between two checks of the free disk space, as long as plenty of space is free. */
const UNCHECKED_BYTES = 64 * 2 ** 20
/** Checking the files of a bundle up to this size takes far less time than starting a worker thread. */
const SMALL_BYTES = 2 ** 20

/**
 * The bundle store. A bundle is identified by the SHA-256 of its archive, which is the field `sha256` of its table.
 *
 * The store keeps an in-memory index that is rebuilt from file names at startup. A piece enters the index only once it is
 * verified and durable. An unpacked bundle is checked against its record before this process first uses it. Hashing and bulk
 * I/O run on worker threads, except for the check of a small bundle.
 */
export class Bundles {
  readonly #directory: string
  readonly #init: Required<BundlesInit>
  readonly #pool: Pool
  readonly #pieces = new HeldPieces()
  /** Maps each unpacked bundle to an upper bound on the size of its files, in bytes. */
  readonly #unpacked = new Map<string, number>()
  /** The cached contents of the files in `texts`, by bundle and path. */
  readonly #texts = new Map<string, Map<string, string | null>>()
  /** The directories of bundles that this process has unpacked or checked. A promise is pending while that work is in progress. */
  readonly #ready = new Map<string, Promise<string>>()
  /** The latest damage to the unpacked files of each bundle. */
  readonly #damages = new Map<string, { reason: string; foundAt: number; isRepaired: boolean }>()
  readonly #removals = new Map<string, Promise<void>>()
  /** The total size of the writes in progress, in bytes. */
  #writing = 0
  /** Bundles whose piece files still have to be deleted, because the previous process died right after unpacking them. */
  readonly #unreleased = new Map<string, BundleTable>()
  /** How many more bytes may be written before the free space is checked again. */
  #uncheckedBytes = 0
  /** The removal that one write has asked for. Other writes wait for it, because each of them would otherwise remove a bundle. */
  #makingRoom: Promise<unknown> | undefined

  constructor(directory: string, init: Required<BundlesInit>) {
    this.#directory = directory
    this.#init = init
    this.#pool = new Pool(init.threads)
  }

  /** Builds the index from the file names on disk, and cleans up after a crash. */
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
        // The process died while it was replacing this directory with a repaired copy.
        if (names.has(bundle)) await remove(name)
        else {
          await rename(join(this.#directory, name), this.#location(bundle))
          names.delete(name)
          names.add(bundle)
        }
      } else if (name === piecesName(bundle) && HASH.test(bundle)) await this.#surveyPieces(bundle)
    }
    for (const name of names) {
      // The record is made durable before the directory is renamed into place, so a directory without a record is not a bundle.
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
    // Start a worker thread early, because large bundles have to be checked there before their objects start.
    if ([...this.#unpacked.keys()].some((bundle) => !this.#isSmall(bundle))) this.#pool.begin()
  }

  /** The disk space used by all bundles, in bytes. */
  get usedBytes(): number {
    let bytes = this.#pieces.bytes
    for (const unpacked of this.#unpacked.values()) bytes += unpacked
    return bytes
  }

  /** Returns the disk space that would be used if only these bundles were stored, in bytes. */
  measure(bundles: Iterable<string>): number {
    const files = new Map<string, number>()
    let bytes = 0
    for (const bundle of bundles) {
      bytes += this.#unpacked.get(bundle) ?? 0
      for (const piece of this.#pieces.of(bundle).values())
        if (piece.offset === null) files.set(hashOf(piece), piece.bytes)
    }
    return [...files.values()].reduce((sum, one) => sum + one, bytes)
  }

  /** Lists all bundles on disk. The overlay core needs this list at startup. */
  held(): HeldBundle[] {
    const known = new Set([...this.#pieces.bundles(), ...this.#unpacked.keys()])
    return [...known].map((bundle) => ({ bundle, pieces: this.has(bundle), unpacked: this.#unpacked.has(bundle) }))
  }

  /** Returns a bit field of the bundle's durably stored pieces. */
  has(bundle: string): Uint8Array {
    const bits = new Uint8Array(MAX_PIECES / 8)
    for (const index of this.#pieces.of(bundle).keys()) bits[index >> 3]! |= 1 << (index & 7)
    return bits
  }

  /**
   * Verifies and stores a piece. Resolves with true once the piece is durable, or with false if its hash is wrong. The caller
   * must not use `bytes` afterwards, because an unshared buffer is transferred to a worker thread. Rejects with Refusal
   * `NoSpace` or an I/O error.
   */
  async store(table: BundleTable, index: number, bytes: Uint8Array, makeRoom = NO_ROOM): Promise<boolean> {
    const sha256 = table.pieces[index]
    if (sha256 === undefined) throw new RangeError(`bundle ${table.sha256} has no piece ${index}`)
    const name = `${index}-${sha256}`
    await this.#settled(table.sha256)
    const { byteLength } = bytes
    const stored = await this.#writingBytes(table, byteLength, makeRoom, () => {
      const own = isUnshared(bytes) ? bytes : new Uint8Array(bytes)
      const file = this.#file(table.sha256, name)
      return this.#pool.run({ kind: 'store', file, bytes: own, sha256 }, [own.buffer as ArrayBuffer])
    })
    if (stored) await this.#hold(table.sha256, index, { name, bytes: byteLength, offset: null })
    return stored
  }

  /**
   * Reuses the pieces that this bundle shares with other stored bundles. The pieces are verified again and hard-linked where
   * possible. Resolves with the updated bit field, even if some pieces could not be reused.
   */
  async reuse(table: BundleTable, makeRoom = NO_ROOM): Promise<Uint8Array> {
    await this.#settled(table.sha256)
    const sources = new Map<string, PieceSource>()
    for (const bundle of this.#pieces.bundles())
      for (const piece of this.#pieces.of(bundle).values()) {
        const hash = hashOf(piece)
        // Prefer a source that has its own file, because it can be hard-linked instead of copied.
        if (piece.offset === null || !sources.has(hash)) sources.set(hash, this.#source(bundle, piece))
      }
    const own = this.#pieces.of(table.sha256)
    const found = table.pieces.flatMap((sha256, index) => {
      const name = `${index}-${sha256}`
      const from = sources.get(sha256)
      if (from === undefined || own.get(index)?.name === name) return []
      const { length } = pieceRange(table, index)
      return [{ index, name, length, from, file: this.#file(table.sha256, name), sha256 }]
    })
    if (found.length === 0) return this.has(table.sha256)
    const pieces = found.map(({ from, file, sha256 }) => ({ from, file, sha256 }))
    const copied = found.reduce((sum, { from, length }) => sum + ('file' in from ? 0 : length), 0)
    const run = (): Promise<boolean[]> => this.#pool.run({ kind: 'reuse', pieces })
    const reused = copied === 0 ? await run() : await this.#writingBytes(table, copied, makeRoom, run)
    for (const [at, { index, name, length }] of found.entries())
      if (reused[at]) await this.#hold(table.sha256, index, { name, bytes: length, offset: null })
    return this.has(table.sha256)
  }

  /**
   * Reads a stored piece into a new buffer and verifies it. Rejects with `WrongBundle` if the piece is missing or damaged. A
   * damaged piece is treated as missing from then on.
   */
  async read(bundle: string, index: number): Promise<Uint8Array> {
    const piece = this.#pieces.of(bundle).get(index)
    if (piece === undefined)
      throw new Refusal('WrongBundle', `piece ${index} of bundle ${bundle} is missing`, { fix: 'fetch the piece' })
    const from = this.#source(bundle, piece)
    const bytes = await this.#pool.run({ kind: 'read', from, sha256: hashOf(piece) })
    if (bytes !== null) return asUnshared(bytes)
    // In the meantime, the bundle may have been unpacked and the piece file deleted.
    if (this.#pieces.of(bundle).get(index) !== piece) return await this.read(bundle, index)
    await this.#discard(bundle, index, piece)
    const place = 'file' in from ? from.file : `piece ${index} in ${this.#location(bundle)}`
    throw new Refusal('WrongBundle', `${place} was damaged and has been discarded`, { fix: 'fetch the piece again' })
  }

  async #discard(bundle: string, index: number, piece: HeldPiece): Promise<void> {
    this.#pieces.delete(bundle, index)
    if (piece.offset === null) await rm(this.#file(bundle, piece.name), { force: true })
    // The unpacked files are damaged, so check them again before their next use.
    else {
      this.#ready.delete(bundle)
      this.#noteDamage(bundle, `piece ${index} was damaged`)
    }
  }

  /**
   * Verifies and unpacks a bundle if necessary, and resolves with its directory. Rejects with a Refusal such as `WrongBundle`
   * or `NoSpace`.
   */
  unpack(table: BundleTable, makeRoom = NO_ROOM): Promise<string> {
    return cached(this.#ready, table.sha256, async () => {
      const difference = this.#unpacked.has(table.sha256) ? await this.#inspect(table.sha256) : 'it is not unpacked'
      return difference === null ? this.#location(table.sha256) : await this.#unpack(table, makeRoom)
    })
  }

  /**
   * Returns the directory of an unpacked bundle. The files are checked against the bundle's record and repaired from the pieces
   * if they differ. Rejects with `WrongBundle` if pieces are damaged too. `has` then omits those pieces.
   */
  path(bundle: string): Promise<string> {
    return cached(this.#ready, bundle, async () => {
      if (!this.#unpacked.has(bundle))
        throw new Refusal('WrongBundle', `bundle ${bundle} is not unpacked`, { fix: 'fetch and unpack the bundle' })
      const difference = await this.#inspect(bundle)
      if (difference === null) return this.#location(bundle)
      try {
        const { table } = await this.#pool.run({ kind: 'record', root: this.#directory, bundle })
        return await this.#unpack(table)
      } catch (cause) {
        const text = `${difference}, and the bundle cannot be repaired from the stored pieces (${(cause as Error).message})`
        throw new Refusal('WrongBundle', text, { fix: 'fetch the bundle again', cause })
      }
    })
  }

  /**
   * Checks a bundle again if this process has used it. Resolves with the damage, which `path` then repairs, or with null.
   * @param since a `performance.now` time. Damage that has been found since then counts even if it has been repaired.
   */
  async recheck(bundle: string, since: number): Promise<string | null> {
    const ready = this.#ready.get(bundle)
    await Promise.allSettled([ready])
    // The bundle may be removed or repaired at any time.
    const isSame = (): boolean => ready !== undefined && this.#ready.get(bundle) === ready
    const difference = isSame() ? await this.#inspect(bundle) : null
    if (difference !== null && isSame()) this.#ready.delete(bundle)
    const damage = this.#damages.get(bundle)
    return difference ?? (damage !== undefined && damage.foundAt >= since ? damage.reason : null)
  }

  #noteDamage(bundle: string, reason: string): void {
    if (this.#damages.get(bundle)?.isRepaired === false) return
    this.#damages.set(bundle, { reason, foundAt: performance.now(), isRepaired: false })
  }

  /**
   * Returns the contents of a file listed in `texts`. Returns null if the bundle has no such file, and undefined if the bundle
   * is not unpacked on this peer or the file cannot be read.
   */
  textIn(bundle: string, path: string): string | null | undefined {
    return this.#unpacked.has(bundle) ? this.#texts.get(bundle)?.get(path) : undefined
  }

  async #readTexts(bundle: string): Promise<void> {
    const texts = new Map<string, string | null>()
    for (const path of this.#init.texts) {
      const file = join(this.#location(bundle), path)
      // Read only regular files, since reading a FIFO would block forever. Any damage is detected when the bundle is next
      // checked.
      const kind = await lstat(file).then(
        (found) => (found.isFile() ? 'file' : 'damaged'),
        (error) => (hasCode(error, 'ENOENT') ? 'absent' : 'damaged')
      )
      if (kind !== 'damaged') texts.set(path, kind === 'file' ? await readFile(file, 'utf8') : null)
    }
    this.#texts.set(bundle, texts)
  }

  /**
   * Deletes a bundle. It disappears from `held` immediately, and its files are unlinked by the time the promise resolves.
   * Pieces that are stored later are not affected.
   */
  remove(bundle: string): Promise<void> {
    this.#pieces.deleteAll(bundle)
    this.#unpacked.delete(bundle)
    this.#texts.delete(bundle)
    this.#damages.delete(bundle)
    this.#unreleased.delete(bundle)
    this.#ready.delete(bundle)
    // Delete the directory first. A crash then leaves only pieces behind, rather than an unpacked bundle that cannot be
    // repaired.
    const names = [bundle, recordName(bundle), layoutName(bundle), piecesName(bundle)]
    const removal = this.#settled(bundle).then(() => this.#deleteNames(names))
    this.#removals.set(bundle, removal)
    const done = (): void => {
      if (this.#removals.get(bundle) === removal) this.#removals.delete(bundle)
    }
    removal.then(done, done)
    return removal
  }

  /** Renames the entries to drafts in the given order, syncs the directory, and then deletes the drafts. */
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

  /**
   * Waits for a pending removal before the bundle is stored again. A failed removal is ignored here, because the caller of
   * `remove` receives the error.
   */
  async #settled(bundle: string): Promise<void> {
    await Promise.allSettled([this.#removals.get(bundle)])
  }

  /** Stops the worker threads. It is safe to call this more than once. */
  async close(): Promise<void> {
    await this.#pool.close()
  }

  /** The size is zero if the pieces are missing, in which case it is unknown. */
  #isSmall(bundle: string): boolean {
    const bytes = this.#unpacked.get(bundle) ?? 0
    return bytes > 0 && bytes <= SMALL_BYTES
  }

  async #unpack(table: BundleTable, makeRoom = NO_ROOM): Promise<string> {
    const bundle = table.sha256
    const held = table.pieces.map((sha256, index) => {
      const piece = this.#pieces.of(bundle).get(index)
      if (piece?.name === `${index}-${sha256}`) return piece
      throw new Refusal('WrongBundle', `bundle ${bundle} lacks piece ${index}`, { fix: 'fetch the piece' })
    })
    const pieces = held.map((piece) => this.#source(bundle, piece))
    // If any piece has no file of its own, it is read from the unpacked files, which requires the layout even for a small
    // bundle.
    const withLayout = table.length > this.#init.keepPiecesBytes || held.some(({ offset }) => offset !== null)
    const work = { kind: 'unpack', root: this.#directory, table, pieces, withLayout } as const
    await this.#settled(bundle)
    const wasUnpacked = this.#unpacked.get(bundle)
    this.#unpacked.delete(bundle)
    try {
      await this.#writingBytes(table, table.length, makeRoom, () => this.#pool.run(work))
    } catch (error) {
      if (wasUnpacked !== undefined) this.#unpacked.set(bundle, wasUnpacked)
      if (!(error instanceof Refusal) || error.code === 'NoSpace' || !(await this.#discardDamaged(bundle, held)))
        throw error
      throw new Refusal('WrongBundle', `pieces of bundle ${bundle} are damaged`, {
        fix: 'fetch those pieces again',
        cause: error
      })
    }
    await this.#readTexts(bundle)
    this.#unpacked.set(bundle, table.length)
    const damage = this.#damages.get(bundle)
    if (damage !== undefined) damage.isRepaired = true
    if (withLayout) await this.#releasePieces(bundle, piecesInFiles(table))
    return this.#location(bundle)
  }

  /**
   * Discards the damaged pieces of a bundle that failed to unpack, so that only those pieces are fetched again. Returns whether
   * any were damaged.
   */
  async #discardDamaged(bundle: string, held: readonly HeldPiece[]): Promise<boolean> {
    const areGood = await this.#verify(bundle, held)
    for (const [index, piece] of held.entries()) if (!areGood[index]) await this.#discard(bundle, index, piece)
    return areGood.includes(false)
  }

  #verify(bundle: string, held: readonly HeldPiece[]): Promise<boolean[]> {
    const pieces = held.map((piece) => ({ from: this.#source(bundle, piece), sha256: hashOf(piece) }))
    return this.#pool.run({ kind: 'verify', pieces })
  }

  /** Switches to reading a bundle's pieces from its unpacked files, and deletes the piece files. */
  async #releasePieces(bundle: string, inFiles: readonly HeldPiece[]): Promise<void> {
    for (const [index, piece] of inFiles.entries()) this.#pieces.set(bundle, index, piece)
    await this.#deleteNames([piecesName(bundle)])
  }

  async #inspect(bundle: string): Promise<string | null> {
    const root = this.#directory
    const difference = this.#isSmall(bundle)
      ? inspect(root, bundle)
      : await this.#pool.run({ kind: 'inspect', root, bundle })
    if (difference !== null) this.#noteDamage(bundle, difference)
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
    // Two entries may split the same bundle into different pieces. The piece stored last wins.
    if (earlier !== undefined && earlier.offset === null && earlier.name !== piece.name)
      await rm(this.#file(bundle, earlier.name), { force: true })
  }

  /** Runs a write once it fits within the quota and leaves the reserved disk space free. @throws Refusal NoSpace */
  async #writingBytes<T>(table: BundleTable, bytes: number, makeRoom: MakeRoom, write: () => Promise<T>): Promise<T> {
    for (;;) {
      const lack = await this.#reserve(bytes).catch(toRefusal)
      if (lack === undefined) break
      if (!(await this.awaitRoom(() => makeRoom(table.sha256)))) throw lack
    }
    try {
      return await write()
    } finally {
      this.#writing -= bytes
    }
  }

  /** Resolves with whether a write should try again, once the removed files are gone. */
  async awaitRoom(makeRoom: () => Promise<boolean>): Promise<boolean> {
    if (this.#makingRoom !== undefined) return await this.#makingRoom.then(() => true)
    const making = makeRoom().finally(() => Promise.allSettled(this.#removals.values()))
    this.#makingRoom = making
    try {
      return await making
    } finally {
      this.#makingRoom = undefined
    }
  }

  /** Adds a write to `#writing`. @throws Refusal NoSpace */
  async #reserve(bytes: number): Promise<undefined> {
    const { quotaBytes, reserveBytes } = this.#init
    if (this.usedBytes + this.#writing + bytes > quotaBytes) {
      throw new Refusal('NoSpace', `${this.#directory}: bundles would exceed their quota of ${quotaBytes} bytes`, {
        fix: 'raise --bundle-quota'
      })
    }
    this.#writing += bytes
    this.#uncheckedBytes -= bytes
    try {
      if (this.#uncheckedBytes < 0) await this.#checkFreeSpace(reserveBytes)
    } catch (error) {
      this.#writing -= bytes
      throw error
    }
  }

  async #checkFreeSpace(reserveBytes: number): Promise<void> {
    const { bavail, bsize } = await statfs(this.#directory)
    const freeBytes = bavail * bsize
    if (freeBytes - this.#writing < reserveBytes) {
      const text = `${this.#directory}: only ${freeBytes} bytes are free, but ${this.#writing + reserveBytes} are needed`
      throw new Refusal('NoSpace', text, { fix: 'free some disk space' })
    }
    if (freeBytes - this.#writing > reserveBytes + 16 * UNCHECKED_BYTES) this.#uncheckedBytes = UNCHECKED_BYTES
  }

  /** Indexes the pieces of an unpacked bundle that have no piece files. If the record is unreadable, those pieces are fetched again. */
  async #surveyFiles(bundle: string): Promise<void> {
    const record = tryParseJson(await readFile(join(this.#directory, recordName(bundle)), 'utf8'))
    const table = bundleSchema.safeParse((record as { table?: unknown } | null | undefined)?.table).data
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

/** Describes all pieces of a bundle as ranges to be read from its unpacked files. */
function piecesInFiles(table: BundleTable): HeldPiece[] {
  return table.pieces.map((sha256, index) => {
    const { offset, length } = pieceRange(table, index)
    return { name: `${index}-${sha256}`, bytes: length, offset }
  })
}

interface HeldPiece {
  /** The piece's name, ⟨index⟩-⟨sha-256⟩. It is set even if the piece has no file of its own. */
  name: string
  bytes: number
  /** The piece's offset in the archive if it is read from the unpacked files, or null if it has its own file. */
  offset: number | null
}

const PIECE = /^(\d{1,3})-([0-9a-f]{64})$/
const hashOf = ({ name }: HeldPiece): string => name.slice(name.indexOf('-') + 1)

const NONE: ReadonlyMap<number, HeldPiece> = new Map()

/** An index of the stored pieces that also tracks their disk usage. */
class HeldPieces {
  /** The total size of the piece files. A piece shared by several bundles is counted once. */
  bytes = 0
  readonly #bundles = new Map<string, Map<number, HeldPiece>>()
  /** The number of references to each piece file, by SHA-256. */
  readonly #files = new Map<string, number>()

  bundles(): IterableIterator<string> {
    return this.#bundles.keys()
  }

  of(bundle: string): ReadonlyMap<number, HeldPiece> {
    return this.#bundles.get(bundle) ?? NONE
  }

  /** Adds a piece, and returns the piece that it replaces, if any. */
  set(bundle: string, index: number, piece: HeldPiece): HeldPiece | undefined {
    const pieces = this.#bundles.getOrInsertComputed(bundle, () => new Map<number, HeldPiece>())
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
