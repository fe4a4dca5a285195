/** The remedies for an object that is waiting or has failed. The table of problems, `explain` and the dashboard share them. */

import type { ObjectRecord } from '../../../../src/overlay/protocol/version-vector.ts'
import { advise, distinctOptions, option, type Remedy, step, upstart } from '../../../../src/remedy.ts'
import { commandToLift, isHold } from '../../../../src/statements/describe.ts'
import type { FindingRank, RankedFinding } from '../../../../src/upgrade/peer-rehearsal.ts'
import { propertiesOf } from '../../../../src/wait-kinds.ts'
import type { DescribedProblem } from '../problems/problem.ts'
import { findLogged } from '../report/logged-versions.ts'
import { isPlacedElsewhere, nameIn } from '../report/peer-status.ts'
import {
  countUnlisted,
  describeLostRollback,
  isAboutRollback,
  isOnlyIncomplete,
  listHalting,
  listOpenFindings,
  mayHang,
  OUTAGE_WARNING,
  warnOfOldCode
} from '../report/rehearsal-status.ts'
import type { LoggedUpgrade, PauseStatus, PeerStatus, Status } from '../report/status.ts'
import { peerArgument } from './peer-remedies.ts'
import { leaveVersion, mayStay, replaceVersion } from './version-remedies.ts'

export const IF_FAULTY = 'if the version is faulty'

/** Returns the remedy for a server that was killed at the stop for a version. The time limit that counts is that of the running version. */
export function remedyForKill(status: Status, version: number): Remedy {
  const check = step(
    `check that member's data, because it may have lost what it had not saved. The other members have the same time limit, so make them save their data before they stop. Raise "stop.within" in the next version, or TimeoutStopSec if the server has its own unit`
  )
  // An aborted version cannot be retried.
  return status.log.some((one) => one.version === version && one.aborted)
    ? [option('replace', null, check, ...replaceVersion(status, version, null).steps)]
    : [option('retry', null, check, step('continue', upstart`retry ${version}`))]
}

const CONSEQUENCES: Readonly<Record<FindingRank, string>> = {
  data: 'the change of the data',
  failures: 'the failures',
  values: 'the changed values',
  presentation: 'the changed values'
}

/** Names each kind of consequence, because one command accepts them all. */
function describeAcceptance(findings: readonly RankedFinding[]): string {
  const kinds = [...new Set(findings.flatMap(({ rank }) => (rank === 'unknown' ? [] : CONSEQUENCES[rank])))]
  const unknown = findings.some(({ rank }) => rank === 'unknown') ? ['to upgrade without the comparison'] : []
  const intended = kinds.length === 0 ? [] : [`if you intend ${new Intl.ListFormat('en-GB').format(kinds)}`]
  const condition = [...intended, ...unknown].join(', and ')
  // Nobody intends a failed start, but a program may need something that a rehearsal withholds.
  return findings.every(({ rank }) => rank === 'failures') ? `${condition}, or if only a rehearsal has them` : condition
}

/**
 * Returns one option that accepts all the findings, since the roll-out does not continue with only some of them. It has more than
 * one command only if the ids do not fit into one acceptance.
 * @param isAll whether nothing else halts the version, in which case the last command also waits for the roll-out
 * @param oldCode the answer of `warnOfOldCode`. The command does not wait then, so that `hasten` can follow it.
 */
export function acceptFindings(
  upgrade: Pick<LoggedUpgrade, 'version' | 'migrateOnce'>,
  findings: readonly RankedFinding[],
  isAll: boolean,
  oldCode?: string
): Remedy {
  const { version } = upgrade
  if (findings.length === 0) return []
  const groups = splitBySize(findings)
  const consequence = oldCode ?? (findings.some(isAboutRollback) ? describeLostRollback(upgrade) : undefined)
  const consequences = [consequence ?? [], findings.some(mayHang) ? OUTAGE_WARNING : []].flat()
  const warning = consequences.length === 0 ? '' : ` (${consequences.join(', and ')})`
  const waits = isAll && oldCode === undefined
  const first = `accept ${findings.length === 1 ? 'it' : 'them'}${warning}`
  const steps = groups.map((group, at) => {
    const ids = group.map(({ id }) => id)
    const flags = waits && at === groups.length - 1 ? ['--wait'] : []
    return step(at === 0 ? first : 'accept the next ones', upstart`accept ${version} --only ${ids} ${flags}`)
  })
  return [
    option('accept', describeAcceptance(findings), ...steps),
    ...(oldCode === undefined ? [] : offerHasten(version))
  ]
}

/** Offers to shorten the time in which old code serves on a schema that it fails on. */
export const offerHasten = (version: number): Remedy => [
  option(
    'force',
    'after the acceptance, to get rid of the old code sooner',
    step('upgrade all hosts without canaries', upstart`hasten ${version}`)
  )
]

/** The share of an acceptance for its ids. The rest is left for the note and the signatures. */
const ID_BYTES = 1_600

function splitBySize(findings: readonly RankedFinding[]): RankedFinding[][] {
  let bytes = 0
  const groups = Map.groupBy(findings, ({ id }) => {
    bytes += JSON.stringify(id).length + 1
    return Math.floor(bytes / ID_BYTES)
  })
  return [...groups.values()]
}

