/**
 * File permissions in both versions.
 *
 * Version 1 uses a mode of two octal digits, the first for the owner and the second for everyone (4 is read, 2 is write, 1 is
 * execute). Version 2 uses an access list, which maps names to digits and always includes `owner` and `everyone`.
 */
export type Mode = number
export type AccessList = Record<string, number>

/** The mode of a new file: the owner can read and write, and everyone can read. */
export const USUAL_MODE: Mode = 0o64
/** The maximum number of names in an access list. */
const MAX_NAMES = 64
const NAME = /^[a-z][a-z0-9-]{0,31}$/

export function checkedMode(mode: Mode): Mode {
  if (Number.isInteger(mode) && mode >= 0 && mode <= 0o77) return mode
  throw new RangeError(`a mode is from 0 to ${0o77} (octal 77): what the owner may, what everyone may`)
}

/** Validates an access list and returns its stored form, in which `owner` and `everyone` default to 0. */
export function checkedList(given: AccessList): AccessList {
  const names = Object.entries(given ?? {})
  const isRight = (digit: unknown) => Number.isInteger(digit) && (digit as number) >= 0 && (digit as number) <= 7
  if (names.length <= MAX_NAMES && names.every(([name, digit]) => NAME.test(name) && isRight(digit)))
    return { owner: 0, everyone: 0, ...given }
  throw new TypeError(
    `an access list has at most ${MAX_NAMES} names (owner, everyone, users), each with a digit from 0 to 7`
  )
}

export const listOf = (mode: Mode): AccessList => ({ owner: mode >> 3, everyone: mode & 7 })

/** Returns the equivalent mode, or null if the list is *rich*. A rich list names individual users, which a mode cannot express. */
export function modeOf(list: AccessList): Mode | null {
  const { owner, everyone, ...others } = checkedList(list)
  return Object.keys(others).length > 0 ? null : (owner! << 3) | everyone!
}
