/**
 * Waits until a program has no work left (SPEC Y3). Many services answer first and write afterwards, and end at once at SIGTERM. That signal
 * follows their last answer closely, so it would cut the write, or leave a file that they rewrite in place empty.
 */
import { readFileSync } from 'node:fs'
import { setTimeout as delay } from 'node:timers/promises'
import { familyOf, tasksOf, unlessGone } from '../../os/processes.ts'

const POLL_MS = 2
/** Running, waiting for a disk, or stopped by its limit of processors. */
const BUSY = /^State:\s+[RDT]/m
const SWITCHES = /ctxt_switches:\s+\d+/g

/** Each thread of a process and its descendants, with how often it has left the processor; undefined if one of them is busy. */
function sleepersOf(pid: number): string | undefined {
  let sleepers = ''
  for (const task of familyOf(pid).flatMap(tasksOf)) {
    const status = unlessGone(() => readFileSync(`/proc/${task}/status`, 'latin1'))
    if (status === null || BUSY.test(status)) return undefined
    sleepers += `${task} ${status.match(SWITCHES)}\n`
  }
  return sleepers
}

/**
 * Threads are read one after another while they hand work to each other. If none has run between two readings, all slept at one moment, and
 * only a timer or a request can wake them. Other systems than Linux do not tell, and nothing is waited for.
 *
 * @returns false if it is still busy after `boundMs`
 */
export async function untilIdle(pid: number, boundMs: number): Promise<boolean> {
  for (const end = performance.now() + boundMs; performance.now() < end; await delay(POLL_MS)) {
    const sleepers = sleepersOf(pid)
    if (sleepers !== undefined && sleepers === sleepersOf(pid)) return true
  }
  return false
}
