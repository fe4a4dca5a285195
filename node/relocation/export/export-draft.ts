/** The directory in which an export is prepared (SPEC Z12). It outlives a failure, because the service is down until the export is complete. */
import { chmodSync, lstatSync, mkdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { unlessMissing } from '../../../src/error-codes.ts'
import { jsonIn } from '../../bundles/rollback.ts'
import { CopiedFiles, type SavedStamps } from '../../files/copied-files.ts'
import { moveDurably } from '../../files/directories.ts'
import { emptyDirectory, removeFile, removeTree } from '../../files/removed-trees.ts'
import { PARTIAL, writeAtomically } from '../../files/whole-file.ts'
import type { HeldData } from './held-objects.ts'

/** The draft's description of itself. It is not part of the finished export. */
const PROGRESS = '.progress.json'
/** This directory has the copies of stores and the unpacked archives, which are removed when the export is complete. */
export const STORES = '.stores'

interface Progress {
  peer: string
  /** The object and version that each directory of the draft is a copy of, by the name of the class. */
  classes: Record<string, string>
  /** The ports of the peer's listeners, by class and version. Only a running peer can tell them. */
  ports: Record<string, number | undefined>
  stamps?: SavedStamps | undefined
}

/**
 * A later run of the command continues in the draft of an earlier one, and copies only what differs. The draft is trusted only if this user
 * has created it for the same peer. A directory in it is kept only if it is a copy of the version that the peer has now.
 */
export class ExportDraft {
  readonly path: string
  /** Is undefined until `prepare` has run, and on file systems whose times cannot be trusted. */
  copied: CopiedFiles | undefined
  readonly #data: string
  readonly #to: string
  #progress: Progress | undefined

  constructor(data: string, to: string) {
    this.path = to + PARTIAL
    this.#data = data
    this.#to = to
  }

  /** Creates the draft, or removes from it whatever does not belong to the present objects of the peer. */
  async prepare(
    { peer, objects }: HeldData,
    findPort: (className: string, version: number) => number | undefined
  ): Promise<void> {
    const before = this.#progress ?? this.#readProgress(peer)
    if (before === undefined) {
      await this.drop()
      mkdirSync(this.path)
      // The user of a service has to get through this directory. Its entries keep their own modes.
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
    // The stamps can be large, so they are not written again while the service is down.
    if (!isDeepStrictEqual(classes, before?.classes)) this.saveProgress()
  }

  portOf(className: string, version: number): number | undefined {
    return this.#progress?.ports[`${className}@${version}`]
  }

  /** Records which files are copied, so that a later run need not even read them. Without that it compares them by content. */
  saveProgress(): void {
    if (this.#progress === undefined) return
    const text = JSON.stringify({ ...this.#progress, stamps: this.copied?.save() } satisfies Progress)
    writeAtomically(join(this.path, PROGRESS), text, { mode: 0o600 })
  }

  /** Gives the draft, which is complete and durable, the name of the export. */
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
    const progress = jsonIn(unlessMissing(() => readFileSync(join(this.path, PROGRESS), 'utf8'), '')) as
      | Progress
      | undefined
    return progress?.peer === peer ? progress : undefined
  }
}
