/** Helpers that read the message and the operating system's error code from a thrown value of unknown type. */

/** Returns the error's code, such as "ENOENT", or undefined if it has none. */
export function errorCode(error: unknown): string | undefined {
  const code = (error as { code?: unknown } | null | undefined)?.code
  return typeof code === 'string' ? code : undefined
}

export const hasCode = (error: unknown, ...codes: readonly string[]): boolean => codes.includes(errorCode(error) ?? '')

/** Whether the error comes from a failed system call, as opposed to a bug in the calling code. */
export const isSystemError = (error: unknown): boolean => error instanceof Error && 'syscall' in error

export const errorMessage = (error: unknown): string => (error instanceof Error ? error.message : String(error))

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
