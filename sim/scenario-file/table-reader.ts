/** Reads the tables of one command. A large table takes long, so the variants of a sweep share what was parsed. */
import { formatBytes } from '../format.ts'
import { malformed, readPrefix } from './input-files.ts'
import type { Document } from './schema.ts'

/** A trace of this size is read within a minute and 2 GB. */
const MAX_TABLE_MIB = 64
/** A smaller table is read within a few seconds. */
const ANNOUNCED_BYTES = 4_000_000

/** The dates of a trace depend on these fields, and a trace can supply `startsAt`. */
type Clock = Pick<Document, 'startsAt' | 'timezone'>
export type ParseTable<T> = (file: string, bytes: Uint8Array, clock: Clock) => T

export class TableReader {
  readonly #announce: (text: string) => void
  readonly #parsed = new Map<string, { bytes: Uint8Array; value: unknown; startsAt: Clock['startsAt'] }>()

  constructor(announce: (text: string) => void = () => {}) {
    this.#announce = announce
  }

  /** @param file the name that the scenario uses for `path` @throws Refusal */
  async read<T>(
    path: string,
    file: string,
    parse: ParseTable<T>,
    clock: Clock
  ): Promise<{ bytes: Uint8Array; value: T }> {
    const key = JSON.stringify([path, parse.name, clock.startsAt, clock.timezone])
    if (!this.#parsed.has(key)) {
      const most = MAX_TABLE_MIB * 2 ** 20
      const bytes = await readPrefix(path, most + 1, 'specify a CSV file')
      if (bytes.length > most) throw malformed(path, `it is larger than ${MAX_TABLE_MIB} MiB`, 'use a part of it')
      if (bytes.length > ANNOUNCED_BYTES)
        this.#announce(`reading ${file} (${formatBytes(bytes.length)}), which can take up to a minute`)
      const value = parse(file, bytes, clock)
      this.#parsed.set(key, { bytes, value, startsAt: clock.startsAt })
    }
    const { bytes, value, startsAt } = this.#parsed.get(key)!
    if (startsAt !== undefined) clock.startsAt = startsAt
    return { bytes, value: value as T }
  }
}
