/** The parts of the output of `deploy` that concern the rehearsals on peers. */

import { formatCount, formatSome } from '../../../src/format.ts'
import { formatCommand, formatOption, upstart } from '../../../src/remedy.ts'
import { mayMigrate } from '../../../src/upgrade/application/application-paths.ts'
import type { UpgradeDefinition } from '../../../src/upgrade/define.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import type { RankedFinding } from '../../../src/upgrade/peer-rehearsal.ts'
import { decodeVersion } from '../../../src/upgrade/version-facts.ts'
import { offerDiscard, peerArgument } from '../../peer/status/remedies/peer-remedies.ts'
import { isGone, nameOf } from '../../peer/status/report/peer-status.ts'
import {
  countUnlisted,
  isAboutRollback,
  isIncomplete,
  listHalting,
  listOpenFindings,
  listRehearsals,
  nameTest,
  type PeerRehearsal,
  RANK_NAMES,
  sortFindings
} from '../../peer/status/report/rehearsal-status.ts'
import type { PeerStatus, Status } from '../../peer/status/report/status.ts'

const isSwitchedOff = ({ classes }: UpgradeDefinition, className: string): boolean =>
  classes.find(({ to }) => to === className)?.rehearse?.peers === 'none'

/** Returns a warning for each class whose roll-out a finding on one peer would not halt on the others. */
export function warnOfMissingGuards(definition: UpgradeDefinition, { classes }: Pick<Manifest, 'classes'>): string[] {
  return classes
    .filter((one) => one.from !== null && decodeVersion(one).server === undefined && !isSwitchedOff(definition, one.to))
    .filter(({ schedule }) => !schedule.constraints.some((one) => one.kind === 'guard' && one.failedPerMillion === 0))
    .map(
      ({ to }) =>
        `the schedule of ${to} has no guard that halts at the first failure, so a finding of a rehearsal may stop only the peer that made it; add guard({ failedAbove: 0 }) to its constraints`
    )
}

/** Returns a warning for each class that some hosts lack the disk space to rehearse. */
export function warnOfMissingSpace(definition: UpgradeDefinition, { peers, log }: Status): string[] {
  return definition.classes.flatMap(({ from, to, transform, ways, application }) => {
    const object = log.flatMap(({ classes }) => classes).findLast(({ name }) => name === from)?.object
    if (object === undefined || isSwitchedOff(definition, to)) return []
    const short = peers.filter((one) => !isGone(one) && one.rehearsalNeedsMib?.[object] !== undefined)
    if (short.length === 0) return []
    const needed = Math.max(...short.map((one) => one.rehearsalNeedsMib![object]!)).toLocaleString('en')
    const hasMigration = application ? mayMigrate(application) : [{ transform }, ...ways].some((way) => way.transform)
    const effect = hasMigration ? 'halts the roll-out until you decide' : 'upgrades without a rehearsal'
    return `there is too little disk space to rehearse ${to} on ${formatSome(short.map(nameOf))}, and a canary without that space ${effect}; make sure that ${needed} MiB are free there${describeDiscards({ peers }, short, object)}`
  })
}

/** For a day, the newest earlier state makes way only on the operator's command, as data that was given up always does. */
function describeDiscards(status: Pick<Status, 'peers'>, hosts: readonly PeerStatus[], object: string): string {
  const describe = (field: 'previousStates' | 'givenUpStates', data: 'earlier' | 'given up'): string => {
    const keeping = hosts.filter((host) => host[field]?.some((one) => one.object === object)).map(({ peer }) => peer)
    return keeping.length === 0 ? '' : `; ${formatOption(offerDiscard(status, keeping, object, data))}`
  }
  return describe('previousStates', 'earlier') + describe('givenUpStates', 'given up')
}

/** Lists the findings of a rehearsal. A result that 0.3.0 has stored has only their texts. */
export function listFindings({ result: { level, findings, ranked = [] } }: PeerRehearsal) {
  const all: readonly Partial<RankedFinding>[] = ranked.length > 0 ? ranked : findings.map((text) => ({ text }))
  return all.map(({ id, text = id!, rank, accepted }) => ({
    text,
    rank,
    halts: level !== undefined && accepted !== true
  }))
}

/** Lists what a rehearsal has not compared. */
export function listGaps({ result: { scope, totals, skipped, notCompared = skipped } }: PeerRehearsal): string[] {
  const unlisted = (totals?.notCompared ?? 0) - notCompared.length
  return [
    ...(scope === 'data' ? ['responses, which this version is allowed to change'] : []),
    ...notCompared,
    ...(unlisted > 0 ? [`${formatCount(unlisted, 'more part')}, which "upstart findings" lists`] : [])
  ]
}

/** Returns a warning if peers have replayed reads of a class, and none of them has compared one. */
export function warnOfUncomparedReads(all: readonly PeerRehearsal[], className: string): string[] {
  const replaying = all.filter(({ result }) => result.scope === 'all')
  if (replaying.some(({ result }) => result.compared !== undefined && result.uncomparedReads === undefined)) return []
  const first = replaying.find(({ result }) => (result.uncomparedReads ?? 0) > 0)
  if (first === undefined) return []
  const [gap] = listGaps(first)
  const sampled = formatCount(first.result.uncomparedReads!, 'sampled read')
  return [
    `warning: no rehearsal has compared a read of ${className} (${sampled})${gap === undefined ? '' : `; left out: ${gap}`}`
  ]
}

