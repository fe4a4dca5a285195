/**
 * The child process that runs generated calls. `chain-check.ts` starts the process for one class or for the group, and kills it
 * after receiving its report.
 */

import fs from 'node:fs'
import { flushCompileCache, syncBuiltinESMExports } from 'node:module'
import { join } from 'node:path'
import { setFlagsFromString } from 'node:v8'
import { errorMessage } from '../../../src/error-codes.ts'
import type { GroupReport } from '../../../src/spec/group/group-check.ts'
import { checkInvisibility, runReleased } from '../../../src/spec/invisibility/invisibility.ts'
import { TRYING_LARGE_VALUES } from '../../../src/spec/invisibility/large-values.ts'
import { NeedsDirectory } from '../../../src/spec/stages/stage.ts'
import { describeMissingStandIn, StandIn } from '../../../src/spec/stages/stand-in.ts'
import { ChainCode } from './chain-code.ts'
import type { ChainPlan, GroupClass } from './chain-input.ts'
import { MemoryPeer } from './chain-peer.ts'
import { type ProgressMessage, SHORT_CHECK_FLAGS } from './child-process.ts'
import { detachTimers } from './code-clock.ts'
import { interceptChance } from './repeatable.ts'
import { importStandIn } from './stand-in-module.ts'
import { Watchdog } from './watchdog.ts'

/** What a child checks. `released` only runs the previous version of a class, to see whether that loops too. */
export type Subject =
  | { check: 'class' | 'released'; plan: ChainPlan; samples: GroupReport['samples'] }
  | { check: 'group' | 'invariants'; classes: readonly GroupClass[] }

export type ChildWork = Subject & {
  /** The only directory that the process can write to. */
  directory: string
  histories: number
  seed: number
  /** The methods that must not be called, because a call did not return. In a group, they are named `Class.method@version`. */
  excluded: ReadonlySet<string>
  hasLargeValues: boolean
  /** The path of the built stand-in for provided functions. */
  standIn?: string | undefined
}

export type ChildOutcome<Report> = { report: Report } | { failed: string }

/** The CPU time after which a step is treated as an infinite loop. */
const STUCK_MS = 3_000
/**
 * A history normally takes 10 to 40 ms of CPU time. If the code is much slower, for example because it hashes passwords, fewer
 * histories are run.
 */
const CPU_MS_PER_HISTORY = 250
/** The corresponding limit in elapsed time, for code that waits instead of using the CPU. */
const WAITING_MS_PER_HISTORY = 5_000
/** Code that uses files is slower, so only this fraction of the histories is run for such code. */
const SHARE_WITH_FILES = 0.4
/** Fewer histories are run for longer chains, but never less than this fraction of the usual number. */
const LEAST_SHARE = 0.5
/** A group gets this fraction of the histories, but at least the given number. Each of them is directed at a call between peers. */
const GROUP_SHARE = 0.8
const LEAST_IN_GROUP = 100
/**
 * A history of a group normally takes 15 to 40 ms of CPU time, including its share of the exploration. A slow machine must not reach
 * the limit with ordinary code, or the same seed would give other histories there.
 */
const CPU_MS_PER_GROUP_HISTORY = 250
/** A check with at most this many histories is too short to benefit from the optimizing compiler. */
const FEW_HISTORIES = 200

/**
 * Replaces the file functions that Node's permission model forbids. Syncs become no-ops, because the files of a check do not
 * have to survive a crash. Modes and timestamps are changed by path instead of by descriptor, so that the permission model can
 * check the access.
 */
async function replaceForbidden(): Promise<void> {
  const pathOf = (file: number): Buffer => fs.readlinkSync(`/proc/self/fd/${file}`, 'buffer')
  Object.assign(fs, {
    fchmodSync: (file: number, mode: number) => fs.chmodSync(pathOf(file), mode),
    futimesSync: (file: number, atime: number, mtime: number) => fs.utimesSync(pathOf(file), atime, mtime)
  })
  const done = (_: number, callback: (error: null) => void) => process.nextTick(callback, null)
  Object.assign(fs, { fsync: done, fdatasync: done, fsyncSync: () => undefined, fdatasyncSync: () => undefined })
  const handle = await fs.promises.open(import.meta.filename)
  Object.assign(Object.getPrototypeOf(handle), { sync: async () => undefined, datasync: async () => undefined })
  await handle.close()
  syncBuiltinESMExports()
}

const send = (message: ChildOutcome<unknown> | ProgressMessage) => void process.send!(message)

const announceLarge = ({ hasLargeValues }: ChildWork): (() => void) | undefined =>
  hasLargeValues ? () => send({ progress: TRYING_LARGE_VALUES, share: 1 }) : undefined

/** Returns the share of a limit that this process has used, in CPU time or in elapsed time. */
function usedTime(cpuMs: number, waitingMs: number): number {
  const { user, system } = process.cpuUsage()
  return Math.max((user + system) / 1000 / cpuMs, (process.uptime() * 1000) / waitingMs)
}

