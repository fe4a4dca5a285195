/**
 * Recognizes the calls that a rehearsal makes to live objects (SPEC Q48). The mark is part of the call's id, because earlier releases
 * abort a wire that carries an unknown flag. Nested calls derive their ids from it, so they have the mark too.
 */
import type { Call } from '../../../base/encoding/call.ts'

export const REHEARSAL_ID_PREFIX = 'upstart-rehearsal:'

/** Such a call comes from code that may never be installed, so it is neither counted for the guards nor sampled. */
export const isFromRehearsal = ({ callId }: Partial<Pick<Call, 'callId'>>): boolean =>
  callId?.startsWith(REHEARSAL_ID_PREFIX) === true
