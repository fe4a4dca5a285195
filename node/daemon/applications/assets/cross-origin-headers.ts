/**
 * Chooses the CORS headers for the assets that the peer sends for one service (SPEC Y42). A browser refuses a module or a font from
 * another origin without them. They always come from the application, so the peer allows no origin by itself.
 */
import { extname } from 'node:path'
import type { Headers } from '../../../http1/message.ts'

const CROSS_ORIGIN = /^(access-control-.*|cross-origin-.*|timing-allow-origin|vary)$/i

const select = (headers: Headers): Headers => headers.filter(([name]) => CROSS_ORIGIN.test(name))
const allowsOrigin = (headers: Headers): boolean =>
  headers.some(([name]) => name.toLowerCase() === 'access-control-allow-origin')
/** Rules for such headers usually name a top-level directory or an extension. */
const kindOf = (path: string): string => path.slice(0, path.indexOf('/', 1) + 1) + extname(path)

export class CrossOriginHeaders {
  readonly #lastSent = new Map<string, Headers>()

  /** Static file servers such as WhiteNoise add the headers only to the files that they find, and not to a 404. */
  noteSent(path: string, headers: Headers): void {
    this.#lastSent.set(kindOf(path), select(headers))
  }

  /** @param replaced the headers of the application's own response */
  choose(path: string, replaced: Headers): Headers {
    const similar = allowsOrigin(replaced) ? undefined : this.#lastSent.get(kindOf(path))
    return similar ?? select(replaced)
  }
}