/** Runs a check in memory, and starts it again with a directory if the code asks for one. */
async function withFilesIfNeeded<Report>(
  { directory }: ChildWork,
  histories: number,
  check: (files: string | undefined, histories: number) => Promise<Report>
): Promise<Report> {
  try {
    return await check(undefined, histories)
  } catch (error) {
    if (!(error instanceof NeedsDirectory)) throw error
    return await check(join(directory, 'peer'), Math.ceil(histories * SHARE_WITH_FILES))
  }
}

async function runClass(
  work: Extract<ChildWork, { plan: ChainPlan }>,
  watchdog: Watchdog
): Promise<{ gaps: string[] }> {
  const { plan, seed, excluded } = work
  const code = new ChainCode(plan)
  await watchdog.watchImport(() => code.load())
  const standIn = await importStandIn(work.standIn)
  const missing = new StandIn(standIn).listMissing(plan.versions.map(({ upgrade }) => upgrade.needs))
  const { versions, known, through, hasNewStart, isForwarding } = code
  const { needs = {} } = plan.versions[plan.target]!.upgrade
  const check = work.check === 'released' ? runReleased : checkInvisibility
  // In a longer chain each call passes through more adapters. Running fewer histories keeps the total cost about the same.
  const histories = Math.ceil(work.histories * Math.max(LEAST_SHARE, 2 / (plan.target + 1)))
  const report = await withFilesIfNeeded(work, histories, (directory, histories) =>
    check({
      setup: {
        versions,
        target: plan.target,
        known,
        open: (options) => new MemoryPeer({ code, watchdog, directory, standIn }, options),
        findBrokenLaw: (level, entries) => watchdog.watch('the form', async () => code.findBrokenLaw(level, entries))
      },
      changes: new Set(plan.changes),
      needsHost: Boolean(needs.network) || (needs.files ?? []).length > 0,
      samplesOf: (method) => work.samples.get(`${plan.className}.${method}`) ?? [],
      isOutOfTime: () => usedTime(work.histories * CPU_MS_PER_HISTORY, work.histories * WAITING_MS_PER_HISTORY) > 1,
      progress: (share) => send({ progress: `${plan.className}: comparing responses`, share }),
      beginLarge: announceLarge(work),
      ...{ through, hasNewStart, isForwarding, histories, seed, excluded }
    })
  )
  if (missing.length > 0)
    report.gaps.push(
      `the calls that reach a provided function, because ${describeMissingStandIn(missing.join(', '))}; write standIn: './stand-in.ts' in upgrade.ts (docs/guides/libp2p.md)`
    )
  return report
}

async function runGroup(
  work: Extract<ChildWork, { classes: unknown }>,
  watchdog: Watchdog
): Promise<{ gaps: string[] }> {
  // A class that calls no other does not pay for loading this.
  const { prepareGroup } = await import('./group-child.ts')
  const isGroup = work.check === 'group'
  const search = isGroup
    ? (await import('../../../src/spec/group/group-check.ts')).checkGroup
    : (await import('../../../src/spec/group/invariants.ts')).checkInvariants
  // Add these modules to the compile cache too, while the code under check is still not loaded.
  flushCompileCache()
  const check = await prepareGroup<{ gaps: string[] }>(
    work.classes,
    watchdog,
    search,
    await importStandIn(work.standIn)
  )
  const all = Math.max(LEAST_IN_GROUP, Math.ceil(work.histories * GROUP_SHARE))
  return await withFilesIfNeeded(work, all, (directory, histories) =>
    check(directory, {
      histories,
      seed: work.seed,
      excluded: work.excluded,
      beginLarge: announceLarge(work),
      usedBudget: () => usedTime(all * CPU_MS_PER_GROUP_HISTORY, all * WAITING_MS_PER_HISTORY),
      progress: (share) =>
        send({ progress: isGroup ? 'comparing calls between peers' : 'asking the invariants', share })
    })
  )
}

async function run(work: ChildWork): Promise<{ gaps: string[] }> {
  const watchdog = new Watchdog(work.directory, STUCK_MS)
  delete process.env['NODE_COMPILE_CACHE']
  await replaceForbidden()
  interceptChance()
  detachTimers()
  return await ('classes' in work ? runGroup(work, watchdog) : runClass(work, watchdog))
}

process.once('message', async (work: ChildWork) => {
  // Save the compile cache now, before the code under check is loaded. That code should not be cached, because its paths change
  // with every run. The process is killed at the end, so the cache is not saved on exit.
  flushCompileCache()
  if (work.histories <= FEW_HISTORIES) for (const flag of SHORT_CHECK_FLAGS) setFlagsFromString(flag)
  // Skip stack traces. Many generated calls throw, and reports never show the stack.
  Error.stackTraceLimit = 0
  // Generated input may make one of the code's timers throw. A real peer would just restart the object, so the check continues.
  const strays = new Set<string>()
  process.on('uncaughtException', (error) => strays.add(errorMessage(error)))
  process.on('disconnect', () => process.kill(process.pid, 'SIGKILL'))
  try {
    const report = await run(work)
    const [stray] = strays
    if (stray !== undefined)
      report.gaps.push(`the effects of an uncaught error that was thrown outside any call and was ignored: ${stray}`)
    send({ report })
  } catch (error) {
    send({ failed: errorMessage(error) })
  }
})
