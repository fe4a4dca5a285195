/**
 * Defines an episode, and draws one from a seed. In an episode, a random operator works on one group that runs the toy
 * server or a class. No step refers to another step, so any selection of the steps is an episode too.
 */
import { Generator } from '../../src/prng.ts'
import {
  type ClusterQuirks,
  drawClusterQuirks,
  drawVersionQuirks,
  drawWrongHook,
  isGoodVersion,
  type VersionQuirks,
  type WrongHook
} from '../toy/quirks.ts'

/** The unit of the toy server's times, and the interval at which hosts look at their servers. */
export const TICK_MS = 1000

/** The code of one version. */
export interface Code extends VersionQuirks {
  /** The migration of a class drops writes, which a rehearsal finds. */
  losesData?: true
  /** It fails its health check. */
  isBroken?: true
  /** Its future adapter fails every call, or it calls a method that does not exist. */
  failsPeers?: 'adapter' | 'missing method'
  /** It was written after the faults had stopped, so its hooks work on the hosts as they are now. */
  isCorrected?: true
  /** It has the program of the version before it, with that version's defect. This is ignored if no host would notice. */
  changesOnlyHooks?: true
  /** The version that introduced its program. It is filled in when the version is shipped. */
  build?: number
}

export interface Maintenance {
  purpose: 'maintenance' | 'reboot' | 'backup'
  workMs: number
  isForced: boolean
  /** The work ends with a restart of the server's unit, as that of `host patch` does. */
  restartsUnit?: true
}

/** The number of pieces of a bundle whose receiver is killed, so that the kill can come between any two of them. */
export const KILLED_PIECES = 8

/** Kills the peer that receives a version. Once that peer has accepted the version, only a remedy makes the operator send it again. */
export interface ReceiverKill {
  /** The number of pieces that have been uploaded, or the time since the peer has accepted the version. */
  after: { pieces: number } | { ms: number }
  downMs: number | null
  /** Whether the host never returns, provided that its group keeps a majority. */
  isDestroyed: boolean
}

/** A command without a version applies to the newest version. With a `downMs` of null, only a remedy ends the downtime. */
export type Deed =
  /** With `replaces`, the operator first aborts the newest version. An interruption kills the peer that receives the version. */
  | { what: 'deploy'; code: Code; replaces: boolean; isInterrupted: boolean; kill?: ReceiverKill }
  | { what: 'undo' | 'abort' | 'retry' | 'hasten' | 'finish' | 'retire' | 'pause' | 'resume' }
  /** With `only`, the operator accepts the findings of these ranks by their ids. */
  | { what: 'accept'; only?: ('data' | 'values')[] }
  | { what: 'restart' | 'reload' | 'roster' }
  /** All spare hosts start at once. With `isUnlisted`, the roster is left to a later step or to a remedy. */
  | { what: 'join'; isUnlisted?: boolean }
  /** `lose` destroys a host. */
  | { what: 'hold' | 'restore' | 'leave' | 'lose' | 'kill-server'; node: number }
  /** The host is destroyed first, unless the operator is mistaken and it keeps running. */
  | { what: 'exclude'; node: number; isMistaken?: boolean }
  /** The excluded hosts come back. With `isUnlisted`, the roster is left to a later step or to a remedy. */
  | { what: 'readmit'; isUnlisted: boolean }
  /** A majority of the members is destroyed, beginning with `node`. The operator may exclude them all. */
  | { what: 'lose-majority'; node: number; excludes: boolean }
  /** A `node` of null starts the command on all hosts, as cron would. */
  | ({ what: 'maintain'; node: number | null } & Maintenance)
  | { what: 'kill-peer' | 'cut-power' | 'stop-unit'; node: number; downMs: number | null }
  | { what: 'hang-server'; node: number }
  | ({ what: 'break-hook' } & WrongHook)

/** A step that waits in the background for a planned stop. The steps after it do not wait. */
export interface Ambush {
  /** The time from the beginning of the planned stop to the step. */
  afterMs: number
  /** Whether the step's `node` is the member that is being stopped. Otherwise it is another member. */
  isSameMember: boolean
}

export type Step = { atMs: number; ambush?: Ambush } & Deed

export interface Episode {
  seed: number
  /** The initial size of the group. */
  members: number
  /** The number of hosts that stand by for `join`. @default 1 */
  spares?: number
  /** The toy server under the peer or under its own unit, or a class. */
  service: 'server' | 'unit' | 'class'
  quirks: ClusterQuirks
  /** The hosts that try new hooks and keep an unchanged process. The others always restart. @default none */
  assessing?: number[]
  /** A second service that only these hosts run. The operator aborts the first version of an `aborted application` at once. */
  side?: { hosts: number[]; kind: 'class' | 'application' | 'aborted application' }
  /** Whether the members of a class call each other. @default false */
  callsPeers?: boolean
  first: Code
  steps: Step[]
  /**
   * The operator removes the service instead of healing it: this long after the last step or, if `opening` is present, after the
   * planned stop that this step leads to has begun.
   */
  removal?: { afterMs: number; opening?: Deed; killsPeerAfterMs?: number }
}

