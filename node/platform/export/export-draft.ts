/**
 * The directory in which an export is prepared (SPEC Z12). It is kept after a failure so that a retry is fast, because the
 * service is down until the export is complete.
 */
import { chmodSync, lstatSync, mkdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { unlessMissing } from '../../../src/error-codes.ts'
import { tryParseJson } from '../../../src/text-decoding.ts'
import { CopiedFiles, type SavedStamps } from '../../base/files/copied-files.ts'
import { moveDurably } from '../../base/files/directories.ts'
import { emptyDirectory, removeFile, removeTree } from '../../base/files/removed-trees.ts'
import { PARTIAL, writeAtomically } from '../../base/files/whole-file.ts'
import type { HeldData } from './held-objects.ts'

/** The file that records the draft's progress. It is not part of the finished export. */
const PROGRESS = '.progress.json'
/** The subdirectory for copies of stores and unpacked archives. It is deleted when the export is complete. */
export const STORES = '.stores'

interface Progress {
  peer: string
  /** Maps each class name to the object and version that its directory in the draft was copied from. */
  classes: Record<string, string>
  /** The ports of the peer's listeners, by class and version. They are saved because only a running peer can report them. */
  ports: Record<string, number | undefined>
  stamps?: SavedStamps | undefined
}

/**
 * A resumable draft. A later run of the command reuses the draft and copies only the differences. The draft is trusted only if
 * this user created it for the same peer. A directory in the draft is kept only if it was copied from the version that the peer
 * has now.
 */
export class ExportDraft {
  readonly path: string
  /** The record of copied files. It is undefined until `prepare` has run, and on file systems with unreliable timestamps. */
  copied: CopiedFiles | undefined
  readonly #data: string
  readonly #to: string
  #progress: Progress | undefined

  constructor(data: string, to: string) {
    this.path = to + PARTIAL
    this.#data = data
    this.#to = to
  }

  /** Creates the draft, or deletes everything in it that does not belong to the peer's current objects. */
  async prepare(
    { peer, objects }: HeldData,
    findPort: (className: string, version: number) => number | undefined
  ): Promise<void> {
    const before = this.#progress ?? this.#readProgress(peer)
    if (before === undefined) {
      await this.drop()
      mkdirSync(this.path)
      // The service's user must be able to traverse this directory. Its entries keep their own modes.
      chmodSync(this.path, 0o755)
    }
    const classes = Object.fromEntries(
      objects.map(({ className, object, version }) => [className, `${object}@${version}`])
    )
    const isCurrent = (name: string): boolean => Object.hasOwn(classes, name) && classes[name] === before?.classes[name]
    await emptyDirectory(this.path, (name) => name === PROGRESS || name === STORES || isCurrent(name))
    this.copied ??= await CopiedFiles.in(this.#data, before?.stamps)
    const ports = { ...before?.ports }
    for (const { className, version } of objects) {
      const key = `${className}@${version}`
      ports[key] = findPort(className, version) ?? ports[key]
    }
    this.#progress = { peer, classes, ports }
    // Save only if the classes have changed, because the file stamps can take a while to write and the service may be down at
    // this point.
    if (!isDeepStrictEqual(classes, before?.classes)) this.saveProgress()
  }

  /** Records which files have been copied, so that a later run can skip them instead of comparing their contents. */
  saveProgress(): void {
    if (this.#progress === undefined) return
    const text = JSON.stringify({ ...this.#progress, stamps: this.copied?.save() } satisfies Progress)
    writeAtomically(join(this.path, PROGRESS), text, { mode: 0o600 })
  }

  /** Renames the draft to its final name. The draft must be complete and durable. */
  publish(): void {
    moveDurably(this.path, this.#to)
    removeFile(join(this.#to, PROGRESS))
  }

  async drop(): Promise<void> {
    await removeTree(this.path)
  }

  #readProgress(peer: string): Progress | undefined {
    const status = lstatSync(this.path, { throwIfNoEntry: false })
    const isOwn = status?.isDirectory() === true && status.uid === process.geteuid?.() && (status.mode & 0o022) === 0
    if (!isOwn) return undefined
    const progress = tryParseJson(unlessMissing(() => readFileSync(join(this.path, PROGRESS), 'utf8'), '')) as
      | Progress
      | undefined
    return progress?.peer === peer ? progress : undefined
  }
}
