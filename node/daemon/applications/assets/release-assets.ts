/**
 * Keeps the assets of each application's running, next and previous releases, and finds the one that a request asks for (SPEC Y42).
 * A bundle counts as unpacked only when its assets are stored, so a host has them before it starts the release. The code that
 * extracts and sends files is loaded only if a service has assets.
 */
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { getOrInsert } from '../../../../src/caches.ts'
import { errorMessage, unlessMissing } from '../../../../src/error-codes.ts'
import { attempt, Refusal } from '../../../../src/errors.ts'
import { pendingVersion } from '../../../../src/overlay/bundles/needed-bundles.ts'
import {
  type AssetsDescription,
  DESCRIPTION_FILE,
  findWrittenDescription
} from '../../../../src/upgrade/application/application-description.ts'
import { decodeVersion } from '../../../../src/upgrade/version-facts.ts'
import type { LineageVersion } from '../../../../src/upgrade/version-schema.ts'
import { readRequestedPath } from '../../../application/assets/asset-paths.ts'
import { completedRollback, ROLLBACK_MANIFEST } from '../../../bundles/rollback.ts'
import type { Answer } from '../../../http1/tunnel.ts'
import { lacksSpace } from '../../../os/system-errors.ts'
import type { Resources } from '../../resources.ts'
import type { RunningCore } from '../../running-core.ts'
import { AssetStore } from './asset-store.ts'
import { chooseReleases, type ServedReleases } from './served-releases.ts'

const TRY_AGAIN_MS = 30_000

/** Returns the function that responds with an asset, or undefined if no release has one at the request's path. */
export type FindAsset = (object: string, method: unknown, target: string) => Answer | undefined

type ReleaseAssetsInit = Pick<Resources, 'options' | 'bundles'> & Pick<RunningCore, 'core' | 'loop' | 'logs' | 'post'>

interface Search {
  /** The releases in the order in which they are searched. */
  entries: readonly string[]
  /** The prefixes that are in force. A previous release may have had others. */
  prefixes: readonly string[]
  /** The next releases, which no host may have run yet. */
  next: readonly string[]
}

const bundleOf = ({ entry }: LineageVersion): string => entry.manifest.bundle.sha256
const entryOf = ({ entry }: LineageVersion): string => entry.hash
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
  #retry: NodeJS.Timeout | undefined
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
    const path = search && readRequestedPath(method, target)
    if (path === undefined || !search!.prefixes.some((prefix) => path.startsWith(prefix))) return undefined
    const file = this.#stores.get(object)?.find(search!.entries, path)
    if (file === undefined) return undefined
    return async (request) => {
      try {
        const { sendAsset } = await import('./asset-response.ts')
        return await sendAsset(file, request)
      } catch (error) {
        this.#init.logs.objects.error({ object, path, reason: errorMessage(error) }, 'an asset could not be sent')
        throw error
      }
    }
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
    clearTimeout(this.#retry)
    await this.#updated
  }

  #openStore(object: string): AssetStore {
    return getOrInsert(this.#stores, object, () => new AssetStore(join(this.#directory, object)))
  }

  /** Returns null if the version has no assets, and undefined if its bundle is not on this host. */
  #describe(one: LineageVersion): AssetsDescription | null | undefined {
    const text = this.#init.bundles.textIn(bundleOf(one), DESCRIPTION_FILE)
    if (text == null) return text
    // The upgrade to such a version fails, and says why.
    const written = attempt(() => findWrittenDescription(text, one.upgrade.object))
    return written instanceof Refusal ? null : (written?.assets ?? null)
  }

  /** Updates the order of the search. Returns undefined if this host serves no assets for the object. */
  #choose(object: string): ServedReleases | undefined {
    const { core } = this.#init
    const hosted = core.objects.get(object)
    const store = this.#stores.get(object)
    this.#searched.delete(object)
    if (hosted === undefined || hosted.isElsewhere || core.removed.has(object)) return undefined
    const releases = chooseReleases(core.log, hosted.state, store?.findPrevious(hosted.state.current?.entry ?? ''))
    const { running, next } = releases
    // A release that drops a prefix withdraws the earlier files too. A rollback leaves open tabs behind, like any other switch.
    const isRollback = running !== undefined && decodeVersion(running.upgrade).kind === 'rollback'
    const deciding = isRollback ? listAll(releases) : [running ?? [], next].flat()
    if (!deciding.some((one) => store?.hasFiles(entryOf(one)) || this.#describe(one))) return undefined
    // No tab can come from a faulty release that never served, and its files may be the very fault.
    const isOffered = (one: LineageVersion): boolean => {
      const entry = entryOf(one)
      const isFaulty = core.statements.abort(entry) !== undefined || core.log.schema.replaced.has(entry)
      return !isFaulty || one === running || this.#seenRunning.has(entry) || store?.wasServed(entry) === true
    }
    const prefixes = deciding.flatMap((one) => Object.keys(this.#describe(one)?.directories ?? {}))
    // The bundle of a release that was rolled back may be gone, and its stored paths are below its prefixes anyway.
    const inForce = isRollback ? ['/'] : prefixes
    const entries = listAll(releases).filter(isOffered).map(entryOf)
    this.#searched.set(object, { entries, prefixes: inForce, next: next.map(entryOf) })
    return releases
  }

  /** Resolves with the error of each bundle whose assets could not be stored. */
  #update(): Promise<ReadonlyMap<string, unknown>> {
    const updated = this.#updated.then(async () => {
      const failures = new Map<string, unknown>()
      for (const object of new Set([...this.#init.core.objects.keys(), ...this.#stores.keys()]))
        await this.#updateService(object, failures).catch((error: unknown) => this.#onFailed(object, error))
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
    const releases = this.#choose(object)
    if (releases === undefined) {
      await this.#stores.get(object)?.keepOnly([])
      this.#stores.delete(object)
      return this.#publish()
    }
    const store = this.#openStore(object)
    const all = listAll(releases)
    // The removal comes first, because a full disk may need the space.
    await store.keepOnly(all.map(entryOf))
    for (const one of all.filter((one) => !store.has(entryOf(one))))
      await this.#extract(store, one).catch((error: unknown) => {
        failures.set(bundleOf(one), error)
        this.#onFailed(object, error)
      })
    this.#publish()
    if (releases.running !== undefined) store.recordRunning(entryOf(releases.running))
    for (const one of all)
      if (one === releases.running || this.#seenRunning.has(entryOf(one))) store.recordServed(entryOf(one))
    for (const one of all) await this.#extractRestored(store, one, all)
  }

  async #extract(store: AssetStore, one: LineageVersion): Promise<void> {
    const assets = this.#describe(one)
    if (assets === undefined) return
    if (assets === null) return await store.add(entryOf(one), [])
    if (!(await this.#hasShared(one.upgrade))) return
    const { readAssets } = await import('../../../application/assets/archived-assets.ts')
    const module = join(await this.#init.loop.bundles.codeOf(bundleOf(one)), one.upgrade.object)
    await store.add(entryOf(one), readAssets(module, one.className, assets))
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
    const { readRestoredAssets } = await import('../../../application/assets/archived-assets.ts')
    await store.add(entryOf(restored), readRestoredAssets(await loop.bundles.codeOf(bundleOf(later)), rollback!))
  }

  #onFailed(object: string, error: unknown): void {
    this.#init.logs.objects.warn({ object, reason: errorMessage(error) }, 'the stored assets could not be updated')
    clearTimeout(this.#retry)
    if (!this.#isClosed) this.#retry = setTimeout(() => void this.#update(), TRY_AGAIN_MS).unref()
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
