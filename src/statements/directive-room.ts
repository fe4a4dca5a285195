/** Decides whether a fleet has room for further directives (SPEC T18). Peers and commands apply the same limits. */
import { Refusal } from '../errors.ts'
import { type DirectiveBody, MAX_DIRECTIVES } from './statement.ts'

type Counted = Pick<DirectiveBody, 'what' | 'role'>

/** The keys of the roles other than `operator` may be kept online, so together they get only half of the places. */
function describeShortage(held: readonly Counted[], added: Counted, count: number): string | undefined {
  if (held.length + count > MAX_DIRECTIVES) return `${held.length} directives`
  const ofOthers = held.filter(({ role }) => role !== 'operator').length
  if (added.role === 'operator' || ofOthers + count <= MAX_DIRECTIVES / 2) return undefined
  return `${ofOthers} directives of roles other than "operator"`
}

/** Removals stay for good, so they have a room of their own. @param active the directives that have neither lapsed nor been dropped */
export function refuseIfFull(active: readonly Counted[], added: Counted, count = 1): Refusal | undefined {
  const sharing = active.filter(({ what }) => (what === 'remove') === (added.what === 'remove'))
  const shortage = describeShortage(sharing, added, count)
  if (shortage === undefined) return undefined
  return new Refusal('Oversize', `the fleet has no room for this command, because ${shortage} are still in force`, {
    fix:
      added.what === 'remove'
        ? 'leave the service in place, or move the other services to a new fleet'
        : 'start or remove the offline hosts, and deploy a release of each service that the directives concern'
  })
}
