/** One message to every member of the group (SPEC E1). */
import { CallError } from '../../../src/errors.ts'
import type { ObjectContext } from '../../../src/versions/author-api.ts'

/** A member that does not answer in time counts as away for this message. Milliseconds. */
export const PEER_TIMEOUT_MS = 2_000

/** The peers of the newest roster. A peer without a group is a group of one. */
export function membersOf({ group, peer, members }: ObjectContext): string[] {
  const known = members().map((member) => member.peer)
  if (known.length > 0) return known
  if (group === null) return [peer]
  throw new CallError('OutcomeUnknown', `group ${group} has no roster yet; sign one with: upstart roster`)
}

/** As many promises as members, the own one first. */
export function askAll<Answer>(context: ObjectContext, ask: (peer: string) => Promise<Answer>): Promise<Answer>[] {
  const own = (peer: string) => Number(peer === context.peer)
  return membersOf(context)
    .toSorted((a, b) => own(b) - own(a))
    .map(ask)
}
