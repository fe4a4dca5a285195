/**
 * Runs the specification-free check on each class of a packed upgrade (SPEC Q39). The check calls the author's code with
 * generated arguments, so it runs in a child process that cannot write outside its directory, start programs or use the
 * network. The network is blocked only if the permission model of the installed version of Node covers it.
 */

import { fork } from 'node:child_process'
import { mkdir, realpath } from 'node:fs/promises'
import { getCompileCacheDir } from 'node:module'
import { dirname, extname, join } from 'node:path'
import type { InvisibilityReport } from '../../../src/spec/invisibility/invisibility.ts'
import { withScratchDirectory } from '../../files/temporary-directories.ts'
import { LOADING } from '../../startup/loading.ts'
import type { ChainOutcome, ChainWork } from './chain-child.ts'
import { type ChainInput, type ChainPlan, planChains } from './chain-input.ts'
import { awaitOutcome, type Progress } from './child-process.ts'
import { describePeerCalls, type PeerCalls } from './peer-calls.ts'
import { stuckIn } from './watchdog.ts'

export interface ChainReport extends InvisibilityReport, PeerCalls {
  className: string
  version: number
  /** The methods that `upgrade.ts` lists under `changes`. */
  changes: readonly string[]
}

export interface ChainEffort {
  histories: number
  seed: number
}

const CHILD = join(import.meta.dirname, `chain-child${extname(import.meta.filename)}`)
/** When a method loops, the check restarts without that method. This is the maximum number of such restarts. */
const MAX_EXCLUDED = 3
const NOTHING = { histories: 0, compared: 0, comparedWithRollback: 0, methods: [], findings: [], intended: [] }

export async function checkChains(input: ChainInput, effort: ChainEffort, progress: Progress): Promise<ChainReport[]> {
  if (input.upgrade.content.classes.every(({ from }) => from === null)) return []
  return await withScratchDirectory('chain', async (directory) => {
    const reports: ChainReport[] = []
    for (const plan of await planChains(input, directory)) {
      const { className, version, changes } = plan
      const found = plan.versions.length === 0 ? undefined : await checkChain(plan, directory, effort, progress)
      const gaps = [...plan.gaps, ...(found?.gaps ?? [])]
      reports.push({ className, version, changes, ...NOTHING, ...found, ...describePeerCalls(plan), gaps })
    }
    return reports
  })
}

async function checkChain(
  plan: ChainPlan,
  parent: string,
  { histories, seed }: ChainEffort,
  progress: Progress
): Promise<Partial<InvisibilityReport>> {
  const excluded = new Map<string, string>()
  const methods = plan.versions.flatMap(({ version, methods }) => Object.keys(methods).map((one) => [one, version]))
  for (let attempt = 0; ; attempt++) {
    const directory = join(await realpath(parent), `${plan.className}.${attempt}`)
    await mkdir(directory)
    const outcome = await runChild({ plan, directory, histories, seed, excluded }, progress)
    if ('report' in outcome) return outcome.report
    const stuck = stuckIn(directory)
    const [name] = methods.find(([one, version]) => stuck?.startsWith(`${one}@${version} `)) ?? []
    if (name === undefined || attempt === MAX_EXCLUDED)
      return { gaps: [`all methods, because ${stuck ?? outcome.failed}`] }
    for (const [one, version] of methods)
      if (one === name) excluded.set(`${one}@${version}`, 'a generated call did not return')
  }
}

async function runChild(work: ChainWork, progress: Progress) {
  const confinement = ['--permission', '--allow-fs-read=*', `--allow-fs-write=${work.directory}`, '--allow-worker']
  // Node uses its compile cache only if it has write access to the cache. Caching saves about half a second of CPU time.
  const cache = getCompileCacheDir()
  if (cache !== undefined) confinement.push(`--allow-fs-write=${dirname(cache)}`)
  const child = fork(CHILD, [], {
    execArgv: [...confinement, ...LOADING],
    // Like a hosted process, the child does not inherit the environment variables, which may hold credentials.
    env: cache === undefined ? {} : { NODE_COMPILE_CACHE: dirname(cache) },
    cwd: work.directory,
    // The output is discarded, because the check makes thousands of calls and each one may print a line.
    stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
    serialization: 'advanced'
  })
  const outcome = await awaitOutcome<ChainOutcome>(child, work, progress)
  return 'exit' in outcome ? { failed: `the code under check made its process exit (${outcome.exit})` } : outcome
}
