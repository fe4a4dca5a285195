/** Lowers the CPU priority of a rehearsal's processes, and restores it while they run. */
import { getPriority, setPriority } from 'node:os'
import { basename } from 'node:path'
import { unlessCode } from '../../../../src/error-codes.ts'
import { familyOf, readProcessFile, tasksOf } from '../../../base/os/processes.ts'
import { setSessionNiceness } from '../../../base/os/session-priority.ts'

/** With this niceness, a rehearsal gets about a tenth of a CPU that the live service wants too. */
export const NICENESS = 10
/** With this niceness, it gets half as much as the live service, so that it cannot starve. */
const LASTING_NICENESS = 3

/** Returns false if the system refuses the change, or if the thread has exited. */
function trySetNiceness(thread: number, niceness: number): boolean {
  const set = (): boolean => {
    setPriority(thread, niceness)
    return true
  }
  return unlessCode(set, false, 'ERR_SYSTEM_ERROR')
}

/**
 * The children of the process inherit its niceness, but not that of its session. A peer may restore a priority only as root, or
 * with `LimitNICE` in its unit. Any other peer lowers it just a little.
 */
export async function lowerPriority(pid: number): Promise<void> {
  const own = getPriority()
  const isReversible = own < NICENESS && trySetNiceness(pid, own + 1) && trySetNiceness(pid, own)
  trySetNiceness(pid, Math.max(own, isReversible ? NICENESS : LASTING_NICENESS))
  await setSessionNiceness(pid, NICENESS)
}

/** Lowers the priority of running processes for good. Each thread has a niceness of its own. */
export async function lowerAll(pids: readonly number[]): Promise<void> {
  for (const task of pids.flatMap(tasksOf)) trySetNiceness(Number(basename(task)), Math.max(getPriority(), NICENESS))
  for (const pid of pids) await setSessionNiceness(pid, NICENESS)
}

/** Gives a process and its descendants the priority of the peer, as far as the system allows. Each thread has a niceness of its own. */
export async function restorePriority(leader: number): Promise<void> {
  const family = familyOf(leader)
  for (const task of family.flatMap(tasksOf)) trySetNiceness(Number(basename(task)), getPriority())
  for (const pid of family)
    if (readProcessFile(pid, 'autogroup').endsWith(` nice ${NICENESS}\n`)) await setSessionNiceness(pid, 0)
}