type Setting = Pick<Episode, 'members' | 'service' | 'quirks'>

const SIZES = [
  { members: 1, spares: 2 },
  { members: 3, spares: 1 },
  { members: 3, spares: 1 },
  { members: 3, spares: 1 },
  { members: 3, spares: 2 },
  { members: 3, spares: 2 },
  { members: 5, spares: 1 }
]

const OF_CLASS: ClusterQuirks = { readiness: 'self', needsBootstrap: false, catchUpMs: 0, drainMs: null, hooks: [] }

export const countHosts = ({ members, spares = 1 }: Pick<Episode, 'members' | 'spares'>): number => members + spares

type Kind = Deed['what']

/** How often each kind of step is drawn, relative to the others. */
export const WEIGHTS: Readonly<Record<Kind, number>> = {
  ...{ deploy: 8, undo: 2, abort: 1, retry: 1, accept: 1, hasten: 1, finish: 1, retire: 1 },
  ...{ pause: 1, resume: 1, hold: 1, restart: 3, reload: 1, maintain: 6, restore: 1 },
  ...{ roster: 1, join: 1, leave: 1, lose: 1, exclude: 1, readmit: 1, 'lose-majority': 1 },
  ...{ 'kill-server': 2, 'hang-server': 2, 'kill-peer': 2, 'cut-power': 2, 'stop-unit': 2, 'break-hook': 3 }
}
const INAPPLICABLE: Readonly<Record<Episode['service'], readonly Kind[]>> = {
  unit: ['accept'],
  server: ['accept', 'stop-unit'],
  class: ['finish', 'reload', 'stop-unit', 'break-hook', 'hang-server']
}

const FAULTS: readonly Kind[] = ['kill-server', 'hang-server', 'kill-peer', 'cut-power', 'stop-unit', 'break-hook']
const STOPS: readonly Kind[] = ['deploy', 'undo', 'restart', 'maintain']
const CRON = { what: 'maintain', node: null, purpose: 'maintenance', workMs: 40 * TICK_MS, isForced: false } as const

const drawOneOf = (random: Generator, kinds: readonly Kind[], setting: Setting): Deed =>
  drawDeed(random, random.pick(kinds.filter((one) => !INAPPLICABLE[setting.service].includes(one))), setting)

/** Draws a step for a group that is still healthy. Later steps often find the group blocked, so this one has the most effect. */
function drawOpening(random: Generator, setting: Setting): Deed {
  // A single member has nobody to take turns with, so its group grows first.
  if (setting.members === 1) return drawDeed(random, 'join', setting)
  if (random.chance(0.2)) return CRON
  if (random.chance(0.4)) return drawOneOf(random, ['deploy', 'deploy', 'restart', 'maintain'], setting)
  if (setting.service === 'class') return drawOneOf(random, [...FAULTS, 'deploy', 'deploy'], setting)
  if (random.chance(0.25)) return { what: 'break-hook', hook: 'ready', how: 'fails', member: null }
  if (setting.service === 'unit' && random.chance(0.4))
    return { what: 'stop-unit', node: random.below(setting.members), downMs: null }
  return drawOneOf(random, FAULTS, setting)
}

/** Draws what an operator tries in quick succession during an incident. */
function drawReactions(random: Generator, fromMs: number, setting: Setting): Step[] {
  const deeds: Deed[] = [
    { what: 'restart' },
    { what: 'deploy', code: {}, replaces: true, isInterrupted: false },
    { what: 'undo' },
    { ...CRON, node: random.below(setting.members), isForced: random.chance(0.7) }
  ]
  let atMs = fromMs
  return random.sample(deeds, random.between(1, 3)).map((deed, index) => {
    if (index > 0) atMs += random.pick([10, 20]) * TICK_MS
    return { atMs, ...deed }
  })
}

/**
 * Independent steps seldom meet a group that is already in trouble. So a step may have a sequel: a fault strikes during a planned
 * stop, the operator reacts to a fault, or the roster changes while members take turns.
 */
