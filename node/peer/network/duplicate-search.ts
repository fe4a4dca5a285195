/**
 * Detects processes that share one identity, for example after a data directory was copied (SPEC I7). `OwnDuplicates` looks
 * for processes with this peer's identity. `PeerDuplicates` checks whether two sessions of another peer lead to different
 * processes.
 */

import { randomBytes } from 'node:crypto'
import { setTimeout as delay } from 'node:timers/promises'
import { Refusal } from '../../../src/errors.ts'
import { type DuplicateStatus, OwnProcess } from '../../../src/overlay/membership/duplicate-election.ts'
import type { Contact } from '../../../src/overlay/membership/passive-view.ts'
import type { AttestationForm } from '../../../src/overlay/protocol/attestation.ts'
import { createPeerKey } from '../keys/peer-key.ts'
import {
  ATTEST,
  type AttestRequest,
  AttestWire,
  inquire,
  OPEN_TIMEOUT_MS,
  type ProcessPair,
  type Respondent,
  serveAttest,
  WireRespondent
} from './attest-protocol.ts'
import type { Network } from './network.ts'
import type { Libp2pTransport } from './transport.ts'
import { protocolOf, type Wire } from './wire.ts'

const TICK_MS = 5_000
/** How often duplicate processes check that both are still alive. The interval is short enough for several checks per lease period. */
const SEARCH_MS = 20_000
/** The maximum interval between searches when no process responds. */
const MAX_SEARCH_MS = 5 * 60_000
/** The minimum interval between dials of suspected addresses. */
const SUSPECT_MS = 60_000
/**
 * How many intermediaries are remembered. An intermediary is a peer that forwarded a request to this process, so it may be
 * connected to the duplicate.
 */
const MAX_INTERMEDIARIES = 8

export interface OwnDuplicatesInit {
  readonly network: Pick<Network, 'peer' | 'fleet' | 'serve' | 'wire' | 'reachable' | 'addresses'>
  readonly form: AttestationForm
  /** Returns the known addresses of a peer. */
  addressesOf(peer: string): readonly string[]
  /** Called when this process's role or its set of known duplicates changes. */
  changed(status: DuplicateStatus): void
  failed(error: unknown): void
  /** Whether this process had yielded to a duplicate before it was restarted. @default false */
  readonly hasYielded?: boolean
  /** How often the status is checked while duplicates are known, in milliseconds. @default 5000 */
  readonly tickMs?: number
  /** Whether a search may start a temporary libp2p node. Without one, only a common neighbour finds a duplicate. @default true */
  readonly maySearch?: boolean
}

/**
 * Responds to attestation requests and searches for other processes with this peer's identity. A search starts only when this
 * process sees a record that was signed with this peer's key, but not by this process. Searches continue for as long as a
 * duplicate is known.
 */
export class OwnDuplicates {
  readonly #init: OwnDuplicatesInit
  readonly #process: OwnProcess
  readonly #self: Respondent = { ask: async (chain) => this.#attest(chain), close: () => undefined }
  #intermediaries: readonly string[] = []
  #status: DuplicateStatus = { role: 'undecided', others: [] }
  /** Last known addresses of other processes. */
  #elsewhere: readonly string[] = []
  /** Addresses that have not been dialled yet. They come from records that this process did not sign. */
  #suspected: string[] = []
  #suspectAt = 0
  #searchAt = 0
  #searchMs = SEARCH_MS
  #searching: Promise<void> | undefined
  #timer: NodeJS.Timeout | undefined
  readonly #closing = new AbortController()

  constructor(init: OwnDuplicatesInit) {
    this.#init = init
    const draw = (): string => randomBytes(8).toString('hex')
    const { network, form, hasYielded = false } = init
    this.#process = new OwnProcess({ peer: network.peer, form, draw, hasYielded })
  }

