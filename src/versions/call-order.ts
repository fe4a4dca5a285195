/**
 * Orders the calls of a fleet, so that a draining object can tell which nested calls it has to serve (SPEC V19).
 *
 * A call from outside gets the current time as its *position*. A nested call gets its caller's position, followed by its own
 * number. A call precedes its callers, its later siblings, and all calls that began later.
 *
 * A draining object serves the calls that precede one of its running calls. That has three consequences, however much the clocks
 * of the peers differ:
 * 1. It serves a call that comes back to it, because that call precedes its callers.
 * 2. Drains do not wait for each other in a cycle. If A waits for B, the last running call of B precedes that of A.
 * 3. A stream of calls does not keep it from stopping, because the position of its last running call never rises.
 */

/** Deeper calls share the position of their caller. */
const MAX_LENGTH = 200
/** Numbers have a fixed width, so that positions can be compared as strings. */
const TIME_DIGITS = 14
const NUMBER_DIGITS = 7
const POSITION = new RegExp(`^[0-9.]{${TIME_DIGITS},${MAX_LENGTH}}$`)

export const isPosition = (value: unknown): value is string => typeof value === 'string' && POSITION.test(value)

export const positionAt = (unixMs: number): string => String(Math.floor(unixMs)).padStart(TIME_DIGITS, '0')

export const nestedPosition = (caller: string, number: number): string =>
  `${caller}.${String(number).padStart(NUMBER_DIGITS, '0')}`.slice(0, MAX_LENGTH)

export function precedes(one: string, other: string): boolean {
  if (one.startsWith(other)) return true
  return one < other && !other.startsWith(one)
}
