/**
 * Replaces damaged log entries, statements and trust roots in the store with copies from other peers (SPEC D32). This runs
 * before the core starts, because the core's decisions depend on these items. They are signed, so any peer may supply them.
 */

import { dirname } from 'node:path'
import type { Logger } from 'pino'
import { attempt, Refusal } from '../../../src/errors.ts'
import { sliceOf } from '../../../src/overlay/gossip/anti-entropy.ts'
import type { Contact } from '../../../src/overlay/membership/passive-view.ts'
import { MAX_SLICES, type Message } from '../../../src/overlay/protocol/messages.ts'
import { entryKey, keptBytes, rootKey, SIGNED_KEYS, statementKey } from '../../../src/overlay/protocol/snapshot.ts'
import type { Trust } from '../../../src/trust/trust.ts'
import type { Head } from '../../../src/upgrade/log.ts'
import type { PeerKey } from '../keys/peer-key.ts'
import type { Network } from '../network/network.ts'
import type { Store } from '../store/store.ts'
import { readNewestTicket } from './joining/own-ticket.ts'
import { PeerChanges } from './peer-changes.ts'

/** The timeout for one peer's response. A peer that does not have the item does not respond at all. */
const RESPONSE_TIMEOUT_MS = 3_000
/** The time limit for the whole repair. */
const REPAIR_TIMEOUT_MS = 60_000
/** The maximum number of log heads in one digest. */
const MAX_TIPS = 16

export interface StoreRepairInit {
  store: Store
  /** The trust root from the file that the peer was started with. */
  trust: Trust
  key: PeerKey
  bootstrap: readonly Contact[]
  /** Path of the ticket for a private fleet. */
  ticket: string | null
  /** Path of the store, for messages. */
  file: string
  log: Logger
  borrowed?: { openNetwork(): Promise<Network> } | undefined
}

/** @throws Refusal DamagedStore if the reachable peers cannot replace everything */
export async function repairStore(init: StoreRepairInit): Promise<void> {
  const { store, trust, key, bootstrap, log, file } = init
  log.warn(
    { damaged: [...store.damaged] },
    'entries, statements or roots in the store are damaged; fetching them from other peers'
  )
  const kept = (store.read().get('contacts') ?? []) as readonly Contact[]
  const ticket = init.ticket === null ? undefined : await readNewestTicket(init.ticket, dirname(file))
  const createOwn = async (): Promise<Network> =>
    (await import('../network/own-network.ts')).createNetwork({ key, listen: [], fleet: trust.fleet })
  const network = await (init.borrowed?.openNetwork() ?? createOwn())
  const repair = new Repair(init, network, ticket)
  try {
    const asked = Promise.all([...bootstrap, ...kept].map((contact) => repair.ask(contact)))
    // Stop as soon as everything is replaced, without waiting for unresponsive peers.
    await Promise.race([asked, repair.whole()])
  } finally {
    repair.close()
    await network.close()
  }
  if (store.damaged.size === 0) return log.info('the store is repaired')
  const fix =
    'start the peer with a reachable --bootstrap address, so that it can fetch the damaged values from another peer'
  throw new Refusal('DamagedStore', `${file} is damaged (the values of ${[...store.damaged].join(', ')})`, { fix })
}

/** One repair run. It requests the damaged items from other peers, and stores only items whose signatures are valid. */
class Repair {
  readonly #init: StoreRepairInit
  readonly #network: Network
  readonly #ticket: string | undefined
  readonly #changes = new PeerChanges()
  #trust: Trust
  #isOver = false

  constructor(init: StoreRepairInit, network: Network, ticket: string | undefined) {
    this.#ticket = ticket
    this.#init = init
    this.#network = network
    this.#trust = init.trust
    this.#rotate(keptBytes(init.store.read(), 'root/'))
    network.start({
      connected: () => undefined,
      disconnected: () => undefined,
      message: (_, message) => {
        if (message.kind === 'delta') this.#receive(message)
      },
      validate: () => 'ignore',
      published: () => undefined,
      addresses: () => undefined
    })
  }

