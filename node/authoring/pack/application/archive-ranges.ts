/**
 * Describes the rollback of an application as ranges of the release's own archive (SPEC U12). Two releases have most files in
 * common, so the bundle then holds those files once. It also stays about as long as the bundle before it, which keeps the
 * boundaries of its pieces in place, so that peers download only what has changed.
 */

import { isProgramArchive } from '../../../../src/upgrade/module-names.ts'
import { type FileRange, listArchive } from '../shared-files.ts'

const BLOCK = 512
const NAME_BYTES = 100
const SIZE_AT = 124
const SIZE_BYTES = 11
const PREFIX_AT = 345
const PREFIX_BYTES = 155
const COMPARED_BYTES = 256

/** A header of a tar archive, together with its contents and their padding. */
interface TarRecord {
  name: string
  offset: number
  bytes: Buffer
}

const asBuffer = ({ buffer, byteOffset, length }: Uint8Array): Buffer => Buffer.from(buffer, byteOffset, length)

/** Splits an archive that `pack` has written. Any split gives a correct result, so the headers need not be understood fully. */
function* splitRecords(archive: Buffer): Iterable<TarRecord> {
  for (let offset = 0; offset < archive.length;) {
    const field = (at: number, length: number): string => archive.toString('latin1', offset + at, offset + at + length)
    const size = Math.max(0, Number.parseInt(field(SIZE_AT, SIZE_BYTES), 8) || 0)
    const end = Math.min(archive.length, offset + BLOCK + Math.ceil(size / BLOCK) * BLOCK)
    yield { name: field(PREFIX_AT, PREFIX_BYTES) + field(0, NAME_BYTES), offset, bytes: archive.subarray(offset, end) }
    offset = end
  }
}

/** Returns how many bytes are equal from these positions on, in whole steps. A negative step compares backwards. */
function countEqual(a: Buffer, atA: number, b: Buffer, atB: number, step: number, most: number): number {
  const slice = (of: Buffer, at: number): Buffer => (step > 0 ? of.subarray(at, at + step) : of.subarray(at + step, at))
  let moved = 0
  while (Math.abs(moved + step) <= most && slice(a, atA + moved).equals(slice(b, atB + moved))) moved += step
  return Math.abs(moved)
}

const withoutPadding = (record: Buffer): number =>
  BLOCK + (Number.parseInt(record.toString('latin1', SIZE_AT, SIZE_AT + SIZE_BYTES), 8) || 0)

/** Collects the ranges in order, and joins those that are adjacent. */
class RangeList {
  readonly ranges: FileRange[] = []
  readonly own: Uint8Array[] = []
  readonly #ownFile: string
  #ownBytes = 0

  constructor(ownFile: string) {
    this.#ownFile = ownFile
  }

  /** The position in a file at which the last range ends, or undefined if that range is in another file. */
  endIn(file: string): number | undefined {
    const last = this.ranges.at(-1)
    return last?.[0] === file ? last[1] + last[2] : undefined
  }

  refer(file: string, offset: number, length: number): void {
    if (length === 0) return
    if (this.endIn(file) === offset) this.ranges.at(-1)![2] += length
    else this.ranges.push([file, offset, length])
  }

  keep(bytes: Uint8Array): void {
    this.own.push(bytes)
    this.refer(this.#ownFile, this.#ownBytes, bytes.length)
    this.#ownBytes += bytes.length
  }
}

/** An archive of the upgrade, from which the archives of its rollback take their bytes. */
class Lender {
  readonly #file: string
  readonly #archive: Buffer
  readonly #records = new Map<string, TarRecord>()

  constructor(file: string, archive: Buffer) {
    this.#file = file
    this.#archive = archive
    for (const record of splitRecords(archive)) this.#records.set(record.name, record)
  }

  describe(archive: Buffer, list: RangeList): void {
    for (const { name, bytes } of splitRecords(archive)) {
      const namesake = this.#records.get(name)
      const isAt = (at: number | undefined): boolean =>
        at !== undefined && this.#archive.subarray(at, at + bytes.length).equals(bytes)
      const offset = [list.endIn(this.#file), namesake?.offset].find(isAt)
      if (offset !== undefined) list.refer(this.#file, offset, bytes.length)
      else if (namesake === undefined) list.keep(bytes)
      else this.#describeEdited(bytes, namesake, list)
    }
  }

  /** An edit of a large file leaves its beginning and its end as they are. */
  #describeEdited(bytes: Buffer, namesake: TarRecord, list: RangeList): void {
    const end = Math.min(withoutPadding(bytes), bytes.length)
    const otherEnd = withoutPadding(namesake.bytes)
    const most = Math.min(end, otherEnd) - BLOCK
    const head = countEqual(bytes, BLOCK, namesake.bytes, BLOCK, COMPARED_BYTES, most)
    const tail = countEqual(bytes, end, namesake.bytes, otherEnd, -COMPARED_BYTES, most - head)
    if (head + tail === 0) return list.keep(bytes)
    list.keep(bytes.subarray(0, BLOCK))
    list.refer(this.#file, namesake.offset + BLOCK, head)
    list.keep(bytes.subarray(BLOCK + head, end - tail))
    list.refer(this.#file, namesake.offset + otherEnd - tail, tail)
    list.keep(bytes.subarray(end))
  }
}

/**
 * @param others the other files in the bundle of the upgrade
 * @param ownFile the name of the file that will hold `own`
 * @returns the ranges that make up the rollback's bundle, and the bytes that no other file has
 */
export async function findArchiveRanges(
  bundle: Uint8Array,
  others: ReadonlyMap<string, Uint8Array>,
  ownFile: string
): Promise<{ ranges: FileRange[]; own: Uint8Array }> {
  const [largest] = [...others].filter(([name]) => isProgramArchive(name)).sort(([, a], [, b]) => b.length - a.length)
  const lender = largest && new Lender(largest[0], asBuffer(largest[1]))
  const list = new RangeList(ownFile)
  let start = 0
  for (const { name, offset, length } of await listArchive(bundle)) {
    if (lender === undefined || !isProgramArchive(name)) continue
    list.keep(bundle.subarray(start, offset))
    lender.describe(asBuffer(bundle.subarray(offset, offset + length)), list)
    start = offset + length
  }
  list.keep(bundle.subarray(start))
  return { ranges: list.ranges, own: Buffer.concat(list.own) }
}
