/** The loop of the commands that wait for one condition, `ready` and `wait --peers`. */
import { setTimeout as delay } from 'node:timers/promises'
import { formatDuration } from '../../../src/schedule/duration.ts'
import { countdown } from '../../peer/process-protocol/deadlines.ts'
import { type Answer, EXIT_CODES, type Terminal } from '../command-output.ts'

/** @param look describes the present state. Its `share` is the progress from 0 to 1. */
export async function waitUntil(
  options: { for: number; interval: number },
  terminal: Terminal,
  look: () => Promise<Answer & { isDone: boolean; share?: number }>
): Promise<Answer> {
  for (const timeLeft = countdown(options.for); ; await delay(Math.min(options.interval, Math.max(0, timeLeft())))) {
    const { isDone, json, text, share } = await look()
    if (isDone) return { json: { outcome: 'done', ...json }, text }
    const outcome = 'time is over'
    const reason = `after ${formatDuration(options.for)} ${text}`
    if (timeLeft() <= 0)
      return { json: { outcome, reason, ...json }, text: `${outcome}: ${reason}`, code: EXIT_CODES[outcome] }
    terminal.progress?.(text, share)
  }
}
