/** Plays many episodes, groups their failures by kind, and shrinks the first failure of each kind. */
import { once } from 'node:events'
import { writeSync } from 'node:fs'
import { isMainThread, parentPort, Worker, workerData } from 'node:worker_threads'
import { readCommit } from '../../../sim/runs/git-commit.ts'
import { delayOptimization } from '../../../sim/runs/optimizing.ts'
import { drawEpisode, type Episode } from '../../../sim/swarm/episode.ts'
import type { Breach } from '../../../sim/swarm/journal.ts'
import { shrinkEpisode } from '../../../sim/swarm/shrink.ts'
import { play } from './play.ts'

export interface SearchOptions {
  seed: number
  seeds: number
  jobs: number
  /** The maximum number of runs for shrinking one failure. */
  shrink: number
  trace: boolean
}

type Failure = Breach & { seed: number }

const SEEDS_SHOWN = 8

const playAll = (seeds: readonly number[]): Failure[] =>
  seeds.flatMap((seed) => {
    const { breaches } = play(drawEpisode(seed))
    // A search that is interrupted must not lose its finds, and the console of a busy worker thread prints nothing.
    for (const { kind } of breaches) writeSync(1, `seed ${seed}: ${kind}\n`)
    return breaches.map((one) => ({ ...one, seed }))
  })

async function playInThreads(seeds: readonly number[], jobs: number): Promise<Failure[]> {
  if (jobs <= 1 || seeds.length <= 1) return playAll(seeds)
  const shares = [...Map.groupBy(seeds, (seed) => seed % jobs).values()]
  const messages = shares.map((share) => once(new Worker(import.meta.filename, { workerData: share }), 'message'))
  return ((await Promise.all(messages)) as Failure[][][]).flat(2).sort((a, b) => a.seed - b.seed)
}

/** Returns whether any seed has failed. */
export async function searchEpisodes({ seed, seeds, jobs, shrink, trace }: SearchOptions): Promise<boolean> {
  console.log(`seeds ${seed} to ${seed + seeds - 1}, commit ${readCommit()}`)
  delayOptimization()
  const failures = await playInThreads(
    Array.from({ length: seeds }, (_, index) => seed + index),
    jobs
  )
  const { user, system } = process.cpuUsage()
  const passed = seeds - new Set(failures.map((one) => one.seed)).size
  console.log(`${passed} of ${seeds} seeds passed; ${((user + system) / 1e6).toFixed(1)} s of CPU time`)
  for (const [kind, alike] of Map.groupBy(failures, (one) => one.kind)) {
    const shown = alike.slice(0, SEEDS_SHOWN).map((one) => one.seed)
    console.log(`FAILED ${kind} (${alike.length} of the seeds: ${shown.join(', ')})`)
    if (shrink > 0 || trace) printShrunk(alike[0]!, shrink, trace)
  }
  return failures.length > 0
}

function printShrunk({ seed, kind }: Failure, runs: number, isTraced: boolean): void {
  const isAlike = (one: Breach): boolean => one.kind === kind
  const small = shrinkEpisode(drawEpisode(seed), (candidate: Episode) => play(candidate).breaches.some(isAlike), runs)
  const { lines, breaches } = play(small)
  // The list of fixed episodes takes this line as it is.
  console.log(`  ${JSON.stringify(small)}`)
  const { atMs, text } = breaches.find(isAlike)!
  console.log(`  at ${Math.round(atMs)} ms: ${text}`)
  if (isTraced) console.log(lines.slice(0, lines.findIndex((line) => line.endsWith(text)) + 1).join('\n'))
  else console.log(`  to see every event, run scripts/swarm --operator --seed ${seed} --seeds 1 --trace`)
}

if (!isMainThread) parentPort!.postMessage(playAll(workerData as number[]))
