/** Helpers that read the message and the operating system's error code from a thrown value of unknown type. */

import { formatSome } from './format.ts'

/** Returns the error's code, such as "ENOENT", or undefined if it has none. */
export function errorCode(error: unknown): string | undefined {
  const code = (error as { code?: unknown } | null | undefined)?.code
  return typeof code === 'string' ? code : undefined
}

export const hasCode = (error: unknown, ...codes: readonly string[]): boolean => codes.includes(errorCode(error) ?? '')

/** Whether the error comes from a failed system call, as opposed to a bug in the calling code. */
export const isSystemError = (error: unknown): boolean => error instanceof Error && 'syscall' in error

/** The fields of a thrown object whose values a message shows. Any other field may hold a secret, such as a request's headers. */
const DESCRIBING_FIELDS = ['name', 'code', 'status', 'statusCode', 'statusText', 'reason', 'error', 'detail']
/** An error may contain itself. */
const MAX_DEPTH = 3

/** Says what went wrong, whatever has been thrown. */
export const errorMessage = (error: unknown): string => describe(error, MAX_DEPTH)

function describe(thrown: unknown, depth: number): string {
  if (typeof thrown !== 'object' || thrown === null) return String(thrown)
  if (depth === 0) return '…'
  const { message } = thrown as { message?: unknown }
  const own = typeof message === 'string' ? message : ''
  const errors: unknown = thrown instanceof AggregateError ? thrown.errors : thrown
  const inner = Array.isArray(errors) ? formatSome([...new Set(errors.map((one) => describe(one, depth - 1)))]) : ''
  if (inner !== '') return own === '' ? inner : `${own}: ${inner}`
  if (own !== '') return own
  if (thrown instanceof Error) return errorCode(thrown) ?? thrown.name
  if (typeof thrown.toString === 'function' && thrown.toString !== Object.prototype.toString) return String(thrown)
  const fields = Object.entries(thrown).map(([name, value]) =>
    DESCRIBING_FIELDS.includes(name) ? `${name}: ${describe(value, depth - 1)}` : name
  )
  return `{ ${formatSome(fields, DESCRIBING_FIELDS.length)} }`
}

/**
 * Returns a handler for a promise's `catch`. The handler returns `fallback` if the error has one of the codes, and rethrows any
 * other error.
 */
export const onCode =
  <T>(fallback: T, ...codes: readonly string[]) =>
  (error: unknown): T => {
    if (hasCode(error, ...codes)) return fallback
    throw error
  }

/** Returns the result of `action`, or `fallback` if it fails with one of the codes. It is the synchronous form of `onCode`. */
export function unlessCode<T, F>(action: () => T, fallback: F, ...codes: readonly string[]): T | F {
  try {
    return action()
  } catch (error) {
    return onCode(fallback, ...codes)(error)
  }
}

/** Returns the result of `action`, or `fallback` if it fails because a file does not exist. */
export const unlessMissing = <T, F>(action: () => T, fallback: F): T | F => unlessCode(action, fallback, 'ENOENT')
