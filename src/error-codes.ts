/** Reads what was thrown without assuming its type: the message, and the code that node gives an error of the operating system. */

/** For example "ENOENT". The result is undefined if the error has no code. */
export function errorCode(error: unknown): string | undefined {
  const code = (error as { code?: unknown } | null | undefined)?.code
  return typeof code === 'string' ? code : undefined
}

export const hasCode = (error: unknown, ...codes: readonly string[]): boolean => codes.includes(errorCode(error) ?? '')

/** Whether a system call failed, as opposed to the code that made it. */
export const isSystemError = (error: unknown): boolean => error instanceof Error && 'syscall' in error

export const errorMessage = (error: unknown): string => (error instanceof Error ? error.message : String(error))

/** For `catch` of a promise: yields `fallback` if the error has one of the codes, and throws any other error again. */
export const onCode =
  <T>(fallback: T, ...codes: readonly string[]) =>
  (error: unknown): T => {
    if (hasCode(error, ...codes)) return fallback
    throw error
  }

/** Yields the result of `action`, or `fallback` if the file that it uses does not exist. */
export function unlessMissing<T, F>(action: () => T, fallback: F): T | F {
  try {
    return action()
  } catch (error) {
    return onCode(fallback, 'ENOENT')(error)
  }
}
