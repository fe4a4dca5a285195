/**
 * Briefly pauses all objects of a peer with SIGSTOP, so that a backup captures their files at a single instant (SPEC D34). To
 * the objects this looks like a busy host, and calls simply wait. The copy contains what a crash at that instant would have
 * left.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { Refusal } from '../../../src/errors.ts'
import { pollUntil } from '../../base/os/polling.ts'
import { askPs, isStopped, signal, type TaskCounts, taskCounts } from '../../base/os/processes.ts'
import { obstacle } from '../../base/os/system-errors.ts'
import { ProcessRecords, processesOf } from '../../peer/processes/orphans.ts'
import { takeTurn } from '../../peer/processes/pause-turn.ts'
import { markOfHost } from '../../peer/processes/process-mark.ts'

const POLL_MS = 2
/** How long to wait for the processes to stop. A process stops immediately unless it is waiting for disk I/O. */
const STOP_TIMEOUT_MS = 10_000
/** The pause of a serving object must be shorter than 30 seconds, after which the peer restarts an unresponsive object. */
const LONGEST_PAUSE_MS = 25_000

/** Returns PIDs, or process groups as negative numbers. It may omit processes that were started before `since`. */
type FindProcesses = (known: readonly number[], since?: TaskCounts) => Promise<number[]>

/** The processes were not seen to stop. On a busy host, the pause may have timed out before they were scheduled. */
export class NotPaused extends Refusal {}

export interface Pause {
  /** Whether there were no processes to pause. */
  isEmpty: boolean
  /** Returns whether the pause has timed out. If so, the objects have already resumed and the copy is inconsistent. */
  isOver(): boolean
  /** Returns whether all processes are still stopped and no new object process has started. */
  isWhole(): Promise<boolean>
  end(): Promise<void>
}

/**
 * Pauses the objects. Only one pause can be active at a time, because ending one pause would end the other too.
 * @param data the data directory of a running or stopped peer
 * @param longestMs the objects resume after this time, even if the disk hangs
 * @param findOwn returns the processes of one object, if only that object is to be paused. The caller then knows how long it may be.
 * @throws Refusal Usage if the processes belong to another user
 */
export async function pauseObjects(
  data: string,
  longestMs = LONGEST_PAUSE_MS,
  findOwn?: FindProcesses
): Promise<Pause> {
  const find: FindProcesses = findOwn ?? ((known, since) => runningProcesses(data, known, since))
  const endTurn = (await find([])).length > 0 ? await takeTurn(join(data, 'host')) : () => undefined
  try {
    const pause = await stopObjects(data, findOwn ? longestMs : Math.min(longestMs, LONGEST_PAUSE_MS), find)
    return { ...pause, end: () => pause.end().finally(endTurn) }
  } catch (error) {
    endTurn()
    throw error
  }
}

async function stopObjects(data: string, longestMs: number, find: FindProcesses): Promise<Pause> {
  const begun = performance.now()
  const paused: number[] = []
  const guards: ChildProcess[] = []
  const end = async (): Promise<void> => {
    await Promise.all(guards.map(endGuard))
  }
  // Each scan stops all processes that existed when it began, so the next scan only has to examine newer processes.
  let since: TaskCounts | undefined
  const newcomers = async (): Promise<number[]> => (await find(paused, since)).filter((one) => !paused.includes(one))
  try {
    for (;;) {
      const now = taskCounts()
      const found = await newcomers()
      if (found.length === 0) break
      since = now
      paused.push(...found)
      guards.push(await startGuard(found, begun + longestMs - performance.now()))
      for (const one of found) stop(one)
      if (!(await pollUntil(() => areStopped(found), POLL_MS, STOP_TIMEOUT_MS)))
        throw new NotPaused('Usage', `the objects of ${data} cannot be paused`, { fix: 'stop the peer' })
    }
  } catch (error) {
    await end()
    throw error
  }
  return {
    isEmpty: paused.length === 0,
    end,
    isOver: () => paused.length > 0 && performance.now() - begun >= longestMs,
    isWhole: async () => (await areStopped(paused)) && (await newcomers()).length === 0
  }
}

/** Returns whether any running process may write to the state of the objects. */
export const hasObjects = async (data: string): Promise<boolean> => (await runningProcesses(data)).length > 0

/** Returns the PIDs of all object processes on Linux. On other systems it returns their process groups, as negative numbers. */
export async function runningProcesses(
  data: string,
  known: readonly number[] = [],
  since?: TaskCounts
): Promise<number[]> {
  const directory = join(data, 'host')
  const leaders = await new ProcessRecords(join(directory, 'processes')).running()
  if (process.platform !== 'linux') return leaders.map((pid) => -pid)
  return await processesOf(markOfHost(directory), [...leaders, ...known], since)
}

/**
 * Starts a watchdog that resumes the objects when the watchdog's stdin closes or the timeout expires. The objects therefore
 * resume even if this program is killed or hangs on the disk. The watchdog runs in its own session, so Ctrl-C does not kill it.
 */
async function startGuard(paused: readonly number[], longestMs: number): Promise<ChildProcess> {
  const resume = paused.map((one) => `kill -s CONT -- ${one}`).join('; ')
  const script = `(sleep ${Math.max(0, longestMs) / 1000}; ${resume}) & read _; ${resume}; kill 0`
  const guard = spawn('/bin/sh', ['-c', script], { detached: true, stdio: ['pipe', 'ignore', 'ignore'] })
  await once(guard, 'spawn')
  return guard
}

async function endGuard(guard: ChildProcess): Promise<void> {
  if (guard.exitCode !== null || guard.signalCode !== null) return
  const ended = once(guard, 'exit')
  guard.stdin!.end()
  await ended
}

function stop(one: number): void {
  try {
    signal(one, 'SIGSTOP')
  } catch (cause) {
    throw new Refusal('Usage', `the peer's objects cannot be stopped for the copy: ${obstacle(cause)}`, {
      fix: 'run the command from the account that the peer runs as',
      cause
    })
  }
}

async function areStopped(paused: readonly number[]): Promise<boolean> {
  if (process.platform === 'linux') return paused.every(isStopped)
  // Other systems have no sandbox, so programs stay in their leader's process group and stop with it.
  const states = await Promise.all(paused.map((one) => askPs('state', Math.abs(one))))
  return states.every((state) => state === null || state.startsWith('T'))
}
