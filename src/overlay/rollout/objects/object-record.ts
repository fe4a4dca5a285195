/** Builds one object's part of the peer's record (SPEC O3), and the facts of its wait that go into the annex. */
import { shortHash } from '../../../names.ts'
import { awaitsOperator, type Reason } from '../../../schedule/verdict.ts'
import { type AnnexFields, changedFields, type ReportedWait } from '../../protocol/annex.ts'
import { type ObjectState, targetOf } from '../../protocol/lifecycle.ts'
import { isSameJson } from '../../protocol/same-json.ts'
import type { AwaitedMembers } from '../../protocol/turn.ts'
import { MAX_AWAITED, type ObjectRecord } from '../../protocol/version-vector.ts'
import { awaitsEarlierWorkers, findCrashingWorkers } from '../applications/worker-crashes.ts'
import type { ObjectTraffic } from '../traffic/own-traffic.ts'

/** Most records share these arrays, so they must never be modified. */
const NO_FAILURES: ObjectRecord['failed'] = []
const NO_PEERS: string[] = []

interface RecordOwner {
  readonly state: ObjectState
  readonly host: { readonly context: { readonly annex: AnnexFields } }
  readonly isServing: boolean
  readonly traffic: ObjectTraffic | undefined
  pastOf(version: number): readonly number[]
}

/**
 * @param said why the object is waiting, or what went wrong
 * @param serving whether the other members may count the object as up
 * @param highest the highest version that the object serves
 */
export function recordOf(
  owner: RecordOwner,
  said: string | Reason | undefined,
  serving: boolean,
  highest: number,
  crashes: number
): ObjectRecord {
  const { current, phase, object } = owner.state
  // Until the commit, the kill of a server would look like a rollback.
  const isConverting = phase.name === 'transforming' || phase.name === 'proving'
  const failures = isConverting
    ? owner.state.failures.filter(({ entry }) => entry !== phase.entry)
    : owner.state.failures
  const version = current?.version ?? 0
  const stated = typeof said === 'object' ? said.sentence : said
  const crashing = findCrashingWorkers(owner.state)
  const workers = crashing?.isExcused === true ? undefined : crashing
  const reason = stated ?? (owner.isServing ? (owner.traffic?.failures ?? workers?.reason) : undefined)
  const record: ObjectRecord = {
    version,
    entry: current === null ? '' : shortHash(current.entry),
    lowest: current === null ? 0 : (owner.pastOf(version)[0] ?? version),
    highest,
    phase: phase.name,
    target: targetOf(phase),
    serving,
    reason: reason?.slice(0, 300) ?? '',
    since: 0,
    failed:
      failures.length === 0
        ? NO_FAILURES
        : failures.map(({ version, reason }) => ({ version, reason: `${object}: ${reason}`.slice(0, 300) }))
  }
  if (typeof said === 'object') {
    const { kind, peers, statement } = said
    record.why = { kind, peers: peers === undefined ? NO_PEERS : [...peers] }
    if (statement !== undefined) record.why.statement = statement
  } else if (phase.name === 'idle' && awaitsEarlierWorkers(owner.state, owner.host.context.annex))
    record.why = { kind: 'workers', peers: NO_PEERS }
  if (crashes > 0) record.crashes = crashes
  else if (workers !== undefined) record.crashes = workers.crashes
  const calls = owner.traffic?.compared
  if (calls !== undefined) record.calls = calls
  return record
}

const toSeconds = (ms: number): number => Math.ceil(ms / 1000)

interface WaitOwner {
  readonly state: ObjectState
  readonly publishedReason: string | Reason | undefined
  readonly why: Reason | undefined
  readonly decision: { readonly awaitedMembers: AwaitedMembers | undefined }
}

/** Returns the annex with the current waits of these objects, or the same annex if they have not changed. */
export function withWaits(annex: AnnexFields, objects: readonly WaitOwner[]): AnnexFields {
  let waits: Record<string, ReportedWait> | undefined
  for (const { state, publishedReason, why, decision } of objects) {
    const isHidden = typeof publishedReason !== 'object'
    const reason = isHidden ? why : publishedReason
    const isPlacedElsewhere = state.phase.name === 'idle' && reason?.kind === 'where'
    if (reason === undefined || isPlacedElsewhere) continue
    const { kind, until, deadline, needsApproval, isLaunching, hasFailed } = reason
    // This is published even if it follows from the kind, because the reader's release may not know the kind.
    const isHeld = awaitsOperator(reason)
    const awaits = state.phase.name === 'waiting' ? decision.awaitedMembers : undefined
    const wait: { -readonly [Field in keyof ReportedWait]: ReportedWait[Field] } = { kind }
    if (until !== undefined) wait.until = toSeconds(until)
    if (deadline !== undefined) wait.deadline = toSeconds(deadline)
    if (isHeld) wait.endedBy = 'operator'
    if (needsApproval) wait.needsApproval = needsApproval
    if (isLaunching) wait.isLaunching = isLaunching
    if (hasFailed) wait.hasFailed = hasFailed
    if (isHidden) wait.peers = reason.peers?.slice(0, MAX_AWAITED) ?? []
    if (awaits) wait.awaits = awaits
    if (Object.keys(wait).length > 1) waits = { ...waits, [state.object]: wait }
  }
  return isSameJson(waits, annex.waits) ? annex : changedFields(annex, { waits })
}
