/**
 * The earlier releases that this release works with (SPEC J3), and the phrases in messages that they give a meaning to. Other code that
 * exists only for their sake is in a file named `earlier-releases.ts` in the folder that needs it.
 */

/**
 * The supported releases, oldest first, each with the newest version of the overlay protocol that it speaks. Their peers, data directories,
 * bundles and programs must keep working. `test/fixtures/releases` holds each of them under its name.
 */
export const EARLIER_RELEASES = [
  { name: '0.1.0-779d497', overlay: '1.1.0' },
  { name: '0.1.0-a584021c', overlay: '1.2.0' },
  { name: '0.1.0-a511d902', overlay: '1.2.0' }
] as const

/** These phrases are part of the protocol. Peers of earlier releases look for them, so they must not be reworded. */
export const PHRASES = {
  notExecuted: 'not executed',
  maybeExecuted: 'it may have been executed',
  crashed: "the object's process ended during the call",
  outOfMemory: (usedMib: number | string): string => `it used ${usedMib} MiB of memory`,
  noSuchVersion: 'has no version',
  adoptionFailed: 'the last try failed',
  notAllowed: ', which this peer does not allow',
  unreachable: 'cannot be reached',
  noRecord: 'has sent no record'
} as const

const PATTERNS = {
  notExecuted: /\b(?:not|before (?:it|the call) was) (?:executed|sent)$/,
  // The error of an object that made the failed call includes this phrase, too.
  crashed: new RegExp(PHRASES.crashed),
  outOfMemory: new RegExp(`${PHRASES.crashed}: ${PHRASES.outOfMemory('\\d+')}`),
  noSuchVersion: new RegExp(PHRASES.noSuchVersion),
  adoptionFailed: new RegExp(PHRASES.adoptionFailed),
  notAllowed: new RegExp(PHRASES.notAllowed),
  // These two follow the name of a member in the reason why an upgrade waits. Earlier releases have another phrase for the second.
  unreachable: new RegExp(`^${PHRASES.unreachable}`),
  noRecord: new RegExp(`^(?:${PHRASES.noRecord}|has not been heard of)`),
  // A bundle that 779d497 packed writes this as its last line when its program is killed, and exits with code 1.
  programKiller: /(?<=^the program of the object ended: .*? was killed by )(?:SIGKILL|SIGTERM)\b/
}

/**
 * Returns the words of a message that state a fact, or undefined. This is the only function that draws a conclusion from the wording of
 * one of our messages. Error frames and records cannot gain a field for these facts, because earlier releases refuse unknown fields.
 */
export const findPhrase = (message: string, fact: keyof typeof PATTERNS): string | undefined =>
  PATTERNS[fact].exec(message)?.[0]
