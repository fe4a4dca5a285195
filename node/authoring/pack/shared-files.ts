/**
 * Finds files that a bundle already contains, so that they are packed only once. Files are recognized by their
 * contents, even under another name or inside a program's archive.
 */
import { hash } from 'node:crypto'
import { extract as tarExtract } from 'tar-stream'
import { isProgramArchive } from '../../../src/upgrade/module-names.ts'

/** A range of bytes in a file of a bundle. */
export type FileRange = [file: string, offset: number, length: number]

/** Smaller files are not shared, because a reference would save almost nothing. */
export const LEAST_SHARED_BYTES = 8 * 1024

interface ArchivedFile {
  name: string
  offset: number
  length: number
}

/** Lists the files of an archive that have at least `leastBytes`. */
export async function listArchive(archive: Uint8Array, leastBytes = LEAST_SHARED_BYTES): Promise<ArchivedFile[]> {
  const extract = tarExtract()
  extract.end(Buffer.from(archive.buffer, archive.byteOffset, archive.length))
  const files: ArchivedFile[] = []
  for await (const entry of extract) {
    // tar-stream reports `byteOffset`, but its type declarations omit it.
    const { name, type, size = 0, byteOffset } = entry.header as typeof entry.header & { byteOffset: number }
    if (type === 'file' && size >= leastBytes) files.push({ name, offset: byteOffset, length: size })
    entry.resume()
  }
  return files
}

/** Lists the large files in a bundle, in order. For a program's archive, it lists the files inside the archive instead. */
export async function listLargeFiles(bundle: Uint8Array): Promise<ArchivedFile[]> {
  const files: ArchivedFile[] = []
  for (const file of await listArchive(bundle)) {
    const { name, offset, length } = file
    if (!isProgramArchive(name)) files.push(file)
    else
      for (const inner of await listArchive(bundle.subarray(offset, offset + length)))
        files.push({ ...inner, offset: offset + inner.offset })
  }
  return files
}

/** An index that maps the contents of each large file to the first location of those contents in a bundle. */
export class SharedFiles {
  /** The files, grouped by length. A file is hashed only when another file of the same length is looked up. */
  readonly #byLength = new Map<number, { range: FileRange; contents: Uint8Array; digest?: string }[]>()

  /** Adds a file of the bundle to the index. For a program's archive, it adds the files inside the archive instead. */
  async addFile(name: string, contents: Uint8Array): Promise<void> {
    if (!isProgramArchive(name)) return this.add(name, 0, contents)
    for (const { offset, length } of await listArchive(contents))
      this.add(name, offset, contents.subarray(offset, offset + length))
  }

  add(file: string, offset: number, contents: Uint8Array): void {
    const { length } = contents
    if (length < LEAST_SHARED_BYTES) return
    this.#byLength.getOrInsert(length, []).push({ range: [file, offset, length], contents })
  }

  hasLength(length: number): boolean {
    return this.#byLength.has(length)
  }

  find(contents: Uint8Array): FileRange | undefined {
    const candidates = this.#byLength.get(contents.length)
    if (candidates === undefined) return undefined
    const digest = hash('sha256', contents)
    for (const one of candidates) one.digest ??= hash('sha256', one.contents)
    return candidates.find((one) => one.digest === digest)?.range
  }
}
