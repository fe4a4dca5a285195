/** Checks the room for several directives before the first one is sent (SPEC T18). */
import { refuseIfFull } from '../../../src/statements/directive-room.ts'
import { DIRECTIVE_KINDS, type DirectiveBody, isKnownKind } from '../../../src/statements/statement.ts'
import type { Status } from '../../peer/status/report/status.ts'

type Added = Pick<DirectiveBody, 'what' | 'role'>

const listHeld = ({ directives = [] }: Status): Added[] =>
  directives
    .filter(({ isLapsed }) => !isLapsed)
    .map(({ what }) => ({ what, role: isKnownKind(what) ? DIRECTIVE_KINDS[what].role : 'operator' }))

/** Checks that all directives of one command fit. @throws Refusal Oversize */
export function checkRoom(status: Status, added: Added, count: number): void {
  const refusal = refuseIfFull(listHeld(status), added, count)
  if (refusal !== undefined) throw refusal
}
