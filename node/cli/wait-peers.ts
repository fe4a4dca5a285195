/**
 * Implements `wait --peers N` (SPEC C35). It exits once a peer responds and is connected to enough other peers, so that a
 * script can start peers and then continue.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { Refusal } from '../../src/errors.ts'
import { formatDuration } from '../../src/schedule/duration.ts'
import type { Answer, Terminal } from './command-output.ts'
import { type Connect, connected } from './connection.ts'
import { readRoot } from './options.ts'
import type { WaitOptions } from './wait.ts'

const TIME_IS_OVER = 6

export async function waitForPeers(
  connect: Connect,
  wanted: number,
  options: WaitOptions,
  terminal: Terminal
): Promise<Answer> {
  const end = performance.now() + options.for
  const root = await readRoot(options.root)
  for (;;) {
    const { present, text } = await countPeers(connect, root, options.peer, wanted)
    if (present >= wanted) return { json: { outcome: 'done', peers: present }, text, code: 0 }
    if (performance.now() >= end) {
      const reason = `after ${formatDuration(options.for)} ${text}`
      return {
        json: { outcome: 'time is over', peers: present, reason },
        text: `time is over: ${reason}`,
        code: TIME_IS_OVER
      }
    }
    terminal.progress?.(text, present / wanted)
    await delay(Math.min(options.interval, Math.max(0, end - performance.now())))
  }
}

async function countPeers(connect: Connect, root: Uint8Array, addresses: string[] | undefined, wanted: number) {
  try {
    return await connected(connect, root, addresses, async (connection) => {
      const { peers } = await connection.status()
      const present = peers.filter((one) => one.self || one.connected).length
      return { present, text: `${present} of ${wanted} peers are connected` }
    })
  } catch (error) {
    if (!(error instanceof Refusal) || error.code !== 'Unreachable') throw error
    return { present: 0, text: `no peer responds: ${error.message}` }
  }
}
