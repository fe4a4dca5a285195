/**
 * Decides which directives the fleet still needs (SPEC T20). The verdict follows from what the peer knows now and is never stored, so
 * a stored directive becomes active again if a peer that needs it returns.
 */
import {
  type Directive,
  downloadOrderOf,
  type HostRemoval,
  hostRemovalOf,
  recoveryOrderOf,
  restoreOrderOf,
  runOrderOf,
  stoppedRunOf
} from '../../../statements/statement.ts'
import { runIdOf } from '../../../upgrade/application/migrate-once.ts'
import type { RestoreOrder } from '../../../upgrade/application/restore.ts'
import type { View } from '../../gossip/view.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import { isWrittenOff } from '../../protocol/record.ts'
import type { Run, RunLedger } from '../applications/run-ledger.ts'

/**
 * Only an `active` directive takes room and is passed on. The others are *dropped*:
 * - `dormant`: No known peer needs it, but one that returns might. It stays on the disk.
 * - `settled`: It can have no further effect.
 * - `unmatched`: The peer does not know its release or its run, which may never have been sent.
 */
export type DirectiveNeed = 'active' | 'dormant' | 'settled' | 'unmatched'

/** Returns the Unix time in milliseconds from which no peer needs a directive, if its kind has such a time. */
export function expiryOf(body: Directive['body']): number | undefined {
  const order = recoveryOrderOf(body) ?? downloadOrderOf(body)
  return order && 1000 * order.until
}

export interface NeedFacts {
  readonly context: Pick<PeerContext, 'log' | 'statements' | 'removed' | 'unixTime'>
  readonly view: Pick<View, 'get'>
  readonly ledger: RunLedger | undefined
  /** The runs whose commands some peer says it is running. */
  readonly live: ReadonlySet<string>
}

/** @param directives oldest first */
export function judgeDirectives(directives: readonly Directive[], facts: NeedFacts): Map<Directive, DirectiveNeed> {
  const subjects = new Set<string>()
  const judge = (directive: Directive): DirectiveNeed => {
    const { body, isLapsed } = directive
    // Of several directives about one subject, the newest that can be passed on is enough.
    const isNewestFor = (subject: string): boolean => {
      if (subjects.has(subject)) return false
      if (!isLapsed) subjects.add(subject)
      return true
    }
    const restore = restoreOrderOf(body)
    if (restore !== undefined) {
      const hosts = Object.keys(restore.copies).filter((peer) =>
        isNewestFor(`${restore.target} ${restore.object} ${peer}`)
      )
      return judgeRestore(restore, hosts, facts)
    }
    const expiry = expiryOf(body)
    if (expiry !== undefined) return facts.context.unixTime() < expiry ? 'active' : 'settled'
    const removal = hostRemovalOf(body)
    if (removal !== undefined) return judgeHostRemoval(removal, facts)
    const stopped = stoppedRunOf(body)
    if (stopped !== undefined)
      return isNewestFor(stopped) ? judgeRun(stopped, facts, (ledger, run) => ledger.isOpen(run)) : 'settled'
    if (runOrderOf(body) === undefined) return 'active'
    return judgeRun(runIdOf(directive), facts, (ledger, run) => ledger.needsOrder(run))
  }
  return new Map(directives.toReversed().map((one) => [one, judge(one)]))
}

/** The host may be restored from a backup in which it still runs the service, so the directive stays on the disk. */
function judgeHostRemoval({ object, peer }: HostRemoval, { context, view }: NeedFacts): DirectiveNeed {
  const { statements, removed } = context
  if (removed.has(object)) return 'settled'
  const record = view.get(peer)
  if (record === undefined) return statements.excludedAnywhere(peer) ? 'dormant' : 'active'
  return object in record.objects && !isWrittenOff(record, statements) ? 'active' : 'dormant'
}

function judgeRun(
  id: string,
  { context, ledger, live }: NeedFacts,
  isNeeded: (ledger: RunLedger, run: Run) => boolean
): DirectiveNeed {
  if (ledger === undefined || live.has(id)) return 'active'
  const run = ledger.get(id)
  if (run === undefined) return 'unmatched'
  if (context.removed.has(run.object) || ledger.isSettled(run)) return 'settled'
  return isNeeded(ledger, run) ? 'active' : 'dormant'
}

/** A host cannot skip a return to kept data (L31), so a later release settles it only for the hosts that have taken it. */
function judgeRestore({ target, object }: RestoreOrder, hosts: readonly string[], facts: NeedFacts): DirectiveNeed {
  const { log, statements, removed } = facts.context
  const rollback = log.get(target)
  if (rollback === undefined) return 'unmatched'
  if (removed.has(object) || log.schema.replaced.has(target)) return 'settled'
  if (hosts.length > 0 && log.schema.next(object, rollback.version) === undefined) return 'active'
  const needs = hosts.map((peer): DirectiveNeed => {
    const record = facts.view.get(peer)
    const isGone = record === undefined ? statements.excludedAnywhere(peer) : isWrittenOff(record, statements)
    if (isGone) return 'settled'
    const version = record?.objects[object]?.version ?? 0
    if (version === 0) return 'dormant'
    return version < rollback.version ? 'active' : 'settled'
  })
  if (needs.includes('active')) return 'active'
  return needs.includes('dormant') ? 'dormant' : 'settled'
}
