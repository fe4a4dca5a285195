/**
 * Represents file paths as raw bytes. File names are not always valid UTF-8, for example if they come from old browsers or
 * other systems. A byte path is a string in which each character stands for one byte, so it can be joined and compared like any
 * other string.
 */
import { isUtf8 } from 'node:buffer'

const NON_ASCII = /[\x80-\uffff]/

/** Converts an ordinary string path to a byte path. */
export const bytePath = (text: string): string => (NON_ASCII.test(text) ? Buffer.from(text).toString('latin1') : text)

/** Converts a byte path to a Buffer for Node's file functions, which would encode a string as UTF-8. */
export const systemPath = (path: string): Buffer => Buffer.from(path, 'latin1')

/** Converts a byte path to an ordinary string path. Returns undefined if it is not valid UTF-8. */
export function fromBytePath(path: string): string | undefined {
  if (!NON_ASCII.test(path)) return path
  const bytes = systemPath(path)
  return isUtf8(bytes) ? bytes.toString() : undefined
}

/** Formats a byte path for display. In a name that is not valid UTF-8, non-ASCII bytes are escaped like `\xe9`. */
export const shownPath = (path: string): string =>
  path
    .split('/')
    .map((name) => {
      const bytes = systemPath(name)
      if (isUtf8(bytes)) return bytes.toString()
      return name.replace(/[\x80-\xff]/g, (one) => `\\x${one.charCodeAt(0).toString(16)}`)
    })
    .join('/')

/** Returns whether `path` is `directory` itself or is inside it. Both paths must be normalized. */
export const isWithin = (path: string, directory: string): boolean =>
  directory === '/' || path === directory || path.startsWith(`${directory}/`)
