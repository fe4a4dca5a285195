/** Waits for a condition that no event announces, such as a free port or a file that another process removes. */
import { setTimeout as delay } from 'node:timers/promises'

/** Checks a condition immediately and then every `everyMs`. Returns true as soon as it holds, or false after `timeoutMs`. */
export async function pollUntil(
  holds: () => boolean | Promise<boolean>,
  everyMs: number,
  timeoutMs: number
): Promise<boolean> {
  const end = performance.now() + timeoutMs
  while (!(await holds())) {
    if (performance.now() >= end) return false
    await delay(everyMs)
  }
  return true
}
