/** Adds the key of the offending entry to an error from a transform function (SPEC H8). */

import { errorMessage } from '../error-codes.ts'

/** The maximum length of the key in the message. A peer's record has only 300 characters for the whole reason. */
const MAX_KEY_TEXT = 80

/**
 * Prepends the key to the error's message, so that the key survives if the message is truncated. The error keeps its name and
 * stack trace. An error that already has an `entry` field is returned unchanged, because the bundle's code may have added the
 * key already.
 */
export function namingEntry(thrown: unknown, key: string, what: string): Error {
  if (thrown instanceof Error && 'entry' in thrown) return thrown
  const isOwn = thrown instanceof Error && Object.isExtensible(thrown)
  const error = isOwn ? thrown : new Error('', { cause: thrown })
  const shown = JSON.stringify(key.length > MAX_KEY_TEXT ? `${key.slice(0, MAX_KEY_TEXT)}…` : key)
  const message = { value: `${what} ${shown}: ${errorMessage(thrown)}`, configurable: true, writable: true }
  return Object.defineProperties(error, { message, entry: { value: key } })
}
