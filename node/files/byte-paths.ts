/**
 * Paths as the system has them. A name on a disk is any bytes, and many are no UTF-8: uploads of old browsers, files from other
 * systems. In a byte path each character stands for one byte, so that paths are joined and compared like other texts.
 */
import { isUtf8 } from 'node:buffer'

/** The byte path of a path that a program or a person wrote. */
export const bytePath = (text: string): string => Buffer.from(text).toString('latin1')

/** For the functions of node, which take a text for UTF-8. */
export const systemPath = (path: string): Buffer => Buffer.from(path, 'latin1')

/** For people: as text, with the bytes of a name that is none as `\xe9`. */
export const shownPath = (path: string): string =>
  path
    .split('/')
    .map((name) => {
      const bytes = systemPath(name)
      if (isUtf8(bytes)) return bytes.toString()
      return name.replace(/[\x80-\xff]/g, (one) => `\\x${one.charCodeAt(0).toString(16)}`)
    })
    .join('/')

/** Whether a path is a directory or lies below it. Both paths must be normalized. */
export const isWithin = (path: string, directory: string): boolean =>
  directory === '/' || path === directory || path.startsWith(`${directory}/`)
