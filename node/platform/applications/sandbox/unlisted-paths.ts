/**
 * Lends `migrate` the files that are data in the running version, and that the new version lists as scratch (SPEC Y31). They are
 * dropped only after the command has had the chance to move their contents.
 *
 * An author drops such a file once the previous release no longer needs it. That says nothing about a host that has skipped that
 * release, so such a host drops only what `migrate` has used, and halts otherwise.
 */
import { readdirSync, utimesSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { Refusal } from '../../../../src/errors.ts'
import { ApplicationPaths, withoutCompanionSuffix } from '../../../../src/upgrade/application/application-paths.ts'
import { findVolume, type Volumes } from '../../../../src/upgrade/application/volumes.ts'
import type { InPlaceContext } from '../../../../src/versions/in-place-transform.ts'
import { move } from '../../../base/files/directories.ts'
import { syncNow } from '../../../base/files/file-sync.ts'
import { listPaths } from '../../../library/program/installation-plan.ts'
import { isMissing, statusOf } from '../../../library/program/installation-record.ts'
import { readMigration } from './application-record.ts'
import type { Survey } from './stray-files.ts'

/** Merely opening a database creates these files next to it. */
const COMPANION_SUFFIXES = ['-wal', '-shm', '-journal']

export class FormerData {
  readonly #context: InPlaceContext
  readonly #former: ApplicationPaths
  /** The lent files and directories. If the version ships something at that path, the value is where it waits. */
  readonly #lent = new Map<string, string | undefined>()
  readonly #isSkipping: boolean
  readonly #volumes: Volumes | undefined
  #setAside = 0

  /** @param volumes those of the new version. The files in their place are saved, and not dropped. */
  constructor(context: InPlaceContext, volumes?: Volumes) {
    this.#volumes = volumes
    this.#context = context
    this.#isSkipping = context.isSkipping === true
    this.#former = new ApplicationPaths({ data: readMigration(context.original)?.data ?? [], scratch: [] })
  }

  /** Whether `lend` has found anything. */
  get isLending(): boolean {
    return this.#lent.size > 0
  }

  /** Lists what has been lent and is still there. */
  listLent(): string[] {
    const withCompanions = [...this.#lent.keys()].flatMap((path) =>
      ['', ...COMPANION_SUFFIXES].map((suffix) => path + suffix)
    )
    return [...new Set(withCompanions)].filter((path) => !isMissing(this.#context.directory, path))
  }

  isCopied(path: string): boolean {
    return this.#former.isData(path) || this.#former.containsData(path)
  }

  /** Lists the files of the running version's data that the new version drops. */
  listDropped({ scratch }: Survey): string[] {
    return scratch.filter((path) => this.#former.isData(path))
  }

  /** Moves the former data into the new directory. @param leftover the private copy, without the data that stays */
  lend(leftover: string, below = ''): void {
    const { directory } = this.#context
    for (const entry of readdirSync(join(leftover, below), { withFileTypes: true })) {
      const path = join(below, entry.name)
      if (!this.isCopied(path)) continue
      const target = join(directory, path)
      if (entry.isDirectory() && statusOf(target)?.isDirectory() === true) this.lend(leftover, path)
      else {
        this.#lent.set(path, this.#moveAside(path))
        move(join(leftover, path), target)
        this.#resetAccessTimes(target)
      }
    }
  }

  /** The kernel updates an access time that is older than the last modification at the next read, unless it never records any. */
  #resetAccessTimes(path: string): void {
    const status = this.#isSkipping ? statusOf(path) : undefined
    if (status?.isFile() === true) utimesSync(path, 0, status.mtimeMs / 1000)
    if (status?.isDirectory() === true) for (const name of readdirSync(path)) this.#resetAccessTimes(join(path, name))
  }

  /** Whether `migrate` has read, moved or deleted a lent file. */
  #isUsed(path: string): boolean {
    const status = statusOf(join(this.#context.directory, path))
    return status === undefined || status.atimeMs > 0
  }

  /**
   * @param isDataChanged whether `migrate` has changed the data that stays, which a version without that command never does
   * @throws Refusal StrayFiles if only the skipped releases could tell whether the dropped files are still needed
   */
  checkDropped(survey: Survey, isDataChanged: boolean): void {
    if (!this.#isSkipping) return
    const isTakenOver = (path: string): boolean => isDataChanged && this.#isUsed(withoutCompanionSuffix(path))
    const needed = this.listDropped(survey).filter(
      (path) => !isTakenOver(path) && findVolume(path, this.#volumes) === undefined
    )
    if (needed.length === 0) return
    const it = needed.length === 1 ? 'it' : 'them'
    throw new Refusal('StrayFiles', `this host skips releases, and no "migrate" takes over ${listPaths(needed, 1)}`, {
      fix: `list ${it} in "data" again, or delete ${it} on this host`
    })
  }

  /** Removes what was lent, and puts back what the version ships at those paths. */
  drop(paths: ApplicationPaths): void {
    const { directory } = this.#context
    for (const path of this.#lent.keys())
      for (const one of [path, ...COMPANION_SUFFIXES.map((suffix) => path + suffix)])
        if (!paths.isData(one)) this.#moveAside(one)
    for (const [path, shipped] of this.#lent) if (shipped !== undefined) move(shipped, join(directory, path))
    const parents = new Set([...this.#lent.keys()].map(dirname))
    for (const parent of parents) if (!isMissing(directory, parent)) syncNow(join(directory, parent))
  }

  /** Returns the new place, or undefined if there was nothing to move. The peer deletes that place after the downtime. */
  #moveAside(path: string): string | undefined {
    const { directory, spare } = this.#context
    if (isMissing(directory, path)) return undefined
    const place = join(spare, `aside-${++this.#setAside}`)
    move(join(directory, path), place)
    return place
  }
}
