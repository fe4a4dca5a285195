/** The parts of the output of `deploy` that concern the rehearsals on peers. */

import { formatCount, formatSome } from '../../../../src/format.ts'
import { formatCommand, upstart } from '../../../../src/remedy.ts'
import { mayMigrate } from '../../../../src/upgrade/application/application-paths.ts'
import type { UpgradeDefinition } from '../../../../src/upgrade/define.ts'
import type { Manifest } from '../../../../src/upgrade/manifest.ts'
import type { RankedFinding } from '../../../../src/upgrade/peer-rehearsal.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import { peerArgument } from '../../../operator/remedies/peer-remedies.ts'
import { isGone, nameOf } from '../../../operator/status/peer-status.ts'
import {
  countUnlisted,
  isIncomplete,
  listHalting,
  listRehearsals,
  type PeerRehearsal
} from '../../../operator/status/rehearsal-status.ts'
import type { Status } from '../../../operator/status/status.ts'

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
    return `there is too little disk space to rehearse ${to} on ${formatSome(short.map(nameOf))}, and a canary without that space ${effect}; make sure that ${needed} MiB are free there`
  })
}

/** Lists the findings of a rehearsal. Release 0.3.0 reports only their texts. */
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

/** Names each finding that halts a version once. The commands that accept findings cover all peers, so no peer is left out. */
export function describeHalts(status: Status, version: number): string[] {
  const halting = listHalting(status, version)
  if (halting.length === 0) return []
  const causes = halting.flatMap((one) => {
    const open = listFindings(one).filter(({ halts }) => halts)
    const unlisted = countUnlisted(one)
    const list = formatCommand(upstart`findings ${peerArgument(status, one.peer.peer)}`)
    return [
      // After a failed step, it goes without saying that the comparison is incomplete.
      ...open.flatMap(({ text, rank }) =>
        rank === 'unknown' && open.some((each) => each.rank === 'failures') ? [] : text
      ),
      ...(isIncomplete(one.result) ? listGaps(one).slice(0, 1) : []),
      ...(unlisted > 0 ? [`${formatCount(unlisted, 'more finding')}; list them: ${list}`] : [])
    ]
  })
  const names = formatSome([...new Set(halting.map(({ peer }) => peerArgument(status, peer.peer)))])
  return [...[...new Set(causes)].map((one) => `cause: ${one}`), `  found by the rehearsal on ${names}`]
}

/** Describes every rehearsal of a version in full, for `--verbose`. */
export const describeRehearsals = (status: Status, version: number): string[] =>
  listRehearsals(status, version).flatMap((one) => [
    `rehearsal of ${one.object} on ${nameOf(one.peer)}: compared ${one.result.compared ?? 'nothing'}`,
    ...listFindings(one).map(({ text, halts }) => `  ${halts ? 'FOUND' : 'accepted'}: ${text}`),
    ...(one.result.changes ?? []).map((change) => `  changed: ${change}`),
    ...one.result.notes.map((note) => `  note: ${note}`),
    ...listGaps(one).map((gap) => `  not compared: ${gap}`)
  ])
