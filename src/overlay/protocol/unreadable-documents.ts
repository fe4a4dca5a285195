/**
 * Remembers the verified documents that require a field of a later release (SPEC U5). Such a root, command or record may forbid
 * something that this peer cannot see, so the peer begins no upgrade while it has one. An entry holds back only its own version.
 *
 * Nothing here is durable. Roots and statements are read again at each start, and other peers send the rest again.
 */

import type { StatementSet } from '../../statements/statement-set.ts'
import { describeRequired, type UnknownFields, UPDATE_RELEASE } from '../../unknown-fields.ts'
import type { Admission } from './admission.ts'
import type { Change } from './changes.ts'
import type { Outbox } from './outbox.ts'
import { isWrittenOff, type SignedRecord } from './record.ts'

export interface UnreadableDocument {
  /** A document replaces the one with the same key, as a newer record of the same peer does. */
  readonly key: string
  readonly what: string
  readonly unknown: UnknownFields | undefined
  /** A record counts only while its peer is a member. */
  readonly record?: SignedRecord
}

/** The part of a peer's context that is needed here. */
interface Surroundings {
  readonly admission: Admission
  readonly statements: StatementSet
  readonly outbox: Outbox
  report(change: Change): void
}

export class UnreadableDocuments {
  readonly #context: Surroundings
  readonly #byKey = new Map<string, { problem: string; record: SignedRecord | undefined }>()

  constructor(context: Surroundings) {
    this.#context = context
  }

  note({ key, what, unknown, record }: UnreadableDocument): void {
    const problem = describeRequired(what, unknown)
    const wasUnreadable = this.#byKey.delete(key)
    if (problem !== undefined) this.#byKey.set(key, { problem, record })
    if (wasUnreadable === (problem !== undefined)) return
    this.#context.report('conditions')
    if (problem !== undefined) this.#context.outbox.alarm('PeerTooOld', `${problem}; ${UPDATE_RELEASE}`)
  }

  /** Says why this peer begins no upgrade, or is undefined if it may. */
  get obstacle(): string | undefined {
    const { admission, statements } = this.#context
    const isMember = (signed: SignedRecord): boolean =>
      admission.covers(signed) && !isWrittenOff(signed.record, statements)
    const found = [...this.#byKey.values()].find(({ record }) => record === undefined || isMember(record))
    return found && `${found.problem}; ${UPDATE_RELEASE}`
  }
}
