/**
 * Finds files that a bundle has already, so that they are packed only once (SPEC X13). Files are recognized by their contents, whatever
 * their names are, also inside the archives of programs.
 */
import { hash } from 'node:crypto'
import { extract as tarExtract } from 'tar-stream'

/** A range of bytes in a file of a bundle. */
export type FileRange = [file: string, offset: number, length: number]

/** A reference to a smaller file would save next to nothing. */
export const LEAST_SHARED_BYTES = 8 * 1024

/** `pack` gives such names to the archives of programs. */
const isProgramArchive = (name: string): boolean => /\.(server|object|transform|undo|from-\w+)\.tar$/.test(name)

interface ArchivedFile {
  name: string
  offset: number
  length: number
}

async function listArchive(archive: Uint8Array): Promise<ArchivedFile[]> {
  const extract = tarExtract()
  extract.end(Buffer.from(archive.buffer, archive.byteOffset, archive.length))
  const files: ArchivedFile[] = []
  for await (const entry of extract) {
    // The library reports the position, but its types do not.
    const { name, type, size = 0, byteOffset } = entry.header as typeof entry.header & { byteOffset: number }
    if (type === 'file' && size >= LEAST_SHARED_BYTES) files.push({ name, offset: byteOffset, length: size })
    entry.resume()
  }
  return files
}

/** The large files in the archive of a bundle, in their order. The archive of a program is replaced by the files in it. */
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

/** An index from the contents of large files to the first place in a bundle that has them. */
export class SharedFiles {
  /** Length → the files of that length. Only files whose length occurs twice are hashed. */
  readonly #byLength = new Map<number, { range: FileRange; contents: Uint8Array; digest?: string }[]>()

  /** Adds a file of the bundle, or the files in it if it is the archive of a program. */
  async addFile(name: string, contents: Uint8Array): Promise<void> {
    if (!isProgramArchive(name)) return this.add(name, 0, contents)
    for (const { offset, length } of await listArchive(contents))
      this.add(name, offset, contents.subarray(offset, offset + length))
  }

  add(file: string, offset: number, contents: Uint8Array): void {
    const { length } = contents
    if (length < LEAST_SHARED_BYTES) return
    if (!this.#byLength.has(length)) this.#byLength.set(length, [])
    this.#byLength.get(length)!.push({ range: [file, offset, length], contents })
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
