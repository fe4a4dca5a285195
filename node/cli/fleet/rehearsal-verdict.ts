/** The parts of the output of `deploy` that concern the rehearsals on peers. */
import { formatCount, formatSome } from '../../../src/format.ts'
import type { UpgradeDefinition } from '../../../src/upgrade/define.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import { findServer } from '../../../src/upgrade/server.ts'
import { isGone, nameOf } from '../../operator/peer-status.ts'
import { listRehearsals, type PeerRehearsal } from '../../operator/rehearsal-status.ts'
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
    return [`rehearsal of ${to}:`, ...describeRehearsals(own), ...rest]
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

function describeRehearsals(rehearsals: readonly PeerRehearsal[]): string[] {
  const lines = rehearsals.slice(0, MAX_SHOWN).flatMap(({ peer, result }) => {
    const { compared = 'nothing', scope, level, findings, notes, skipped } = result
    const limits = scope === 'data' ? ['responses, which this version is allowed to change'] : []
    return [
      `  ${nameOf(peer)}: compared ${compared}`,
      ...findings.map((one) => `    ${level === undefined ? 'overridden by an operator' : 'FOUND'}: ${one}`),
      ...notes.map((one) => `    note: ${one}`),
      ...[...limits, ...skipped].map((one) => `    not compared: ${one}`)
    ]
  })
  const rest = rehearsals.slice(MAX_SHOWN)
  if (rest.length === 0) return lines
  const count = (has: (result: PeerRehearsal['result']) => boolean): number =>
    rest.filter(({ result }) => has(result)).length
  const [found, empty] = [count(({ findings }) => findings.length > 0), count(({ compared }) => compared === undefined)]
  const partial = count(({ compared, skipped }) => compared !== undefined && skipped.length > 0)
  const summary = `${found} with findings, ${partial} that skipped a part, ${empty} that compared nothing; --json lists them all`
  return [...lines, `  ${formatCount(rest.length, 'more rehearsal')}: ${summary}`]
}
