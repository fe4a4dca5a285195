/**
 * Adds random events other than plain upgrades to a scenario: forks, bad versions, exclusions, pauses, key rotations, hostile
 * peers and tickets. Each kind has its own random stream, so that changing one kind does not affect the others.
 */

import { Generator } from '../../src/prng.ts'
import { type Condition, MILLION, type Schedule } from '../../src/schedule/schedule.ts'
import { peerName } from '../names.ts'
import type { Action, Fault, PausedOf } from '../scenario.ts'
import { laterUpgrades, REGIONS } from './schedules.ts'

export interface Draft {
  seed: number
  groups: number
  groupSize: number
  untilMs: number
  actions: Action[]
  faults: Fault[]
}

export function drawStatements(draft: Draft): void {
  drawLastUpgrades(new Generator(draft.seed, 31), draft)
  waitForApproval(new Generator(draft.seed, 32), draft)
  drawExclusion(new Generator(draft.seed, 33), draft)
  drawPauses(new Generator(draft.seed, 34), draft)
  drawRest(new Generator(draft.seed, 35), draft)
  drawRotations(new Generator(draft.seed, 39), draft)
}

/** Adds one or more key rotations to some runs (T13, T14). */
function drawRotations(random: Generator, { actions, untilMs }: Draft): void {
  if (!random.chance(0.2)) return
  for (let left = random.pick([1, 1, 2, 5]); left > 0; left--)
    actions.push({ atMs: random.between(1000, untilMs), what: 'rotate' })
}

/** May append a forked or bad upgrade, followed by an upgrade that replaces it. */
function drawLastUpgrades(random: Generator, { actions, untilMs }: Draft): void {
  const upgrades = laterUpgrades(actions)
  const last = upgrades.at(-1)
  const isTaken = upgrades.some((one) => one.replaces !== undefined) || actions.some((one) => one.what === 'leave')
  if (last === undefined || isTaken) return
  const what = random.pick(['fork', 'fork', 'fork', 'bad', 'bad', 'neither'])
  if (what === 'neither') return
  const latestMs = Math.max(...upgrades.map(({ atMs }) => atMs))
  const atMs = Math.max(latestMs + 1000, untilMs - random.below(40_000))
  const { constraints } = last.schedule
  const common = { what: 'upgrade', pieces: random.between(1, 6), future: random.chance(0.7), past: true } as const
  const calm: Schedule = { when: { kind: 'immediately' }, constraints }
  const first = actions.length
  if (what === 'fork') actions.push({ ...common, atMs, schedule: calm, rival: true })
  else
    actions.push({ ...common, atMs, schedule: { when: firstCanaries(random), constraints }, broken: badShare(random) })
  const endMs = atMs + random.between(20_000, 120_000)
  actions.push({ ...common, atMs: endMs, schedule: calm, replaces: first })
  if (what === 'bad') return
  // Only an operator can discard the future simulation objects of the losing branch (R3). Discard them twice: once early, and
  // once after all peers know that the fork is resolved.
  for (const laterMs of [60_000, 400_000]) {
    const afterMs = Math.max(endMs, untilMs) + laterMs
    actions.push({ atMs: afterMs, what: 'retry', upgrade: first, peer: null, discardFuture: true })
  }
}

const badShare = (random: Generator): number => random.pick([1, 1, 0.5])

function firstCanaries(random: Generator): Condition {
  const share = random.pick([{ count: random.between(1, 2) }, { perMillion: random.between(50_000, 400_000) }])
  const canary = { kind: 'canary' as const, share, soakMs: random.between(1000, 20_000) }
  const ends = [random.between(50_000, 400_000), MILLION]
  const waves = { kind: 'waves' as const, ends, everyMs: random.between(1000, 20_000), success: MILLION }
  return random.pick<Condition>([canary, canary, waves, { kind: 'sequence', of: [canary, { kind: 'immediately' }] }])
}

/** Makes some upgrades wait for a manual approval, and schedules that approval. */
function waitForApproval(random: Generator, { actions }: Draft): void {
  for (const action of laterUpgrades(actions)) {
    if (action.broken !== undefined || !random.chance(0.12)) continue
    const { when, constraints } = action.schedule
    action.schedule = { when: { kind: 'all', of: [when, { kind: 'manual' }] }, constraints }
    const atMs = action.atMs + random.below(60_000)
    actions.push({ atMs, what: 'approve', upgrade: actions.indexOf(action) })
  }
}

