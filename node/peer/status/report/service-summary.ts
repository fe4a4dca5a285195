/** The summaries that the dashboard and `status` share: which service comes first, its traffic by version, and the patches of its hosts. */

import { formatPercent, formatSome, shortenAtWord } from '../../../../src/format.ts'
import type { PatchTimer } from '../../../../src/overlay/protocol/annex-reports.ts'
import { formatDuration, formatElapsed } from '../../../../src/schedule/duration.ts'
import type { FaultCause } from '../../../../src/upgrade/standing/evidence.ts'
import type { ObjectTally } from '../rollout/rollout-timeline.ts'
import type { HistoryItem } from './history.ts'
import { findLogged } from './logged-versions.ts'
import { isGone, nameOf } from './peer-status.ts'
import type { Concern, LoggedUpgrade, PeerStatus, RolloutStep, Status } from './status.ts'
import type { Figures, VersionTraffic } from './traffic-status.ts'

/** Sorts objects for display: first by the severity of their concerns, then upgrading objects, then the most recently upgraded. */
export function byUrgency(objects: readonly ObjectTally[], concerns: readonly Concern[] = []): ObjectTally[] {
  const concernRank = ({ object }: ObjectTally): number => {
    const at = concerns.findIndex((one) => one.object === object)
    return at < 0 ? concerns.length : at
  }
  const upgraded = ({ versions: [newest], peers }: ObjectTally): number =>
    peers === 0 ? 2 : (newest?.run ?? 0) / peers
  const version = ({ versions }: ObjectTally): number => versions[0]?.version ?? 0
  return objects.toSorted(
    (a, b) => concernRank(a) - concernRank(b) || upgraded(a) - upgraded(b) || version(b) - version(a)
  )
}

/** The oldest version comes first, so that a roll-out reads from left to right. */
export const trafficOf = ({ traffic }: Pick<Status, 'traffic'>, object: string): VersionTraffic[] =>
  traffic.filter((one) => one.object === object).sort((a, b) => a.version - b.version)

export interface TrafficTexts {
  rate: string
  errors: string
  p50: string
  p99: string
}

const formatLatency = (ms: number | undefined): string =>
  ms === undefined ? '-' : ms < 1000 ? `${Number(ms.toPrecision(2))} ms` : `${Number((ms / 1000).toPrecision(2))} s`

/** Formats the error rate and latencies. Without calls it shows "no calls", because "0%" would be misleading. */
export function formatFigures({ calls, failed, p50Ms, p99Ms }: Figures): Omit<TrafficTexts, 'rate'> {
  const errors = calls === 0 ? 'no calls' : formatPercent(failed / calls)
  return { errors, p50: formatLatency(p50Ms), p99: formatLatency(p99Ms) }
}

/** Formats a version's traffic. It is "unknown" if no peer has reported its calls. */
export function formatTraffic({ reporting, peers, perSecond, recent }: VersionTraffic): TrafficTexts {
  if (reporting === 0) return { rate: 'unknown', errors: 'unknown', p50: 'unknown', p99: 'unknown' }
  const part = reporting < peers ? ` at ${reporting} of ${peers} peers` : ''
  return { rate: `${perSecond.toLocaleString('en')}/s${part}`, ...formatFigures(recent) }
}

/** @param now Unix time in milliseconds */
export function describeDue({ dueAt }: RolloutStep, now: number): string | undefined {
  if (dueAt == null) return undefined
  const leftMs = Date.parse(dueAt) - now
  return `the next step is due ${leftMs < 1000 ? 'now' : `in ${formatDuration(leftMs)}`}`
}

/** Whether `upstart undo` would be refused for the newest version. A version that only adds classes has no earlier code to return to. */
export function lacksRollback({ log }: Pick<Status, 'log'>): boolean {
  const newest = log.at(-1)
  const earlier = new Set(log.slice(0, -1).flatMap(({ classes }) => classes.map(({ object }) => object)))
  return newest?.rollback === false && newest.classes.some(({ object, removed }) => earlier.has(object) && !removed)
}

/** Follows a rollback to the release whose code it has. The restored version may be a rollback too. */
function findRestored({ log }: Pick<Status, 'log'>, { restores }: LoggedUpgrade): LoggedUpgrade | undefined {
  let restored = log.find(({ version }) => version === restores)
  for (const one of log.toReversed()) if (one.version === restored?.restores) restored = one
  return restored
}

/** A commit and a subject of the customary 72 characters fit. A message may name several releases. */
const MAX_SUMMARY = 80

/** Returns the start of a version's description. For a release, that is its commit and the subject of that commit. */
export const summarizeDescription = ({ description }: Pick<LoggedUpgrade, 'description'>): string =>
  shortenAtWord(description.split('\n')[0]!, MAX_SUMMARY)