function drawSequel(random: Generator, step: Step, setting: Setting): Step[] {
  const { atMs, what } = step
  const ambush = { afterMs: random.pick([0, 2, 10]) * TICK_MS, isSameMember: random.chance(0.2) }
  const laterMs = atMs + random.pick([15, 70, 70]) * TICK_MS
  if (step.what === 'deploy' && !isGoodVersion(step.code) && random.chance(0.6))
    return [{ atMs: laterMs, what: 'hasten' }]
  if (what === 'maintain' && random.chance(0.3))
    return [{ atMs, ambush: { ...ambush, isSameMember: true }, what: 'kill-peer', node: 0, downMs: 500 }]
  if (STOPS.includes(what))
    return [{ atMs, ambush, ...drawOneOf(random, [...FAULTS, 'hang-server', 'exclude'], setting) }]
  if (FAULTS.includes(what)) return drawReactions(random, laterMs, setting)
  if (what === 'exclude') return [{ atMs: laterMs, ...drawDeed(random, 'readmit', setting) }]
  if (what !== 'join' && what !== 'readmit') return []
  return [
    { atMs: laterMs, ...CRON },
    { atMs: laterMs, ambush, what: 'roster' }
  ]
}

function drawSteps(random: Generator, setting: Setting): Step[] {
  // Each episode omits some kinds of steps, so that the remaining kinds meet each other more often.
  const kinds = (Object.keys(WEIGHTS) as Kind[])
    .filter((what) => !INAPPLICABLE[setting.service].includes(what) && (what === 'deploy' || random.chance(0.6)))
    .flatMap((what) => Array.from({ length: WEIGHTS[what] }, () => what))
  const steps: Step[] = []
  const add = (step: Step, chance: number): void => {
    steps.push(step)
    if (random.chance(chance)) for (const next of drawSequel(random, step, setting)) add(next, chance / 4)
  }
  const count = random.between(2, 14)
  if (setting.members === 1 || random.chance(0.7)) add({ atMs: 30_000, ...drawOpening(random, setting) }, 1)
  while (steps.length < count) {
    const atMs = (steps.at(-1)?.atMs ?? 30_000) + random.below(random.pick([500, 10_000, 60_000, 180_000]))
    add({ atMs, ...drawOneOf(random, kinds, setting) }, 0.5)
  }
  return steps.sort((a, b) => a.atMs - b.atMs)
}

export function drawEpisode(seed: number): Episode {
  const random = new Generator(seed, 64)
  const service = random.pick(['server', 'server', 'unit', 'unit', 'class'] as const)
  const quirks = service === 'class' ? OF_CLASS : drawClusterQuirks(random, TICK_MS)
  const size = random.pick(SIZES)
  // A single member could not even be upgraded without a bootstrap.
  if (size.members === 1) quirks.needsBootstrap = false
  const setting = { ...size, service, quirks }
  const steps = drawSteps(random, setting)
  const first = random.chance(0.25) ? drawCode(random, setting) : {}
  const share = service === 'class' ? 0 : random.pick([1, 1, 1, 0.5, 0])
  const assessing = Array.from({ length: countHosts(setting) }, (_, node) => node).filter(() => random.chance(share))
  for (const step of steps) if (step.what === 'deploy' && random.chance(share / 2)) step.code.changesOnlyHooks = true
  drawReceiverKills(new Generator(seed, 71), steps)
  const removal = drawRemoval(random, setting)
  const side = removal.removal === undefined ? drawSide(seed, countHosts(setting)) : {}
  return withPeerCalls({
    seed,
    ...setting,
    assessing,
    ...side,
    first,
    steps: withHalt(seed, setting, steps),
    ...removal
  })
}

/** Most classes call their peers. They open with a version that fails those calls, and some peers restart during its soak. */
function withPeerCalls(episode: Episode): Episode {
  const { seed, service, members, first, steps } = episode
  if (service !== 'class' || members === 1 || Object.keys(first).length > 0) return episode
  const random = new Generator(seed, 67)
  const code: Code = { failsPeers: random.pick(['adapter', 'missing method'] as const) }
  const nodes = Array.from({ length: members }, (_, node) => node).filter(() => random.chance(0.7))
  const kills = nodes.map((node): Step => {
    const what = random.pick(['kill-peer', 'cut-power'] as const)
    return { atMs: 90_000 + random.below(120_000), what, node, downMs: random.pick([500, 15_000]) }
  })
  const opening: Step[] = [
    { atMs: 60_000, what: 'deploy', code, replaces: false, isInterrupted: false },
    ...kills.sort((a, b) => a.atMs - b.atMs),
    { atMs: 360_000, what: 'deploy', code: {}, replaces: true, isInterrupted: false }
  ]
  const later = steps.map((step) => ({ ...step, atMs: step.atMs + 480_000 }))
  return { ...episode, callsPeers: true, steps: [...opening, ...later] }
}

