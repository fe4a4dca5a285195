/**
 * Remembers what `deploy` has learnt from each file of an application, so that the next release reads only the changed files
 * (SPEC U31). As in the index of git, an entry holds only while the file has the same inode, size and change time. No program can
 * set that time, and a file that has changed within the last tick of the clock gets no entry.
 */
import { hash } from 'node:crypto'
import { existsSync, fstatSync, mkdirSync, readdirSync, readFileSync, realpathSync, statSync } from 'node:fs'
import { homedir } from 'node:os'
import { basename, dirname, isAbsolute, join } from 'node:path'
import { errorMessage, isSystemError } from '../../../src/error-codes.ts'
import { HeldFile } from '../../base/files/held-directory.ts'
import { removeFile } from '../../base/files/removed-trees.ts'
import { writeAtomically } from '../../base/files/whole-file.ts'
import { RELEASE } from '../../base/startup/package.ts'
import { type FoundFile, isInside } from '../pack/programs/file-trees.ts'
import { examineFile, isUnchanged, readExamined } from './file-examination.ts'
import type { FileFacts, ReleaseFile } from './release-files.ts'
import type { ServiceFile } from './service-file.ts'

type Entry = [stamp: string, facts: FileFacts]

/** A smaller application is read faster than its cache. */
const LEAST_CACHED_BYTES = 2 ** 20
/** CI may check every commit out into another directory, and each directory has a cache. */
const MAX_CACHES = 16
/** Opening and hashing a small file again would take most of the time of the packing, so such files are kept in memory until then. */
const MAX_KEPT_FILE_BYTES = 64 * 1024
const MAX_KEPT_BYTES = 128 * 2 ** 20

/** Another release of upstart may conclude other facts from the same contents. */
const checksumOf = (text: string): string => hash('sha256', `${RELEASE}\n${text}`)

/** The user of a container may have no home directory. */
function listHomeCaches(): string[] {
  try {
    return [join(homedir(), '.cache')]
  } catch (error) {
    if (isSystemError(error)) return []
    throw error
  }
}

/** Resolves the symlinks of a path that may not exist yet. */
const toRealPath = (path: string): string =>
  existsSync(path) ? realpathSync(path) : join(toRealPath(dirname(path)), basename(path))

/**
 * Returns undefined if every place for caches is inside the application, where the next release would ship the cache. CI systems
 * often move that place into the checkout.
 */
function locate({ directory, path }: ServiceFile): string | undefined {
  const real = realpathSync(directory)
  const homes = [process.env['XDG_CACHE_HOME'] ?? '', ...listHomeCaches()].filter(isAbsolute)
  const caches = homes.map((home) => join(home, 'upstart', 'files')).find((one) => !isInside(real, toRealPath(one)))
  // Several service files in one directory may ship different files.
  return caches && join(caches, hash('sha256', join(real, basename(path))).slice(0, 32))
}

/** A cache that is missing, unreadable or damaged only costs time. One of another user must not decide what is signed. */
function load(path: string): Map<string, Entry> {
  try {
    using file = new HeldFile(path)
    if (fstatSync(file.descriptor).uid !== process.geteuid?.()) return new Map()
    const [checksum, text = ''] = readFileSync(file.descriptor, 'utf8').split('\n')
    return new Map(checksum === checksumOf(text) ? JSON.parse(text) : [])
  } catch (error) {
    if (isSystemError(error)) return new Map()
    throw error
  }
}

function removeOldest(directory: string): void {
  const writtenAt = (path: string): number => statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0
  const paths = readdirSync(directory).map((name) => join(directory, name))
  for (const path of paths.sort((a, b) => writtenAt(b) - writtenAt(a)).slice(MAX_CACHES)) removeFile(path)
}

export class FileCache {
  readonly #service: ServiceFile
  /** It is undefined if nothing is cached. */
  readonly #path: string | undefined
  readonly #earlier: ReadonlyMap<string, Entry>
  readonly #entries = new Map<string, Entry>()
  #hasNews = false
  #keptBytes = 0

  constructor(service: ServiceFile, files: readonly FoundFile[]) {
    this.#service = service
    const isLarge = files.reduce((sum, { bytes }) => sum + bytes, 0) >= LEAST_CACHED_BYTES
    this.#path = isLarge ? locate(service) : undefined
    this.#earlier = this.#path === undefined ? new Map() : load(this.#path)
  }

  /** Adds the facts to a regular file. @param committedId the id of its contents in the commit, if it is committed */
  examine(file: FoundFile, committedId: string | undefined): ReleaseFile {
    const { path, outside = '' } = file
    const stamp = file.stamp && `${file.stamp} ${outside}`
    const [known, remembered] = this.#earlier.get(path) ?? []
    const lacksBlob = committedId !== undefined && remembered?.blob?.length !== committedId.length
    const isKnown = stamp !== undefined && stamp === known && !lacksBlob
    let kept: Buffer | undefined
    const keep = (contents: Buffer): void => {
      if (contents.length > MAX_KEPT_FILE_BYTES || this.#keptBytes > MAX_KEPT_BYTES) return
      this.#keptBytes += contents.length
      kept = Buffer.from(contents)
    }
    const facts = isKnown ? remembered! : examineFile(this.#service, file, committedId, keep)
    if (stamp !== undefined) this.#entries.set(path, [stamp, facts])
    this.#hasNews ||= !isKnown
    const read = (): Iterable<Uint8Array> => {
      // A file that is still being written is refused, although the examined bytes could be shipped.
      const parts = kept && isUnchanged(this.#service, file) ? [kept] : undefined
      kept = undefined
      return parts ?? readExamined(this.#service, path, facts, () => this.#forget(path))
    }
    return { ...file, bytes: facts.bytes, facts, read }
  }

  /** A write through a memory mapping may leave the change time as it is. The next command must then read the file again. */
  #forget(path: string): void {
    this.#hasNews = this.#entries.delete(path)
    this.save()
  }

  /** @returns a note if the cache cannot be written */
  save(): string[] {
    const path = this.#path
    if (path === undefined || !this.#hasNews) return []
    try {
      const text = JSON.stringify([...this.#entries])
      mkdirSync(dirname(path), { recursive: true, mode: 0o700 })
      writeAtomically(path, `${checksumOf(text)}\n${text}`, {
        mode: 0o600,
        isDurable: false,
        suffix: `.${process.pid}`
      })
      removeOldest(dirname(path))
      return []
    } catch (error) {
      if (!isSystemError(error)) throw error
      return [`the next release reads every file again, because their hashes cannot be cached: ${errorMessage(error)}`]
    }
  }
}
