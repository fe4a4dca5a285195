/**
 * Chooses the CORS headers for the assets that the peer sends for one service (SPEC Y42). A browser refuses a module or a font from
 * another origin without them. They always come from the application, so the peer allows no origin by itself.
 */
import { extname } from 'node:path'
import type { Headers } from '../../../../base/http/message.ts'

const CROSS_ORIGIN = /^(access-control-.*|cross-origin-.*|timing-allow-origin|vary)$/i
const ALLOW_ORIGIN = 'access-control-allow-origin'
/** An application may allow whichever origin a client claims. */
const MAX_REMEMBERED = 256

const select = (headers: Headers): Headers => headers.filter(([name]) => CROSS_ORIGIN.test(name))
export const readHeader = (headers: Headers, name: string): string | undefined =>
  headers.find(([one]) => one.toLowerCase() === name)?.[1]
/** Rules for such headers usually name a top-level directory or an extension. */
const kindOf = (path: string): string => path.slice(0, path.indexOf('/', 1) + 1) + extname(path)

export class CrossOriginHeaders {
  /** The key is a kind of file, followed by the allowed origin. */
  readonly #lastSent = new Map<string, Headers>()

  /** Static file servers such as WhiteNoise add the headers only to the files that they find, and not to a 404. */
  noteSent(path: string, headers: Headers): void {
    const origin = readHeader(headers, ALLOW_ORIGIN)
    this.#lastSent.delete(`${kindOf(path)} *`)
    if (origin === undefined) return
    if (this.#lastSent.size >= MAX_REMEMBERED) this.#lastSent.clear()
    this.#lastSent.set(`${kindOf(path)} ${origin}`, select(headers))
  }

  /** @param replaced the headers of the application's own response */
  choose(path: string, request: Headers, replaced: Headers): Headers {
    if (readHeader(replaced, ALLOW_ORIGIN) !== undefined) return select(replaced)
    const recall = (origin = '*'): Headers | undefined => this.#lastSent.get(`${kindOf(path)} ${origin}`)
    return recall('*') ?? recall(readHeader(request, 'origin')) ?? select(replaced)
  }
}
