/** A clock that runs slower while the machine is overloaded, so that no law mistakes a slow machine for a stuck fleet. */
import { availableParallelism, loadavg } from 'node:os'
import { setTimeout as delay } from 'node:timers/promises'

const TICK_MS = 100
let elapsedMs = 0

/** Most of every limit consists of timers, which the load does not delay, so the factor grows more slowly than the load. */
export const slowdown = (): number => Math.max(1, Math.sqrt(loadavg()[0]! / availableParallelism()))

// Ticks are counted, so the clock also stands still while this process is not scheduled.
setInterval(() => {
  elapsedMs += TICK_MS / slowdown()
}, TICK_MS).unref()

export const patientNow = (): number => elapsedMs

/** Polls a condition, and returns whether it has held within the given time on this clock. */
export async function holdsWithin(
  limitMs: number,
  condition: () => boolean | Promise<boolean>,
  pauseMs = 2 * TICK_MS
): Promise<boolean> {
  const end = patientNow() + limitMs
  while (!(await condition())) {
    if (patientNow() > end) return false
    await delay(pauseMs)
  }
  return true
}
