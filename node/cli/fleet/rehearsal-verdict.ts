/** The parts of the output of `deploy` that concern the rehearsals on peers. */
import { formatCount, formatSome } from '../../../src/format.ts'
import { formatCommand, upstart } from '../../../src/remedy.ts'
import type { UpgradeDefinition } from '../../../src/upgrade/define.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import { findServer } from '../../../src/upgrade/server.ts'
import { peerArgument } from '../../operator/peer-remedies.ts'
import { isGone, nameOf } from '../../operator/peer-status.ts'
import {
  countUnlisted,
  formatCounts,
  listHalting,
  listOpenFindings,
  listRehearsals,
  type PeerRehearsal
} from '../../operator/rehearsal-status.ts'
import type { Status } from '../../operator/status.ts'
import type { Answer } from '../command-output.ts'

/** The number of rehearsals of one class that are shown in full. */
const MAX_SHOWN = 3

const isSwitchedOff = ({ classes }: UpgradeDefinition, className: string): boolean =>
  classes.find(({ to }) => to === className)?.rehearse?.peers === 'none'

/** Returns a warning for each class whose roll-out a finding on one peer would not halt on the others. */
export function warnOfMissingGuards(definition: UpgradeDefinition, { classes }: Pick<Manifest, 'classes'>): string[] {
  return classes
    .filter((one) => one.from !== null && findServer(one) === undefined && !isSwitchedOff(definition, one.to))
    .filter(({ schedule }) => !schedule.constraints.some((one) => one.kind === 'guard' && one.failedPerMillion === 0))
    .map(
      ({ to }) =>
        `the schedule of ${to} has no guard that halts at the first failure, so a finding of a rehearsal may stop only the peer that made it; add guard({ failedAbove: 0 }) to its constraints`
    )
}

/** Returns a warning for each class that some hosts lack the disk space to rehearse. */
export function warnOfMissingSpace(definition: UpgradeDefinition, { peers, log }: Status): string[] {
  return definition.classes.flatMap(({ from, to, transform, ways }) => {
    const object = log.flatMap(({ classes }) => classes).findLast(({ name }) => name === from)?.object
    if (object === undefined || isSwitchedOff(definition, to)) return []
    const short = peers.filter((one) => !isGone(one) && one.rehearsalNeedsMib?.[object] !== undefined)
    if (short.length === 0) return []
    const needed = Math.max(...short.map((one) => one.rehearsalNeedsMib![object]!)).toLocaleString('en')
    const hasMigration = transform !== null || ways.some((way) => way.transform !== null)
    const effect = hasMigration ? 'halts the roll-out until you decide' : 'upgrades without a rehearsal'
    return `there is too little disk space to rehearse ${to} on ${formatSome(short.map(nameOf))}, and a canary without that space ${effect}; make sure that ${needed} MiB are free there`
  })
}

/** Describes the rehearsals that halt a version. */
export const describeHalts = (status: Status, version: number): string[] =>
  [...Map.groupBy(listHalting(status, version), ({ object }) => object)].flatMap(([object, own]) => [
    `rehearsal of ${object}:`,
    ...describeRehearsals(status, own)
  ])

/** Adds to the outcome of a roll-out what was compared, on which peer, and what was not. */
export function withRehearsals(answer: Answer, status: Status, definition: UpgradeDefinition): Answer {
  const { version } = definition
  const upgrade = status.log.find((one) => one.version === version)
  const all = listRehearsals(status, version)
  const lines = definition.classes.flatMap(({ from, to }) => {
    const object = upgrade?.classes.find(({ name }) => name === to)?.object
    if (from === null || object === undefined || upgrade!.servers?.some((one) => one.object === object)) return []
    if (isSwitchedOff(definition, to)) return [`${to} was not rehearsed, because upgrade.ts has rehearse: 'none'`]
    const own = all.filter((one) => one.object === object)
    const others = listUnrehearsed(status, object, version, own)
    const why = upgrade!.ordered?.includes('hasten') === true ? 'the version was hastened' : undefined
    if (own.length === 0) return others.length === 0 ? [] : [`${to} was not rehearsed: ${why ?? UNREPORTED}`]
    const rest = others.length === 0 ? [] : [`  not rehearsed on ${formatSome(others)}`]
    return [`rehearsal of ${to}:`, ...describeRehearsals(status, own), ...rest]
  })
  const rehearsals = all.map(({ peer: { peer, name = null }, object, result }) => ({ peer, name, object, ...result }))
  return {
    ...answer,
    json: { ...answer.json, rehearsals },
    text: [...lines, answer.text].join('\n')
  }
}

