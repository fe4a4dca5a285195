/** Copies a peer's data directory into the draft of a backup, pass by pass (SPEC D34). */
import { join, resolve } from 'node:path'
import { bytePath } from '../../base/files/byte-paths.ts'
import type { CopiedFiles } from '../../base/files/copied-files.ts'
import { type Mirrored, Pass } from '../../base/files/copy-pass.ts'
import { INPUT } from '../../base/files/state-files.ts'
import type { DatabaseTracker } from '../../base/sqlite/database-tracker.ts'
import { type InstalledObject, readStoredPeer, type StoredPeer } from '../../peer/store/stored-peer.ts'
import { BundleCopies, bundleAt } from './bundle-copies.ts'
import type { About } from './contents.ts'
import type { EarlierBackups } from './earlier-backups.ts'
import { findBundledCode } from './omitted-code.ts'
import { hasObjects } from './paused-objects.ts'
import { type Moment, StateCode } from './state-code.ts'

/** A `trial` does the work of the pause while the objects still serve. Both leave the quiet files alone. */
type PassKind = 'serving' | 'trial' | 'paused'

type CodeFacts = Pick<About, 'omittedCode' | 'scratch'>

/** Brings the draft of a backup up to date with a data directory. The pass during the pause does not sync. */
export class DraftCopier {
  readonly #data: string
  readonly #draft: string
  /** Tracks the copied files, so that unchanged files are not read again. This matters most while the objects are paused. */
  readonly #copied: CopiedFiles | undefined
  readonly #databases: DatabaseTracker
  /** Maps each object to the attempt that holds its state, according to the latest copy of the store. */
  #attempts = new Map<string, string>()
  #spareBundles: ReadonlySet<string> = new Set()
  readonly #bundles: BundleCopies
  /** The code in the state of each object, and the attempt and version for which it was surveyed. */
  readonly #code = new Map<string, { key: string; code: StateCode }>()

  constructor(data: string, draft: string, copied: CopiedFiles | undefined, databases: DatabaseTracker) {
    this.#data = data
    this.#draft = draft
    this.#copied = copied
    this.#databases = databases
    this.#bundles = new BundleCopies(data, draft)
  }

