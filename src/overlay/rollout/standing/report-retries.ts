/** Decides whether an operator's command came after a reported fault, and publishes what other peers need for that (SPEC S58). */
import { signedAt } from '../../../statements/statement-set.ts'
import { isAccepted, isFindingAccepted, listPassed } from '../../../upgrade/peer-rehearsal.ts'
import { EARLIEST } from '../../gossip/clock-skew.ts'
import type { PeerHistory } from '../../gossip/peer-history.ts'
import { type AnnexFields, changedFields } from '../../protocol/annex.ts'
import { listOpenFaults } from '../../protocol/code-faults.ts'
import { targetOf } from '../../protocol/lifecycle.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import { isFailure } from './host-faults.ts'
import type { DatedFault, HaltReport } from './report-store.ts'

interface Acceptances {
  readonly revision: number
  has(entry: string, id: string): boolean
}

export interface KnownCommands extends Pick<PeerContext, 'statements' | 'log'> {
  readonly acceptances: Acceptances | undefined
  readonly history: PeerHistory
}

/** Whether a retry or an acceptance has ended a report. The other peers need not wait until its host has learned of that. */
export function isDismissed(report: HaltReport, commands: KnownCommands): boolean {
  if (report.kind === 'failed' && areFindingsAccepted(report, commands)) return true
  const earlier = countEarlierRetries(report)
  if (earlier === undefined) return isRetriedSince(report, commands)
  return earlier < commands.statements.retries(report.release.entry.hash, report.peer)
}

/** Returns undefined if the host has not signed that number, as in a report that was stored before 0.8.0. */
export function countEarlierRetries(report: HaltReport): number | undefined {
  const { lastFailures, retries } = report.sighting.annex?.annex ?? {}
  const { version } = report.release
  if (report.kind === 'code') {
    const faults = listOpenFaults(report.sighting.annex?.annex, report.object, report.release.entry)
    return Math.max(0, ...faults.map((one) => one.retries))
  }
  if (!isFailure(report)) return retries && (retries.find((one) => one.version === version)?.count ?? 0)
  const failure = lastFailures?.[report.object]
  return failure?.version === version ? failure.retries : undefined
}

/** A retry may arrive late, and its signer's clock may be ahead, so both of its times must be later than the fault's. */
export function isRetriedSince({ release, peer, seenAt }: DatedFault, { statements, history }: KnownCommands): boolean {
  return statements.listRetries(release.entry.hash, peer).some((retry) => {
    // Other tools may number their statements from 1, and the history is bounded, so either time may be unknown.
    const times = [signedAt(retry), history.receivedAt(retry.hash) ?? 0].filter((time) => time > EARLIEST)
    return times.length > 0 && Math.min(...times) > seenAt
  })
}

function areFindingsAccepted({ sighting, object, release: { entry } }: HaltReport, commands: KnownCommands): boolean {
  const { lastFailures, rehearsals, findings = [] } = sighting.annex?.annex ?? {}
  const failure = lastFailures?.[object]
  if (failure?.version !== entry.version || failure.finding === undefined) return false
  if (isAccepted(commands.statements, entry.hash, failure.finding)) return true
  const result = rehearsals?.[object]
  const open = findings.filter((one) => one.object === object && one.accepted !== true)
  const areAllListed = result?.version === entry.version && result.totals?.open === open.length
  if (!areAllListed || open.length === 0) return false
  const passed = listPassed(commands.log, object, sighting.signed.record.objects[object]?.version ?? 0, result)
  return open.every((one) => isFindingAccepted(commands, entry.hash, { ...one, level: 'data' }, passed))
}

/** Most annexes share this list, so it must never be modified. */
const NO_RETRIES: AnnexFields['retries'] = []

/** Returns this peer's annex with the facts that `isDismissed` reads, or the same annex if they have not changed. */
export function withRetries(context: PeerContext): AnnexFields {
  const { annex } = context
  const lastFailures = findLastFailures(context)
  const retries = countOwnRetries(context)
  if (lastFailures === annex.lastFailures && retries === annex.retries) return annex
  const isSame = JSON.stringify([lastFailures, retries]) === JSON.stringify([annex.lastFailures, annex.retries])
  return isSame ? annex : changedFields(annex, { lastFailures, retries })
}

function findLastFailures({ hosted }: PeerContext): AnnexFields['lastFailures'] {
  let lastFailures: AnnexFields['lastFailures']
  for (const { state } of hosted) {
    const failure = state.failures.at(-1)
    if (failure === undefined || failure.version < (state.current?.version ?? 0)) continue
    const { version, retries, finding } = failure
    lastFailures = { ...lastFailures, [state.object]: { version, retries, ...(finding && { finding }) } }
  }
  return lastFailures
}

/** Targets are included, because the first record with a fault may arrive before its annex. */
function countOwnRetries({ init, hosted, log, statements, self }: PeerContext): AnnexFields['retries'] {
  if (init.isLean) return undefined
  if (!statements.mayHave('retry')) return NO_RETRIES
  const versions = new Set([...hosted].flatMap(({ state }) => [state.current?.version ?? 0, targetOf(state.phase)]))
  return [...versions].flatMap((version) => {
    const count = statements.retries(log.at(version)?.hash ?? '', self)
    return count === 0 ? [] : { version, count }
  })
}
