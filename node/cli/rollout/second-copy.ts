/**
 * Watches an injected upgrade until a second peer has all of its code (SPEC B11). Until then, the roll-out depends on the peer that
 * took the upgrade. If that peer stops responding, the watch sends the missing pieces to another peer.
 */

import { setTimeout as delay } from 'node:timers/promises'
import { attempt, Refusal, toRefusal } from '../../../src/errors.ts'
import { openUpgradeFile } from '../../peer/bundles/upgrade-file.ts'
import { peerOfAddress } from '../../peer/network/addresses.ts'
import { countdown, within } from '../../peer/process-protocol/deadlines.ts'
import { isAwaited, isStoredAt, listOtherHolders, listOtherReachable } from '../../peer/status/report/code-holders.ts'
import { isGone, nameIn } from '../../peer/status/report/peer-status.ts'
import type { LoggedUpgrade, PeerStatus, Status } from '../../peer/status/report/status.ts'
import { isRemoved } from '../../peer/status/rollout/upgrade-end.ts'
import type { Terminal } from '../command-output.ts'
import { askEach, type Connect, type Connection, dialAddresses } from '../connection.ts'

const FIRST_POLL_MS = 50
const LAST_POLL_MS = 1_000
/** A host that has lost its power closes no connection, so silence has to count as a failure. */
const SILENCE_MS = 10_000
/** The number of peers that each poll asks directly, and the number to which a command may turn if its peer fails. */
const MAX_ASKED = 3
const MAX_FALLBACKS = 8

/** An upgrade that a peer has accepted. */
export interface Injection {
  connect: Connect
  root: Uint8Array
  /** The addresses that the command was given. */
  given: readonly string[]
  /** The upgrade file. */
  path: string
  version: number
  hash: string
  /** The peer to which the command was connected when it began to send. */
  receiver: string
  /** The last status that the command has read. */
  status: Status
}

export interface Copies {
  /** The peers that were seen to have all the code. */
  holders: string[]
  /** What the operator is told. It is empty if the fleet has no other peer, or if no peer needs the code. */
  lines: string[]
}

export interface WatchLimits {
  forMs: number
  /** Ends the watch after one more poll. */
  signal?: AbortSignal
  /** @default SILENCE_MS */
  silenceMs?: number
}

const leadsTo = (address: string, peer: string): boolean => attempt(() => peerOfAddress(address)) === peer

/** A peer may publish any string as its address, and one malformed address would make the whole connection fail. */
const listAddresses = (one: PeerStatus): string[] => dialAddresses(one).filter((address) => leadsTo(address, one.peer))

/** Returns the addresses of the peers to which a command turns if the queried peer fails. */
export const listFallbacks = (status: Status): string[] =>
  listOtherReachable(status).slice(0, MAX_FALLBACKS).flatMap(listAddresses)

/** Every peer fetches the newest version. An older one is sent again only for the peers that are waiting for its code. */
function isWanted(status: Status, upgrade: LoggedUpgrade): boolean {
  if (isRemoved(upgrade)) return false
  return upgrade === status.log.at(-1) || isAwaited({ peers: listOtherReachable(status) }, upgrade)
}

/** It keeps one invariant: `#holder` is the last peer that has acknowledged the whole upgrade. */
class CopyWatch implements AsyncDisposable {
  readonly #injection: Injection
  readonly #terminal: Terminal
  readonly #silenceMs: number
  readonly #lines: string[] = []
  /** The peers that have stopped responding. The other peers notice that only after a while. */
  readonly #failed = new Set<string>()
  #holder: string
  #status: Status
  #connection: Connection | undefined
  /** Why the last poll has failed, or undefined if it has not. */
  #failure: Refusal | undefined

  constructor(injection: Injection, terminal: Terminal, silenceMs: number) {
    this.#injection = injection
    this.#terminal = terminal
    this.#silenceMs = silenceMs
    this.#holder = injection.receiver
    this.#status = injection.status
  }

