/** The interface through which the copies of a rehearsal read from the fleet (SPEC Q48). Requests and replies are plain data. */

import type { GroupMember } from '../../../../src/versions/author-api.ts'
import type { Call, Target } from '../../../base/encoding/call.ts'
import type { Why } from '../coverage.ts'

export interface FleetRequest extends Pick<Call, 'class' | 'version' | 'method' | 'held' | 'timeoutMs'> {
  to: Target
  /** The version that has shipped the calling code. */
  shippedBy?: number | undefined
  /** The encoded list of arguments. */
  args: Uint8Array
}

/** Why a call got no reply that says anything about the calling version. */
export const WITHHELD = {
  mutator: {
    cause: 'scope',
    reason: 'the code calls a mutator of another object or of its program, which a rehearsal never does'
  },
  unserved: {
    cause: 'scope',
    reason: 'the code calls a version that its peers do not serve yet, which only the check tests'
  },
  refused: { cause: 'scope', reason: 'a call to another object was refused' },
  slow: { cause: 'scope', reason: 'a call to another object was slow' },
  budget: { cause: 'scope', reason: 'the calls to other objects exceeded the budget of a rehearsal' }
} as const satisfies Record<string, Why>

export type Withheld = keyof typeof WITHHELD

export type FleetReply =
  | { kind: 'result'; bytes: Uint8Array }
  /** The called method has thrown. The message may contain users' data. */
  | { kind: 'thrown'; message: string }
  /** The call is addressed to the rehearsed object on this peer, so the copy has to serve it. */
  | { kind: 'own'; peer: string }
  | { kind: 'withheld'; why: Withheld }

export interface FleetAccess {
  /** The roster at the start of the rehearsal. It never changes, so that all versions see the same one. */
  members: GroupMember[]
  /** The hosts of each class at the same moment. */
  hosts: ReadonlyMap<string, GroupMember[]>
  /** Never rejects. */
  read(request: FleetRequest): Promise<FleetReply>
}
