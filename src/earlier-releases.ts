/**
 * Lists the earlier releases that this release is compatible with (SPEC J3), and the phrases that they parse in messages. Some
 * folders keep their conversions for those releases in a file of the same name. Most other compatibility code is next to the
 * field or the rule that it concerns, and `docs/internals/formats.md` says which release has added each field.
 */
import type { Crash } from './errors.ts'

/**
 * The supported releases, oldest first, each with the newest overlay protocol version that it supports. Peers, data
 * directories, bundles and programs from these releases must keep working. `test/fixtures/releases` contains a copy of each
 * release.
 */
export const EARLIER_RELEASES = [
  { name: '0.1.0-779d497', overlay: '1.1.0' },
  { name: '0.1.0-a584021c', overlay: '1.2.0' },
  { name: '0.1.0-a511d902', overlay: '1.2.0' },
  { name: '0.2.0-b996f7db', overlay: '1.2.0' },
  { name: '0.3.0-300431a7', overlay: '1.2.0' },
  { name: '0.4.0-538c682e', overlay: '1.2.0' },
  { name: '0.5.0-ed1b6303', overlay: '1.2.0' },
  { name: '0.6.0-5b01b704', overlay: '1.2.0' },
  { name: '0.7.0-f8973a7f', overlay: '1.3.0' },
  { name: '0.8.0-4f8e6b3e', overlay: '1.3.0' },
  { name: '0.9.0-1ddd5fb0', overlay: '1.3.0' },
  { name: '0.10.0-6dd32237', overlay: '1.3.0' }
] as const

/** These phrases are part of the protocol. Peers of earlier releases look for them, so they must not be reworded. */
export const PHRASES = {
  crashed: "the object's process ended during the call",
  outOfMemory: (usedMib: number | string): string => `it used ${usedMib} MiB of memory`,
  unreachable: 'cannot be reached',
  busy: 'the peer is busy with',
  noRecord: 'has sent no record',
  alreadyKnown: 'was known here already',
  loopbackOnly: 'this peer listens on loopback only'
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

/**
 * Returns the phrase in a message that states the given fact, or undefined if there is none. It is needed because earlier
 * releases reject unknown fields, so error frames and records cannot carry these facts as fields.
 */
export const findPhrase = (message: string, fact: keyof typeof PATTERNS): string | undefined =>
  PATTERNS[fact].exec(message)?.[0]

/** Reads the kind of a crash from an error that has no field for it, because a peer of 0.11.0 or a stored bundle has made it. */
export function crashIn(message: string): Crash | undefined {
  if (PATTERNS.outOfMemory.test(message)) return 'out-of-memory'
  return PATTERNS.crashed.test(message) ? 'other' : undefined
}
