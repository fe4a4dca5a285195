/**
 * Waits until a program is idle (SPEC Y3). Many services respond first and write to disk afterwards, and they exit immediately
 * on SIGTERM. Sending the signal right after a service's last response could interrupt the write to disk, or leave a file empty
 * if it is being rewritten in place.
 */
import { readFileSync } from 'node:fs'
import { setTimeout as delay } from 'node:timers/promises'
import { familyOf, tasksOf, unlessGone } from '../../base/os/processes.ts'

const POLL_MS = 2
/** Matches a thread that is running, waiting for the disk, or paused by its CPU limit. */
const BUSY = /^State:\s+[RDT]/m
const SWITCHES = /ctxt_switches:\s+\d+/g

/** Returns the context-switch counts of all threads of a process and its descendants, or undefined if any thread is busy. */
function snapshotIdleThreads(pid: number): string | undefined {
  let sleepers = ''
  for (const task of familyOf(pid).flatMap(tasksOf)) {
    const status = unlessGone(() => readFileSync(`/proc/${task}/status`, 'latin1'))
    if (status === null || BUSY.test(status)) return undefined
    sleepers += `${task} ${status.match(SWITCHES)}\n`
  }
  return sleepers
}

/**
 * Waits until all threads of a process are asleep at the same time, so that only a timer or a request can wake them. One
 * snapshot of the threads is not enough, because they can pass work to each other while the snapshot is being taken. Two
 * identical snapshots prove that no thread ran in between. This works only on Linux. On other systems the function returns
 * immediately.
 * @returns false if the process is still busy after `boundMs`
 */
export async function untilIdle(pid: number, boundMs: number): Promise<boolean> {
  for (const end = performance.now() + boundMs; performance.now() < end; await delay(POLL_MS)) {
    const sleepers = snapshotIdleThreads(pid)
    if (sleepers !== undefined && sleepers === snapshotIdleThreads(pid)) return true
  }
  return false
}