  async copyStore(): Promise<StoredPeer> {
    const store = await readStoredPeer(this.#data, this.#draft)
    this.#attempts = new Map(store.installed.map(({ object, current }) => [object, `${current.attempt}`]))
    return store
  }

  /**
   * Excludes the bundles that this peer does not need and that other peers hold, and returns their hashes. Only a running peer
   * can identify these bundles, so the backup of a stopped peer includes all bundles.
   */
  async leaveOutSpareBundles({ hints, incarnation }: StoredPeer): Promise<string[]> {
    const spare = hints?.spare
    const isCurrent = spare?.incarnation === incarnation && (await hasObjects(this.#data))
    this.#spareBundles = new Set(isCurrent ? spare.bundles : [])
    return [...this.#spareBundles]
  }

  /** Called first, because only code that the backup's own bundles hold can be left out of a state. */
  async copyBundles(earlier: EarlierBackups): Promise<void> {
    await this.#bundles.share(earlier, this.#spareBundles)
    await this.copy(['bundles'])
    await this.#bundles.verify()
  }

  /** Finds the code in the states, unless it is known. Returns whether the pause will leave any files alone. */
  async surveyCode(store: StoredPeer): Promise<boolean> {
    const known = new Map(this.#code)
    this.#code.clear()
    for (const one of store.installed) {
      const key = `${one.current.attempt} ${one.current.entry}`
      const earlier = known.get(one.object)
      const code = earlier?.key === key ? earlier.code : await this.#createCode(store, one, earlier !== undefined)
      this.#code.set(one.object, { key, code })
      await code.survey()
    }
    return [...this.#code.values()].some(({ code }) => code.hasQuietFiles)
  }

  /** @param isUpgraded whether the version has come since the backup began, perhaps with a new bundle */
  async #createCode(store: StoredPeer, one: InstalledObject, isUpgraded: boolean): Promise<StateCode> {
    if (isUpgraded) {
      await this.copy(['bundles'])
      await this.#bundles.verify()
    }
    return new StateCode({
      data: this.#data,
      draft: this.#draft,
      path: join('objects', one.object, String(one.current.attempt)),
      hasReliableStamps: this.#copied !== undefined,
      findBundled: () => findBundledCode(store, one, this.#draft, this.#bundles.verified)
    })
  }

  /** Returns whether all files that the pause leaves alone are still as they were surveyed. */
  checkCode(moment: Moment): boolean {
    return [...this.#code.values()].filter(({ code }) => !code.check(moment)).length === 0
  }

  /** Called after the last pass over the objects. */
  async completeCode(earlier: EarlierBackups): Promise<{ about: CodeFacts; notes: string[] }> {
    const about: CodeFacts = {}
    const notes: string[] = []
    for (const [object, { code }] of this.#code) {
      const source = await code.complete(earlier)
      if (source !== undefined) about.omittedCode = { ...about.omittedCode, [object]: source }
      if (code.scratch !== undefined) about.scratch = { ...about.scratch, [object]: code.scratch }
      if (code.note !== undefined) notes.push(`the code of ${object} ${code.note}`)
    }
    return { about, notes: [...notes, ...earlier.notes] }
  }

  async copy(names: readonly string[], kind: PassKind = 'serving'): Promise<Mirrored> {
    const below = bytePath(resolve(this.#draft)).length + 1
    const pass = new Pass({
      owner: 'original',
      copied: this.#copied,
      tracker: this.#databases,
      replacesFiles: true,
      isFollowed: (path) => isPeerPath(path.slice(below)),
      isLeftOut: (path) => this.#isLeftOut(path.slice(below)),
      isLeftAlone: (path) => this.#isLeftAlone(path.slice(below), kind),
      ...(kind === 'paused' ? { isLast: true } : { isBesideObject: true })
    })
    for (const name of names) await pass.copy(join(this.#data, name), join(this.#draft, name))
    const { result } = pass
    // Unsynced data would be written during the pause or right after it, and the objects' commits would have to wait for it.
    if (kind !== 'paused') await pass.sync()
    return result
  }

  #isLeftOut(path: string): boolean {
    if (this.#isUpgradeCopy(path) || this.#spareBundles.has(bundleAt(path) ?? '')) return true
    const found = this.#findCode(path)
    return found?.code.isOmitted(found.path) === true
  }

  #isLeftAlone(path: string, kind: PassKind): boolean {
    if (kind === 'serving') return this.#bundles.isFinal(path)
    const found = this.#findCode(path)
    return found?.code.isQuiet(found.path) === true
  }

  /** Returns the code of the state that contains a path, and the path within that state. */
  #findCode(path: string): { code: StateCode; path: string } | undefined {
    const [prefix, object = '', attempt] = /^objects\/([^/]+)\/(\d+)\//.exec(path) ?? []
    const code = this.#code.get(object)?.code
    if (code === undefined || attempt !== this.#attempts.get(object)) return undefined
    return { code, path: path.slice(prefix!.length) }
  }

  /**
   * Returns whether a path belongs to a working copy for an upgrade. Such copies are large, change constantly, and are deleted
   * when a peer starts.
   */
  #isUpgradeCopy(path: string): boolean {
    const [top, object = '', attempt, name] = path.split('/', 4)
    const current = top === 'objects' ? this.#attempts.get(object) : undefined
    if (current === undefined || attempt === undefined) return false
    return attempt === current ? name === INPUT : /^\d+(\.trial)?$/.test(attempt)
  }
}

/**
 * Returns whether the peer itself created this path in the data directory. A symlink at one of the peer's paths is followed,
 * because an operator may have moved the contents to a larger disk. Deeper paths are the objects' own files.
 */
const isPeerPath = (path: string): boolean => /^([^/]+|objects\/[^/]+(\/[^/]+)?)$/.test(path)
