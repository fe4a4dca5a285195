/** Routes the calls that an object's code makes. It counts those to missing methods (SPEC S68), and names the called peer in errors. */
import { CallError, type CallErrorName } from '../../../../src/errors.ts'
import { PROVIDED } from '../../../../src/versions/chain-interface.ts'
import type { Router } from '../../calls/router.ts'
import type { Outward } from '../../process-protocol/host.ts'
import type { AttributedCalls } from './attributed-calls.ts'
import { callProvided, type ProvidedCallsInit } from './provided-calls.ts'

export interface OutgoingCallsInit {
  route: Router['route']
  attributed: Pick<AttributedCalls, 'countMissing'>
  nameOf(peer: string): string
  provided: ProvidedCallsInit
}

/** The errors that the called peer words without naming itself. */
const FROM_CALLEE: ReadonlySet<string> = new Set<CallErrorName>(['ApplicationError', 'Disallowed', 'NoSuchMethod'])

export function outgoingCallsOf(
  object: string,
  { route, attributed, nameOf, provided }: OutgoingCallsInit
): Outward['call'] {
  return ({ to, shippedBy, ...call }) => {
    if (call.class === PROVIDED) return callProvided(provided, object, { ...call, shippedBy })
    let callee: string | undefined
    const onAttempt = (peer: string): void => {
      callee = peer
    }
    return route({ ...call, by: object }, to, onAttempt).catch((error: unknown) => {
      if (!(error instanceof CallError && FROM_CALLEE.has(error.name)) || callee === undefined) throw error
      if (error.name === 'NoSuchMethod' && shippedBy !== undefined)
        attributed.countMissing(object, shippedBy, call, error)
      // The new error has no `adapter`, because the calling object must not pass on the blame of another object as its own.
      throw new CallError(error.name as CallErrorName, `${error.message} (called on ${nameOf(callee)})`)
    })
  }
}
