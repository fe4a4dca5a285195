/** Formats what `upstart status --verbose` adds: the traffic, the queried peer, and the counts. */

import { formatCount, formatSome, shortPeer } from '../../../src/format.ts'
import { shortHash } from '../../../src/names.ts'
import { formatCommand, upstart } from '../../../src/remedy.ts'
import { formatDuration, formatElapsed } from '../../../src/schedule/duration.ts'
import { describePauseEnd, describePauseScope } from '../../../src/statements/describe.ts'
import { wrapped, wrappedTable } from '../../base/os/text-layout.ts'
import { NO_NAMES, signersText } from '../../peer/keys/key-names.ts'
import { isBeyondLoopback } from '../../peer/network/address-strings.ts'
import { describeEarlierStates, describeEvictions } from '../../peer/status/applications/kept-copies.ts'
import { isGone, nameOf } from '../../peer/status/report/peer-status.ts'
import { byUrgency } from '../../peer/status/report/service-summary.ts'
import type { LoggedUpgrade, PauseStatus, PeerStatus, Status } from '../../peer/status/report/status.ts'
import type { ObjectTally, Tally } from '../../peer/status/rollout/rollout-timeline.ts'
import { retirementText } from '../rollout/retirement-warnings.ts'
import { rateLines } from './rates-text.ts'
import { trafficText } from './rollout-text.ts'

/** A longer list of peers is shortened or counted. */
const MAX_NAMES = 8

export function pausedText(
  { target, of, note, expires, keys, holds }: PauseStatus,
  { peers, log }: Pick<Status, 'peers' | 'log'>,
  names = NO_NAMES
): string {
  const held = peers.find(({ peer }) => peer === of?.peer)
  const scope = held === undefined ? (of ?? undefined) : { ...of, peer: nameOf(held) }
  const version = log.find(({ hash }) => hash === target)?.version
  const named = version === undefined ? `upgrade ${shortHash(target ?? '')}…` : `version ${version}`
  const what = target === null ? 'every upgrade' : named
  const why = note === '' ? '' : ` (${note})`
  const by = `${keys.length === 0 ? '' : `, by ${signersText(keys, names)}`}, holding ${holds} here`
  return `paused: ${what}${describePauseScope(scope)} ${describePauseEnd(expires)}${why}${by}`
}

/** The first root is not mentioned. A root that expires soon is among the problems. */
function rootLines({ root: { version, hash, expires, lapsed } }: Status): string[] {
  return [
    ...(version > 1 ? [`root ${version} (${shortHash(hash)}…), until ${expires.slice(0, 10)}`] : []),
    ...(lapsed.length > 0 ? [`lapsed entries or statements: ${formatSome(lapsed.map(shortHash), 4)}`] : [])
  ]
}

/** A dashboard that listens on all interfaces is shown under an address of its peer, since no browser can open 0.0.0.0. */
function dashboardUrl(http: string, { addresses }: Status): string {
  const url = URL.parse(http)
  if (url === null || !['0.0.0.0', '[::]'].includes(url.hostname)) return http
  const direct = addresses.filter(
    (one) => !one.includes('/p2p-circuit') && (url.hostname === '[::]' || !one.startsWith('/ip6/'))
  )
  const [, family, host = 'localhost'] = (direct.find(isBeyondLoopback) ?? direct[0] ?? '').split('/')
  url.hostname = family === 'ip6' ? `[${host}]` : host
  return url.href
}

/** Summarizes the canary results for the newest version of each object. */
function canaryLines({ canaries, tally }: Status): string[] {
  return tally.objects.flatMap(({ object, className }) => {
    const newest = canaries.find((one) => one.object === object)
    return newest === undefined ? [] : [`${className}: ${newest.text}`]
  })
}