  async run({ forMs, signal }: WatchLimits): Promise<Copies> {
    const timeLeft = countdown(forMs)
    const seen = this.#isCurrent ? this.#conclude([]) : undefined
    if (seen !== undefined) return seen
    if (forMs === 0 && this.#isCurrent) return this.#giveUp()
    for (let pauseMs = FIRST_POLL_MS; ; pauseMs = Math.min(2 * pauseMs, LAST_POLL_MS)) {
      const isLast = timeLeft() <= 0 || signal?.aborted === true
      // The records usually tell within the first second, and they need no further connection.
      const found = await this.#poll(isLast || pauseMs === LAST_POLL_MS).catch(toRefusal)
      this.#failure = found instanceof Refusal ? found : undefined
      if (found instanceof Refusal) await this.#disconnect()
      else if (found !== undefined) return found
      if (isLast) return this.#giveUp()
      await pause(Math.min(pauseMs, timeLeft()), signal)
    }
  }

  /** Whether the last status shows the holder after it has accepted the upgrade. With no other peer, no later one can tell more. */
  get #isCurrent(): boolean {
    const { peer, log, fork } = this.#status
    const isAfterwards = [...log, ...fork].some(({ hash }) => hash === this.#injection.hash)
    return peer === this.#holder && (isAfterwards || listFallbacks(this.#status).length === 0)
  }

  /** A connection tries its addresses in order, so the holder comes last once it has failed. */
  #listContacts(): string[] {
    const own = this.#status.peers.filter(({ self }) => self).flatMap(listAddresses)
    const all = [...new Set([...this.#injection.given, ...own, ...listFallbacks(this.#status)])]
    const holder = all.filter((address) => leadsTo(address, this.#holder))
    const others = all.filter((address) => !holder.includes(address))
    return this.#failure === undefined ? [...holder, ...others] : [...others, ...holder]
  }

  async #poll(asksOthers: boolean): Promise<Copies | undefined> {
    const { connect, root, hash } = this.#injection
    this.#connection ??= await connect(root, this.#listContacts())
    const silent = (): Refusal => new Refusal('Unreachable', 'the peer did not respond')
    const status = await within(this.#connection.status(), this.#silenceMs, silent)
    if (status.peer !== this.#holder) {
      await this.#sendAgain(this.#connection, status)
      return await this.#poll(false)
    }
    this.#status = status
    const concluded = this.#conclude([])
    if (concluded !== undefined || !asksOthers) return concluded
    const asked = listOtherReachable(status).slice(0, MAX_ASKED)
    const contacts = asked.map((one) => ({ peer: one.peer, addresses: listAddresses(one) }))
    const told = await askEach(connect, root, contacts, (one) => one.status())
    return this.#conclude(
      told.filter((one) => one.peer !== this.#holder && isStoredAt(one, hash)).map(({ peer }) => peer)
    )
  }

  /** The peer asks only for the pieces that it lacks. */
  async #sendAgain(connection: Connection, status: Status): Promise<void> {
    const { path, version } = this.#injection
    await using file = await openUpgradeFile(path)
    await connection.injectUpgrade(file, (done, of) =>
      this.#terminal.progress?.(`sending version ${version}`, done / of)
    )
    const former = nameIn(status, this.#holder)
    const next = nameIn(status, status.peer)
    this.#lines.push(`${former} stopped responding, so the rest of version ${version} was sent to ${next}`)
    this.#failed.add(this.#holder)
    this.#failed.delete(status.peer)
    this.#holder = status.peer
  }

  /** Returns undefined while it is worth waiting. @param confirmed the other peers that have said themselves that they have the code */
  #conclude(confirmed: readonly string[]): Copies | undefined {
    const { hash, version } = this.#injection
    const peers = this.#status.peers.map((one) => (this.#failed.has(one.peer) ? { ...one, missed: true } : one))
    const status = { ...this.#status, peers }
    const upgrade = status.log.find((one) => one.hash === hash)
    // No peer starts a branch of a fork, which the status lists apart from the upgrade log.
    if (upgrade === undefined) return this.#result([])
    const [second] = [...listOtherHolders(status, upgrade).map(({ peer }) => peer), ...confirmed]
    if (second !== undefined) {
      const names = `${nameIn(status, this.#holder)} and ${nameIn(status, second)}`
      return this.#result([second], `${names} have all the code, so the roll-out no longer depends on one host`)
    }
    if (!isWanted(status, upgrade) || status.peers.every((one) => one.self || isGone(one))) return this.#result([])
    if (listOtherReachable(status).length > 0) return undefined
    const holder = nameIn(status, this.#holder)
    return this.#result([], `only ${holder} has the code of version ${version}, because no other peer is reachable`)
  }

  #giveUp(): Copies {
    const holder = nameIn(this.#status, this.#holder)
    const cause = this.#failure === undefined ? '' : ` (${this.#failure.problem})`
    const fact = `no second peer is known to have all the code of version ${this.#injection.version} yet${cause}`
    return this.#result(
      [],
      `${fact}, so the roll-out still depends on ${holder}. If that host fails, run this command again`
    )
  }

  #result(others: readonly string[], ...lines: string[]): Copies {
    return { holders: [this.#holder, ...others], lines: [...this.#lines, ...lines] }
  }

  async #disconnect(): Promise<void> {
    const connection = this.#connection
    this.#connection = undefined
    await connection?.close()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#disconnect()
  }
}

async function pause(ms: number, signal: AbortSignal | undefined): Promise<void> {
  try {
    await delay(Math.max(0, ms), undefined, { signal })
  } catch (error) {
    if (signal?.aborted !== true) throw error
  }
}

/** Resolves when a second peer has the code, when no peer can get it, or when the time is over. A failure of a peer is no error. */
export async function awaitSecondCopy(injection: Injection, terminal: Terminal, limits: WatchLimits): Promise<Copies> {
  await using watch = new CopyWatch(injection, terminal, limits.silenceMs ?? SILENCE_MS)
  return await watch.run(limits)
}
