/**
 * Performs the bundle operations that the core requests: storing, reusing and uploading pieces, and unpacking and removing
 * bundles. All uploads share one bandwidth limit. Results are posted back to the core as events.
 */

import { setTimeout as sleep } from 'node:timers/promises'
import type { Logger } from 'pino'
import { errorMessage, hasCode } from '../../../src/error-codes.ts'
import { partsOf, Refusal } from '../../../src/errors.ts'
import type { AlarmName, AlarmSubject } from '../../../src/overlay/protocol/alarms.ts'
import type { Effect, Event } from '../../../src/overlay/protocol/events.ts'
import type { BundleTable, Entry } from '../../../src/upgrade/manifest.ts'
import type { Bundles } from '../bundles/bundles.ts'
import type { Network } from '../network/network.ts'

type EffectOf<Type extends Effect['type']> = Extract<Effect, { type: Type }>
type BundleEffect = EffectOf<'send-piece' | 'store-piece' | 'reuse-pieces' | 'unpack' | 'remove-bundle'>

/** How long a repair waits for other peers. The download goes on afterwards. */
const REFETCH_MS = 30_000

/** Whether a bundle was found damaged, in this process or in a hosted one. */
export const isDamage = (error: unknown): boolean => error instanceof Error && error.name === 'WrongBundle'

export interface BundleEffectsInit {
  bundles: Bundles
  network: Pick<Network, 'sendPiece' | 'send'>
  log: Logger
  /** The bandwidth limit for all uploads combined, or null for no limit. */
  bytesPerSecond: number | null
  entries(): Iterable<Entry>
  post(event: Event): void
  /** Removes another bundle, so that a write to this bundle fits. Resolves with false if none may be removed. */
  makeRoom(bundle: string): Promise<boolean>
  alarm(name: AlarmName, text: string, about?: AlarmSubject, fix?: string): void
}

export class BundleEffects {
  readonly uploads: Uploads
  /** Completes the unpacking of a bundle. If it rejects, the bundle does not count as unpacked. */
  afterUnpacking: ((bundle: string) => Promise<void>) | undefined
  readonly #init: BundleEffectsInit
  /** The damaged bundles that are being fetched again. */
  readonly #refetched = new Map<string, PromiseWithResolvers<void>>()

  constructor(init: BundleEffectsInit) {
    this.#init = init
    const { bundles, network, bytesPerSecond } = init
    this.uploads = new Uploads({
      bytesPerSecond,
      read: (bundle, index) => bundles.read(bundle, index),
      send: (peer, bundle, index, bytes) => network.sendPiece(peer, { kind: 'piece', bundle, index, bytes })
    })
  }

  perform(effect: BundleEffect): void {
    switch (effect.type) {
      case 'send-piece':
        return void this.#send(effect)
      case 'store-piece':
        return void this.#store(effect)
      case 'reuse-pieces':
        return void this.#reuse(effect.bundle)
      case 'unpack':
        return void this.#unpack(effect.bundle)
      case 'remove-bundle':
        return void this.#remove(effect.bundle)
    }
  }

  /**
   * Returns the directory of an unpacked bundle. If the bundle is damaged and cannot be repaired from its pieces, it is fetched
   * again.
   * @throws Refusal WrongBundle until the bundle has been fetched again
   */
  async codeOf(bundle: string): Promise<string> {
    try {
      return await this.#init.bundles.path(bundle)
    } catch (error) {
      if (hasCode(error, 'WrongBundle')) this.#postWrong(bundle, error)
      throw error
    }
  }

  /**
   * Verifies the bundles of a service again, and repairs those that have been damaged since their first use (SPEC D10). A release
   * takes most of its files from earlier bundles, which are too large to verify each time. Resolves with whether any was damaged.
   * @param since when the failed work began, by `performance.now`. Something else may have found the damage first.
   */
  async repair(versions: readonly { entry: Entry }[], since = performance.now()): Promise<boolean> {
    const { bundles, log } = this.#init
    let isDamaged = false
    for (const bundle of new Set(versions.map(({ entry }) => entry.manifest.bundle.sha256))) {
      try {
        const reason = await bundles.recheck(bundle, since)
        if (reason === null) continue
        isDamaged = true
        log.warn({ bundle, reason }, 'a stored bundle is damaged, and is being repaired')
        await this.#restore(bundle)
      } catch (error) {
        log.warn({ bundle, reason: errorMessage(error) }, 'a stored bundle could not be verified or repaired')
      }
    }
    return isDamaged
  }

