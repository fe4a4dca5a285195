/** Parses the addresses on which a peer listens for clients: `--http`, `--gateway` and `--proxy` (SPEC Y8). */
import { isIP } from 'node:net'
import { isDeepStrictEqual } from 'node:util'
import { nameSchema, versionSchema } from '../../../src/names.ts'

export type Place = { host: string; port: number } | { path: string }

/** The longest Unix socket path that every system accepts, in bytes. */
const MAX_SOCKET_PATH = 103

/** Parses `HOST:PORT`, `unix:PATH` or `off`. Returns null for `off`, and undefined if the string is malformed. */
export function placeOf(text: string): Place | null | undefined {
  if (text === 'off') return null
  if (text.startsWith('unix:')) {
    const path = text.slice('unix:'.length)
    return path.length > 0 && Buffer.byteLength(path) <= MAX_SOCKET_PATH ? { path } : undefined
  }
  const [, bracketed, plain, port] = /^(?:\[([0-9a-fA-F:.]+)\]|([\w.-]+)):(\d{1,5})$/.exec(text) ?? []
  const host = bracketed ?? plain
  if (host === undefined || Number(port) > 65_535) return undefined
  return bracketed !== undefined && isIP(bracketed) !== 6 ? undefined : { host, port: Number(port) }
}

/** Returns an error message if the string ends in a port or a `unix:PATH` that is beyond its limit, and otherwise undefined. */
export function limitProblem(text: string): string | undefined {
  if (Number(/:(\d+)$/.exec(text)?.[1]) > 65_535 && !text.includes('unix:'))
    return 'the port must be a number from 0 to 65535'
  const length = Buffer.byteLength(/(?:^|=)unix:(.*)$/.exec(text)?.[1] ?? '')
  if (length <= MAX_SOCKET_PATH) return undefined
  return `the path of this socket is ${length} bytes long, and the limit is ${MAX_SOCKET_PATH}; choose a shorter path`
}

/** Returns whether only programs on this host can connect. */
export const isOwnHost = (place: Place): boolean =>
  'path' in place || place.host === 'localhost' || place.host === '::1' || place.host.startsWith('127.')

/** A listener for programs that were written for one class at one version. */
export interface Pinned {
  class: string
  version: number
  place: Place
}

/** A listener as it is configured. If it has no version, it is for the first version of its class. */
export type ConfiguredListener = Omit<Pinned, 'version'> & { version: number | undefined }

export const LISTENER_FORM = 'SERVICE[@VERSION]=HOST:PORT or SERVICE[@VERSION]=unix:PATH'

export function pinnedOf(text: string): ConfiguredListener | undefined {
  const [, name, digits, where] = /^([^@=]+)(?:@(\d+))?=(.+)$/.exec(text) ?? []
  const place = where === undefined ? undefined : placeOf(where)
  const version = digits === undefined ? undefined : Number(digits)
  const isNamed = nameSchema.safeParse(name).success && versionSchema.optional().safeParse(version).success
  return isNamed && place != null ? { class: name!, version, place } : undefined
}

/** Whether a value of `--overwrite-forwarded-for`, which is a service or an address, means this listener. */
export const selectsListener = (text: string, listener: Pick<Pinned, 'class' | 'place'>): boolean =>
  text === listener.class || isDeepStrictEqual(placeOf(text), listener.place)

/** Returns the first version that has a class of this name, or undefined if the fleet has none yet. */
export type FirstVersion = (className: string) => number | undefined

/**
 * Resolves the version of a listener. A listener is often opened before its service is deployed, so the version is looked up
 * whenever it is read. Until the service exists, every version is equally unknown, and 1 stands for it.
 */
export function pin({ class: name, version, place }: ConfiguredListener, firstVersion?: FirstVersion): Pinned {
  return {
    class: name,
    place,
    get version() {
      return version ?? firstVersion?.(name) ?? 1
    }
  }
}
