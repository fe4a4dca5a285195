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
  type VersionQuirks,
  type WrongHook
} from '../toy/quirks.ts'

/** The unit of the toy server's times, and the interval at which hosts look at their servers. */
export const TICK_MS = 1000

/** The code of one version. */
export interface Code extends VersionQuirks {
  /** The migration of a class drops writes, which a rehearsal finds. */
  losesData?: true
  /** A class fails its health check. */
  isBroken?: true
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
}

/** A command without a version applies to the newest version. With a `downMs` of null, only a remedy ends the downtime. */
export type Deed =
  /** With `replaces`, the operator first aborts the newest version. An interruption kills the peer that receives the version. */
  | { what: 'deploy'; code: Code; replaces: boolean; isInterrupted: boolean }
  | { what: 'undo' | 'abort' | 'retry' | 'hasten' | 'finish' | 'retire' | 'pause' | 'resume' }
  /** With `only`, the operator accepts the findings of these ranks by their ids. */
  | { what: 'accept'; only?: ('data' | 'values')[] }
  | { what: 'restart' | 'reload' | 'roster' | 'join' }
  /** `lose` destroys a host for good. `exclude` does the same, and tells the fleet. */
  | { what: 'hold' | 'restore' | 'leave' | 'lose' | 'exclude' | 'kill-server'; node: number }
  /** A `node` of null starts the command on all hosts, as cron would. */
  | ({ what: 'maintain'; node: number | null } & Maintenance)
  | { what: 'kill-peer' | 'cut-power' | 'stop-unit'; node: number; downMs: number | null }
  | { what: 'hang-server'; node: number }
  | ({ what: 'break-hook' } & WrongHook)

export type Step = { atMs: number } & Deed

export interface Episode {
  seed: number
  /** The initial size of the group. One more host stands by for `join`. */
  members: number
  /** The toy server under the peer or under its own unit, or a class. */
  service: 'server' | 'unit' | 'class'
  quirks: ClusterQuirks
  /** The hosts that try new hooks and keep an unchanged process. The others always restart, as release 0.3.0 does. @default none */
  assessing?: number[]
  first: Code
  steps: Step[]
}

type Setting = Pick<Episode, 'members' | 'service' | 'quirks'>

const OF_CLASS: ClusterQuirks = { readiness: 'self', needsBootstrap: false, catchUpMs: 0, drainMs: null, hooks: [] }

type Weighted = Exclude<Deed['what'], 'hang-server'>

/** How often each kind of step is drawn, relative to the others. */
const WEIGHTS: Readonly<Record<Weighted, number>> = {
  ...{ deploy: 8, undo: 2, abort: 1, retry: 1, accept: 1, hasten: 1, finish: 1, retire: 1 },
  ...{ pause: 1, resume: 1, hold: 1, restart: 3, reload: 1, maintain: 6, restore: 1 },
  ...{ roster: 1, join: 1, leave: 1, lose: 1, exclude: 1 },
  ...{ 'kill-server': 1, 'kill-peer': 2, 'cut-power': 2, 'stop-unit': 2, 'break-hook': 3 }
}
const INAPPLICABLE: Readonly<Record<Episode['service'], readonly Deed['what'][]>> = {
  unit: ['accept'],
  server: ['accept', 'stop-unit'],
  class: ['finish', 'reload', 'stop-unit', 'break-hook']
}

export function drawEpisode(seed: number): Episode {
  const random = new Generator(seed, 64)
  const service = random.pick(['server', 'server', 'unit', 'unit', 'class'] as const)
  const quirks = service === 'class' ? OF_CLASS : drawClusterQuirks(random, TICK_MS)
  const setting = { members: random.pick([3, 3, 3, 5]), service, quirks }
  // Each episode omits some kinds of steps, so that the remaining kinds meet each other more often.
  const kinds = (Object.keys(WEIGHTS) as Weighted[])
    .filter((what) => !INAPPLICABLE[service].includes(what) && (what === 'deploy' || random.chance(0.6)))
    .flatMap((what) => Array.from({ length: WEIGHTS[what] }, () => what))
  let atMs = 30_000
  const steps = Array.from({ length: random.between(2, 14) }, (): Step => {
    atMs += random.below(random.pick([500, 10_000, 60_000, 180_000]))
    return { atMs, ...drawDeed(random, random.pick(kinds), setting) }
  })
  const first = random.chance(0.4) ? drawCode(random, setting) : {}
  // Hangs and assessments are drawn last, so that the seeds in the tests keep their other steps.
  while (service !== 'class' && random.chance(0.2))
    steps.push({ atMs: random.between(30_000, atMs + 1), what: 'hang-server', node: random.below(setting.members) })
  const share = service === 'class' ? 0 : random.pick([1, 1, 1, 0.5, 0])
  const assessing = Array.from({ length: setting.members + 1 }, (_, node) => node).filter(() => random.chance(share))
  for (const step of steps) if (step.what === 'deploy' && random.chance(share / 2)) step.code.changesOnlyHooks = true
  return { seed, ...setting, assessing, first, steps: steps.sort((a, b) => a.atMs - b.atMs) }
}

function drawCode(random: Generator, { service, quirks, members }: Setting): Code {
  if (service !== 'class') return drawVersionQuirks(random, quirks, members, TICK_MS)
  const defect = { kind: 'crashes-late', afterMs: random.pick([3, 15, 90]) * TICK_MS } as const
  return random.pick<Code>([{}, {}, { losesData: true }, { isBroken: true }, { defect }])
}

function drawDeed(random: Generator, what: Weighted, setting: Setting): Deed {
  const node = random.below(setting.members)
  switch (what) {
    case 'deploy':
      return { what, code: drawCode(random, setting), replaces: random.chance(0.3), isInterrupted: random.chance(0.1) }
    case 'maintain': {
      const purpose = random.pick(['maintenance', 'reboot', 'backup'] as const)
      const work = { purpose, workMs: random.pick([0, 3, 40]) * TICK_MS, isForced: random.chance(0.15) }
      return { what, node: random.chance(0.4) ? null : node, ...work }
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
    case 'hold':
    case 'restore':
    case 'leave':
    case 'lose':
    case 'exclude':
    case 'kill-server':
      return { what, node }
    default:
      return { what }
  }
}
