/**
 * Implements `wait --peers N`. It exits once a peer responds and is connected to enough other peers, so that a
 * script can start peers and then continue.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { Refusal } from '../../../src/errors.ts'
import { formatDuration } from '../../../src/schedule/duration.ts'
import { type Answer, EXIT_CODES, type Terminal } from '../command-output.ts'
import { type Connect, fetchStatus, toUnreachable } from '../connection.ts'
import type { WaitOptions } from './wait.ts'

export async function waitForPeers(
  connect: Connect,
  wanted: number,
  options: WaitOptions,
  terminal: Terminal
): Promise<Answer> {
  const end = performance.now() + options.for
  for (;;) {
    const { present, text } = await countPeers(connect, options, wanted)
    if (present >= wanted) return { json: { outcome: 'done', peers: present }, text, code: 0 }
    if (performance.now() >= end) {
      const reason = `after ${formatDuration(options.for)} ${text}`
      return {
        json: { outcome: 'time is over', peers: present, reason },
        text: `time is over: ${reason}`,
        code: EXIT_CODES['time is over']
      }
    }
    terminal.progress?.(text, present / wanted)
    await delay(Math.min(options.interval, Math.max(0, end - performance.now())))
  }
}

async function countPeers(connect: Connect, options: WaitOptions, wanted: number) {
  const status = await fetchStatus(connect, options).catch(toUnreachable)
  if (status instanceof Refusal) return { present: 0, text: `no peer responds: ${status.message}` }
  const present = status.peers.filter((one) => one.self || one.connected).length
  return { present, text: `${present} of ${wanted} peers are connected` }
}