/** Returns the options that accept what halts a version. @param accepted the ids that the status does not yet show as accepted */
export function offerAcceptance(status: Status, version: number, accepted: readonly string[] = []): Remedy {
  const halting = listHalting(status, version)
  const open = listOpenFindings(halting).filter(({ id }) => !accepted.includes(id))
  // The findings in a result that 0.3.0 has stored have no ids.
  const earlier = halting.find(({ result }) => result.totals === undefined)
  const cut = halting.find((one) => countUnlisted(one) > 0)
  const options = acceptFindings(
    findLogged(status, version) ?? { version },
    open,
    earlier === undefined && cut === undefined,
    warnOfOldCode(status, version)
  )
  if (cut !== undefined) {
    const list = upstart`findings ${peerArgument(status, cut.peer.peer)}`
    return [...options, ...advise('inspect', 'list the other findings', list)]
  }
  if (open.length > 0 || earlier === undefined) return options
  return advise('retry', 'rehearse again, so that the findings get ids', upstart`retry ${version}`)
}

/** @param peer a peer whose rehearsal has halted the version */
export function remedyForFinding(status: Status, version: number, peer: string): Remedy {
  const details = upstart`findings ${peerArgument(status, peer)}`
  const halting = listHalting(status, version)
  const open = listOpenFindings(halting)
  const hasGap = open.some(({ rank }) => rank === 'unknown')
  // Other hosts may have committed the version, because their data lacks what its migration loses here.
  const isOfData = halting.every(({ result }) => result.comparison === 'done')
  const again = step(isOfData ? 'compare again' : 'rehearse again', upstart`retry ${version}`)
  const when = hasGap ? 'once the cause is gone' : `once you have corrected the data on ${nameIn(status, peer)}`
  const retry = hasGap || isOfData ? [option('retry', when, again)] : []
  const leave = leaveVersion(status, version, IF_FAULTY)
  const accept = offerAcceptance(status, version)
  if (!isOnlyIncomplete(status, version)) {
    // An error may quote users' data, so no status has it.
    const evidence = open.some(({ rank }) => rank === 'failures') ? 'see the error' : 'see examples'
    return [...advise('inspect', evidence, details), ...leave, ...accept, ...retry]
  }
  const inspect = advise('inspect', 'see the cause', details)
  return open.some(mayHang) ? [...leave, ...retry, ...accept, ...inspect] : [...inspect, ...retry, ...accept, ...leave]
}

export const remedyForPause = (pause: Pick<PauseStatus, 'hash' | 'of' | 'note'>): Remedy =>
  advise('proceed', isHold(pause) ? 'end the hold' : 'lift the pause', commandToLift(pause))

/** A peer that others cannot reach, with cause and remedy. */
export interface Unreachable {
  peer: string
  /** The cause, worded to follow the peer's name. */
  text: string
  remedy: Remedy
}

/**
 * Returns the options for one object: those of the problems that hold it, followed by the ways to cut an ordinary wait short.
 * @param unreachable the peers that several peers cannot reach, if several peers were queried
 */
export function remediesOf(
  status: Status,
  { peer, missed, misplaced }: PeerStatus,
  object: string,
  { version, phase, target, why }: ObjectRecord,
  unreachable?: readonly Unreachable[]
): Remedy {
  if (isPlacedElsewhere({ version, why }) && why?.kind === 'where') return []
  const involved = [peer, ...(why?.peers ?? [])]
  const isFaultAhead = ({ subject, severity }: DescribedProblem): boolean =>
    severity === 'bad' && subject.object === object && (subject.version ?? 0) > version
  const isOwn = ({ kind, subject, peers }: DescribedProblem): boolean =>
    // A single peer cannot tell whether a member is down or is reachable only by others.
    kind === 'unreachable'
      ? unreachable === undefined && involved.includes(subject.peer!)
      : peers.includes(peer) && (subject.object ?? object) === object
  const problems = status.fleetProblems.filter((one) => isFaultAhead(one) || isOwn(one))
  const remedy = (unreachable ?? [])
    .filter((one) => involved.includes(one.peer))
    .flatMap((one) => {
      const when = `since ${one.peer === peer ? 'it' : nameIn(status, one.peer)} ${one.text}`
      return one.remedy.map((each, at) => (at === 0 ? { ...each, when } : each))
    })
  remedy.push(...problems.flatMap((one) => one.remedy))
  // A migration has no time limit, because the state may be large.
  const isMigrating = phase === 'transforming' && !missed
  if (isMigrating && !mayStay(status, target))
    remedy.push(option('abort', 'if it does not finish', step('roll back', upstart`abort ${target}`)))
  for (const member of why?.kind === 'leader' ? why.peers : []) {
    const when = `if ${peerArgument(status, member)} cannot upgrade`
    remedy.push(option('force', when, step('let the leader go first', upstart`hold ${member.slice(-8)}`)))
  }
  // The service does not belong on a misplaced host, so `hasten` would not help.
  if (misplaced?.includes(object) === true) return distinctOptions(remedy)
  // Hastening a faulty version would spread its fault.
  if (!problems.some(isFaultAhead) && why !== undefined && propertiesOf(why).isFirm !== true)
    remedy.push(option('force', 'in an emergency', step('skip the conditions', upstart`hasten ${target}`)))
  return distinctOptions(remedy)
}
