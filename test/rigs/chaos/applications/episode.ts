/**
 * Defines an episode with two applications, and draws one from a seed. As in the other episodes, no step refers to another step, and
 * the seed determines the steps but not the timing.
 */
import { Generator } from '../../../../src/prng.ts'
import { drawEmbedded } from '../episode.ts'

/** `Shelf` runs on every host, and `Mail` has `hosts: one`. */
export const APPLICATIONS = ['Shelf', 'Mail'] as const
export type Application = (typeof APPLICATIONS)[number]

export const FIRST_HOSTS = 2
export const MAX_HOSTS = 3

/** What stays the same in all releases of an application. */
export interface Habits {
  /** With `start`, the service file has no `migrate`, and the server migrates its data when it starts. */
  migrates: 'command' | 'with-revert' | 'start'
  isRehearsed: boolean
  /** Whether a worker writes rows too. @default false */
  hasWorker?: boolean
  /** Whether the service file has `skipNoopMigrate`, if it has `migrate`. @default false */
  skipsNoopMigrate?: boolean
  /** Whether the code is so large that hosts reuse its directory, and that its bundles share files. @default false */
  isLarge?: boolean
  /** Whether `scratchTables` lists a table of the clients, whose rows the peers must keep all the same. @default false */
  hasScratchTable?: boolean
  /** Whether each write also stores a file in a directory that the hosts share. @default false */
  hasVolume?: boolean
}

/**
 * What a commit changes:
 *
 * - `table` adds a table, which `revert` drops again.
 * - `file` moves the rows to a new database and adds it to `data`. If `data` has two databases, it instead moves the older one to `scratch`.
 * - `format` converts the data, so that no earlier code can write to it.
 */
export type Change = 'text' | 'table' | 'file' | 'format'

/**
 * A defect is in only one commit. A migration `fails` on all hosts or on one of them, `errors` makes a page fail, and `worker` makes
 * the worker exit when it starts.
 */
export type Defect = { kind: 'fails'; host: number | null } | { kind: 'errors' | 'worker' }

/** A `host` is an index into the hosts. With `aborts`, the operator first aborts the newest version, if it is the application's. */
export type Deed =
  | {
      what: 'release'
      application: Application
      change: Change
      defect: Defect | null
      aborts: boolean
      undoesOnFailure: boolean
      /** Whether the operator accepts what a rehearsal finds. */
      accepts: boolean
    }
  /** The command always runs in the application's directory. */
  | { what: 'undo'; application: Application; isNamed: boolean; restoresData: boolean; aborts: boolean }
  /** The host stays down until the next `return`, or until the end of the episode. */
  | { what: 'stop'; host: number; signal: 'SIGTERM' | 'SIGKILL' }
  | { what: 'backup' | 'restore' | 'kill-workers' | 'relabel' | 'damage-code'; host: number }
  | { what: 'restart'; application: Application }
  | { what: 'return' | 'join' }

/** Unless a step is awaited, the next step begins while its roll-out is still in progress. */
export type Step = Deed & { isAwaited: boolean }

export interface ApplicationEpisode {
  seed: number
  habits: Record<Application, Habits>
  /** The index of a host that has no sandbox. */
  unconfinedHost?: number
  /** The indexes of the hosts whose peer is a service of a libp2p node. */
  embedded?: number[]
  steps: Step[]
}

/** The kinds of steps that every episode may have. */
type DrawnKind = Exclude<Deed['what'], 'kill-workers' | 'relabel' | 'restart' | 'damage-code'>

type Weights<Key extends string> = Readonly<Partial<Record<Key, number>>>

/** How often each kind of step and change is drawn, relative to the others, and the chances of the other draws. */
interface Mix {
  steps: Weights<DrawnKind>
  changes: Weights<Change>
  chances: { defect: number; abort: number; rehearsal: number }
}