function headLines(status: Status): string[] {
  const { fleet, http, log, leaving, alarms } = status
  const lines = [
    `fleet ${shortHash(fleet)}…  asked ${nameOf(status)}${http ? `  dashboard ${dashboardUrl(http, status)}` : ''}`
  ]
  lines.push(...rootLines(status))
  if (!status.joined) lines.push('it has not joined its fleet yet')
  lines.push(...unconfinedLines(status))
  if (leaving !== null) lines.push(`it is leaving the fleet: ${leaving}`)
  for (const one of status.locks)
    lines.push(
      `lock "${one.name}" is held on this peer until ${one.until} (${one.reason}); release it with "${formatCommand(upstart`unlock ${one.name}`)}"`
    )
  lines.push(...endedLines(status))
  const retirement = retirementText(status)
  if (retirement !== undefined) lines.push(retirement)
  lines.push(...log.filter((one) => isPending(one, status)).flatMap(rehearsedLines))
  lines.push(...relayLines(status))
  for (const { class: name, version, delegate, count } of status.guests)
    lines.push(`${name} ${version} was simulated here for ${count} calls at peers that serve ${delegate}`)
  // Alarms remain until the process exits, so their age is shown.
  for (const alike of [...Map.groupBy(alarms, ({ name, text }) => `${name} ${text}`).values()].slice(-5)) {
    const { name, text, at } = alike.at(-1)!
    const ago = `${formatElapsed(Math.max(0, Date.parse(status.at) - Date.parse(at)))} ago`
    lines.push(`alarm ${name}, ${alike.length === 1 ? ago : `${alike.length} times, last ${ago}`}: ${text}`)
  }
  return lines
}

/** Warns if the queried peer runs code without a sandbox. */
function unconfinedLines({ sandbox, unconfined, objects }: Status): string[] {
  const names = Object.values(objects).flatMap((one) => (one.version > 0 ? [one.className] : []))
  if (sandbox !== 'none' || names.length === 0) return []
  const why = unconfined == null ? '' : ` (${unconfined.reason}); to confine it, ${unconfined.fix}`
  return [
    `the code of ${names.join(', ')} runs unconfined here, with all permissions of the account that the peer runs as${why}`
  ]
}

/** Lists the replaced and retired upgrades that still matter to some peer. Forks and aborts are among the problems. */
function endedLines(status: Status): string[] {
  const { log } = status
  const lines = log.flatMap((one) => {
    const by = log.find((other) => other.replaces.includes(one.hash))
    return by !== undefined && isPending(by, status)
      ? `version ${one.version} has been replaced by version ${by.version}`
      : []
  })
  const retired = log.findLast((one) => one.retired && !one.aborted)
  return retired === undefined ? lines : [...lines, `version ${retired.version} is retired`]
}

/** Whether a known peer runs an older version of a class that the upgrade changes. */
const isPending = ({ version, classes }: LoggedUpgrade, { tally }: Status): boolean =>
  tally.objects.some(
    ({ object, versions }) =>
      classes.some((one) => one.object === object) && versions.some((one) => one.version < version && one.run > 0)
  )

/** Lists the peers that are reached through relays, and the traffic that the queried peer relays for others. */
function relayLines({ peers, relayed }: Status): string[] {
  const members = peers.filter(({ via }) => via != null)
  const lines = [...Map.groupBy(members, ({ via }) => via!)].map(
    ([relay, reached]) => `reaches ${formatSome(reached.map(nameOf), MAX_NAMES)} through relay ${shortPeer(relay)}`
  )
  // A relay reservation can outlive the outage that caused it, so only open connections show that a relay is needed.
  if (relayed == null || relayed.circuits.length === 0) return lines
  const connections = formatCount(relayed.circuits.length, 'connection')
  return [...lines, `relays ${connections} between other peers, ${mebibytes(relayed.bytes)} since it started`]
}

const rehearsedLines = ({ version, rehearsed }: LoggedUpgrade): string[] =>
  rehearsed.map(({ object, transformMs, startMs, neededBytes, peakMemoryBytes }) => {
    const memory = peakMemoryBytes === null ? '' : `, ${mebibytes(peakMemoryBytes)} of memory`
    return `version ${version} was rehearsed: ${object} unavailable for ${formatDuration(transformMs + startMs)}, of which the migration took ${formatDuration(transformMs)}; needs ${mebibytes(neededBytes)} of disk${memory}`
  })
const mebibytes = (bytes: number): string => `${Math.ceil(bytes / 1024 / 1024)} MiB`

