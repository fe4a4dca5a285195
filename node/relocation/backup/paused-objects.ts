/**
 * Stops the objects of a peer for a moment, so that the files of all of them are copied as they are at one instant (SPEC D34). To
 * the objects it is as if the host had been busy: calls wait, and what a copy holds is what a crash at that instant would have left.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { Refusal } from '../../../src/errors.ts'
import { ProcessRecords, processesOf } from '../../host/orphans.ts'
import { takeTurn } from '../../host/pause-turn.ts'
import { isMarked, markOfHost } from '../../host/process-mark.ts'
import { openFilesBelow } from '../../os/open-files.ts'
import { askPs, isStopped, signal, type TaskCounts, taskCounts } from '../../os/processes.ts'
import { obstacle } from '../../os/system-errors.ts'

const POLL_MS = 2
/** A process stops at once, unless it waits for its disk. */
const STOP_TIMEOUT_MS = 10_000
/** The peer restarts an object that does not answer for half a minute. */
const LONGEST_PAUSE_MS = 25_000

export interface Pause {
  /** Whether there was nothing to stop. */
  isEmpty: boolean
  /** Whether it took too long, so that the objects go on already: what was copied is of no use. */
  isOver(): boolean
  /** Whether all of them still stand still, and no other process of an object was started since. */
  isWhole(): Promise<boolean>
  end(): Promise<void>
}

/**
 * One at a time: the end of one pause would end another one, too.
 *
 * @param data data directory of a peer, which may run or not
 * @param longestMs after this time the objects go on, whatever the disk does
 * @throws Refusal Usage if its processes belong to another user
 */
export async function pauseObjects(data: string, longestMs = LONGEST_PAUSE_MS): Promise<Pause> {
  const endTurn = (await hasObjects(data)) ? await takeTurn(join(data, 'host')) : () => undefined
  try {
    const pause = await stopObjects(data, longestMs)
    return { ...pause, end: () => pause.end().finally(endTurn) }
  } catch (error) {
    endTurn()
    throw error
  }
}

async function stopObjects(data: string, longestMs: number): Promise<Pause> {
  const begun = performance.now()
  const paused: number[] = []
  const guards: ChildProcess[] = []
  const end = async (): Promise<void> => {
    await Promise.all(guards.map(endGuard))
  }
  // All that there was at the beginning of a look has stopped when the next one begins, which looks at newer processes only.
  let since: TaskCounts | undefined
  const newcomers = async (): Promise<number[]> =>
    (await runningProcesses(data, paused, since)).filter((one) => !paused.includes(one))
  try {
    for (;;) {
      const now = taskCounts()
      const found = await newcomers()
      if (found.length === 0) break
      since = now
      paused.push(...found)
      guards.push(await startGuard(found, begun + longestMs - performance.now()))
      for (const one of found) stop(one)
      await untilStopped(found, data)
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

async function untilStopped(paused: readonly number[], data: string): Promise<void> {
  for (let waitedMs = 0; !(await areStopped(paused)); waitedMs += POLL_MS) {
    if (waitedMs > STOP_TIMEOUT_MS)
      throw new Refusal('Usage', `the objects of ${data} cannot be paused`, { fix: 'stop the peer' })
    await delay(POLL_MS)
  }
}

/** Whether processes run that may write to the state of objects. */
export const hasObjects = async (data: string): Promise<boolean> => (await runningProcesses(data)).length > 0

/** On Linux all processes of objects, elsewhere their groups (negative). */
async function runningProcesses(data: string, known: readonly number[] = [], since?: TaskCounts): Promise<number[]> {
  const directory = join(data, 'host')
  const leaders = await new ProcessRecords(join(directory, 'processes')).running()
  if (process.platform !== 'linux') return leaders.map((pid) => -pid)
  const found = await processesOf(markOfHost(directory), [...leaders, ...known], since)
  if (since !== undefined || leaders.every(isMarked)) return found
  // Of a peer without marks. What has left its group and overwritten its environment is found by what it writes to.
  const writers = openFilesBelow([join(data, 'objects')], true).map(({ pid }) => pid)
  return [...new Set([...found, ...writers])]
}

/**
 * A process that lets the objects go on as soon as its input ends, hence also if this program is killed, or when their time is over:
 * this program may be waiting for a disk. It has a session of its own, so that no key in a terminal ends it.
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
    throw new Refusal('Usage', `the objects of the peer cannot be stopped for the copy: ${obstacle(cause)}`, {
      fix: 'run the command as the user that runs the peer',
      cause
    })
  }
}

async function areStopped(paused: readonly number[]): Promise<boolean> {
  if (process.platform === 'linux') return paused.every(isStopped)
  // Elsewhere nothing confines programs, and they stop with the leader of their group.
  const states = await Promise.all(paused.map((one) => askPs('state', Math.abs(one))))
  return states.every((state) => state === null || state.startsWith('T'))
}