/** A loss needs several related steps, which one even mix would rarely bring together. Each episode therefore has one of these. */
const MIXES: readonly Mix[] = [
  {
    steps: { release: 6, undo: 2, stop: 10, return: 1, restore: 1, backup: 1 },
    changes: { text: 1, table: 2, file: 6 },
    chances: { defect: 0.1, abort: 0.1, rehearsal: 0.1 }
  },
  {
    steps: { release: 8, undo: 8, stop: 1, return: 1, join: 4, restore: 3, backup: 1 },
    changes: { text: 4, table: 5, file: 1 },
    chances: { defect: 0.1, abort: 0.1, rehearsal: 0.1 }
  },
  {
    steps: { release: 10, undo: 4, stop: 1, return: 1, join: 1, restore: 1 },
    changes: { text: 2, table: 6, file: 1 },
    chances: { defect: 0.6, abort: 0.2, rehearsal: 0.1 }
  },
  {
    steps: { release: 8, undo: 5, stop: 1, return: 1, join: 1 },
    changes: { text: 3, table: 1, file: 1, format: 3 },
    chances: { defect: 0.1, abort: 0.5, rehearsal: 0.8 }
  }
]

const pickWeighted = <Key extends string>(random: Generator, weights: Weights<Key>): Key =>
  random.pick(Object.entries(weights).flatMap(([key, weight]) => Array<Key>(weight as number).fill(key as Key)))

const drawHabits = (random: Generator, { chances }: Mix): Habits => ({
  migrates: pickWeighted(random, { command: 1, 'with-revert': 4, start: 2 }),
  isRehearsed: random.chance(chances.rehearsal)
})

function drawRelease(
  random: Generator,
  { changes, chances }: Mix,
  application: Application,
  isCorrection: boolean
): Deed {
  const defects: Defect[] = [
    { kind: 'fails', host: null },
    { kind: 'fails', host: random.below(FIRST_HOSTS) },
    { kind: 'errors' }
  ]
  return {
    what: 'release',
    application,
    change: pickWeighted(random, changes),
    defect: random.chance(chances.defect) ? random.pick(defects) : null,
    aborts: random.chance(chances.abort),
    undoesOnFailure: random.chance(isCorrection ? 0.6 : 0.2),
    accepts: random.chance(0.9)
  }
}

/** Leaves out the kinds of steps that would do nothing after the earlier steps. */
function omitIdle(weights: Weights<DrawnKind>, earlier: readonly Deed[]): Weights<DrawnKind> {
  const lastOf = (kind: Deed['what']): number => earlier.findLastIndex(({ what }) => what === kind)
  return {
    ...weights,
    ...(lastOf('release') <= lastOf('undo') && { undo: 0 }),
    ...(lastOf('release') <= lastOf('restore') && { restore: 0 }),
    ...(lastOf('stop') > lastOf('return') ? { stop: 0 } : { return: 0 }),
    ...(lastOf('join') >= 0 && { join: 0 })
  }
}

function drawDeed(random: Generator, mix: Mix, earlier: readonly Deed[]): Deed {
  const last = earlier.at(-1)
  if (last?.what === 'release' && last.defect !== null && random.chance(0.6))
    return drawRelease(random, mix, last.application, true)
  const what = pickWeighted(random, omitIdle(mix.steps, earlier))
  const host = random.below(MAX_HOSTS)
  switch (what) {
    case 'release':
      return drawRelease(random, mix, pickWeighted(random, { Shelf: 5, Mail: 2 }), false)
    case 'undo':
      return {
        what,
        application: random.chance(0.7)
          ? earlier.findLast((one) => one.what === 'release')!.application
          : random.pick(APPLICATIONS),
        isNamed: random.chance(0.3),
        restoresData: random.chance(0.3),
        aborts: random.chance(0.1)
      }
    case 'stop':
      return { what, host, signal: random.pick(['SIGTERM', 'SIGKILL'] as const) }
    case 'backup':
    case 'restore':
      return { what, host }
    default:
      return { what }
  }
}

export function drawApplicationEpisode(seed: number): ApplicationEpisode {
  const random = new Generator(seed, 64)
  const mix = random.pick(MIXES)
  const habits = { Shelf: drawHabits(random, mix), Mail: drawHabits(random, mix) }
  const steps: Step[] = []
  for (let left = random.between(4, 6); left > 0; left--)
    steps.push({ ...drawDeed(random, mix, steps), isAwaited: random.chance(0.85) })
  const episode = withRelabelling(withWorkers({ seed, habits, steps }))
  const varied = withHabit(withHabit(episode, 'skipsNoopMigrate', 66), 'isLarge', 67)
  const stored = withHabit(withHabit(varied, 'hasScratchTable', 76), 'hasVolume', 82)
  return { ...withDamagedCode(withSkippedReleases(withUnconfinedHost(stored))), embedded: drawEmbedded(seed) }
}