/** Returns a note for each class whose canaries have served only the clients of earlier versions, with the old class. */
export function noteUncalledCode({ canaries, log }: Status, version: number): string[] {
  const { classes = [] } = log.find((one) => one.version === version) ?? {}
  const isUncalled = (object: string): boolean =>
    canaries.some((one) => one.object === object && one.version === version && one.isNewCodeUncalled && one.served > 0)
  return classes
    .filter(({ object }) => isUncalled(object))
    .map(
      ({ name }) =>
        `no call at version ${version} of ${name} has been reported, so the calls on the canaries may not have reached its new code`
    )
}

/** One fault often causes many findings. Beyond this number, they are counted. */
const MAX_CAUSES = 3

/** A failure usually explains the other failures and the changed values, but it never stands for lost data or a missing rollback. */
function chooseCauses(described: readonly RankedFinding[]): RankedFinding[] {
  const isSeparate = (one: RankedFinding): boolean => one.rank === 'unknown' || isAboutRollback(one)
  const lost = described.filter(({ rank }) => rank === 'data').slice(0, MAX_CAUSES)
  const others = described.filter((one) => one.rank !== 'data' && !isSeparate(one))
  // A table whose name is hidden says least.
  const first = others.find(({ id }) => !/:table:_[:@]/.test(id)) ?? others[0]
  return described.filter((one) => one === first || lost.includes(one) || isSeparate(one))
}

/** An id has the service, the kind and the place. Unlike the text, it is always published. */
const namePlace = ({ id }: RankedFinding): string => id.replace(/@\w+$/, '').split(':').slice(2).join(' ')

/** Returns the sentences of the findings that say most, and a line that counts the others if there are any. */
export function condenseFindings(
  status: Status,
  version: number,
  findings: readonly RankedFinding[]
): { causes: string[]; rest: string[] } {
  const halting = listHalting(status, version)
  const described = findings.filter(({ text }) => text !== undefined)
  const shown = findings.length <= MAX_CAUSES ? described : chooseCauses(described)
  const causes = shown.map(({ text }) => text!)
  const hidden = findings.filter((one) => !shown.includes(one))
  const { lost = [], others = [] } = Object.groupBy(hidden, ({ rank }) => (rank === 'data' ? 'lost' : 'others'))
  // The printed command accepts these too, and cannot be withdrawn.
  if (lost.length > 0) causes.push(`data is also lost or changed in ${[...new Set(lost.map(namePlace))].join(', ')}`)
  const unlisted = Math.max(...halting.map(countUnlisted))
  if (others.length + unlisted === 0) return { causes, rest: [] }
  const counts = [...Map.groupBy(others, ({ rank }) => rank)].map(
    ([rank, some]) => `${RANK_NAMES[rank]}: ${some.length}`
  )
  const kinds = counts.length === 0 ? '' : ` (${counts.join(', ')}${unlisted > 0 ? `, others: ${unlisted}` : ''})`
  const [fullest] = halting.toSorted((a, b) => (b.result.totals?.open ?? 0) - (a.result.totals?.open ?? 0))
  const list = formatCommand(upstart`findings ${peerArgument(status, fullest!.peer.peer)}`)
  return { causes, rest: [`and ${formatCount(others.length + unlisted, 'more finding')}${kinds}; list them: ${list}`] }
}

/** Describes what halts a version. The commands that accept findings cover all peers, so no peer is left out. */
export function describeHalts(status: Status, version: number): string[] {
  const halting = listHalting(status, version)
  if (halting.length === 0) return []
  const open = halting.flatMap((one) => {
    const own = listOpenFindings([one])
    // After a failed step, it goes without saying that the comparison is incomplete.
    return own.some(({ rank }) => rank === 'failures') ? own.filter(({ rank }) => rank !== 'unknown') : own
  })
  const { causes, rest } = condenseFindings(status, version, sortFindings(open))
  for (const one of halting) {
    // A full annex may have no room for the lists.
    if (listOpenFindings([one]).every(({ text }) => text === undefined)) causes.push(...one.result.findings)
    if (isIncomplete(one.result)) causes.push(...listGaps(one).slice(0, 1))
  }
  const names = formatSome([...new Set(halting.map(({ peer }) => peerArgument(status, peer.peer)))])
  const end = halting.some(({ result }) => result.isPartial) ? ', which left out its later steps' : ''
  return [
    ...[...new Set(causes)].map((one) => `cause: ${one}`),
    ...rest.map((one) => `  ${one}`),
    `  found by ${nameTest(halting[0]!.result)} on ${names}${end}`
  ]
}

/** Describes every rehearsal of a version in full, for `--verbose`. */
export const describeRehearsals = (status: Status, version: number): string[] =>
  listRehearsals(status, version).flatMap((one) => [
    `${one.result.comparison === 'done' ? 'comparison' : 'rehearsal'} of ${one.object} on ${nameOf(one.peer)}: compared ${one.result.compared ?? 'nothing'}`,
    ...listFindings(one).map(({ text, halts }) => `  ${halts ? 'FOUND' : 'accepted'}: ${text}`),
    ...(one.result.changes ?? []).map((change) => `  changed: ${change}`),
    ...one.result.notes.map((note) => `  note: ${note}`),
    ...listGaps(one).map((gap) => `  not compared: ${gap}`)
  ])