  async #restore(bundle: string): Promise<void> {
    try {
      await this.codeOf(bundle)
    } catch (error) {
      if (!isDamage(error)) throw error
      const { promise } = this.#refetched.getOrInsertComputed(bundle, () => Promise.withResolvers<void>())
      await Promise.race([promise, sleep(REFETCH_MS, undefined, { ref: false })])
    }
  }

  async #send({ to, bundle, index }: EffectOf<'send-piece'>): Promise<void> {
    const { network, log, post } = this.#init
    try {
      await this.uploads.send(to, bundle, index)
    } catch (error) {
      log.warn({ bundle, index, error }, 'a bundle piece could not be read')
      if (hasCode(error, 'WrongBundle')) post({ type: 'piece-lost', bundle, index })
      network.send(to, { kind: 'lack', bundle, index })
    }
    post({ type: 'piece-sent', to, bundle, index })
  }

  async #store({ bundle, index, from, bytes }: EffectOf<'store-piece'>): Promise<void> {
    const { bundles, log, post, alarm } = this.#init
    try {
      const isStored = await bundles.store(this.#table(bundle), index, bytes, this.#init.makeRoom)
      post({ type: 'piece-stored', bundle, index, from, outcome: isStored ? 'stored' : 'wrong' })
    } catch (error) {
      log.error({ bundle, index, reason: errorMessage(error) }, 'a bundle piece could not be stored')
      const { problem, fix } = partsOf(error)
      alarm(error instanceof Refusal ? error.code : 'StoreFailed', problem, { bundle, piece: index }, fix)
      post({ type: 'piece-stored', bundle, index, from, outcome: 'failed', full: hasCode(error, 'NoSpace') })
    }
  }

  async #reuse(bundle: string): Promise<void> {
    const { bundles, log, post } = this.#init
    const pieces = await bundles.reuse(this.#table(bundle), this.#init.makeRoom).catch((error: unknown) => {
      log.warn({ bundle, error }, 'could not reuse pieces from other bundles; fetching the pieces instead')
      return bundles.has(bundle)
    })
    post({ type: 'pieces-reused', bundle, pieces })
  }

  async #unpack(bundle: string): Promise<void> {
    const { bundles, post } = this.#init
    try {
      await bundles.unpack(this.#table(bundle), this.#init.makeRoom)
      this.#refetched.get(bundle)?.resolve()
      this.#refetched.delete(bundle)
      await this.afterUnpacking?.(bundle)
      post({ type: 'unpacked', bundle, ok: true, reason: '' })
    } catch (error) {
      if (hasCode(error, 'WrongBundle')) return this.#postWrong(bundle, error)
      const { problem, fix } = partsOf(error)
      post({ type: 'unpacked', bundle, ok: false, full: hasCode(error, 'NoSpace'), reason: problem, fix })
    }
  }

  /** Reports a damaged bundle along with its intact pieces, so that the core fetches only the damaged pieces. */
  #postWrong(bundle: string, error: unknown): void {
    const { bundles, post } = this.#init
    const event = { type: 'unpacked', bundle, ok: false, wrong: true, reason: errorMessage(error) } as const
    post({ ...event, pieces: bundles.has(bundle) })
  }

  /** If the files cannot be deleted now, the next startup finds and deletes them. */
  async #remove(bundle: string): Promise<void> {
    const { bundles, log, alarm } = this.#init
    try {
      await bundles.remove(bundle)
      log.info({ bundle }, 'a bundle that is no longer needed was removed')
    } catch (error) {
      alarm('RemoveFailed', `bundle ${bundle.slice(0, 12)}: ${errorMessage(error)}`)
    }
  }

  #table(bundle: string): BundleTable {
    for (const { manifest } of this.#init.entries()) if (manifest.bundle.sha256 === bundle) return manifest.bundle
    throw new Error(`no entry in the upgrade log refers to bundle ${bundle}`)
  }
}

export interface UploadsInit {
  bytesPerSecond: number | null
  read(bundle: string, index: number): Promise<Uint8Array>
  /** Resolves when the connection has accepted the piece. */
  send(peer: string, bundle: string, index: number, bytes: Uint8Array): Promise<void>
}

/**
 * Uploads pieces. If there is a bandwidth limit, each upload waits for as long as the previous upload would take at that rate.
 * The limit does not apply to gossip or calls.
 */
export class Uploads {
  /** The number of bytes uploaded to other peers since startup. */
  sentBytes = 0
  readonly #init: UploadsInit
  readonly #closed = new AbortController()
  #last: Promise<void> = Promise.resolve()
  /** For each peer, settles when all pieces that are being read for it have been read. */
  readonly #reads = new Map<string, Promise<unknown>>()

  constructor(init: UploadsInit) {
    this.#init = init
  }

  /** Resolves when the next piece may be sent. Rejects if the piece cannot be read. */
  async send(peer: string, bundle: string, index: number): Promise<void> {
    const { bytesPerSecond, read } = this.#init
    if (bytesPerSecond === null)
      return await this.#sendNow(peer, bundle, index, await this.#readInOrder(peer, bundle, index))
    const before = this.#last
    const { promise, resolve } = Promise.withResolvers<void>()
    this.#last = promise
    await before
    try {
      if (this.#closed.signal.aborted) return
      const bytes = await read(bundle, index)
      const sent = this.#sendNow(peer, bundle, index, bytes)
      const { signal } = this.#closed
      const pause = sleep((1000 * bytes.byteLength) / bytesPerSecond, undefined, { signal, ref: false })
      // The pause is aborted only at shutdown, after which nothing more is sent.
      await pause.catch((error: unknown) => {
        if (!signal.aborted) throw error
      })
      // Let the next upload start now, so that a stalled receiver does not delay other receivers.
      resolve()
      await sent
    } finally {
      resolve()
    }
  }

  close(): void {
    this.#closed.abort()
  }

  /** Reads pieces concurrently, but returns them in order, because a receiver matches pieces to its requests by their order. */
  async #readInOrder(peer: string, bundle: string, index: number): Promise<Uint8Array> {
    const read = this.#init.read(bundle, index)
    const turn = Promise.allSettled([this.#reads.get(peer), read]).then(() => undefined)
    this.#reads.set(peer, turn)
    await turn
    if (this.#reads.get(peer) === turn) this.#reads.delete(peer)
    return await read
  }

  async #sendNow(peer: string, bundle: string, index: number, bytes: Uint8Array): Promise<void> {
    if (this.#closed.signal.aborted) return
    this.sentBytes += bytes.byteLength
    await this.#init.send(peer, bundle, index, bytes)
  }
}