  async ask({ peer, addresses }: Contact): Promise<void> {
    const { store, log } = this.#init
    const ticket = this.#ticket
    try {
      await this.#network.connect(peer, [...addresses])
    } catch (error) {
      if (!(error instanceof Refusal)) throw error
      log.info({ peer, reason: error.message }, 'could not reach a peer to repair the store')
      return
    }
    if (ticket !== undefined) this.#network.send(peer, { kind: 'ticket', ticket, ...this.#rootField })
    const keys = SIGNED_KEYS.flatMap((kind) => [...store.damaged].filter((key) => key.startsWith(kind)).sort())
    for (const key of keys) {
      if (this.#isOver) return
      if (!store.damaged.has(key)) continue
      this.#network.send(peer, this.#digestRequesting(key))
      await this.#changes.until(() => (store.damaged.has(key) ? undefined : true), RESPONSE_TIMEOUT_MS)
    }
  }

  /** Resolves when nothing is damaged any more, or after `REPAIR_TIMEOUT_MS`. */
  async whole(): Promise<void> {
    await this.#changes.until(() => (this.#init.store.damaged.size === 0 ? true : undefined), REPAIR_TIMEOUT_MS)
  }

  close(): void {
    this.#isOver = true
    this.#changes.close()
  }

  get #rootField(): { root?: Head } {
    const { version, hash } = this.#trust.root
    return version === 1 ? {} : { root: { version, hash } }
  }

  /** Builds a digest that makes a peer respond with this item, the items that follow it, and little else. */
  #digestRequesting(key: string): Message {
    const { store } = this.#init
    const heads = [...store.read().keys(), ...store.damaged]
      .filter((one) => one.startsWith('entry/'))
      .map(parseStoreKey)
    const { version, hash } = parseStoreKey(key)
    const last = key.startsWith('entry/') ? version - 1 : Math.max(0, ...heads.map((one) => one.version))
    return {
      kind: 'digest',
      ...this.#rootField,
      tips: heads.filter((one) => one.version === last).slice(0, MAX_TIPS),
      statements: [],
      slice: [sliceOf(hash, MAX_SLICES), MAX_SLICES],
      records: [],
      room: 0,
      answer: false
    }
  }

  #receive({ roots = [], entries, statements }: Extract<Message, { kind: 'delta' }>): void {
    if (this.#isOver) return
    this.#rotate(roots)
    const trust = this.#trust
    const found = [
      ...trust.roots.map((root) => [rootKey(root), root.bytes] as const),
      ...opened(entries, trust.openEntry).map((entry) => [entryKey(entry), entry.bytes] as const),
      ...opened(statements, trust.openStatement).map(({ hash, bytes }) => [statementKey(hash), bytes] as const)
    ]
    const { store } = this.#init
    const put = found.filter(([key]) => store.damaged.has(key)).map(([key, bytes]): [string, unknown] => [key, bytes])
    if (put.length > 0) store.commit({ put, delete: [] })
    this.#changes.notify()
  }

  /** Applies trust roots in order, and stops at the first root that is not a valid successor. */
  #rotate(roots: readonly Uint8Array[]): void {
    for (const bytes of roots) {
      const next = attempt(() => this.#trust.withRoot(bytes))
      if (next instanceof Refusal) return
      this.#trust = next
    }
  }
}

/** Returns the valid items and ignores the rest. Once the core is running, it deals with peers that send invalid items. */
function opened<Item>(all: readonly Uint8Array[], open: (bytes: Uint8Array) => Item): Item[] {
  return all
    .map((bytes) => attempt(() => open(bytes)))
    .filter((one): one is Awaited<Item> & Item => !(one instanceof Refusal))
}

/** Parses the version and hash from a store key of the form `entry/0000002/⟨hash⟩` or `statement/⟨hash⟩`. */
function parseStoreKey(key: string): Head {
  const [, version = '', hash] = key.split('/')
  return hash === undefined ? { version: 0, hash: version } : { version: Number(version), hash }
}
