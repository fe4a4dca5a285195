/** Finds the halts that rest on stored reports and that no guard states, for a host's own wait and for the status (SPEC S58). */
import { peersInReason } from '../../../format.ts'
import { type Halt, isDown } from '../../../schedule/guard.ts'
import type { Reason } from '../../../schedule/verdict.ts'
import { decodeVersion } from '../../../upgrade/version-facts.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import type { Guards } from './guard-evidence.ts'
import type { HaltReports } from './halt-reports.ts'
import type { HostFault } from './host-faults.ts'
import type { DatedFault } from './report-store.ts'
import type { Standings } from './standings.ts'

interface HaltSources {
  readonly context: { readonly self: string }
  readonly halts: HaltReports | undefined
  readonly guards: Pick<Guards, 'evidence' | 'findHalt' | 'findBlanking'>
  readonly standings: Standings
}

const FINDINGS: Readonly<Record<HostFault['kind'], string>> = {
  failed: 'that it failed to install the version',
  killed: 'that its server was killed when it was stopped for the version',
  sick: 'that the version is unhealthy',
  calls: 'that calls fail or are slow',
  code: 'that the code of the version fails calls between peers, or blanks data'
}

const describeReport = ({ peer, kind }: DatedFault): string => `${peersInReason(peer)} has reported ${FINDINGS[kind]}`
const describeLoss = (peer: string): string =>
  `a stored report against the version is damaged on ${peersInReason(peer)}, and no other peer has replaced it yet`

/** Returns why a host at version `held` waits for a report that it has lost. A guard leaves out the host's own faults. */
export function awaitForgotten(
  sources: HaltSources,
  object: string,
  target: LineageVersion,
  held: number
): Reason | undefined {
  const { halts, standings } = sources
  const { self } = sources.context
  const wait = (finding: string): Reason => ({
    kind: 'guard',
    sentence: `halted until "upstart retry ${target.version}": ${finding}`,
    peers: [self]
  })
  if (halts?.hasLost(target.entry, object) === true) return wait(describeLoss(self))
  const own = halts?.listInForce(object).find(({ peer, release }) => peer === self && release.entry === target.entry)
  if (own === undefined) return undefined
  if (isRepair(sources, object, target)) return undefined
  if (held === 0 && standings.judge(object, target).standing === 'good') return undefined
  return standings.at(object, target).exceedsLimits ? wait(describeReport(own)) : undefined
}

/** Returns the halt of a version that has blanked another host's data. It applies with or without a guard (L58). */
export function awaitBlanking(
  sources: HaltSources,
  object: string,
  target: LineageVersion,
  held: number
): Reason | undefined {
  const halt = sources.guards.findBlanking(target.entry, object)
  if (halt === undefined || isRepair(sources, object, target)) return undefined
  // A new host has no data to lose, and waits only while the version is faulty.
  if (held === 0 && sources.standings.judge(object, target).standing === 'good') return undefined
  return { kind: 'guard', sentence: `halted: ${halt.sentence}`, peers: halt.peers }
}

/** Whether this host's own version is replaced and down, and the guard would spare the host (S22). */
function isRepair({ guards }: HaltSources, object: string, { entry, upgrade }: LineageVersion): boolean {
  const repaired = guards.evidence(entry, object)[0]?.repairs
  if (repaired === undefined || !isDown(repaired)) return false
  return guards.findHalt(entry, object, decodeVersion(upgrade))?.spares(repaired) ?? true
}

/** Returns the halt by canaries, by a kill or by a damaged report, if no present record shows its cause. */
export function findStoredHalt(
  { halts, standings }: HaltSources,
  object: string,
  one: LineageVersion,
  unconfirmed: readonly DatedFault[]
): Halt | undefined {
  if (halts === undefined) return undefined
  const spares = (): boolean => false
  const report = unconfirmed.find(({ kind }) => kind === 'killed' || standings.at(object, one).exceedsLimits)
  if (report !== undefined) {
    const cause = report.kind === 'failed' ? 'rolled-back' : 'unhealthy'
    return { cause, sentence: describeReport(report), peers: [report.peer], spares }
  }
  const peers = halts.listDamagedPeers(one.version)
  return peers.length === 0 ? undefined : { cause: 'unhealthy', sentence: describeLoss(peers[0]!), peers, spares }
}
