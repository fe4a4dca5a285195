/** Runs episodes on real peers, and shrinks and saves those that fail. */
import { execFileSync, fork } from 'node:child_process'
import { once } from 'node:events'
import { copyFileSync, existsSync, globSync, mkdirSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { PACKAGE_DIRECTORY } from '../../../node/base/startup/package.ts'
import { SPEED_VARIABLE } from '../../../node/peer/config/test-speed.ts'
import { findInCheckout } from '../checkout-paths.ts'
import type { ApplicationEpisode } from './applications/episode.ts'
import { CHECKOUT_VARIABLE } from './checkout.ts'
import { type Episode as GroupEpisode, NODE_FLAGS, SPEED } from './episode.ts'
import type { Outcome } from './outcome.ts'
import { shrinkSteps } from './shrink.ts'

export type Episode = GroupEpisode | ApplicationEpisode

const COMPILED = join(PACKAGE_DIRECTORY, 'node_modules/.compiled')

/** The flags with which Node loads a checkout's libraries quickly (`node/base/startup/loading.ts`). */
const loadingOf = (checkout: string): string[] => [
  '--import',
  findInCheckout(checkout, 'node/base/startup/bundled-dependencies.ts')
]

export interface SearchInit {
  jobs: number
  /** The number of runs that may be spent on shrinking each failure. */
  shrinkRuns: number
  /** The directory for the traces. */
  out: string
  /** The checkout whose peers and commands run. */
  checkout: string
  say(line: string): void
}

/** @param keep returns the directory that gets the episode, its trace and the peers' logs, or undefined to discard them */
export async function runEpisode(
  episode: Episode,
  keep: (outcome: Outcome) => string | undefined,
  checkout = PACKAGE_DIRECTORY
): Promise<Outcome> {
  const cwd = mkdtempSync(join(tmpdir(), 'chaos-'))
  try {
    writeFileSync(join(cwd, 'episode.json'), JSON.stringify(episode, null, 2))
    // The user's variables and this host's configuration file may point to a real fleet.
    const env = {
      NODE_COMPILE_CACHE: COMPILED,
      ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('UPSTART_'))),
      ...{
        [SPEED_VARIABLE]: String(SPEED),
        UPSTART_EFFORT: 'short',
        UPSTART_PEER_CONFIG: join(cwd, 'absent'),
        TMPDIR: cwd,
        XDG_CACHE_HOME: join(cwd, 'cache'),
        [CHECKOUT_VARIABLE]: checkout
      }
    }
    const execArgv = [...NODE_FLAGS, ...[...new Set([PACKAGE_DIRECTORY, checkout])].flatMap(loadingOf)]
    const program = join(import.meta.dirname, 'habits' in episode ? 'applications/play.ts' : 'play.ts')
    const [code, signal] = await once(fork(program, { cwd, env, execArgv }), 'exit')
    const path = join(cwd, 'outcome.json')
    const outcome: Outcome = existsSync(path)
      ? JSON.parse(readFileSync(path, 'utf8'))
      : { error: `the episode's process has exited with ${signal ?? code}`, steps: 0, acknowledged: 0 }
    const kept = keep(outcome)
    if (kept === undefined) return outcome
    mkdirSync(kept, { recursive: true })
    for (const name of globSync(['episode.json', 'trace.txt', '*.log'], { cwd }))
      copyFileSync(join(cwd, name), join(kept, name))
    return outcome
  } finally {
    // The objects of the killed peers may write for another moment.
    await rm(cwd, { recursive: true, force: true, maxRetries: 10 })
  }
}

/** Returns whether the episode has passed. */
async function examine(episode: Episode, { out, checkout, shrinkRuns, say }: SearchInit): Promise<boolean> {
  const { seed } = episode
  const directory = join(out, `seed-${seed}`)
  const beganMs = performance.now()
  const { breach, error, steps, acknowledged } = await runEpisode(episode, () => directory, checkout)
  const verdict = breach ? `LAW ${breach.law}: ${breach.text}` : error ? `ERROR: ${error}` : 'passed'
  say(
    `seed ${seed} (${steps} steps, ${acknowledged} writes, ${Math.round((performance.now() - beganMs) / 1000)} s): ${verdict}`
  )
  if (breach === undefined) return error === undefined
  const isSame = (other: Outcome): boolean => other.breach?.law === breach.law && other.breach.kind === breach.kind
  const replay = async (candidate: Episode): Promise<number | undefined> => {
    const outcome = await runEpisode(
      candidate,
      (one) => (isSame(one) ? join(directory, 'shrunk') : undefined),
      checkout
    )
    return isSame(outcome) ? outcome.steps : undefined
  }
  const shrunk = await shrinkSteps({ ...episode, steps: episode.steps.slice(0, steps) } as Episode, replay, shrinkRuns)
  writeFileSync(`${directory}.json`, JSON.stringify(shrunk, null, 2))
  const lines = [{ ...shrunk, steps: undefined }, ...shrunk.steps].map((one) => `  ${JSON.stringify(one)}`)
  say([...lines, `  the trace is in ${directory}; to replay: scripts/chaos --replay ${directory}.json`].join('\n'))
  return false
}

/** A sandboxed process cannot fill its compile cache, and one missing module makes it load Node's type stripper for half a second. */
function compileLazyModules(checkout: string): void {
  // A checkout of an earlier release has the same modules in other folders.
  const modules = globSync('node/**/{inspection,thrown-errors}.ts', { cwd: checkout })
  const imports = modules.flatMap((module) => ['--import', join(checkout, module)])
  execFileSync(process.execPath, [...loadingOf(checkout), ...imports, '--eval', '0'], {
    env: { NODE_COMPILE_CACHE: join(COMPILED, 'daemons/hosted') }
  })
}

/** Returns the seeds of the episodes that have failed. */
export async function search(episodes: readonly Episode[], init: SearchInit): Promise<number[]> {
  compileLazyModules(init.checkout)
  const failed: number[] = []
  const left = episodes.values()
  const work = async (): Promise<void> => {
    for (const episode of left) if (!(await examine(episode, init))) failed.push(episode.seed)
  }
  await Promise.all(Array.from({ length: init.jobs }, work))
  return failed
}
