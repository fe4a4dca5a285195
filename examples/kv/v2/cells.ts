/** Naming in version 2. A cell is a key within a namespace. The default namespace holds the keys of version 1. */
import type { Entry } from '../replica.ts'

/** An entry that can expire. Members at version 1 store and forward `expiresAt` without interpreting it. */
export interface Entry2 extends Entry {
  /** A Unix time in milliseconds, according to the clock of the coordinator that wrote the entry. */
  expiresAt?: number
}

export const DEFAULT_NAMESPACE = 'default'
/** The flat space is the default namespace, which both versions share. The named space holds all other namespaces. */
export type Space = 'flat' | 'named'

const FLAT = `${DEFAULT_NAMESPACE}/`
const MAX_KEY_BYTES = 512

/** Returns the name of a cell. A namespace cannot contain '/', so the name is unambiguous. */
export function cellOf(namespace: string, key: string): string {
  if (typeof namespace !== 'string' || !/^[A-Za-z0-9_.-]{1,64}$/.test(namespace)) {
    throw new RangeError('a namespace is 1 to 64 letters, digits, _ . -')
  }
  if (typeof key !== 'string' || key.length === 0 || Buffer.byteLength(key) > MAX_KEY_BYTES || !key.isWellFormed()) {
    throw new RangeError(`a key is a text of 1 to ${MAX_KEY_BYTES} bytes in UTF-8`)
  }
  return `${namespace}/${key}`
}

export const spaceOf = (cell: string): Space => (cell.startsWith(FLAT) ? 'flat' : 'named')
export const cellOfFlat = (key: string): string => FLAT + key
/** Returns the version 1 key of a cell in the default namespace. */
export const flatKey = (cell: string): string => cell.slice(FLAT.length)
export const keyOf = (cell: string): string => cell.slice(cell.indexOf('/') + 1)
