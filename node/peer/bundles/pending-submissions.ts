/**
 * Receives the upgrades and statements that operators inject (SPEC D25). An upgrade's log entry is accepted only once its
 * bundle is complete, verified and durable on this peer. Until then, the response lists the missing pieces.
 */
import { setBounded } from '../../../src/caches.ts'
import { Refusal } from '../../../src/errors.ts'
import type { PeerQueries } from '../../../src/overlay/peer-queries.ts'
import type { BundleTable } from '../../../src/upgrade/manifest.ts'
import type { Bundles, MakeRoom } from '../bundles/bundles.ts'
import type { EntryAnswer } from '../network/operator-protocol.ts'

/** The maximum number of upgrades that one connection may upload at the same time. */
const MAX_PENDING = 4

export interface PendingSubmissionsInit {
  peer: Pick<PeerQueries, 'checkEntry'>
  bundles: Bundles
  /** @default no bundle is removed */
  makeRoom?: MakeRoom
  /** Passes a statement, or an entry with a complete bundle, to the core. Resolves when it is durable. @throws Refusal */
  inject(topic: 'entry' | 'statement', bytes: Uint8Array): Promise<string>
}

export class PendingSubmissions {
  readonly #init: PendingSubmissionsInit
  /**
   * For each connection, the bundles whose entry is valid and whose pieces are still expected. Any client can replay a signed
   * entry, so the limit applies per connection.
   */
  readonly #pending = new WeakMap<object, Map<string, BundleTable>>()

  constructor(init: PendingSubmissionsInit) {
    this.#init = init
  }

  /** @param from identifies the connection that sent the entry @throws Refusal */
  async entry(bytes: Uint8Array, from: object): Promise<EntryAnswer> {
    const { peer, bundles, makeRoom, inject } = this.#init
    // Validate the entry before storing any part of its bundle.
    const entry = peer.checkEntry(bytes)
    if (entry instanceof Refusal) throw entry
    const table = entry.manifest.bundle
    let need = missing(table, bundles.has(table.sha256))
    // Reuse identical pieces from other bundles on this disk, so that they need not be uploaded.
    if (need.length > 0) need = missing(table, await bundles.reuse(table, makeRoom))
    if (need.length > 0) {
      const pending = this.#pending.getOrInsertComputed(from, () => new Map())
      setBounded(pending, table.sha256, table, MAX_PENDING)
      return { need }
    }
    await bundles.unpack(table, makeRoom)
    const accepted = await inject('entry', bytes)
    this.#pending.get(from)?.delete(table.sha256)
    return { accepted }
  }

  /** Resolves when the piece is durable. @throws Refusal */
  async piece(bundle: string, index: number, bytes: Uint8Array, from: object): Promise<void> {
    const name = `bundle ${bundle.slice(0, 12)}`
    const table = this.#pending.get(from)?.get(bundle)
    if (table === undefined)
      throw new Refusal('WrongBundle', `${name}: its entry must be injected before its pieces`, {
        fix: 'inject the entry first'
      })
    if (index >= table.pieces.length)
      throw new Refusal('WrongBundle', `${name} has ${table.pieces.length} pieces, so there is no piece ${index}`)
    if (await this.#init.bundles.store(table, index, bytes, this.#init.makeRoom)) return
    const cause = `piece ${index} of ${name} does not match its hash in the entry`
    throw new Refusal('WrongBundle', cause, { fix: 'the upgrade file is damaged, so copy or pack it again' })
  }

  /** @throws Refusal */
  async statement(bytes: Uint8Array): Promise<string> {
    return await this.#init.inject('statement', bytes)
  }
}

/** Returns the indices of the pieces that are not set in the bit field. */
function missing(table: BundleTable, held: Uint8Array): number[] {
  return table.pieces.flatMap((_, index) => ((held[index >> 3] ?? 0) & (1 << (index & 7)) ? [] : [index]))
}
