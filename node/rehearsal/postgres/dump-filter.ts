/**
 * Keeps a dump from emptying the `search_path` of the session that loads it. A function that an index or a constraint calls may rely
 * on that path, as most wrappers of `unaccent` do. All names in the dump itself are qualified.
 */

const EMPTY_PATH = Buffer.from("SELECT pg_catalog.set_config('search_path', '', false);\n")
/** The statement is among the settings with which a dump begins, so no row is ever searched for it. */
const HEADER_BYTES = 4_096

export async function* keepSearchPath(dump: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  let header: Buffer | undefined = Buffer.alloc(0)
  for await (const chunk of dump) {
    if (header === undefined) {
      yield chunk
      continue
    }
    header = Buffer.concat([header, chunk])
    const at: number = header.indexOf(EMPTY_PATH)
    if (at < 0 && header.length < HEADER_BYTES) continue
    yield at < 0 ? header : Buffer.concat([header.subarray(0, at), header.subarray(at + EMPTY_PATH.length)])
    header = undefined
  }
  if (header !== undefined) yield header
}
