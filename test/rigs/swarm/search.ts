/** Plays many episodes, groups their failures by kind, and shrinks the first failure of each kind. */
import { once } from 'node:events'
import { writeSync } from 'node:fs'
import { isMainThread, parentPort, Worker, workerData } from 'node:worker_threads'
import { readCommit } from '../../../sim/runs/git-commit.ts'
import { delayOptimization } from '../../../sim/runs/optimizing.ts'
import type { ApplicationEpisode } from '../../../sim/swarm/application-episode.ts'
import { drawEpisode, type Episode } from '../../../sim/swarm/episode.ts'
import type { Breach, Journal } from '../../../sim/swarm/journal.ts'
import { PREMISES, type Premise, tallyPremises } from '../../../sim/swarm/premises.ts'
import { simplifyApplicationEpisode, simplifyEpisode } from '../../../sim/swarm/shrink.ts'
import { type Simplify, shrink } from '../../../sim/swarm/shrinker.ts'
import { playApplication } from './application/play.ts'
import { drawEpisodeWithRecoveries } from './application/recovery-steps.ts'
import { play } from './play.ts'

export interface SearchOptions {
  seed: number
  seeds: number
  jobs: number
  /** The maximum number of runs for shrinking one failure. */
  shrink: number
  trace: boolean
}

/** The option of the command line that selects the kind of episode. */
type Mode = 'operator' | 'application'

type Failure = Breach & { seed: number }

type PlayedSeed = Pick<Journal, 'breaches' | 'premises'> & { seed: number }

const SEEDS_SHOWN = 8

/** What the search needs of a kind of episode. */
interface Tester<Played> {
  draw(seed: number): Played
  play(episode: Played): Journal | Promise<Journal>
  simplify: Simplify<Played>
}

const operator: Tester<Episode> = { draw: drawEpisode, play, simplify: simplifyEpisode }
const application: Tester<ApplicationEpisode> = {
  draw: drawEpisodeWithRecoveries,
  play: playApplication,
  simplify: simplifyApplicationEpisode
}
const TESTERS: Record<Mode, Tester<any>> = { operator, application }

async function playAll(mode: Mode, seeds: readonly number[]): Promise<PlayedSeed[]> {
  const tester = TESTERS[mode]
  const played: PlayedSeed[] = []
  for (const seed of seeds) {
    const { breaches, premises } = await tester.play(tester.draw(seed))
    // A search that is interrupted must not lose its finds, and the console of a busy worker thread prints nothing.
    for (const { kind } of breaches) writeSync(1, `seed ${seed}: ${kind}\n`)
    played.push({ seed, breaches, premises })
  }
  return played
}

export async function findFirstFailure(mode: Mode, first: number, seeds: number): Promise<Failure | undefined> {
  const tester = TESTERS[mode]
  delayOptimization()
  for (let seed = first; seed < first + seeds; seed++) {
    const [breach] = (await tester.play(tester.draw(seed))).breaches
    if (breach !== undefined) return { ...breach, seed }
  }
  return undefined
}

async function playInThreads(mode: Mode, seeds: readonly number[], jobs: number): Promise<PlayedSeed[]> {
  if (jobs <= 1 || seeds.length <= 1) return await playAll(mode, seeds)
  const shares = [...Map.groupBy(seeds, (seed) => seed % jobs).values()]
  const messages = shares.map((share) =>
    once(new Worker(import.meta.filename, { workerData: { mode, share } }), 'message')
  )
  return ((await Promise.all(messages)) as PlayedSeed[][][]).flat(2).sort((a, b) => a.seed - b.seed)
}

/** Returns the premises that fail the batch. */
function printPremises(mode: Mode, played: readonly PlayedSeed[]): Premise[] {
  const { counts, missing } = tallyPremises(
    PREMISES[mode],
    played.map(({ premises }) => premises)
  )
  console.log('seeds  premise')
  for (const [premise, count] of counts) console.log(`${`${count}`.padStart(5)}  ${premise}`)
  for (const premise of missing) console.log(`FAILED no seed has met the premise of ${premise}`)
  return missing
}

/** Returns whether any seed has failed, or a full batch has left a law untested. */
export async function searchEpisodes(
  mode: Mode,
  { seed, seeds, jobs, shrink: runs, trace }: SearchOptions
): Promise<boolean> {
  console.log(`seeds ${seed} to ${seed + seeds - 1}, commit ${readCommit()}`)
  delayOptimization()
  const played = await playInThreads(
    mode,
    Array.from({ length: seeds }, (_, index) => seed + index),
    jobs
  )
  const failures = played.flatMap((one) => one.breaches.map((breach) => ({ ...breach, seed: one.seed })))
  const missing = seeds > 1 ? printPremises(mode, played) : []
  const { user, system } = process.cpuUsage()
  const passed = seeds - new Set(failures.map((one) => one.seed)).size
  console.log(`${passed} of ${seeds} seeds passed; ${((user + system) / 1e6).toFixed(1)} s of CPU time`)
  for (const [kind, alike] of Map.groupBy(failures, (one) => one.kind)) {
    const shown = alike.slice(0, SEEDS_SHOWN).map((one) => one.seed)
    console.log(`FAILED ${kind} (${alike.length} of the seeds: ${shown.join(', ')})`)
    if (runs > 0 || trace) await printShrunk(mode, alike[0]!, runs, trace)
  }
  return failures.length > 0 || missing.length > 0
}

async function printShrunk(mode: Mode, { seed, kind }: Failure, runs: number, isTraced: boolean): Promise<void> {
  const tester = TESTERS[mode]
  const isAlike = (one: Breach): boolean => one.kind === kind
  const breaks = async (candidate: unknown) => (await tester.play(candidate)).breaches.some(isAlike)
  const { best: small } = await shrink(tester.draw(seed), tester.simplify, breaks, runs)
  const { lines, breaches } = await tester.play(small)
  // The list of fixed episodes takes this line as it is.
  console.log(`  ${JSON.stringify(small)}`)
  const { atMs, text } = breaches.find(isAlike)!
  console.log(`  at ${Math.round(atMs)} ms: ${text}`)
  if (isTraced) console.log(lines.slice(0, lines.findIndex((line) => line.endsWith(text)) + 1).join('\n'))
  else console.log(`  to see every event, run scripts/swarm --${mode} --seed ${seed} --seeds 1 --trace`)
}

if (!isMainThread) parentPort!.postMessage(await playAll(workerData.mode, workerData.share))