const UNREPORTED = 'no known peer reports a rehearsal, and peers of release 0.2.0 and earlier do not rehearse'

/** Returns the names of the peers that have taken the version without a rehearsal. */
function listUnrehearsed({ peers }: Status, object: string, version: number, rehearsals: PeerRehearsal[]): string[] {
  return peers
    .filter((one) => !isGone(one) && one.objects[object]?.version === version)
    .filter((one) => !rehearsals.some(({ peer }) => peer.peer === one.peer))
    .map(nameOf)
}

function describeFindings({ level, findings, ranked }: PeerRehearsal['result']): string[] {
  const label = level === undefined ? 'overridden by an operator' : 'FOUND'
  if (ranked === undefined || ranked.length === 0) return findings.map((one) => `${label}: ${one}`)
  return ranked.map(
    ({ id, rank, text = id, accepted }) =>
      `${accepted ? 'accepted' : rank === 'unknown' ? 'INCOMPLETE' : label}: ${text}`
  )
}

function describeRehearsal(status: Status, rehearsal: PeerRehearsal): string[] {
  const { peer, result } = rehearsal
  const { compared = 'nothing', scope, counts, totals, notes, skipped, notCompared = skipped } = result
  const limits = scope === 'data' ? ['responses, which this version is allowed to change'] : []
  const list = formatCommand(upstart`findings ${peerArgument(status, peer.peer)}`)
  const more = (count: number): string[] => (count > 0 ? [`${count} more; list them: ${list}`] : [])
  const gaps = [...limits, ...notCompared, ...more((totals?.notCompared ?? 0) - notCompared.length)]
  const lines = [
    ...(counts !== undefined && Object.values(counts).some((count) => count > 0) ? [formatCounts(counts)] : []),
    ...describeFindings(result),
    ...more(countUnlisted(rehearsal)).map((one) => `FOUND: ${one}`),
    ...notes.map((one) => `note: ${one}`),
    ...gaps.map((one) => `not compared: ${one}`)
  ]
  return [`  ${nameOf(peer)}: compared ${compared}`, ...lines.map((line) => `    ${line}`)]
}

function describeRehearsals(status: Status, rehearsals: readonly PeerRehearsal[]): string[] {
  // The printed commands cover the findings of all peers, so a peer with a finding of its own is always shown.
  const seen = new Set<string>()
  const { shown = [], rest = [] } = Object.groupBy(rehearsals, (one, at) => {
    const before = seen.size
    for (const { id } of listOpenFindings([one])) seen.add(id)
    return at < MAX_SHOWN || seen.size > before ? 'shown' : 'rest'
  })
  const lines = shown.flatMap((one) => describeRehearsal(status, one))
  if (rest.length === 0) return lines
  const count = (has: (result: PeerRehearsal['result']) => boolean): number =>
    rest.filter(({ result }) => has(result)).length
  const [found, empty] = [count(({ findings }) => findings.length > 0), count(({ compared }) => compared === undefined)]
  const partial = count(({ compared, skipped }) => compared !== undefined && skipped.length > 0)
  const summary = `${found} with findings, ${partial} that skipped a part, ${empty} that compared nothing; --json lists them all`
  return [...lines, `  ${formatCount(rest.length, 'more rehearsal')}: ${summary}`]
}
