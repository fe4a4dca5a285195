/**
 * Keeps the assets of each application's running, next and recent releases (SPEC Y42).
 * A bundle counts as unpacked only when its assets are stored, so a host has them before it starts the release. The code that
 * extracts and sends files is loaded only if a service has assets.
 */

import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { errorMessage, unlessMissing } from '../../../../../src/error-codes.ts'
import { attempt, Refusal } from '../../../../../src/errors.ts'
import { pendingVersion } from '../../../../../src/overlay/bundles/needed-bundles.ts'
import { findEmbargoEnd } from '../../../../../src/schedule/gates.ts'
import {
  type AssetsDescription,
  DESCRIPTION_FILE,
  findWrittenDescription
} from '../../../../../src/upgrade/application/application-description.ts'
import { decodeVersion } from '../../../../../src/upgrade/version-facts.ts'
import type { LineageVersion } from '../../../../../src/upgrade/version-schema.ts'
import { lacksSpace } from '../../../../base/os/system-errors.ts'
import { completedRollback, ROLLBACK_MANIFEST } from '../../../../peer/bundles/rollback.ts'
import { isDamage } from '../../../../peer/daemon/bundle-effects.ts'
import type { FindAsset } from '../../../../peer/daemon/platform-requests.ts'
import type { Resources } from '../../../../peer/daemon/resources.ts'
import type { RunningCore } from '../../../../peer/daemon/running-core.ts'
import { type AssetSearch, searchAsset } from './asset-search.ts'
import { AssetStore } from './asset-store.ts'
import { CrossOriginHeaders } from './cross-origin-headers.ts'
import { findTimeLeft, takeFitting } from './recent-releases.ts'
import { chooseReleases, type ServedReleases } from './served-releases.ts'

const TRY_AGAIN_MS = 30_000
/** The clock may be set while a release waits for its time. */
const EMBARGO_CHECK_MS = 60_000

type ReleaseAssetsInit = Pick<Resources, 'options' | 'bundles'> & Pick<RunningCore, 'core' | 'loop' | 'logs' | 'post'>

interface Search extends AssetSearch {
  /** The next releases, which no host may have run yet. */
  next: readonly string[]
}

const bundleOf = ({ entry }: LineageVersion): string => entry.manifest.bundle.sha256
const entryOf = ({ entry }: LineageVersion): string => entry.hash
const isRollback = (one: LineageVersion | undefined): boolean => decodeVersion(one?.upgrade)?.kind === 'rollback'
const listAll = ({ running, next, previous }: ServedReleases): LineageVersion[] =>
  [running ?? [], next, previous].flat()

export class ReleaseAssets {
  readonly #init: ReleaseAssetsInit
  readonly #directory: string
  readonly #stores = new Map<string, AssetStore>()
  /** It has only the services with assets. */
  readonly #searched = new Map<string, Search>()
  /** The releases that a host was seen to run since this peer started. */
  readonly #seenRunning = new Set<string>()
  #seenView = -1
  /** What the last update has depended on. */
  #inputs: readonly unknown[] = []
  /** The updates run one at a time. This promise never rejects. */
  #updated: Promise<unknown> = Promise.resolve()
  /** The timer of the update that retries after a failure, or removes an expired release. */
  #nextUpdate: NodeJS.Timeout | undefined
  #nextUpdateMs = Number.POSITIVE_INFINITY
  #published = '{}'
  #isClosed = false

