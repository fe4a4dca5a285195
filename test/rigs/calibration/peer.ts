/** One real peer of the comparison, run by a `Worker` in a network namespace. Its object runs in the same process. */

import { randomInt } from 'node:crypto'
import { subscribe } from 'node:diagnostics_channel'
import { createClient } from '../../../node/index.ts'
import { openUpgradeFile } from '../../../node/peer/bundles/upgrade-file.ts'
import type { RoutedRequest } from '../../../node/peer/calls/router.ts'
import type { RunningPeer } from '../../../node/peer/daemon/daemon.ts'
import { TURNS, type Turn } from '../../../node/peer/daemon/loop-trace.ts'
import { CallError } from '../../../src/errors.ts'
import { startHere } from '../../harness/embedded-peers.ts'
import { type Moment, Observer } from '../../harness/observer.ts'
import { CLASS } from '../../harness/sized-upgrades.ts'

/** The CPU time of a peer from the end of one turn to the end of the next. Its compiler and collector threads use the shared CPUs too. */
export interface CpuTimes<Time> {
  /** To verify, forward and store an entry. */
  entryMs: Time
  /** To handle any other message. */
  messageMs: Time
}

const observer = new Observer()
let peer: RunningPeer | undefined
let runningVersion = 0
let calling: NodeJS.Timeout | undefined
let calls: Promise<MadeCall>[] = []
/** The CPU time of the process at the end of the last turn. */
let lastTurnMs = 0
const cpuTimes: CpuTimes<number[]> = { entryMs: [], messageMs: [] }

subscribe(TURNS, (message) => {
  const { events, put } = message as Turn
  const { user, system } = process.cpuUsage()
  const usedMs = (user + system) / 1000
  if (put.some((key) => key.startsWith('entry/'))) cpuTimes.entryMs.push(usedMs - lastTurnMs)
  else if (events.length === 1 && events[0]!.type === 'message') cpuTimes.messageMs.push(usedMs - lastTurnMs)
  lastTurnMs = usedMs
  for (const event of events)
    if (event.type === 'done' && event.command === 'serve' && event.ok) runningVersion = event.version
})

export interface MadeCall {
  /** When the call began, in Unix milliseconds. */
  at: number
  attempts: number
}

/** Returns the CPU times since the previous call. */
export const takeCpuTimes = (): CpuTimes<number[]> => ({
  entryMs: cpuTimes.entryMs.splice(0),
  messageMs: cpuTimes.messageMs.splice(0)
})

/** Calls random hosts, each time at the version that this peer runs. */
export function startCalls(everyMs: number, timeoutMs: number): void {
  const hosts = peer!.status().peers.map((one) => one.peer)
  calling = setInterval(() => calls.push(call(hosts[randomInt(hosts.length)]!, timeoutMs)), everyMs)
}

async function call(host: string, timeoutMs: number): Promise<MadeCall> {
  const made = { at: Date.now(), attempts: 0 }
  const target = { class: CLASS, version: runningVersion, to: { peer: host }, timeoutMs }
  const request: RoutedRequest = { ...target, method: 'put', args: [1], onAttempt: () => made.attempts++ }
  await peer!.call(request).catch((error: unknown) => {
    // A callee whose download takes longer than the call's deadline fails it, in the simulator too.
    const isLate = error instanceof CallError && ['Unavailable', 'DeadlineExceeded'].includes(error.name)
    if (!isLate) throw error
  })
  return made
}

/** Returns the calls since `startCalls`, when all of them have ended. */
export async function stopCalls(): Promise<MadeCall[]> {
  clearInterval(calling)
  const made = await Promise.all(calls)
  calls = []
  return made
}

/** Returns how many calls of other peers an adapter has served on this peer since its start. */
export const countAdapted = (): number =>
  peer!.status().answered.reduce((sum, { version, running, count }) => sum + (version === running ? 0 : count), 0)

/** @returns the peer's addresses */
export async function start(configuration: Record<string, unknown>, rootBytes: Uint8Array): Promise<string[]> {
  peer = await startHere(configuration, rootBytes)
  return peer.addresses()
}

/** Returns how many peers this one knows, itself included. */
export const countKnown = (): number => peer!.status().peers.length

/** Returns what happened since the previous call. */
export const takeMoments = (): Moment[] => observer.take().moments

/** Injects an upgrade file from the peer's own host, so that the upload does not cross its link. */
export async function inject(path: string, rootBytes: Uint8Array): Promise<void> {
  const file = await openUpgradeFile(path)
  const client = await createClient({ root: rootBytes, peers: peer!.addresses() })
  await client.injectUpgrade(file).finally(() => Promise.all([client.close(), file.close()]))
}

export async function close(): Promise<void> {
  await peer?.close()
}