/** Gives a habit to half of the episodes. Each of these draws has a generator of its own too. */
function withHabit(
  episode: ApplicationEpisode,
  habit: 'skipsNoopMigrate' | 'isLarge' | 'hasScratchTable' | 'hasVolume',
  stream: number
): ApplicationEpisode {
  if (!new Generator(episode.seed, stream).chance(0.5)) return episode
  const { Shelf, Mail } = episode.habits
  return { ...episode, habits: { Shelf: { ...Shelf, [habit]: true }, Mail: { ...Mail, [habit]: true } } }
}

/** The draws come from a generator of their own, so that every seed keeps its other steps. */
function withWorkers(episode: ApplicationEpisode): ApplicationEpisode {
  const { seed, habits } = episode
  const random = new Generator(seed, 65)
  if (!random.chance(0.6)) return episode
  const steps = episode.steps.flatMap((step): Step[] => {
    const mayBreak = step.what === 'release' && step.defect === null
    const own: Step = mayBreak && random.chance(0.2) ? { ...step, defect: { kind: 'worker' } } : step
    const disturbance = random.pick<Deed>([
      { what: 'kill-workers', host: random.below(MAX_HOSTS) },
      { what: 'restart', application: random.pick(APPLICATIONS) }
    ])
    return random.chance(0.25) ? [{ ...disturbance, isAwaited: false }, own] : [own]
  })
  const { Shelf, Mail } = habits
  return { seed, habits: { Shelf: { ...Shelf, hasWorker: true }, Mail: { ...Mail, hasWorker: true } }, steps }
}

/** Lets hosts lose and regain the label of their workers just before other steps. */
function withRelabelling(episode: ApplicationEpisode): ApplicationEpisode {
  if (episode.habits.Shelf.hasWorker !== true) return episode
  const random = new Generator(episode.seed, 81)
  const steps = episode.steps.flatMap((step): Step[] =>
    random.chance(0.2) ? [{ what: 'relabel', host: random.below(MAX_HOSTS), isAwaited: false }, step] : [step]
  )
  return { ...episode, steps }
}

/** Without a sandbox, the volume is within reach of whatever copies or cleans the working directory. Such a host cannot rehearse. */
function withUnconfinedHost(episode: ApplicationEpisode): ApplicationEpisode {
  const { Shelf, Mail } = episode.habits
  if (Shelf.hasVolume !== true || Shelf.isRehearsed || Mail.isRehearsed) return episode
  return { ...episode, unconfinedHost: new Generator(episode.seed, 83).below(MAX_HOSTS) }
}

/** Lets a host miss some releases, and then return to its kept data with a commit that it has never run. */
function withSkippedReleases(episode: ApplicationEpisode): ApplicationEpisode {
  const random = new Generator(episode.seed, 84)
  if (!random.chance(0.4)) return episode
  const common = { application: 'Shelf', aborts: false } as const
  const release = (changes: Weights<Change>): Deed => {
    const change = pickWeighted(random, changes)
    return { what: 'release', ...common, change, defect: null, undoesOnFailure: false, accepts: true }
  }
  const deeds: Deed[] = [
    { what: 'stop', host: random.below(FIRST_HOSTS), signal: random.pick(['SIGTERM', 'SIGKILL'] as const) },
    ...Array.from({ length: random.pick([1, 1, 2]) }, () => release({ text: 2, table: 2, file: 1 })),
    // A host need not keep its data for a release that leaves it as it is.
    release({ table: 3, format: 1, file: 1 }),
    { what: 'return' },
    { what: 'undo', ...common, isNamed: false, restoresData: true }
  ]
  const added = deeds.map((deed) => ({ ...deed, isAwaited: true }))
  return { ...episode, steps: random.chance(0.7) ? [...added, ...episode.steps] : [...episode.steps, ...added] }
}

/** Damages the bundles of one host just before a release that may take files from them. */
function withDamagedCode(episode: ApplicationEpisode): ApplicationEpisode {
  const random = new Generator(episode.seed, 91)
  const at = episode.steps.findIndex(({ what }) => what === 'release')
  if (episode.habits.Shelf.isLarge !== true || at < 0) return episode
  const damage: Step = { what: 'damage-code', host: random.below(FIRST_HOSTS), isAwaited: false }
  return random.chance(0.5) ? { ...episode, steps: episode.steps.toSpliced(at, 0, damage) } : episode
}
