/**
 * Finds out who still needs an old version (SPEC R6). Retirement cannot be undone, so `status` recommends it only if
 * there is no sign that the version is in use.
 */
import type { ReportedListener } from '../../../src/overlay/protocol/annex.ts'
import { formatElapsed } from '../../../src/schedule/duration.ts'
import { isGone, nameIn, namesIn } from '../../peer/status/report/peer-status.ts'
import type { LoggedUpgrade, Status } from '../../peer/status/report/status.ts'
import { findNewestInUse, isRemoved } from '../../peer/status/rollout/upgrade-end.ts'

/** Retirement is not recommended for a version that was called within this time. */
const UNUSED_MS = 24 * 3_600_000

interface Need {
  text: string
  fix: string
}

/**
 * Describes the known classes, peers and listeners that retiring `target` would break, with a fix for each. Returns undefined
 * if there are none.
 */
export function neededBy(target: string, status: Status): string | undefined {
  const entry = status.log.find((one) => one.hash === target)
  if (entry === undefined) return undefined
  if (entry.evidence === null)
    return `version ${entry.version} is the newest, so the next version would refuse its callers from the start; retire an older version`
  const needs = [...new Set(listNeeds(entry, status, (peer) => peer).map(({ text, fix }) => `${text}; ${fix}`))]
  return needs.length === 0 ? undefined : needs.join('. Also, ')
}

/**
 * Returns the notes to print when a retirement goes ahead. They list the versions being retired, and anything that may still
 * depend on those versions.
 */
export function retirementNotes(target: string, status: Status): string[] {
  const entry = status.log.find((one) => one.hash === target)
  if (entry === undefined) return []
  const called = recentCall(entry, status)
  return [
    `this retires ${endedVersions(entry, status).join(', ')}`,
    ...listNeeds(entry, status).map(({ text }) => `this cuts off a known caller: ${text}`),
    ...(called === undefined ? [] : [`one of these versions was called ${called}; such calls will fail with Retired`]),
    ...listDoubts(entry, status)
  ]
}

/**
 * Returns one line that says whether the most recent past version can be retired and why, or undefined if there is nothing to
 * recommend.
 */
export function retirementText(status: Status): string | undefined {
  const { log, at, upMs, concerns } = status
  // Retirement is not suggested while the current version has problems.
  if (concerns.some(({ kind }) => kind === 'version' || kind === 'failed' || kind === 'halt')) return undefined
  // Only versions of removed services have followed this one, so it is still in force.
  const inForce = findNewestInUse(status) === log.at(-1) ? undefined : findNewestInUse(status)
  const candidate = log.findLast((one) => one.evidence !== null && !one.aborted && one !== inForce && !isRemoved(one))
  if (candidate === undefined || candidate.retired) return undefined
  const { version } = candidate
  const needs = listNeeds(candidate, status).map(({ text }) => text)
  if (needs.length > 0) return `version ${version} is still needed: ${[...new Set(needs)].join('; ')}`
  const unused = 'no current service calls it, and no known peer runs it'
  const called = recentCall(candidate, status)
  if (called !== undefined)
    return `version ${version} is still called by programs outside the fleet, most recently ${called}; ${unused}`
  const doubts = listDoubts(candidate, status)
  if (doubts.length > 0) return `version ${version} may still be needed: ${doubts.join('; ')}`
  const lastCall = candidate.evidence?.lastCall ?? null
  const idle =
    lastCall === null
      ? `no calls to it in the last ${formatElapsed(upMs)}`
      : `last call ${formatElapsed(Date.parse(at) - Date.parse(lastCall))} ago`
  return `version ${version} may be retired: ${unused}; ${idle}`
}

/**
 * Lists the class versions that a retirement covers. For every class of the upgrade, these are the upgrade's version and all
 * older versions, including versions under an earlier class name.
 */
function endedVersions({ version, classes }: LoggedUpgrade, { log }: Status): string[] {
  return classes.flatMap(({ object }) => {
    const ofObject = log.flatMap((entry) =>
      entry.classes.filter((one) => one.object === object).map(({ name }) => ({ ...entry, name }))
    )
    const retiredUpTo = ofObject.findLast((one) => one.retired && one.version < version)?.version ?? 0
    const ended = ofObject.filter((one) => one.version > retiredUpTo && one.version <= version)
    return ended.map((one) => `${one.name}@${one.version}`)
  })
}