/** May make a member disappear without notice. In that case the operator excludes the member and issues a roster without it. */
function drawExclusion(random: Generator, { actions, faults, groups, groupSize, untilMs }: Draft): void {
  const isForked = actions.some((one) => one.what === 'upgrade' && one.rival === true)
  if (isForked || !random.chance(0.2)) return
  const group = random.below(groups)
  const isChanged = actions.some((one) => one.what === 'roster' && one.group === group && one.number > 1)
  if (isChanged || actions.some((one) => one.what === 'leave')) return
  const members = Array.from({ length: groupSize }, (_, member) => group * groupSize + member)
  // Peer 0 must stay, because it is the first contact of all other peers.
  const node = random.pick(members.filter((one) => one > 0))
  const atMs = random.between(20_000, untilMs - 1)
  faults.push({ atMs, what: 'depart', node })
  actions.push({ atMs: atMs + random.between(1, 20_000), what: 'exclude', node, group, roster: 1 })
  const left = members.filter((one) => one !== node)
  actions.push({ atMs: atMs + random.between(1, 40_000), what: 'roster', group, number: 2, members: left })
}

/** Adds pauses for selected peers or classes, and sometimes two statements with the same sequence number. */
function drawPauses(random: Generator, { actions, groups, groupSize, untilMs }: Draft): void {
  for (let left = random.pick([0, 0, 1, 2]); left > 0; left--) {
    const of = random.pick<PausedOf>([
      { peer: peerName(random.below(groups * groupSize)) },
      { labels: { region: random.pick(REGIONS) } },
      { class: `Thingv${random.between(1, 3)}` }
    ])
    const atMs = random.between(5000, untilMs)
    const lastsMs = random.between(5000, 120_000)
    actions.push({ atMs, what: 'pause', version: random.pick([null, 2, 2]), lastsMs, of })
  }
  if (!random.chance(0.15)) return
  const atMs = random.between(5000, untilMs)
  const pause = { what: 'pause' as const, version: null, lastsMs: random.between(5000, 60_000) }
  actions.push({ atMs, ...pause }, { atMs: atMs + 1, ...pause, version: 2, equivocates: true })
}

function drawRest(random: Generator, { actions, groups, groupSize, untilMs }: Draft): void {
  const upgrades = actions.flatMap((one, index) => (one.what === 'upgrade' ? [index] : []))
  const anyTime = () => random.between(10_000, untilMs + 20_000)
  if (random.chance(0.2)) actions.push({ atMs: anyTime(), what: 'hasten', upgrade: random.pick(upgrades) })
  if (random.chance(0.3)) {
    const peer = random.chance(0.6) ? null : random.below(groups * groupSize)
    const discardFuture = random.chance(0.5)
    actions.push({ atMs: anyTime(), what: 'retry', upgrade: random.pick(upgrades), peer, discardFuture })
  }
  if (random.chance(0.2)) actions.push({ atMs: anyTime(), what: 'forget', upgrade: random.pick(upgrades) })
}

/** May make one or two peers hostile for a while. */
export function drawHostility({ seed, groups, groupSize, untilMs, faults }: Draft): void {
  const random = new Generator(seed, 36)
  for (let left = random.pick([0, 0, 0, 1, 2]); left > 0; left--) {
    const atMs = random.between(1000, untilMs - 1)
    const forMs = Math.min(random.between(1000, 60_000), untilMs - atMs)
    faults.push({ atMs, what: 'hostile', node: random.below(groups * groupSize), forMs })
  }
}

/** Decides whether the fleet is private. In some private fleets, a ticket is revoked, and its peer gets a new ticket at a random time. */
export function drawTickets({ seed, groups, groupSize, untilMs, actions, faults }: Draft): boolean {
  const random = new Generator(seed, 40)
  if (!random.chance(0.2)) return false
  if (random.chance(0.6)) {
    const node = random.below(groups * groupSize)
    actions.push({ atMs: random.between(5_000, untilMs), what: 'revoke', node })
    faults.push({ atMs: random.between(5_000, untilMs), what: 'ticket', node })
  }
  return true
}