/** Some episodes open with a halt, during which all peers restart. One of them returns long before the others. */
function withHalt(seed: number, { service, members, quirks }: Setting, steps: Step[]): Step[] {
  const random = new Generator(seed, 66)
  if (members === 1 || !random.chance(service === 'class' ? 0.9 : 0.3)) return steps
  // A server that replays its log would crash only after the restarts.
  const isBroken = random.chance(0.6) || quirks.replayMs !== undefined
  const code: Code = isBroken ? { isBroken } : { defect: { kind: 'crashes-late', afterMs: 3 * TICK_MS } }
  const early = random.below(members)
  const kills = Array.from(
    { length: members },
    (_, node): Step => ({ atMs: 210_000, what: 'kill-peer', node, downMs: node === early ? 500 : 15_000 })
  )
  return [
    { atMs: 30_000, what: 'deploy', code, replaces: false, isInterrupted: false },
    ...kills,
    // The other steps should not all meet a halted group.
    { atMs: 240_000, what: 'deploy', code: {}, replaces: true, isInterrupted: false },
    ...steps.map((step) => ({ ...step, atMs: step.atMs + 360_000 }))
  ]
}

/** It has a generator of its own, so that the rest of an episode does not depend on it. */
function drawSide(seed: number, hostCount: number): Pick<Episode, 'side'> {
  const random = new Generator(seed, 65)
  if (!random.chance(0.3)) return {}
  const nodes = Array.from({ length: hostCount }, (_, node) => node)
  const hosts = random.sample(nodes, random.between(1, 2)).sort()
  return { side: { hosts, kind: random.pick(['class', 'application', 'aborted application'] as const) } }
}

function drawReceiverKills(random: Generator, steps: readonly Step[]): void {
  for (const step of steps) {
    if (step.what !== 'deploy' || step.isInterrupted || !random.chance(0.15)) continue
    const after = random.chance(0.3)
      ? { pieces: random.below(KILLED_PIECES + 1) }
      : { ms: random.below(random.pick([20, 200, 2000])) }
    step.kill = { after, downMs: random.pick([5 * TICK_MS, 300 * TICK_MS, null]), isDestroyed: random.chance(0.4) }
  }
}

function drawRemoval(random: Generator, setting: Setting): Pick<Episode, 'removal'> {
  if (!random.chance(0.1)) return {}
  const removal = {
    afterMs: random.pick([0, 100, 2 * TICK_MS, 10 * TICK_MS]),
    ...(random.chance(0.7) && { opening: drawOneOf(random, STOPS, setting) }),
    ...(random.chance(0.4) && { killsPeerAfterMs: random.below(random.pick([20, 3 * TICK_MS])) })
  }
  return { removal }
}

function drawCode(random: Generator, { service, quirks, members }: Setting): Code {
  if (service !== 'class') return drawVersionQuirks(random, quirks, members, TICK_MS)
  const defect = { kind: 'crashes-late', afterMs: random.pick([3, 15, 90]) * TICK_MS } as const
  return random.pick<Code>([{}, {}, { losesData: true }, { isBroken: true }, { defect }, { defect }])
}

function drawDeed(random: Generator, what: Kind, setting: Setting): Deed {
  const node = random.below(Math.max(3, setting.members))
  switch (what) {
    case 'deploy':
      return { what, code: drawCode(random, setting), replaces: random.chance(0.3), isInterrupted: random.chance(0.1) }
    case 'maintain': {
      const purpose = random.pick(['maintenance', 'reboot', 'backup'] as const)
      const work = { purpose, workMs: random.pick([0, 3, 40]) * TICK_MS, isForced: random.chance(0.15) }
      const isPatch = setting.service === 'unit' && purpose === 'maintenance' && work.workMs === 3 * TICK_MS
      return { what, node: random.chance(0.4) ? null : node, ...work, ...(isPatch && { restartsUnit: true }) }
    }
    case 'kill-peer':
    case 'cut-power':
    case 'stop-unit':
      return { what, node, downMs: random.pick([500, 15_000, 120_000, null]) }
    case 'accept':
      return node === 0
        ? { what }
        : { what, only: node === 1 ? ['values'] : node === 3 ? ['data'] : ['data', 'values'] }
    case 'break-hook':
      return { what, ...drawWrongHook(random, setting.quirks, setting.members) }
    case 'join':
    case 'readmit':
      return { what, isUnlisted: random.chance(0.6) }
    case 'exclude':
      return { what, node, isMistaken: random.chance(0.3) }
    case 'lose-majority':
      return { what, node, excludes: random.chance(0.5) }
    case 'hold':
    case 'restore':
    case 'leave':
    case 'lose':
    case 'kill-server':
    case 'hang-server':
      return { what, node }
    default:
      return { what }
  }
}
