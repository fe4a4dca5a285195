/** Formats what `upstart status --verbose` adds: the traffic, the queried peer, the counts, and each peer's complete reason. */

import { formatCount, formatSome, shortPeer } from '../../../src/format.ts'
import { shortHash } from '../../../src/names.ts'
import { formatCommand, upstart } from '../../../src/remedy.ts'
import { formatDuration } from '../../../src/schedule/duration.ts'
import { describePauseScope } from '../../../src/statements/describe.ts'
import { NO_NAMES, signersText } from '../../keys/key-names.ts'
import { isBeyondLoopback } from '../../network/address-strings.ts'
import { healthOfVersion } from '../../operator/fleet-health.ts'
import { isGone, nameOf } from '../../operator/peer-status.ts'
import { describePreviousStates } from '../../operator/rehearsal-status.ts'
import type { ObjectTally, Tally } from '../../operator/rollout-timeline.ts'
import { byUrgency } from '../../operator/service-summary.ts'
import type { LoggedUpgrade, PauseStatus, PeerStatus, Status } from '../../operator/status.ts'
import { bar, wrapped, wrappedTable } from '../../os/text-layout.ts'
import { retirementText } from '../rollout/retirement-warnings.ts'
import { rateLines } from './rates-text.ts'
import { trafficText } from './rollout-text.ts'

/** If the peer table has more rows than this, its idle rows are collapsed to keep it readable. */
const MAX_UNFOLDED = 8
const MAX_FOLDED_NAMES = 6
/** The phase shown for an object that is serving and has nothing to do or report. */
const IDLE = 'idle'
const MAX_FAILED = 10
const MAX_RELAYED = 8

function unreachedText({ missed, unreached }: PeerStatus): string {
  if (!missed) return ''
  return unreached == null ? 'it cannot be reached' : `it cannot be reached (${unreached.text})`
}

/** Returns the table rows of one peer. The progress of a transform function is known only for the queried peer. */
function buildRows(peer: PeerStatus, { objects: own, health = [] }: Status): string[][] {
  const name = `${nameOf(peer)}${peer.self ? ' *' : ''}`
  if (isGone(peer)) {
    const state = peer.left ? 'has left' : 'excluded: no peer waits for it'
    return [[name, peer.group ?? '-', `${peer.head.version}`, '-', '-', '-', state]]
  }
  const objects = Object.entries(peer.objects).sort(([a], [b]) => a.localeCompare(b))
  if (objects.length === 0) return [[name, peer.group ?? '-', `${peer.head.version}`, '-', '-', '-', '']]
  return objects.map(([object, { version, lowest, highest, phase, target, reason, failed, serving }]) => {
    // Failures no longer matter once the object has moved past or skipped the failed version.
    const last = failed.filter((one) => one.version > version).at(-1)
    const state = reason !== '' ? reason : last === undefined ? '' : `failed at ${last.version}: ${last.reason}`
    // State is copied and converted while the object is still serving. In a group, the copying starts while the peer is waiting
    // for its permit.
    const isMade = phase === 'waiting' || phase === 'warming' || phase === 'transforming'
    const share = peer.self && isMade ? (own[object]?.progress ?? 0) : 0
    const done = share === 0 ? '' : `${bar(share)} ${Math.floor(100 * share)} %`
    const known = healthOfVersion(health, object, version)
    const unwell = known?.cases.find((one) => one.peer === peer.peer)?.reason ?? ''
    const down = phase === IDLE && !serving && state === '' ? 'it does not serve' : state
    const why = [unreachedText(peer), done, unwell === '' ? down : `fault: ${unwell}`]
      .filter((text) => text !== '')
      .join('; ')
    const served = lowest === highest ? `${lowest}` : `${lowest}–${highest}`
    return [
      name,
      peer.group ?? '-',
      `${peer.head.version}`,
      object,
      `${version}${target > 0 ? `→${target}` : ''}`,
      served,
      phase === 'waiting' && /^(waits|paused) /.test(why) ? why : `${phase}${why === '' ? '' : `: ${why}`}`
    ]
  })
}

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
  return `paused: ${what}${describePauseScope(scope)} until ${expires.replace(/\.\d+Z$/, 'Z')}${why}${by}`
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
function canaryLines({ canaries = [], tally }: Status): string[] {
  return tally.objects.flatMap(({ object, className }) => {
    const newest = canaries.find((one) => one.object === object)
    return newest === undefined ? [] : [`${className}: ${newest.text}`]
  })
}

