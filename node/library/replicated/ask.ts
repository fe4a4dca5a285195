/** Sends a message to every member of the group (SPEC E1). */
import { CallError } from '../../../src/errors.ts'
import { advise, formatRemedy, upstart } from '../../../src/remedy.ts'
import type { ObjectContext } from '../../../src/versions/author-api.ts'

/** A member that does not respond to a message within this time is treated as down for that message. */
export const PEER_TIMEOUT_MS = 2_000

/** Returns the peers in the latest roster. A peer that has no group is treated as a group of one. */
export function membersOf({ group, peer, members }: ObjectContext): string[] {
  const known = members().map((member) => member.peer)
  if (known.length > 0) return known
  if (group === null) return [peer]
  const fix = formatRemedy(advise('repair', 'sign a roster', upstart`roster --group ${group}`))
  throw new CallError('OutcomeUnknown', `group ${group} has no roster yet; ${fix}`)
}

/** Calls `ask` for every member and returns the promises, with this member's promise first. */
export function askAll<Answer>(context: ObjectContext, ask: (peer: string) => Promise<Answer>): Promise<Answer>[] {
  const own = (peer: string) => Number(peer === context.peer)
  return membersOf(context)
    .toSorted((a, b) => own(b) - own(a))
    .map(ask)
}