/**
 * Lists the known users of a version.
 * @param nameOf Formats a peer that runs or calls the version. Refusals use the full ID, because scripts may parse it.
 */
function listNeeds(entry: LoggedUpgrade, status: Status, nameOf = (peer: string) => nameIn(status, peer)): Need[] {
  const { callers = [] } = entry.evidence ?? {}
  // A retirement covers the older versions too, so only the newest adapter of each class needs to be named.
  const named = callers.filter(
    ({ class: name, serves }) =>
      serves === undefined || !callers.some((other) => other.class === name && (other.serves ?? 0) > serves)
  )
  const classes = named.map((one) => {
    if (one.serves !== undefined)
      return {
        text: `the adapter for the clients of version ${one.serves} of ${one.class} calls ${one.calls} at version ${one.at}`,
        fix: `retire version ${one.serves} first`
      }
    const where = one.peer === null ? 'which is current' : `which runs at ${nameOf(one.peer)}`
    const text = `service ${one.class} of version ${one.version}, ${where}, calls ${one.calls} at version ${one.at}`
    return { text, fix: 'upgrade that service first' }
  })
  const listeners = listListeners(entry, status, true).map((listener) => ({
    text: `${listener} had clients within the last day`,
    fix: 'move these clients to a newer version and remove the listener first'
  }))
  return [...classes, ...peersBehind(entry, nameOf), ...listeners]
}

function peersBehind({ version, evidence }: LoggedUpgrade, nameOf: (peer: string) => string): Need[] {
  const { behind = [] } = evidence ?? {}
  const [last] = behind
  if (last === undefined) return []
  const name = nameOf(last.peer)
  const who = behind.length === 1 ? `${name} still runs` : `${name} and ${behind.length - 1} more still run`
  const older = behind.some((one) => one.version !== last.version) ? `versions up to ${version}` : last.version
  return [{ text: `${who} ${last.object} ${older}`, fix: 'wait until it has upgraded' }]
}

/** Lists the listeners that are pinned to one of the versions to be retired, such as "--proxy Cart@1 of web-1 …rQQozyQt". */
function listListeners(entry: LoggedUpgrade, status: Status, inUse: boolean): string[] {
  const ended = new Set(endedVersions(entry, status))
  const isEnded = (one: ReportedListener): boolean => ended.has(`${one.class}@${one.version}`)
  const found = status.peers
    .filter((one) => !isGone(one))
    .flatMap(({ peer, listeners = [] }) =>
      listeners.filter((one) => isEnded(one) && one.inUse === inUse).map((listener) => ({ peer, ...listener }))
    )
  return [...Map.groupBy(found, (one) => `--${one.flag} ${one.class}@${one.version}`)].map(
    ([listener, some]) => `${listener} of ${namesIn(status, [...new Set(some.map(({ peer }) => peer))])}`
  )
}

/** Describes the time of the last call to any of the versions to be retired. Returns undefined if the last call was more than a day ago. */
function recentCall({ evidence }: LoggedUpgrade, { at }: Status): string | undefined {
  const called = evidence?.lastCall ?? null
  if (called === null || Date.parse(at) - Date.parse(called) >= UNUSED_MS) return undefined
  return `in the hour from ${called.slice(0, 16).replace('T', ' ')}Z`
}

/** Lists the reasons why the version may have clients even though none are known. */
function listDoubts(entry: LoggedUpgrade, status: Status): string[] {
  const missed = status.peers.filter((one) => one.missed).map(({ peer }) => peer)
  return [
    ...listListeners(entry, status, false).map(
      (listener) => `${listener} is pinned to it, although no client was seen there in the last day`
    ),
    ...(missed.length === 0
      ? []
      : [
          `${namesIn(status, missed)} cannot be reached, so it is unknown whether any clients have called there recently`
        ]),
    ...status.unobserved.map(({ text }) => text)
  ]
}