function headLines(status: Status): string[] {
  const { fleet, http, log, fork, leaving, guests, alarms } = status
  const lines = [
    `fleet ${shortHash(fleet)}…  asked ${nameOf(status)}${http ? `  dashboard ${dashboardUrl(http, status)}` : ''}`
  ]
  lines.push(...rootLines(status))
  if (status.joined === false) lines.push('it has not joined its fleet yet')
  lines.push(...unconfinedLines(status))
  if (leaving !== null) lines.push(`it is leaving the fleet: ${leaving}`)
  for (const one of status.locks)
    lines.push(
      `lock "${one.name}" is held on this peer until ${one.until} (${one.reason}); release it with "${formatCommand(upstart`unlock ${one.name}`)}"`
    )
  for (const one of fork)
    lines.push(
      `FORK at version ${one.version}: ${shortHash(one.hash)}…; no peer runs it until an upgrade replaces both branches`
    )
  lines.push(...endedLines(status))
  const retirement = retirementText(status)
  if (retirement !== undefined) lines.push(retirement)
  lines.push(...log.filter((one) => isPending(one, status)).flatMap(rehearsedLines))
  lines.push(...relayLines(status))
  for (const { class: name, version, delegate, count } of guests)
    lines.push(`${name} ${version} was simulated here for ${count} calls at peers that serve ${delegate}`)
  // Alarms remain until the process exits, so their age is shown.
  for (const alike of [...Map.groupBy(alarms, ({ name, text }) => `${name} ${text}`).values()].slice(-5)) {
    const { name, text, at } = alike.at(-1)!
    const ago = `${formatDuration(Math.max(0, Date.parse(status.at) - Date.parse(at)))} ago`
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

/** Lists aborted, replaced and retired upgrades that still matter to some peer. `upstart history` shows all of them. */
function endedLines(status: Status): string[] {
  const { log, concerns = [] } = status
  const lines: string[] = []
  for (const one of log.filter(({ aborted }) => aborted)) {
    const by = log.find((other) => other.replaces.includes(one.hash))
    if (by !== undefined && isPending(by, status))
      lines.push(`version ${one.version} has been replaced by version ${by.version}`)
    const isTold = concerns.some(({ kind, version }) => kind === 'aborted' && version === one.version)
    if (by === undefined && !isTold)
      lines.push(`version ${one.version} is aborted; to continue, inject a version that replaces it`)
  }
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
    ([relay, reached]) => `reaches ${formatSome(reached.map(nameOf), MAX_RELAYED)} through relay ${shortPeer(relay)}`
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

function failedLines(peers: readonly PeerStatus[]): string[] {
  const failed = peers.flatMap((peer) =>
    Object.entries(peer.objects).flatMap(([object, { version, failed: failures }]) =>
      failures
        .filter((one) => one.version > version)
        .map((one) => `failed: ${nameOf(peer)} at ${object} ${one.version}: ${one.reason}`)
    )
  )
  const more = failed.length - MAX_FAILED
  return more > 0 ? [...failed.slice(0, MAX_FAILED), `… and ${more} more failed; --all lists them`] : failed
}

/** Collapses idle rows into one line per object and version. */
function foldedLines(idle: readonly string[][]): string[] {
  return [...Map.groupBy(idle, ([, , , object, version]) => `${object} ${version}`)].map(([running, rows]) => {
    const names = rows.map(([name]) => name!)
    return `${running} is idle on ${formatCount(rows.length, 'peer')}: ${formatSome(names, MAX_FOLDED_NAMES)}`
  })
}

function peersText(status: Status, columns: number, all: boolean): string {
  const sorted = status.peers.toSorted(
    (a, b) =>
      (a.group ?? '').localeCompare(b.group ?? '') ||
      (a.name ?? '').localeCompare(b.name ?? '', 'en', { numeric: true }) ||
      a.peer.localeCompare(b.peer)
  )
  const rows = sorted.flatMap((peer) => buildRows(peer, status))
  const isFolded = (row: string[]): boolean => !all && rows.length > MAX_UNFOLDED && row.at(-1) === IDLE
  const [shown, folded] = [rows.filter((row) => !isFolded(row)), foldedLines(rows.filter(isFolded))]
  const head = ['PEER', 'GROUP', 'LOG', 'SERVICE', 'VERSION', 'SERVES', 'PHASE']
  return [
    ...(shown.length === 0 ? [] : [wrappedTable([head, ...shown], columns)]),
    ...folded.map((line) => wrapped(line, columns)),
    ...(folded.length === 0 ? [] : ['--all lists every row'])
  ].join('\n')
}

/** Lists which release of upstart-peer each peer runs. */
function releaseLines({ release: own, peers }: Status, all: boolean): string[] {
  const present = peers.filter((one) => !isGone(one))
  const releaseOf = (one: PeerStatus): string => one.release ?? (one.self ? own : 'of an unknown release')
  return [...Map.groupBy(present, releaseOf)].map(([release, members]) => {
    const names = members.map(nameOf).sort((a, b) => a.localeCompare(b, 'en', { numeric: true }))
    return `upstart-peer ${release} runs on ${all || names.length <= MAX_UNFOLDED ? names.join(', ') : `${names.length} peers`}`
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
      return `${nameOf(one)} ${ageMs === undefined ? 'none known' : `${formatDuration(ageMs)} ago`}`
    })
  return [`last good backup: ${formatSome(ages, MAX_FOLDED_NAMES)}`]
}

/** @param all Whether to list idle objects individually instead of collapsing their rows. */
export function detailSections(status: Status, columns: number, all: boolean): string[] {
  const { tally } = status
  const paragraph = (lines: string[]): string => lines.map((line) => wrapped(line, columns)).join('\n')
  // No time estimate is shown while there is a serious problem, because the problem may stall the roll-out.
  const isSound = status.concerns?.some(({ grade }) => grade === 'bad') !== true
  const paces = (isSound ? tally.objects : []).map(paceText).filter((line) => line !== undefined)
  const counts = [
    knownText(tally),
    ...releaseLines(status, all),
    ...backupLines(status),
    ...paces,
    ...canaryLines(status),
    ...rateLines(status, all),
    ...failedLines(status.peers.filter((one) => !isGone(one))),
    ...describePreviousStates(status)
  ]
  return [
    trafficText(status, columns),
    paragraph(headLines(status)),
    `${tallyText(status, columns)}\n${paragraph(counts)}`.trimStart(),
    peersText(status, columns, all)
  ]
}