  constructor(init: ReleaseAssetsInit) {
    this.#init = init
    this.#directory = join(init.options.data, 'assets')
    const stored = unlessMissing(() => readdirSync(this.#directory, { withFileTypes: true }), [])
    for (const one of stored) if (one.isDirectory()) this.#openStore(one.name)
  }

  readonly find: FindAsset = (object, method, target) => {
    const search = this.#searched.get(object)
    return search && searchAsset(search, method, target)
  }

  /** Called after each step of the core. */
  onSettled(): void {
    const { core } = this.#init
    this.#watchHosts()
    const inputs: unknown[] = [core.log.size, core.statements.size, core.removed, this.#seenRunning.size]
    for (const { state, isElsewhere } of core.objects.values())
      inputs.push(state.current, pendingVersion(state), isElsewhere)
    if (inputs.length === this.#inputs.length && inputs.every((one, at) => one === this.#inputs[at])) return
    this.#inputs = inputs
    // A host's record may have arrived before the release that it names.
    this.#seenView = -1
    // Requests must find the right release at once, although an earlier update may still be extracting files.
    for (const object of this.#stores.keys()) this.#choose(object)
    this.#publish()
    void this.#update()
  }

  /** Notes which of the next releases have begun to serve on other hosts. */
  #watchHosts(): void {
    const { view } = this.#init.core
    if (this.#seenView === view.changes) return
    this.#seenView = view.changes
    for (const [object, { next }] of this.#searched)
      for (const entry of next.filter((one) => !this.#seenRunning.has(one))) {
        const isRunning = view.all().some(({ record }) => record.objects[object]?.entry === entry.slice(0, 16))
        if (isRunning) this.#seenRunning.add(entry)
      }
  }

  /** @throws Refusal NoSpace, or another error if the assets in this bundle cannot be stored */
  async onUnpacked(bundle: string): Promise<void> {
    const failures = await this.#update()
    if (!failures.has(bundle)) return
    const cause = failures.get(bundle)
    const problem = `the assets of the release cannot be stored in ${this.#directory}: ${errorMessage(cause)}`
    throw lacksSpace(cause) ? new Refusal('NoSpace', problem, { cause }) : new Error(problem, { cause })
  }

  /** Resolves when nothing writes to the data directory any more. */
  async close(): Promise<void> {
    this.#isClosed = true
    clearTimeout(this.#nextUpdate)
    await this.#updated
  }

  #openStore(object: string): AssetStore {
    return this.#stores.getOrInsertComputed(object, () => new AssetStore(join(this.#directory, object)))
  }

  /** Returns null if the version has no assets, and undefined if its bundle is not on this host. */
  #describe(one: LineageVersion): AssetsDescription | null | undefined {
    const text = this.#init.bundles.textIn(bundleOf(one), DESCRIPTION_FILE)
    if (text == null) return text
    // The upgrade to such a version fails, and says why.
    const written = attempt(() => findWrittenDescription(text, one.upgrade.object))
    return written instanceof Refusal ? null : (written?.assets ?? null)
  }

  /** Returns until when the schedule keeps a release from all hosts. Its files must not announce it earlier. */
  #findEmbargoEnd({ entry, upgrade }: LineageVersion): number {
    const { statements } = this.#init.core
    if (statements.hastened(entry.hash)) return 0
    return findEmbargoEnd(upgrade.schedule.when, statements.approved(entry.hash))
  }

  /** Updates the order of the search. Returns undefined if this host serves no assets for the object. */
  #choose(object: string): ServedReleases | undefined {
    const { core } = this.#init
    const hosted = core.objects.get(object)
    const store = this.#stores.get(object)
    const crossOrigin = this.#searched.get(object)?.crossOrigin ?? new CrossOriginHeaders()
    this.#searched.delete(object)
    if (hosted === undefined || hosted.isElsewhere || core.removed.has(object)) return undefined
    const unexpired = store?.listReleases().filter((entry) => findTimeLeft(store, entry, Date.now()) > 0) ?? []
    const ranBefore = store?.findPrevious(hosted.state.current?.entry ?? '')
    const releases = chooseReleases(core, hosted.state, ranBefore, unexpired)
    const { running, next } = releases
    // A release that drops a prefix withdraws the earlier files too. A rollback leaves open tabs behind, like any other switch.
    const deciding = isRollback(running) ? listAll(releases) : [running ?? [], next].flat()
    if (!deciding.some((one) => store?.hasFiles(entryOf(one)) || this.#describe(one))) return undefined
    // No tab can come from a faulty release that never served, and its files may be the very fault.
    const isOffered = (one: LineageVersion): boolean => {
      const entry = entryOf(one)
      const isFaulty = core.statements.abort(entry) !== undefined || core.isTakenBack(object, entry)
      const isWithheld = isFaulty || (next.includes(one) && this.#findEmbargoEnd(one) > Date.now())
      return !isWithheld || one === running || this.#seenRunning.has(entry) || store?.wasServed(entry) === true
    }
    const prefixes = deciding.flatMap((one) => Object.keys(this.#describe(one)?.directories ?? {}))
    // The bundle of a release that was rolled back may be gone, and its stored paths are below its prefixes anyway.
    const inForce = isRollback(running) ? ['/'] : prefixes
    this.#searched.set(object, {
      store: this.#openStore(object),
      entries: [...listAll(releases), ...releases.recent].filter(isOffered).map(entryOf),
      running: running && entryOf(running),
      prefixes: inForce,
      next: next.map(entryOf),
      crossOrigin,
      onFailed: (path, error) =>
        this.#init.logs.objects.error({ object, path, reason: errorMessage(error) }, 'an asset could not be sent')
    })
    return releases
  }

  /** Resolves with the error of each bundle whose assets could not be stored. */
  #update(): Promise<ReadonlyMap<string, unknown>> {
    const updated = this.#updated.then(async () => {
      const failures = new Map<string, unknown>()
      this.#nextUpdateMs = Number.POSITIVE_INFINITY
      for (const object of new Set([...this.#init.core.objects.keys(), ...this.#stores.keys()]))
        await this.#updateService(object, failures).catch((error: unknown) => this.#onFailed(object, error))
      clearTimeout(this.#nextUpdate)
      if (Number.isFinite(this.#nextUpdateMs) && !this.#isClosed)
        this.#nextUpdate = setTimeout(() => void this.#update(), this.#nextUpdateMs).unref()
      return failures
    })
    this.#updated = updated
    return updated
  }

  async #updateService(object: string, failures: Map<string, unknown>): Promise<void> {
    const { core } = this.#init
    // The core may not have loaded its objects yet.
    const isKnown = core.objects.has(object) || core.removed.has(object)
    if (this.#isClosed || !isKnown) return
    const now = Date.now()
    const releases = this.#choose(object)
    for (const leftMs of releases?.next.map((one) => this.#findEmbargoEnd(one) - now) ?? [])
      if (Number.isFinite(leftMs) && leftMs > 0) this.#updateWithin(Math.min(leftMs, EMBARGO_CHECK_MS))
    if (releases === undefined) {
      await this.#stores.get(object)?.keepOnly([])
      this.#stores.delete(object)
      return this.#publish()
    }
    const store = this.#openStore(object)
    const all = listAll(releases)
    const needed = all.map(entryOf)
    const recent = await takeFitting(store, releases.recent.map(entryOf), needed)
    // The removal comes first, because a full disk may need the space.
    await store.keepOnly([...needed, ...recent])
    for (const one of all.filter((one) => !store.has(entryOf(one))))
      await this.#extractWithRoom(store, one, needed).catch((error: unknown) => {
        failures.set(bundleOf(one), error)
        this.#onFailed(object, error)
      })
    this.#publish()
    if (releases.running !== undefined) store.recordRunning(entryOf(releases.running))
    for (const one of all)
      if (one === releases.running || this.#seenRunning.has(entryOf(one))) store.recordServed(entryOf(one))
    for (const one of all) await this.#extractRestored(store, one, all)
    this.#recordReplaced(store, releases)
    for (const entry of recent) this.#updateWithin(findTimeLeft(store, entry, Date.now()))
  }

  #recordReplaced(store: AssetStore, { running, next }: ServedReleases): void {
    if (running === undefined) return
    const assets = isRollback(running) ? undefined : this.#describe(running)
    const prefixes = assets === undefined ? ['/'] : Object.keys(assets?.directories ?? {})
    store.recordReplaced([running, ...next].map(entryOf), prefixes, Date.now())
  }

  /** On a full disk, the releases that are merely recent make way. */
  async #extractWithRoom(store: AssetStore, one: LineageVersion, needed: readonly string[]): Promise<void> {
    try {
      await this.#extract(store, one)
    } catch (error) {
      if (!lacksSpace(error) || store.listReleases().every((entry) => needed.includes(entry))) throw error
      await store.keepOnly(needed)
      await this.#extract(store, one)
    }
  }

  async #extract(store: AssetStore, one: LineageVersion): Promise<void> {
    const assets = this.#describe(one)
    if (assets === undefined) return
    if (assets === null) return await store.add(entryOf(one), [])
    if (!(await this.#hasShared(one.upgrade))) return
    const { readAssets } = await import('../../assets/archived-assets.ts')
    const module = join(await this.#init.loop.bundles.codeOf(bundleOf(one)), one.upgrade.object)
    const add = () => store.add(entryOf(one), readAssets(module, one.className, assets))
    await add().catch(async (error: unknown) => {
      const { core, loop } = this.#init
      const shared = decodeVersion(one.upgrade).sharedCode.files.map((hash) => ({ entry: core.log.get(hash)! }))
      if (!isDamage(error) || !(await loop.bundles.repair([one, ...shared]))) throw error
      await add()
    })
  }

  /** Whether the other bundles that hold files of a version are here and intact. The arrival of a bundle causes another update. */
  async #hasShared(upgrade: LineageVersion['upgrade']): Promise<boolean> {
    const { core, bundles, loop } = this.#init
    for (const hash of decodeVersion(upgrade).sharedCode.files) {
      const sha256 = core.log.get(hash)?.manifest.bundle.sha256
      if (sha256 === undefined || bundles.textIn(sha256, DESCRIPTION_FILE) === undefined) return false
      await loop.bundles.codeOf(sha256)
    }
    return true
  }

  /** Takes a release that this host has missed from the rollback of a later one. */
  async #extractRestored(store: AssetStore, later: LineageVersion, all: readonly LineageVersion[]): Promise<void> {
    const { bundles, loop } = this.#init
    const missing = all.filter((one) => !store.has(entryOf(one)))
    const text = bundles.textIn(bundleOf(later), ROLLBACK_MANIFEST)
    if (missing.length === 0 || text == null) return
    const { classes } = completedRollback(text, { hash: entryOf(later), content: later.entry.manifest })
    const rollback = classes.find(({ from }) => from === later.className)
    const restored = rollback && missing.find(({ version }) => version === decodeVersion(rollback).repeats)
    if (restored === undefined || !(await this.#hasShared(rollback!))) return
    const { readRestoredAssets } = await import('../../assets/archived-assets.ts')
    await store.add(entryOf(restored), readRestoredAssets(await loop.bundles.codeOf(bundleOf(later)), rollback!))
  }

  #onFailed(object: string, error: unknown): void {
    this.#init.logs.objects.warn({ object, reason: errorMessage(error) }, 'the stored assets could not be updated')
    this.#updateWithin(TRY_AGAIN_MS)
  }

  #updateWithin(ms: number): void {
    this.#nextUpdateMs = Math.min(this.#nextUpdateMs, Math.max(ms, 0))
  }

  /** Tells the core and the other hosts the newest version whose assets are here. */
  #publish(): void {
    const { core, post } = this.#init
    const assets: Record<string, number> = {}
    for (const [object, store] of this.#stores) {
      const stored = (this.#searched.get(object)?.entries ?? []).filter((entry) => store.hasFiles(entry))
      if (stored.length > 0) assets[object] = Math.max(...stored.map((entry) => core.log.get(entry)!.version))
    }
    const text = JSON.stringify(assets)
    if (text === this.#published) return
    this.#published = text
    post({ type: 'annex', fields: { assets: text === '{}' ? undefined : assets } })
  }
}
