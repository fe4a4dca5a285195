/**
 * Implements `wait --peers N`. It exits once a peer responds and is connected to enough other peers, so that a
 * script can start peers and then continue.
 */

import { Refusal } from '../../../src/errors.ts'
import type { Answer, Terminal } from '../command-output.ts'
import { type Connect, fetchStatus, toUnreachable } from '../connection.ts'
import type { WaitOptions } from './wait.ts'
import { waitUntil } from './wait-until.ts'

export const waitForPeers = (
  connect: Connect,
  wanted: number,
  options: WaitOptions,
  terminal: Terminal
): Promise<Answer> =>
  waitUntil(options, terminal, async () => {
    const status = await fetchStatus(connect, options).catch(toUnreachable)
    const isSilent = status instanceof Refusal
    const peers = isSilent ? 0 : status.peers.filter((one) => one.self || one.connected).length
    const text = isSilent ? `no peer responds: ${status.message}` : `${peers} of ${wanted} peers are connected`
    return { isDone: peers >= wanted, json: { peers }, text, share: peers / wanted }
  })