  /** Starts serving the protocol. Call this before the network accepts connections, which may be compared at once. */
  async serve(): Promise<void> {
    await serveAttest(this.#init.network, (request, from) => this.#answer(request, from))
  }

  get status(): DuplicateStatus {
    return this.#status
  }

  /** Called whenever this peer gets its first neighbour, or loses its last one. */
  onNeighbours(hasNeighbours: boolean): void {
    this.#process.onNeighboursChanged(hasNeighbours, performance.now())
  }

  /** Reports the addresses in a record that has this peer's key but was not signed by this process. */
  suspect(addresses: readonly string[]): void {
    const own = this.#init.network.addresses()
    if (this.#init.maySearch === false) return
    this.#suspected = addresses.filter((address) => !own.includes(address))
    this.#tick()
  }

  async close(): Promise<void> {
    this.#closing.abort()
    clearInterval(this.#timer)
    await this.#searching
  }

  async #answer({ chain, of }: AttestRequest, from: string): Promise<Uint8Array | undefined> {
    const { network } = this.#init
    if (of === undefined || of === network.peer) {
      const others = this.#intermediaries.filter((one) => one !== from)
      this.#intermediaries = [from, ...others].slice(0, MAX_INTERMEDIARIES)
      return this.#attest(chain)
    }
    if (!network.reachable(of)) return undefined
    const wire = new AttestWire(await network.wire(of, [], ATTEST, AbortSignal.timeout(OPEN_TIMEOUT_MS)))
    try {
      return await wire.ask({ chain })
    } finally {
      void wire.close()
    }
  }

  #attest(chain: readonly Uint8Array[]): Uint8Array {
    this.#process.addresses = this.#init.network.addresses()
    const attestation = this.#process.attest(chain, performance.now())
    this.#update()
    return attestation
  }

  /** Reports status changes, and keeps the timer running for as long as a duplicate may exist. */
  #update(): void {
    const status = this.#process.status(performance.now())
    const before = this.#status
    this.#status = status
    const found = status.others.flatMap(({ addresses }) => addresses)
    if (found.length > 0) this.#elsewhere = found
    if (roleAndOthers(status) !== roleAndOthers(before)) this.#init.changed(status)
    const isAlone = status.others.length === 0 && status.role !== 'stopped' && this.#suspected.length === 0
    if (isAlone || this.#closing.signal.aborted) {
      clearInterval(this.#timer)
      this.#timer = undefined
    } else this.#timer ??= setInterval(() => this.#tick(), this.#init.tickMs ?? TICK_MS).unref()
  }

  #tick(): void {
    this.#update()
    if (this.#init.maySearch === false) return
    if (this.#searching !== undefined || this.#closing.signal.aborted) return
    const now = performance.now()
    // Only one of the two processes searches: the stopped one, since it is idle.
    const isSearcher = this.#status.role === 'stopped'
    if (this.#suspected.length > 0 && this.#suspectAt <= now) {
      this.#suspectAt = now + SUSPECT_MS
      this.#startSearch(this.#suspected.splice(0))
    } else if (isSearcher && this.#searchAt <= now) this.#startSearch(this.#elsewhere)
  }

  #startSearch(addresses: readonly string[]): void {
    this.#searching = this.#search(addresses)
      .catch((error: unknown) => this.#init.failed(error))
      .finally(() => {
        this.#searching = undefined
      })
  }

  async #search(addresses: readonly string[]): Promise<void> {
    const { network, form, addressesOf } = this.#init
    const intermediaries = this.#intermediaries.map((peer) => ({ peer, addresses: addressesOf(peer) }))
    const contacts = [
      ...addresses.map((address) => ({ peer: network.peer, addresses: [address] })),
      ...intermediaries.filter((one) => one.addresses.length > 0)
    ]
    const { peer, fleet } = network
    const isFound = await findProcess({ peer, fleet, form, contacts, self: this.#self, signal: this.#closing.signal })
    this.#searchMs = isFound ? SEARCH_MS : Math.min(2 * this.#searchMs, MAX_SEARCH_MS)
    this.#searchAt = performance.now() + this.#searchMs
    this.#update()
  }
}

/** Serializes the part of a status that operators see. The times at which the duplicates were last seen are omitted. */
const roleAndOthers = ({ role, others }: DuplicateStatus): string =>
  JSON.stringify([role, others.map(({ process, addresses }) => [process, addresses])])

interface Search {
  readonly peer: string
  readonly fleet: string
  readonly form: AttestationForm
  readonly self: Respondent
  /** The possible addresses of the duplicate, followed by peers that may be connected to it. */
  readonly contacts: readonly Contact[]
  readonly signal: AbortSignal
}

/**
 * Tries each contact until a duplicate is found. libp2p refuses to dial its own peer id, so the search uses a temporary node
 * with a new key.
 */
async function findProcess(search: Search): Promise<boolean> {
  const { contacts, signal } = search
  // This module is loaded before a peer's objects serve, and libp2p is not.
  const libp2p = await import('./transport.ts')
  const transport = new libp2p.Libp2pTransport(
    await libp2p.createNode({ key: await createPeerKey(), listen: [] }, () => false)
  )
  const end = (): void => void transport.close()
  signal.addEventListener('abort', end)
  try {
    for (const contact of contacts) {
      if (signal.aborted) return false
      if (await inquireAt(transport, contact, search).catch(ignoreRefusal)) return true
      // The next address of the same peer needs a new connection.
      await transport.hangUp(contact.peer, true)
    }
    return false
  } finally {
    signal.removeEventListener('abort', end)
    await transport.close()
  }
}

async function inquireAt(
  transport: Libp2pTransport,
  contact: Contact,
  { peer, fleet, form, self }: Search
): Promise<boolean> {
  const open = async (signal: AbortSignal) => {
    await transport.dial(contact.peer, [...contact.addresses], signal)
    return await transport.open(contact.peer, protocolOf(fleet, ATTEST), signal)
  }
  const other = new WireRespondent(open, contact.peer === peer ? undefined : peer)
  try {
    return (await inquire(peer, form, [self, other])) !== undefined
  } finally {
    other.close()
  }
}

/** Ignores a contact that is unreachable or is not a peer, so that the remaining contacts are still tried. */
function ignoreRefusal(error: unknown): undefined {
  if (!(error instanceof Refusal)) throw error
}

/** Per-peer limits on the open sessions that are tracked for comparison, and on queued comparisons. */
const MAX_SESSIONS = 4
const MAX_WAITING = 8
/**
 * The maximum time for which a new session's messages are held while the sessions are compared. A limit is needed because a
 * dead connection never responds.
 */
const HOLD_MS = 1_000
/** How many times a comparison is attempted if a session does not respond, and the delay between attempts. */
const MAX_ATTEMPTS = 3
const PAUSE_MS = 5_000

export interface PeerDuplicatesInit {
  readonly fleet: string
  readonly form: AttestationForm
  /** Called when a peer turns out to have two live processes. */
  found(peer: string, processes: ProcessPair): void
  failed(error: unknown): void
  /** The delay between attempts at a comparison, in milliseconds. @default 5000 */
  readonly pauseMs?: number
}

/**
 * Compares the sessions of a peer that has two connections to this peer. Usually the older connection is about to close. If
 * both connections lead to live processes, the inquiry also tells each process about the other process.
 */
export class PeerDuplicates {
  readonly #init: PeerDuplicatesInit
  /** The wires of a peer's sessions, the oldest first. */
  readonly #sessions = new Map<string, readonly Wire[]>()
  /** The pending comparisons for each peer. A peer's comparisons run one at a time. */
  readonly #comparing = new Map<string, { waiting: number; last: Promise<boolean> }>()
  readonly #closing = new AbortController()

  constructor(init: PeerDuplicatesInit) {
    this.#init = init
  }

  /**
   * Registers a new session. Returns undefined if the peer has no other open session. Otherwise returns a promise that resolves
   * within HOLD_MS and indicates whether to accept the session's messages. The messages are rejected if the session's process
   * has yielded to a duplicate.
   */
  onSession(wire: Wire): Promise<boolean> | undefined {
    const { peer } = wire
    const open = (this.#sessions.get(peer) ?? []).filter((one) => one.open).slice(1 - MAX_SESSIONS)
    this.#sessions.set(peer, [...open, wire])
    if (open.length === 0) return undefined
    return new Promise((resolve) => {
      const timer = setTimeout(() => resolve(true), HOLD_MS)
      const compared = open.map((older) => this.#queue(older, wire))
      void Promise.all(compared).then((accepted) => {
        clearTimeout(timer)
        resolve(accepted.every((one) => one))
      })
    })
  }

  /** Called when the last connection to a peer has closed. */
  onDisconnected(peer: string): void {
    this.#sessions.delete(peer)
  }

  close(): void {
    this.#closing.abort()
  }

  /** Queues a comparison and resolves with whether to accept the newer session. */
  async #queue(older: Wire, newer: Wire): Promise<boolean> {
    const { peer } = newer
    const comparing = this.#comparing.get(peer) ?? { waiting: 0, last: Promise.resolve(true) }
    if (comparing.waiting >= MAX_WAITING) return true
    this.#comparing.set(peer, comparing)
    comparing.waiting += 1
    comparing.last = comparing.last
      .then(() => this.#compare(older, newer))
      .catch((error: unknown) => {
        if (!this.#closing.signal.aborted) this.#init.failed(error)
        return true
      })
      .finally(() => {
        comparing.waiting -= 1
        if (comparing.waiting === 0) this.#comparing.delete(peer)
      })
    return await comparing.last
  }

  async #compare(older: Wire, newer: Wire): Promise<boolean> {
    const { fleet, form, found, pauseMs = PAUSE_MS } = this.#init
    const { signal } = this.#closing
    const protocol = protocolOf(fleet, ATTEST)
    // A wire on the same connection leads to the same process as the session.
    const behind = (session: Wire) => new WireRespondent((timeout) => session.beside(protocol, timeout))
    for (let attempt = 0; attempt < MAX_ATTEMPTS && older.open && newer.open && !signal.aborted; attempt++) {
      if (attempt > 0) await delay(pauseMs, undefined, { signal })
      const respondents = [behind(older), behind(newer)] as const
      try {
        const processes = await inquire(newer.peer, form, respondents)
        if (processes !== undefined) found(newer.peer, processes)
        return processes?.[1].role !== 'stopped'
      } catch (error) {
        // A Refusal usually means that the older connection is dead and will close soon.
        if (!(error instanceof Refusal)) throw error
      } finally {
        for (const one of respondents) one.close()
      }
    }
    return true
  }
}
