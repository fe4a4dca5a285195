/**
 * Stores the assets of one service's releases (SPEC Y42). The directory contains:
 *   files/⟨sha-256⟩.⟨extension⟩   a file, which all releases with the same contents share
 *   ⟨entry⟩.json                  the paths of one release, each with the name of its file
 *   installed.json                the release that runs on this host, and the one that ran before it
 *   ⟨entry⟩.served                an empty file, which says that some host has run the release
 *   replaced.json                 the time at which each older release was replaced on this host
 * A list is written only after its files are durable, so a crash leaves at most unlisted files, which `keepOnly` removes. Calls that
 * change the store must not overlap.
 */
import { createHash } from 'node:crypto'
import { createWriteStream, readdirSync, readFileSync } from 'node:fs'
import { stat, utimes } from 'node:fs/promises'
import { basename, extname, join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { isDeepStrictEqual } from 'node:util'
import { z } from 'zod'
import { hasCode, unlessMissing } from '../../../../../src/error-codes.ts'
import { tryParseJson } from '../../../../../src/text-decoding.ts'
import { makeDirectories, move } from '../../../../base/files/directories.ts'
import { syncOne, syncTree } from '../../../../base/files/file-sync.ts'
import { emptyDirectory, removeFile, removeTree } from '../../../../base/files/removed-trees.ts'
import { PARTIAL, writeAtomically } from '../../../../base/files/whole-file.ts'
import type { ArchivedAsset } from '../../assets/archived-assets.ts'

const FILES = 'files'
const INSTALLED = 'installed.json'
const REPLACED = 'replaced.json'
const LIST_NAME = /^([0-9a-f]{64})\.json$/
const SERVED = '.served'
const EXTENSION = /^\.\w{1,16}$/
/** The lists are held in memory, so a path costs something even if its file is shared. */
const PATH_BYTES = 1024

const replacedSchema = z.array(z.tuple([z.string(), z.number()]))
const listSchema = z.array(z.tuple([z.string(), z.string().regex(/^[0-9a-f]{64}(\.\w+)?$/)]))
const installedSchema = z.object({ running: z.string(), previous: z.string().optional() })

/** A release is identified by the hash of its entry in the upgrade log. */
export class AssetStore {
  readonly #directory: string
  readonly #files: string
  /** For each release, the name of the file at each path. */
  readonly #releases = new Map<string, ReadonlyMap<string, string>>()
  readonly #served = new Set<string>()
  #replacedAt = new Map<string, number>()
  #installed: z.infer<typeof installedSchema> | undefined

  /** Reads what earlier runs have stored. A damaged list counts as missing, so that its release is extracted again. */
  constructor(directory: string) {
    this.#directory = directory
    this.#files = join(directory, FILES)
    for (const name of unlessMissing(() => readdirSync(directory), [])) {
      const entry = LIST_NAME.exec(name)?.[1]
      const list = entry === undefined ? undefined : listSchema.safeParse(this.#read(name)).data
      if (list !== undefined) this.#releases.set(entry!, new Map(list))
      if (name.endsWith(SERVED)) this.#served.add(basename(name, SERVED))
      if (name === REPLACED) this.#replacedAt = new Map(replacedSchema.safeParse(this.#read(name)).data)
      if (name === INSTALLED) this.#installed = installedSchema.safeParse(this.#read(name)).data
    }
  }

  #read(name: string): unknown {
    return tryParseJson(readFileSync(join(this.#directory, name), 'utf8'))
  }

  /** Whether a release has been extracted, even if it had no assets. */
  has(entry: string): boolean {
    return this.#releases.has(entry)
  }

  hasFiles(entry: string): boolean {
    return (this.#releases.get(entry)?.size ?? 0) > 0
  }

  listReleases(): string[] {
    return [...this.#releases.keys()]
  }

  /** Returns the absolute path of the file that the first of these releases has at a path. */
  find(entries: readonly string[], path: string): string | undefined {
    const name = entries.map((entry) => this.#releases.get(entry)?.get(path)).find((one) => one !== undefined)
    return name && join(this.#files, name)
  }

  /** Returns the release that this host ran before the given one. */
  findPrevious(running: string): string | undefined {
    return this.#installed?.running === running ? this.#installed.previous : this.#installed?.running
  }

  wasServed(entry: string): boolean {
    return this.#served.has(entry)
  }

  recordServed(entry: string): void {
    if (this.#served.has(entry)) return
    makeDirectories(this.#directory)
    writeAtomically(join(this.#directory, entry + SERVED), '')
    this.#served.add(entry)
  }

  recordRunning(running: string): void {
    if (this.#installed?.running === running) return
    const installed = { running, previous: this.#installed?.running }
    makeDirectories(this.#directory)
    writeAtomically(join(this.#directory, INSTALLED), JSON.stringify(installed))
    this.#installed = installed
  }

  findReplacedAt(entry: string): number | undefined {
    return this.#replacedAt.get(entry)
  }

  /**
   * Records the time for the releases that are not current. One with a withdrawn prefix counts as replaced long ago, so that its files
   * do not return with that prefix.
   */
  recordReplaced(current: readonly string[], prefixes: readonly string[], now: number): void {
    const isWithdrawn = (path: string): boolean => !prefixes.some((prefix) => path.startsWith(prefix))
    const times = new Map<string, number>()
    for (const [entry, list] of this.#releases) {
      if (current.includes(entry)) continue
      times.set(entry, [...list.keys()].some(isWithdrawn) ? 0 : (this.#replacedAt.get(entry) ?? now))
    }
    if (isDeepStrictEqual(times, this.#replacedAt)) return
    writeAtomically(join(this.#directory, REPLACED), JSON.stringify([...times]))
    this.#replacedAt = times
  }

  /** Returns the bytes that a release takes in addition to the files with the given names. */
  async measure(entry: string, counted: ReadonlySet<string>): Promise<number> {
    let bytes = PATH_BYTES * (this.#releases.get(entry)?.size ?? 0)
    for (const name of this.listNames([entry])) {
      try {
        if (!counted.has(name)) bytes += (await stat(join(this.#files, name))).size
      } catch (error) {
        if (!hasCode(error, 'ENOENT')) throw error
      }
    }
    return bytes
  }

  async add(entry: string, assets: AsyncIterable<ArchivedAsset> | readonly ArchivedAsset[]): Promise<void> {
    makeDirectories(this.#files)
    // An unlisted file may be the torn result of a crash, so it is replaced.
    const durable = this.listNames()
    const list = new Map<string, string>()
    for await (const asset of assets) {
      const name = await this.#addFile(asset, durable)
      for (const path of asset.paths) list.set(path, name)
    }
    await syncTree(this.#files)
    writeAtomically(join(this.#directory, `${entry}.json`), JSON.stringify([...list]))
    this.#releases.set(entry, list)
  }

  /** Returns the name of the file. */
  async #addFile({ paths, contents }: ArchivedAsset, durable: ReadonlySet<string>): Promise<string> {
    const draft = join(this.#files, `file${PARTIAL}`)
    const hash = createHash('sha256')
    async function* hashed(): AsyncGenerator<Uint8Array> {
      for await (const bytes of contents) {
        hash.update(bytes)
        yield bytes
      }
    }
    try {
      await pipeline(hashed, createWriteStream(draft, { mode: 0o600 }))
      const digest = hash.digest()
      // The extension determines the content type.
      const extension = extname(paths[0]!)
      const name = digest.toString('hex') + (EXTENSION.test(extension) ? extension : '')
      if (durable.has(name)) return name
      // The ETag consists of the size and this time. It must depend only on the contents, because a browser asks any host.
      const seconds = digest.readUInt32BE() >>> 2
      await utimes(draft, seconds, seconds)
      move(draft, join(this.#files, name))
      return name
    } finally {
      removeFile(draft)
    }
  }

  /** Returns the names of the files that these releases have. */
  listNames(entries: readonly string[] = this.listReleases()): Set<string> {
    return new Set(entries.flatMap((entry) => [...(this.#releases.get(entry)?.values() ?? [])]))
  }

  /** Removes all other releases, and the files that only they had. */
  async keepOnly(entries: readonly string[]): Promise<void> {
    for (const entry of this.#releases.keys()) if (!entries.includes(entry)) this.#releases.delete(entry)
    for (const entry of this.#served) if (!entries.includes(entry)) this.#served.delete(entry)
    if (entries.length === 0) {
      this.#installed = undefined
      return await removeTree(this.#directory)
    }
    const lists = [...this.#releases.keys()].map((entry) => `${entry}.json`)
    const kept = new Set([FILES, INSTALLED, REPLACED, ...lists, ...entries.map((entry) => entry + SERVED)])
    makeDirectories(this.#files)
    await emptyDirectory(this.#directory, (name) => kept.has(name))
    // After a crash, no list may return without its files.
    await syncOne(this.#directory)
    const names = this.listNames()
    await emptyDirectory(this.#files, (name) => names.has(name))
  }
}
