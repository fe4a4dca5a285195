/**
 * Lists the phrases that stored bundles and the commands of other releases use in messages (SPEC J3). Some folders keep their conversions for earlier
 * releases in a file of the same name. Most other compatibility code is next to the field or the rule that it concerns, and
 * `docs/internals/formats.md` says which release has added each field.
 */
import type { Crash } from './errors.ts'

/** These phrases are part of the protocol. Stored bundles and the commands of 0.12.0 look for them, so they must not be reworded. */
export const PHRASES = {
  crashed: "the object's process ended during the call",
  outOfMemory: (usedMib: number | string): string => `it used ${usedMib} MiB of memory`,
  busy: 'the peer is busy with'
} as const

const PATTERNS = {
  // This pattern is not anchored, because the phrase also appears in the error of an object that made the failed call.
  crashed: new RegExp(PHRASES.crashed),
  outOfMemory: new RegExp(`${PHRASES.crashed}: ${PHRASES.outOfMemory('\\d+')}`),
  // A bundle that release 779d497 packed prints this text as its last line when its program is killed, and then exits with code
  // 1.
  programKiller: /(?<=^the program of the object ended: .*? was killed by )(?:SIGKILL|SIGTERM)\b/,
  // If a program exits with code 0, a bundle that a release from a584021c to 0.2.0 packed prints this text as its last line, and
  // then kills its own process with SIGTERM.
  programExitedWithZero: /^the program ended: \S+ exited with code 0\b/
}

/** Returns the phrase in a message that states the given fact, or undefined if there is none. */
export const findPhrase = (message: string, fact: keyof typeof PATTERNS): string | undefined =>
  PATTERNS[fact].exec(message)?.[0]

/** Reads the kind of a crash from an error that has no field for it, because a stored bundle has made it. */
export function crashIn(message: string): Crash | undefined {
  if (PATTERNS.outOfMemory.test(message)) return 'out-of-memory'
  return PATTERNS.crashed.test(message) ? 'other' : undefined
}
