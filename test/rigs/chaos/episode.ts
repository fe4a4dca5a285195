/**
 * Defines an episode on real peers, and draws one from a seed. No step refers to another step, so any selection of the steps is
 * an episode too. The seed determines the steps, but not the timing of the processes.
 */
import {
  type ClusterQuirks,
  drawClusterQuirks,
  drawVersionQuirks,
  drawWrongHook,
  type VersionQuirks,
  type WrongHook
} from '../../../sim/toy/quirks.ts'
import { Generator } from '../../../src/prng.ts'
import type { Tour } from './tour-law.ts'

/** The factor by which the product's waiting times and the toy server's times are shorter than in the simulator. */
export const SPEED = 10
const TICK_MS = 1000 / SPEED
export const MINUTE_MS = 60 * TICK_MS
export const MEMBERS = 3
/** An episode is over before optimized code repays its compilation, and concurrent episodes leave no core for helper threads. */
export const NODE_FLAGS = ['--no-turbofan', '--no-maglev', '--single-threaded-gc', '--min-semi-space-size=8']

/** A class, a program and the toy server. */
export const SERVICES = ['Notes', 'Files', 'Toy'] as const
export type Service = (typeof SERVICES)[number]

/** The code of one version of a service. */
export interface Code extends VersionQuirks {
  /** The migration drops a write that only real clients make, so the check passes. */
  losesData?: true
  /** It was written after the faults had stopped, so its hooks work on the hosts as they are now. */
  isCorrected?: true
}

/** A command without a version applies to the newest version. A `member` is an index into the current members. */
export type Deed =
  /** With `replaces`, the operator first aborts the newest version. */
  | { what: 'deploy'; service: Service; code: Code; replaces: boolean; undoesOnFailure: boolean }
  /** The command is killed when it has printed this many lines, and is then run again. */
  | { what: 'interrupted-deploy'; service: Service; lines: number }
  /** `Files` is deployed from a service file. With `lines`, a first run of the command is killed as above. */
  | { what: 'release'; code: Code; replaces: boolean; undoesOnFailure: boolean; lines: number | null }
  | { what: 'undo' | 'abort' | 'retry' | 'hasten' | 'finish' | 'pause' | 'resume' | 'roster' }
  /** The new hosts start at once, and one roster adds them all. */
  | { what: 'join'; count?: number }
  /** The excluded hosts come back. With `isUnlisted`, the roster is left to a later step or to a remedy. */
  | { what: 'readmit'; isUnlisted: boolean }
  /** A majority of the members is destroyed, beginning with `member`. The operator may try to exclude them all. */
  | { what: 'lose-majority'; member: number; excludes: boolean }
  /** With `usesRemedy`, the operator runs the commands that the status offers for single findings. */
  | { what: 'accept'; usesRemedy: boolean }
  | { what: 'retire'; movesClients: boolean }
  | { what: 'restart'; service: Service }
  /** `exclude` first destroys the host. */
  | { what: 'hold' | 'backup' | 'restore' | 'leave' | 'exclude' | 'kill-server' | 'hang-server'; member: number }
  /** A `member` of null starts the command on all hosts, as cron would. */
  | { what: 'maintain'; member: number | null; workMs: number; isForced: boolean }
  /** With a `downMs` of null, only a remedy starts the peer again. */
  | { what: 'kill-peer'; member: number; signal: 'SIGKILL' | 'SIGTERM'; downMs: number | null }
  | ({ what: 'break-hook' } & WrongHook)

/** The ways in which an open file can leave its path. */
export const REMOVALS = ['delete', 'move', 'replace'] as const
export type Removal = (typeof REMOVALS)[number]

/** `old-copy` replaces a data directory with its last copy, and makes one first if there is none. */
type StateDeed =
  | { what: 'delete-files'; member: number; service: 'Notes' | 'Toy'; how?: Removal }
  /** The store of `Notes` is damaged, and the operator restores that service alone. */
  | { what: 'damage-files'; member: number }
  | { what: 'copy-data'; member: number }
  | { what: 'old-copy'; member: number }

/** Unless a step is awaited, the next step begins while its roll-out, restart or maintenance is still in progress. */
export type Step = (Deed | StateDeed) & { pauseMs: number; isAwaited: boolean }

export interface Episode {
  seed: number
  quirks: ClusterQuirks
  /** The first version of the toy server. */
  first: Code
  /** Without it, `Notes` calls no other peers. */
  tour?: Tour
  /** The indexes of the hosts whose peer is a service of a libp2p node. */
  embedded?: number[]
  steps: Step[]
}

/** Releases are inserted after all other draws, so that they do not change the other steps of a seed. */
type Drawn = Exclude<Deed['what'], 'release'>

/** How often each kind of step is drawn, relative to the others. */
export const WEIGHTS: Readonly<Record<Drawn, number>> = {
  ...{ deploy: 6, 'interrupted-deploy': 1, undo: 2, abort: 1, retry: 1, accept: 1, hasten: 1, finish: 1, retire: 1 },
  ...{ pause: 1, resume: 1, hold: 1, restart: 4, maintain: 5, backup: 1, restore: 1 },
  ...{ roster: 1, join: 1, leave: 1, exclude: 2, readmit: 1, 'lose-majority': 1 },
  ...{ 'kill-server': 2, 'hang-server': 3, 'kill-peer': 4, 'break-hook': 4 }
}

export const drawEpisode = (seed: number): Episode => ({ ...drawSteps(seed), embedded: drawEmbedded(seed) })

