/** Checks the room for directives before one is sent (SPEC T18), because a peer of an earlier release cannot say that an update makes room. */
import { refuseIfEarlierAreFull, refuseIfFull } from '../../../src/statements/directive-room.ts'
import { DIRECTIVE_KINDS, type DirectiveBody, isKnownKind } from '../../../src/statements/statement.ts'
import { isGone, nameIn } from '../../peer/status/report/peer-status.ts'
import type { Status } from '../../peer/status/report/status.ts'

type Added = Pick<DirectiveBody, 'what' | 'role'>

const listHeld = ({ directives = [] }: Status): Added[] =>
  directives
    .filter(({ isLapsed }) => !isLapsed)
    .map(({ what }) => ({ what, role: isKnownKind(what) ? DIRECTIVE_KINDS[what].role : 'operator' }))

/** An earlier release does not report which of the other peers drop directives. */
function nameEarlier(status: Status): string[] {
  const readers = status.peers.filter((one) => one.obeys !== undefined && !isGone(one))
  const earlier = readers.filter(({ dropsDirectives }) => dropsDirectives !== true).map(({ peer }) => peer)
  return (earlier.includes(status.peer) ? [status.peer] : earlier).map((peer) => nameIn(status, peer))
}

/** @throws Refusal Oversize */
export function checkEarlierRoom(status: Status, added: Added, count = 1): void {
  const refusal = refuseIfEarlierAreFull(nameEarlier(status), listHeld(status), added, count)
  if (refusal !== undefined) throw refusal
}

/** Checks that all directives of one command fit. @throws Refusal Oversize */
export function checkRoom(status: Status, added: Added, count: number): void {
  checkEarlierRoom(status, added, count)
  const refusal = refuseIfFull(listHeld(status), added, count)
  if (refusal !== undefined) throw refusal
}
