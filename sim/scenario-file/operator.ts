/** Converts the operator commands in a scenario file into actions. */

import { FieldError } from '../../src/field-issues.ts'
import type { Condition } from '../../src/schedule/schedule.ts'
import { groupOf, membersOf } from '../inventory.ts'
import { peerName, realVersion } from '../names.ts'
import { type Action, type PausedOf, type Scenario, schedulesOf, type UpgradeAction } from '../scenario.ts'
import type { Document } from './schema.ts'

type Written = Document['operator'][number]

/**
 * @param fleet the scenario without its actions
 * @param upgrades the number of upgrades; the action for version v has the index v − 1
 * @param rosters the number of roster actions, which come between the upgrades and the operator's actions
 * @throws FieldError if an action refers to something that does not exist
 */
export function operatorActions(document: Document, fleet: Scenario, upgrades: number, rosters: number): Action[] {
  const { operator } = document
  const lifted = (index: number) => operator.slice(0, index).findLastIndex(({ do: what }) => PAUSES.has(what))
  operator.forEach((one, index) => {
    const unfit = (field: string, text: string) => new FieldError(['operator', index, field], text)
    if (LIFTS.has(one.do) && lifted(index) < 0) throw unfit('do', 'there is no earlier pause or hold to lift')
    check(one, fleet, upgrades, unfit)
  })
  return operator.map((one, index) => actionOf(one, fleet, upgrades + rosters + lifted(index)))
}

/** Says which versions the fields of a scenario can name. @param numbers see `Scenario.versionNumbers` */
export function describeVersions(count: number, numbers: readonly number[] = []): string {
  const range = `this scenario only has versions 1 to ${count}`
  const last = numbers.at(-1) ?? count
  return last === count ? range : `${range}, whatever numbers its files have; write ${count} for version ${last}`
}

/** Names a version by its real number, and by the scenario's if that differs. */
export function nameVersion(version: number, numbers: readonly number[] = []): string {
  const number = realVersion(numbers, version)
  return number === version ? `version ${version}` : `version ${number} (version ${version} in the scenario)`
}

const PAUSES: ReadonlySet<Written['do']> = new Set(['pause', 'hold'])
const LIFTS: ReadonlySet<Written['do']> = new Set(['resume', 'unhold', 'release'])

function check(
  one: Written,
  fleet: Scenario,
  upgrades: number,
  unfit: (field: string, text: string) => FieldError
): void {
  if ('version' in one && one.version !== null && one.version > upgrades)
    throw unfit('version', describeVersions(upgrades, fleet.versionNumbers))
  if ('node' in one && one.node !== undefined && one.node >= fleet.peers)
    throw unfit('node', `there is no such peer; peers are numbered 0 to ${fleet.peers - 1}`)
  const isOfGroup = one.do === 'roster' || one.do === 'exclude'
  const group = one.do === 'roster' ? one.group : one.do === 'exclude' ? groupOf(fleet, one.node) : 0
  if (isOfGroup && membersOf(fleet, group).length === 0)
    throw unfit(one.do === 'roster' ? 'group' : 'do', 'there is no such group; see "groups" and "peers"')
  if (one.do === 'hold' && one.node === undefined && one.class === undefined && Object.keys(one.where).length === 0)
    throw unfit('do', 'a hold needs "node", "where" or "class"; use "pause" to hold all peers')
  if (one.do === 'hold' && Object.values(one.where).some((values) => values.length > 1))
    throw unfit('where', 'a hold accepts only one value per label; add a separate hold for each value')
}

/** @param pause the index of the action that created the most recent pause */
function actionOf(one: Written, fleet: Scenario, pause: number): Action {
  const { at: atMs } = one
  switch (one.do) {
    case 'pause':
      return { atMs, what: 'pause', version: one.version, lastsMs: one.for }
    case 'hold':
      return { atMs, what: 'pause', version: one.version, lastsMs: one.for, of: heldBy(one) }
    case 'resume':
    case 'unhold':
    case 'release':
      return { atMs, what: 'resume', pause }
    case 'abort':
    case 'approve':
    case 'hasten':
    case 'finish':
    case 'forget':
      return { atMs, what: one.do, upgrade: one.version - 1 }
    case 'retry': {
      const { version, node, discardFuture } = one
      return { atMs, what: 'retry', upgrade: version - 1, peer: node ?? null, discardFuture }
    }
    case 'exclude': {
      const { node, roster } = one
      return { atMs, what: 'exclude', node, group: groupOf(fleet, node), roster }
    }
    case 'retire':
      return { atMs, what: 'retire', version: one.version }
    case 'rotate':
      return { atMs, what: 'rotate' }
    case 'leave':
      return { atMs, what: 'leave', node: one.node }
    case 'roster': {
      const { group, number, members } = one
      return { atMs, what: 'roster', group, number, ...(members === undefined ? {} : { members }) }
    }
  }
}

function heldBy({ node, where, class: of }: Extract<Written, { do: 'hold' }>): PausedOf {
  const labels = Object.entries(where).map(([label, values]) => [label, values[0]!] as const)
  return {
    ...(node === undefined ? {} : { peer: peerName(node) }),
    ...(labels.length === 0 ? {} : { labels: Object.fromEntries(labels) }),
    ...(of === undefined ? {} : { class: of })
  }
}

/**
 * Rejects a schedule that needs an approval if the scenario never gives that approval, because the upgrade would wait forever.
 * @throws FieldError
 */
export function checkApprovals(
  { operator }: Document,
  made: readonly UpgradeAction[],
  numbers?: readonly number[]
): void {
  made.forEach((upgrade, index) => {
    const version = index + 1
    const awaits = schedulesOf(upgrade).some(({ when }) => needsApproval(when))
    const isSaid = operator.some((one) => (one.do === 'approve' || one.do === 'hasten') && one.version === version)
    if (!awaits || isSaid) return
    const fix = `add operator: [{ at: 10m, do: approve, version: ${version} }]`
    throw new FieldError(
      ['operator'],
      `the schedule of ${nameVersion(version, numbers)} waits for a manual approval that the scenario never gives; ${fix}`
    )
  })
}

function needsApproval(when: Condition): boolean {
  if (when.kind === 'manual') return true
  if (when.kind === 'all' || when.kind === 'sequence') return when.of.some(needsApproval)
  return when.kind === 'any' && when.of.length > 0 && when.of.every(needsApproval)
}
