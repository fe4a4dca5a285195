/** Names the entry at which a transform function has failed (SPEC H8). */

/** A record has 300 characters for the whole reason. */
const MAX_KEY_TEXT = 80

/**
 * Puts the key in front of the message, where it survives when the reason is shortened. The error keeps its name and its stack. An error
 * with the field `entry` stays as it is, since code of a bundle may have named the entry before the host does.
 */
export function namingEntry(thrown: unknown, key: string, what: string): Error {
  if (thrown instanceof Error && 'entry' in thrown) return thrown
  const isOwn = thrown instanceof Error && Object.isExtensible(thrown)
  const error = isOwn ? thrown : new Error(String(thrown), { cause: thrown })
  const shown = JSON.stringify(key.length > MAX_KEY_TEXT ? `${key.slice(0, MAX_KEY_TEXT)}…` : key)
  const message = { value: `${what} ${shown}: ${error.message}`, configurable: true, writable: true }
  return Object.defineProperties(error, { message, entry: { value: key } })
}
