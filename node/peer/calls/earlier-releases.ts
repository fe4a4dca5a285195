/**
 * Converts calls and errors for the call protocols of 0.11.0 (SPEC N21). That release closes a wire that carries an unknown field or
 * flag. It reads the outcome of a call from the text of the error, and the mark of a rehearsal's call from the call id.
 */
import { crashIn } from '../../../src/earlier-releases.ts'
import { INTERRUPTIONS } from '../../../src/errors.ts'
import { type Call, MAX_CALL_ID_LENGTH } from '../../base/encoding/call.ts'
import { type ErrorFrame, MAX_TEXT } from './messages.ts'

export const EARLIER_PEER_PROTOCOL = 'call/1.2.0'
export const EARLIER_CLIENT_PROTOCOL = 'call/1.1.0'

const REHEARSAL_PREFIX = 'upstart-rehearsal:'
const NOT_EXECUTED = /\b(?:not|before (?:it|the call) was) (?:executed|sent)$/

/** A peer of 0.11.0 cannot be asked to check for shared data, so it serves a call without a target as it always has. */
export const toEarlierCall = (call: Call): Call => ({
  ...call,
  callId: toEarlierId(call),
  isFromRehearsal: false,
  needsSharedData: false,
  via: undefined
})

/** The id gets the prefix if the call has the mark, and loses it if a client has merely chosen such an id. */
function toEarlierId({ callId, isFromRehearsal }: Call): string {
  if (isFromRehearsal === true) return REHEARSAL_PREFIX + callId.slice(REHEARSAL_PREFIX.length - MAX_CALL_ID_LENGTH)
  return callId.startsWith(REHEARSAL_PREFIX) ? callId.replace(':', '-') : callId
}

/** A rehearsal always names a calling object, which the client of a gateway cannot do. */
export const hasEarlierMark = ({ callId, by }: Call): boolean => by !== undefined && callId.startsWith(REHEARSAL_PREFIX)

/** The text of a crash needs no change, because it is still worded for stored bundles. */
export function toEarlierError({ executed, crash: _, ...frame }: ErrorFrame): ErrorFrame {
  const isUnexecuted = executed === 'no'
  if (!INTERRUPTIONS.has(frame.name) || NOT_EXECUTED.test(frame.text) === isUnexecuted) return frame
  const outcome = isUnexecuted ? '; not executed' : '; it may have been executed'
  return { ...frame, text: frame.text.slice(0, MAX_TEXT - outcome.length) + outcome }
}

export function fromEarlierError(frame: ErrorFrame): ErrorFrame {
  const isUnexecuted = INTERRUPTIONS.has(frame.name) && NOT_EXECUTED.test(frame.text)
  return { ...frame, executed: isUnexecuted ? 'no' : 'maybe', crash: crashIn(frame.text) }
}