/** Describes a rollback by the release whose code it has. Its signed description has neither the commit nor, always, that release. */
export function describeRestored(status: Pick<Status, 'log'>, upgrade: LoggedUpgrade): string | undefined {
  const restored = findRestored(status, upgrade)
  return restored && `back to version ${restored.version}, from ${summarizeDescription(restored)}`
}

const FAULTS: Readonly<Record<FaultCause, string>> = {
  aborted: 'it was aborted',
  halted: 'its roll-out is halted',
  migration: '"migrateOnce" has not succeeded',
  'long migration': 'its migration may hang',
  installation: 'its rehearsal or installation has failed',
  crashes: 'it crashes',
  requests: 'requests fail or are slow',
  'smoke test': 'its smoke test has failed'
}

/** Returns words such as "faulty, because it crashes". A later release of upstart-peer may report a cause that is not known here. */
export function formatStanding({ standing, fault }: Pick<LoggedUpgrade, 'standing' | 'fault'>): string | undefined {
  const cause = fault && FAULTS[fault.cause]
  return cause === undefined ? standing : `${standing}, because ${cause}`
}

/** Adds to each upgrade of a history the standing that a status gives it, and names the release that a rollback restores. */
export function withStandings(items: readonly HistoryItem[], status: Pick<Status, 'log'>): HistoryItem[] {
  return items.map((item) => {
    if (item.kind !== 'entry') return item
    const logged = findLogged(status, item.version)
    if (logged?.hash !== item.hash) return item
    const { standing, fault } = logged
    const description = describeRestored(status, logged) ?? item.description
    return { ...item, description, ...(standing && { standing }), ...(fault && { fault }) }
  })
}

/** Names the standing of the newest version, and of the others that are faulty or on trial and still concern a host. */
export function describeStandings({ log, peers }: Pick<Status, 'log' | 'peers'>, newest: LoggedUpgrade): string[] {
  const records = peers.flatMap((peer) => (isGone(peer) ? [] : Object.values(peer.objects)))
  const inUse = new Set(
    records.flatMap(({ version, target, failed }) => [version, target, ...failed.map((one) => one.version)])
  )
  const isNotable = ({ version, standing }: LoggedUpgrade): boolean =>
    inUse.has(version) && (standing === 'faulty' || standing === 'on trial')
  const others = log.filter((one) => one !== newest && isNotable(one))
  const own = newest.standing === undefined ? [] : [`it is ${formatStanding(newest)}`]
  return [...own, ...others.map((one) => `version ${one.version} is ${formatStanding(one)}`)]
}

/** Returns words such as "every Sun 03:00 UTC within 2h". */
export function describeTimer({ every, withinMs, isSecurity, mayReboot }: PatchTimer): string {
  const limits = [...(isSecurity ? [', with security updates only'] : []), ...(mayReboot ? [] : [', without reboots'])]
  return `every ${every.includes(' ') ? '' : 'day '}${every} UTC within ${formatDuration(withinMs)}${limits.join('')}`
}

const MAX_PATCHED_NAMES = 6

/** Says when each host was last patched, starting with the oldest, and what the timers do. A fleet that was never patched gets no line. */
export function describePatches({ peers, at }: Pick<Status, 'peers' | 'at'>): string[] {
  const present = peers.filter((one) => !isGone(one))
  if (present.every(({ patch }) => (patch?.last ?? patch?.patchedAt ?? patch?.timer) === undefined)) return []
  const shortName = (one: PeerStatus): string => one.name ?? nameOf(one)
  const describeAge = ({ patch }: PeerStatus): string => {
    if (patch?.last?.state === 'working') return 'in progress'
    if (patch?.last?.state === 'failed') return 'failed'
    if (patch?.patchedAt === undefined) return patch === undefined ? 'not known' : 'not yet'
    return `${formatElapsed(Math.max(1000, Date.parse(at) - 1000 * patch.patchedAt))} ago`
  }
  const ages = present
    .toSorted((a, b) => (a.patch?.patchedAt ?? 0) - (b.patch?.patchedAt ?? 0))
    .map((one) => `${shortName(one)} ${describeAge(one)}`)
  const timers = Map.groupBy(present, ({ patch }) => (patch?.timer === undefined ? 'none' : describeTimer(patch.timer)))
  const timerLines = [...timers].flatMap(([text, some]) => {
    if (timers.size === 1) return text === 'none' ? [] : [`patch timers: ${text}`]
    return [`patch timer of ${formatSome(some.map(shortName))}: ${text}`]
  })
  const waiting = present.filter(
    ({ patch, missed }) => !missed && ['waiting', 'leader'].includes(patch?.run?.state ?? '')
  )
  const waitLines = [...Map.groupBy(waiting, ({ patch }) => patch!.run!.reason ?? '')].map(
    ([reason, some]) => `the patch of ${formatSome(some.map(shortName))} has not begun: ${reason}`
  )
  return [`last patched: ${formatSome(ages, MAX_PATCHED_NAMES)}`, ...timerLines, ...waitLines]
}
