/**
 * One end of a connection over which individual costs are measured, run by a `Worker`. It uses the daemon's network
 * layer, piece store and signature verification in isolation.
 */

import { randomBytes } from 'node:crypto'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createArchive } from '../../../node/peer/bundles/archive.ts'
import { type Bundles, openBundles } from '../../../node/peer/bundles/bundles.ts'
import { createPeerKey } from '../../../node/peer/keys/peer-key.ts'
import type { Network } from '../../../node/peer/network/network.ts'
import { createNetwork } from '../../../node/peer/network/own-network.ts'
import type { Message } from '../../../src/overlay/protocol/messages.ts'
import { openTrust, type Trust } from '../../../src/trust/trust.ts'
import { pieceRange } from '../../../src/upgrade/piece-lookup.ts'
import { pieceTable } from '../../../src/upgrade/piece-table.ts'
import { median } from './comparison.ts'

const NO_HASH = '0'.repeat(64)
const WARMING = 8
const BUNDLE_BYTES = 2 ** 20

let network: Network | undefined
/** The callbacks of pending requests. Responses arrive in order. */
const asked: (() => void)[] = []

/** Returns the total CPU time of this process, in milliseconds. */
export function cpuMs(): number {
  const { user, system } = process.cpuUsage()
  return (user + system) / 1000
}
const shortest: Extract<Message, { kind: 'want' }> = { kind: 'want', bundle: NO_HASH, index: 0 }

export async function open(fleet: string): Promise<{ peer: string; addresses: string[] }> {
  network = await createNetwork({ key: await createPeerKey(), listen: ['/ip4/127.0.0.1/tcp/0'], fleet })
  const own = network
  own.start({
    connected: () => undefined,
    disconnected: () => undefined,
    // A request is a piece or a `want` with index 0. A response is a `want` with index 1.
    message: (peer, message) => {
      if (message.kind === 'want' && message.index === 1) return asked.shift()?.()
      own.send(peer, { ...shortest, index: 1 })
    },
    validate: () => {
      judge?.judge()
      return 'accept'
    },
    published: () => undefined,
    addresses: () => undefined
  })
  return { peer: own.peer, addresses: own.addresses() }
}

export async function connect(peer: string, addresses: string[]): Promise<void> {
  await network!.connect(peer, addresses)
}

/** Sends `count` messages of `length` bytes, with `abreast` messages in flight. A length of 0 selects the shortest message. */
export async function exchange(peer: string, count: number, length: number, abreast: number): Promise<void> {
  const bytes = randomBytes(length)
  const some = async () => {
    for (let index = 0; index < count / abreast; index++) {
      const answer = new Promise<void>((resolve) => {
        asked.push(resolve)
      })
      network!.send(peer, length === 0 ? shortest : { kind: 'piece', bundle: NO_HASH, index: 0, bytes })
      await answer
    }
  }
  await Promise.all(Array.from({ length: abreast }, some))
}

/** Publishes `count` broadcasts of `length` bytes, one every `everyMs`. */
export async function publish(count: number, length: number, everyMs: number): Promise<void> {
  for (let index = 0; index < count; index++) {
    network!.publish('entry', randomBytes(length))
    await new Promise((resolve) => setTimeout(resolve, everyMs))
  }
}

/** Verifies, stores, reads and unpacks the pieces of `count` bundles. @returns the CPU milliseconds per KiB for each operation */
export async function disk(count: number): Promise<Record<string, number>> {
  const directory = await mkdtemp(join(tmpdir(), 'upstart-probe-'))
  const bundles = await openBundles(directory)
  try {
    // Warm up first, because a peer starts its threads and compiles their code only once.
    for (let warming = 0; warming < WARMING; warming++) await parts(bundles, BUNDLE_BYTES)
    const all: Record<string, number>[] = []
    for (let bundle = 0; bundle < count; bundle++) all.push(await parts(bundles, BUNDLE_BYTES))
    // Use the median, because some bundles take twice as long as others.
    return Object.fromEntries(Object.keys(all[0]!).map((part) => [part, median(all.map((one) => one[part]!))]))
  } finally {
    await bundles.close()
    await rm(directory, { recursive: true, force: true })
  }
}

/** Processes one bundle of `length` bytes, and returns the CPU milliseconds per KiB for each operation. */
async function parts(bundles: Bundles, length: number): Promise<Record<string, number>> {
  const archive = await createArchive(new Map([['ballast', randomBytes(length)]]))
  const table = pieceTable(archive)
  const taken: Record<string, number> = {}
  const timed = async (part: string, work: () => Promise<unknown>) => {
    const before = cpuMs()
    await work()
    taken[part] = (cpuMs() - before) / (table.length / 1024)
  }
  const each = async (work: (index: number) => Promise<unknown>) => {
    for (const index of table.pieces.keys()) await work(index)
  }
  const bytesOf = (index: number) => {
    const { offset, length: own } = pieceRange(table, index)
    return archive.subarray(offset, offset + own)
  }
  await timed('store', () => each((index) => bundles.store(table, index, bytesOf(index))))
  await timed('read', () => each((index) => bundles.read(table.sha256, index)))
  await timed('unpack', () => bundles.unpack(table))
  return taken
}

/** Verifies one entry per call, as a daemon does for each new broadcast. */
class Judge {
  readonly #root: Uint8Array
  readonly #entries: readonly Uint8Array[]
  #trust: Trust
  #next = 0

  constructor(root: Uint8Array, entries: readonly Uint8Array[]) {
    this.#root = root
    this.#entries = entries
    this.#trust = openTrust(root)
  }

  judge(): void {
    // A `Trust` caches the entries that it has verified, so each pass needs a new instance.
    if (this.#next === 0) this.#trust = openTrust(this.#root)
    this.#trust.openEntry(this.#entries[this.#next]!)
    this.#next = (this.#next + 1) % this.#entries.length
  }
}
let judge: Judge | undefined

/** From now on, each received broadcast causes one of these entries to be verified. */
export function verify(root: Uint8Array, entries: readonly Uint8Array[]): void {
  judge = new Judge(root, entries)
}

export async function close(): Promise<void> {
  await network?.close()
}