/** Most fleets are mixed. The draw has a generator of its own, so that it does not change the steps of a seed. */
export function drawEmbedded(seed: number): number[] {
  const random = new Generator(seed, 91)
  return Array.from({ length: 2 * MEMBERS }, (_, index) => index).filter(() => random.chance(0.35))
}

function drawSteps(seed: number): Episode {
  const random = new Generator(seed, 64)
  const episode = drawCommands(random, seed)
  const insert = (deed: Deed | StateDeed, from = 0): number => {
    const at = from + random.below(episode.steps.length + 1 - from)
    episode.steps.splice(at, 0, { ...deed, pauseMs: 0, isAwaited: false })
    return at
  }
  if (random.chance(0.4))
    insert({ what: 'delete-files', member: random.below(MEMBERS), service: random.pick(['Notes', 'Toy'] as const) })
  const member = random.below(MEMBERS)
  if (random.chance(0.3)) insert({ what: 'old-copy', member }, insert({ what: 'copy-data', member }) + 1)
  const exclusion = episode.steps.findIndex(({ what }) => what === 'exclude')
  if (exclusion >= 0 && random.chance(0.6)) insert(drawDeed(random, 'readmit', episode.quirks), exclusion + 1)
  for (let left = random.pick([0, 1, 1, 2]); left > 0; left--)
    episode.steps[insert(drawRelease(random, episode.quirks))]!.isAwaited = random.chance(0.5)
  for (const step of episode.steps) if (step.what === 'delete-files') step.how = random.pick(REMOVALS)
  if (random.chance(0.25)) insert({ what: 'damage-files', member: random.below(MEMBERS) })
  if (!random.chance(0.5)) return episode
  const tour = drawTour(random)
  episode.steps[insert(random.pick(DRAINS))]!.isAwaited = true
  return { ...episode, tour }
}

/** A tour shows something only if `Notes` is drained, which few of the other steps do. */
const DRAINS: readonly Deed[] = [
  { what: 'restart', service: 'Notes' },
  { what: 'deploy', service: 'Notes', code: {}, replaces: false, undoesOnFailure: false }
]

const drawTour = (random: Generator): Tour => ({
  workMs: random.pick([3, 10]) * TICK_MS,
  detours: random.below(MEMBERS),
  endsLocked: random.chance(0.5)
})

const drawRelease = (random: Generator, quirks: ClusterQuirks): Deed => ({
  what: 'release',
  code: drawCode(random, 'Files', quirks),
  replaces: random.chance(0.2),
  undoesOnFailure: random.chance(0.2),
  lines: random.chance(0.2) ? random.between(1, 3) : null
})

function drawCommands(random: Generator, seed: number): Episode {
  const quirks = drawClusterQuirks(random, TICK_MS)
  // Each episode omits some kinds of steps, so that the remaining kinds meet each other more often.
  const kinds = (Object.keys(WEIGHTS) as Drawn[])
    .filter((what) => what === 'deploy' || random.chance(0.7))
    .flatMap((what) => Array.from({ length: WEIGHTS[what] }, () => what))
  const steps = Array.from(
    { length: random.between(6, 12) },
    (): Step => ({
      ...drawDeed(random, random.pick(kinds), quirks),
      pauseMs: random.pick([0, 5, 30]) * TICK_MS,
      isAwaited: random.chance(0.5)
    })
  )
  return { seed, quirks, first: random.chance(0.4) ? drawCode(random, 'Toy', quirks) : {}, steps }
}

function drawCode(random: Generator, service: Service, quirks: ClusterQuirks): Code {
  if (service === 'Toy') return drawVersionQuirks(random, quirks, MEMBERS, TICK_MS)
  const defect = { kind: 'crashes-late', afterMs: random.pick([3, 30]) * TICK_MS } as const
  return random.pick<Code>([{}, { losesData: true }, { defect }])
}

function drawDeed(random: Generator, what: Drawn, quirks: ClusterQuirks): Deed {
  const member = random.below(MEMBERS)
  const service = random.pick([...SERVICES, 'Toy', 'Toy'] as const)
  switch (what) {
    case 'deploy':
      return {
        what,
        service,
        code: drawCode(random, service, quirks),
        replaces: random.chance(0.2),
        undoesOnFailure: random.chance(0.2)
      }
    case 'interrupted-deploy':
      return { what, service, lines: random.between(1, 8) }
    case 'accept':
      return { what, usesRemedy: member > 0 }
    case 'retire':
      return { what, movesClients: random.chance(0.5) }
    case 'restart':
      return { what, service }
    case 'maintain':
      return {
        what,
        member: random.chance(0.5) ? null : member,
        workMs: random.pick([0, 20]) * TICK_MS,
        isForced: random.chance(0.15)
      }
    case 'kill-peer':
      return {
        what,
        member,
        signal: random.pick(['SIGKILL', 'SIGTERM'] as const),
        downMs: random.pick([0, 30 * TICK_MS, null])
      }
    case 'break-hook':
      return { what, ...drawWrongHook(random, quirks, MEMBERS) }
    case 'join':
      return { what, count: random.between(1, 2) }
    case 'readmit':
      return { what, isUnlisted: random.chance(0.5) }
    case 'lose-majority':
      return { what, member, excludes: random.chance(0.5) }
    case 'hold':
    case 'backup':
    case 'restore':
    case 'leave':
    case 'exclude':
    case 'kill-server':
    case 'hang-server':
      return { what, member }
    default:
      return { what }
  }
}
