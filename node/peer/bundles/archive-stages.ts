/**
 * The stages through which the bytes of a tar archive pass, in the form that `it-pipe` composes. A stage reads from its source only
 * when the next stage asks for more, so a sink that returns early also stops a download.
 */
import { text } from 'node:stream/consumers'
import { pipeline } from 'node:stream/promises'
import { extract, type Header } from 'tar-stream'

export type Chunks = AsyncIterable<Uint8Array> | Iterable<Uint8Array>

export interface ArchiveEntry {
  /** The library provides `byteOffset`, but its types do not declare it. */
  header: Header & { byteOffset: number }
  /** The contents are skipped unless they are read before the next entry. */
  contents: AsyncIterable<Uint8Array>
}

/** Yields the entries of an archive. An error of the source reaches the consumer unchanged, even in the middle of an entry. */
export async function* toEntries(source: Chunks): AsyncGenerator<ArchiveEntry> {
  const entries = extract()
  const feeding = pipeline(source, entries)
  // An error also terminates the loop, and is reported by the loop. After an early return, it has no meaning.
  feeding.catch(() => undefined)
  async function* read(entry: AsyncIterable<unknown>): AsyncGenerator<Uint8Array> {
    try {
      yield* entry as AsyncIterable<Uint8Array>
    } catch (error) {
      // An entry that was destroyed before its first read does not report the cause.
      await feeding
      throw error
    }
  }
  for await (const entry of entries) {
    yield { header: entry.header as ArchiveEntry['header'], contents: read(entry) }
    entry.resume()
  }
  await feeding
}

/** Returns a sink that reads one file of a bundle. The files are sorted by name, so the search stops at the first later name. */
export const findText =
  (name: string) =>
  async (entries: AsyncIterable<ArchiveEntry>): Promise<string | undefined> => {
    for await (const { header, contents } of entries) {
      if (header.name === name) return await text(contents)
      if (header.name > name) break
    }
    return undefined
  }