function tallyText({ tally, concerns }: Status, columns: number): string {
  const rows = byUrgency(tally.objects, concerns).flatMap(({ object, versions }) =>
    versions.map(({ version, run, unreachable, simulate, failed, phases }) => {
      const upgrading = Object.entries(phases).map(([phase, count]) => `${count} ${phase}`)
      const running = unreachable === undefined ? `${run}` : `${run} (${unreachable} more unreachable)`
      return [object, `${version}`, running, `${simulate || '-'}`, `${failed || '-'}`, upgrading.join(', ')]
    })
  )
  if (rows.length === 0) return ''
  return wrappedTable([['SERVICE', 'VERSION', 'RUN', 'SIMULATE', 'FAILED', 'UPGRADING'], ...rows], columns)
}

function paceText({ object, perMinute, leftMs }: ObjectTally): string | undefined {
  if (perMinute === null || leftMs === null) return undefined
  const rate = perMinute >= 10 ? Math.round(perMinute) : Math.round(perMinute * 10) / 10
  return `${object}: ${rate} peers a minute; about ${formatDuration(leftMs)} left at this rate`
}

function knownText({ by, known, ageMs, newsMs, objects }: Tally): string {
  if (by === 'records') return `${formatCount(known, 'peer')}, all known here`
  const all = Math.max(known, ...objects.map((one) => one.peers))
  if (by === 'sample')
    return `counts of the ${known} peers known here; the census of the whole fleet has not arrived yet`
  const missing = newsMs === undefined ? '' : `upgrades of the last ${formatDuration(newsMs)} may be missing, and `
  const census = `± 5 %; ${missing}peers that stopped in the last ${formatDuration(ageMs)} are still counted`
  return `counts of about ${all} peers, according to the census (${census}); phases and failures of the ${known} peers known here`
}

/** Lists which release of upstart-peer each peer runs. */
function releaseLines({ release: own, peers }: Status, all: boolean): string[] {
  const present = peers.filter((one) => !isGone(one))
  const releaseOf = (one: PeerStatus): string => one.release ?? (one.self ? own : 'of an unknown release')
  return [...Map.groupBy(present, releaseOf)].map(([release, members]) => {
    const names = members.map(nameOf).sort((a, b) => a.localeCompare(b, 'en', { numeric: true }))
    return `upstart-peer ${release} runs on ${all || names.length <= MAX_NAMES ? names.join(', ') : `${names.length} peers`}`
  })
}

/** Shows the age of each peer's last good backup, starting with the oldest. A fleet that makes no backups gets no line. */
function backupLines({ peers, at }: Status): string[] {
  const present = peers.filter((one) => !isGone(one))
  if (present.every(({ lastBackupAt }) => lastBackupAt == null)) return []
  const ages = present
    .toSorted((a, b) => (a.lastBackupAt ?? '').localeCompare(b.lastBackupAt ?? ''))
    .map((one) => {
      const ageMs = one.lastBackupAt == null ? undefined : Math.max(0, Date.parse(at) - Date.parse(one.lastBackupAt))
      return `${nameOf(one)} ${ageMs === undefined ? 'none known' : `${formatElapsed(ageMs)} ago`}`
    })
  return [`last good backup: ${formatSome(ages, MAX_NAMES)}`]
}

/** @param all whether to name every peer */
export function detailSections(status: Status, columns: number, all: boolean): string[] {
  const { tally } = status
  const paragraph = (lines: string[]): string => lines.map((line) => wrapped(line, columns)).join('\n')
  // No time estimate is shown while there is a serious problem, because the problem may stall the roll-out.
  const isSound = !status.concerns.some(({ grade }) => grade === 'bad')
  const paces = (isSound ? tally.objects : []).map(paceText).filter((line) => line !== undefined)
  const counts = [
    knownText(tally),
    ...releaseLines(status, all),
    ...backupLines(status),
    ...paces,
    ...canaryLines(status),
    ...rateLines(status, all),
    ...describeEarlierStates(status),
    ...describeEvictions(status)
  ]
  return [
    trafficText(status, columns),
    paragraph(headLines(status)),
    `${tallyText(status, columns)}\n${paragraph(counts)}`.trimStart()
  ]
}
