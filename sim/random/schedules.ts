/** Generates random schedule conditions that depend on other peers: waves, domains, signals and other classes (SPEC M11). */
import { Generator } from '../../src/prng.ts'
import { type Condition, MILLION, type Schedule } from '../../src/schedule/schedule.ts'
import { conflictingOrders } from '../../src/upgrade/schedule-checks.ts'
import { objectName } from '../names.ts'
import { type Action, immediateSchedule, isUpgrade, type UpgradeAction } from '../scenario.ts'

/** The values of the label `region` in random scenarios. */
export const REGIONS = ['eu', 'us', 'asia']

/** Returns all upgrades except the installation of version 1, which is the only action that uses the `immediateSchedule` object itself. */
export const laterUpgrades = (actions: readonly Action[]): UpgradeAction[] =>
  actions.filter(isUpgrade).filter(({ schedule }) => schedule !== immediateSchedule)

/** Adds a condition that depends on other peers to some of the upgrades. */
export function addPeerConditions(seed: number, actions: Action[], lineages: readonly string[], untilMs: number): void {
  const random = new Generator(seed, 11)
  for (const action of laterUpgrades(actions)) {
    if (!random.chance(0.4)) continue
    const { when, constraints } = action.schedule
    const condition = drawCondition(random, when, lineages)
    const of = random.chance(0.5) ? [condition, when] : [when, condition]
    action.schedule = { when: { kind: random.pick(['sequence', 'all']), of }, constraints }
  }
  misspellDomains(new Generator(seed, 47), actions, untilMs)
}

function drawCondition(random: Generator, when: Condition, lineages: readonly string[]): Condition {
  const success = random.pick([MILLION, 800_000, 500_000])
  const everyMs = random.below(20_000)
  const first = random.between(1, 400_000)
  const ends = [first, random.between(first + 1, 900_000), MILLION]
  const waves: Condition = { kind: 'waves', ends, everyMs, success }
  const order = random
    .shuffle(REGIONS.slice())
    .slice(0, random.between(1, REGIONS.length))
    .map((one) => [one])
  const domains: Condition = { kind: 'domains', by: 'region', order, everyMs, success }
  const of = random.pick(['neighbours', 'group', 'sample'] as const)
  const signalled = { kind: 'signalled', of, share: random.pick([MILLION, 700_000, 300_000]) } as const
  const own = { kind: 'random', withinMs: random.between(1, 60_000) } as const
  const picked = random.pick<Condition>([waves, waves, domains, domains, signalled, own])
  const chosen = conflictingOrders({ kind: 'all', of: [picked, when] }) === undefined ? picked : waves
  const [before, later] = lineages
  if (before === undefined || later === undefined) return chosen
  // Version 0 is a placeholder for the upgrade's own version, which is not known until the upgrade is created.
  const after = { kind: 'afterClass', class: objectName(before), version: 0, success } as const
  return { kind: 'byClass', classes: { [objectName(later)]: random.pick<Condition>([after, chosen]) }, otherwise: when }
}

/** A region that has no peers. It simulates a misspelt name. */
const NOWHERE = 'atlantis'

/** Makes some upgrades wait for a domain that has no peers, until an operator hastens them (S47). */
function misspellDomains(random: Generator, actions: Action[], untilMs: number): void {
  for (const action of laterUpgrades(actions)) {
    if (!random.chance(0.06)) continue
    const { when, constraints } = action.schedule
    const domains: Condition = { kind: 'domains', by: 'region', order: [[NOWHERE]], everyMs: 0, success: MILLION }
    const both: Condition = { kind: 'all', of: [domains, when] }
    action.schedule = { when: conflictingOrders(both) === undefined ? both : domains, constraints }
    actions.push({ atMs: Math.max(action.atMs, untilMs) + 20_000, what: 'hasten', upgrade: actions.indexOf(action) })
  }
}

/** Replaces the placeholder version 0 in a schedule with the upgrade's version. */
export const atVersion = (schedule: Schedule, version: number): Schedule =>
  JSON.parse(JSON.stringify(schedule), (_key, value) =>
    value?.kind === 'afterClass' && value.version === 0 ? { ...value, version } : value
  )
