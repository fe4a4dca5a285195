/** Reads single files of a bundle that the fleet has, and downloads only the pieces that hold them or their headers. */
import { cached, memoize } from '../../../src/caches.ts'
import { pieceRange } from '../../../src/upgrade/piece-lookup.ts'
import { decodeList, type FileList, listOf } from '../../library/program/archived-files.ts'
import { toEntries } from '../../peer/bundles/archive-stages.ts'
import type { RemoteUpgrade } from '../../peer/bundles/remote-upgrade.ts'

export interface Range {
  offset: number
  length: number
}

const BLOCK = 512
const SIZE_AT = 124
const SIZE_BYTES = 11
const TYPE_AT = 156
/** The type of a tar entry that only extends the header of the next one. */
const EXTENSION = 'x'.charCodeAt(0)
const DOWNLOADS_IN_FLIGHT = 4
const MAX_KEPT_PIECES = 16

const padded = (length: number): number => Math.ceil(length / BLOCK) * BLOCK

/** Reads a header of a tar archive. The length is NaN in the blocks of zeros that end the archive. */
const decodeBlock = (block: Buffer): { length: number; isExtension: boolean } => ({
  length: Number.parseInt(block.toString('latin1', SIZE_AT, SIZE_AT + SIZE_BYTES), 8),
  isExtension: block[TYPE_AT] === EXTENSION
})

export class RemoteBundle {
  readonly #upgrade: RemoteUpgrade
  readonly #ranges: readonly Range[]
  readonly #pieces = new Map<number, Promise<Uint8Array>>()
  #files: Promise<ReadonlyMap<string, Range>> | undefined

  constructor(upgrade: RemoteUpgrade) {
    const { bundle } = upgrade.envelope.content
    this.#upgrade = upgrade
    this.#ranges = bundle.pieces.map((_, index) => pieceRange(bundle, index))
  }

  async read({ offset, length }: Range): Promise<Buffer> {
    const bytes = Buffer.alloc(length)
    const overlaps = (one: Range): boolean => one.offset < offset + length && offset < one.offset + one.length
    const wanted = [...this.#ranges.entries()].filter(([, one]) => overlaps(one)).values()
    const copyRest = async (): Promise<void> => {
      for (const [index, range] of wanted) {
        const start = Math.max(offset, range.offset)
        const piece = await this.#piece(index)
        bytes.set(piece.subarray(start - range.offset, offset + length - range.offset), start - offset)
      }
    }
    await Promise.all(Array.from({ length: DOWNLOADS_IN_FLIGHT }, copyRest))
    return bytes
  }

  #piece(index: number): Promise<Uint8Array> {
    if (!this.#pieces.has(index) && this.#pieces.size >= MAX_KEPT_PIECES)
      this.#pieces.delete(this.#pieces.keys().next().value!)
    return cached(this.#pieces, index, this.#upgrade.piece)
  }

  /** Returns where each file is, by its name. */
  listFiles(): Promise<ReadonlyMap<string, Range>> {
    this.#files ??= this.#readHeaders()
    return this.#files
  }

  async #readHeaders(): Promise<Map<string, Range>> {
    const files = new Map<string, Range>()
    for (let start = 0, at = 0; ;) {
      const { length, isExtension } = decodeBlock(await this.read({ offset: at, length: BLOCK }))
      if (!(length >= 0)) return files
      const offset = at + BLOCK
      at = offset + padded(length)
      if (isExtension) continue
      for await (const { header } of toEntries([await this.read({ offset: start, length: offset - start })])) {
        files.set(header.name, { offset, length })
        break
      }
      start = at
    }
  }

  /** Returns the list of a release's files, or undefined if the bundle has none for this archive. */
  async readList(archive: string): Promise<FileList | undefined> {
    const range = (await this.listFiles()).get(listOf(archive))
    return range && decodeList((await this.read(range)).toString())
  }
}

export const openRemoteBundle = memoize((upgrade: RemoteUpgrade) => new RemoteBundle(upgrade))
