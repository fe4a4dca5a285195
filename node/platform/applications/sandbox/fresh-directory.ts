/**
 * The directory into which a release, a rollback or a restore installs its version while the old version is still serving (SPEC
 * Y30). The data moves there during the downtime, so nothing of the old code can stay behind.
 *
 * It belongs to the attempt, so the peer discards it after a failure or a crash.
 */

import { readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { unlessCode } from '../../../../src/error-codes.ts'
import type { ApplicationPaths } from '../../../../src/upgrade/application/application-paths.ts'
import { areNested, findVolume } from '../../../../src/upgrade/application/volumes.ts'
import type { InPlaceContext, InPlaceOutcome } from '../../../../src/versions/in-place-transform.ts'
import { bytePath } from '../../../base/files/byte-paths.ts'
import { makeDirectories, move } from '../../../base/files/directories.ts'
import { syncAll } from '../../../base/files/file-sync.ts'
import { extendHistory, listPaths } from '../../../library/program/installation-plan.ts'
import { type Installed, statusOf } from '../../../library/program/installation-record.ts'
import { sourceOfCache } from '../../../library/program/python-caches.ts'
import type { ApplicationCommands } from './application-commands.ts'
import { type MigrationRecord, type RevertFacts, readMigration, writeMigration } from './application-record.ts'
import { CodeDirectory, findLentCode, type ShippedCode } from './code-directory.ts'
import { placeInitialContents } from './initial-contents.ts'
import { KeptCaches } from './kept-caches.ts'
import { createDataDirectories, moveCarried, moveData, saveStrays } from './kept-files.ts'
import { hasContents, type Survey } from './stray-files.ts'
import { createStandIns, findHidden } from './volume-links.ts'

export interface ApplicationCode extends ApplicationCommands, ShippedCode {}

/** The shipped files of a version that has run. */
export type ServedFiles = Pick<Installed, 'files'> & Pick<Survey, 'intact'>

const hasAlike = ({ files, intact }: ServedFiles, path: string, print: string | undefined): boolean =>
  intact.has(path) && files.get(path) === print

/** Returns the time for a file that has changed. Some caches compare only whole seconds. */
const timeAfter = (earlierMs: number | undefined, nowMs: number): number =>
  Math.floor((earlierMs ?? 0) / 1000) === Math.floor(nowMs / 1000) ? nowMs + 1000 : nowMs

/** The directory in which a version's files wait for the data. */
export class FreshDirectory {
  readonly path: string
  /** Where the rest of the private copy is after `takeOver`. */
  readonly leftover: string
  readonly #code: ApplicationCode
  readonly #context: InPlaceContext
  readonly #caches: KeptCaches
  /** What the record says. It is undefined until the directory is filled. */
  #installed: Pick<Installed, 'files' | 'dropped'> | undefined
  #received: MigrationRecord['received']

  constructor(code: ApplicationCode, context: InPlaceContext) {
    this.path = code.seals === undefined ? join(context.spare, 'code') : findLentCode(context.directory)
    this.leftover = join(context.spare, 'replaced')
    this.#code = code
    this.#context = context
    this.#caches = new KeptCaches(context)
  }

  /**
   * Installs and records the version's files, unless that has been done.
   * @param survey what is in the directory that the data comes from
   * @param served the files that clients have got last, unless they are in that directory
   */
  async fill(installed: Installed, survey: Survey, paths: ApplicationPaths, served?: ServedFiles): Promise<void> {
    if (this.#installed !== undefined) return
    const { intact } = survey
    const scratch = this.#withoutHidden(survey.scratch)
    const original = { files: installed.files, intact }
    const last = served ?? original
    // An unchanged file keeps its time. Python would otherwise compile it again, and browsers would download it again.
    const now = Date.now()
    const code = await CodeDirectory.update(this.path, this.#code, (path, print) =>
      hasAlike(last, path, print) ? last.intact.get(path) : timeAfter(last.intact.get(path), now)
    )
    const { files } = code
    this.#keepCompiled(scratch, (path) => hasAlike(original, path, files.get(path)))
    await this.#caches.copyTo(this.path, scratch)
    await this.#syncCaches(scratch)
    // Data may have begun as a file that a numbered version shipped. A rollback to that version must not ship the file again.
    const seeds = [...installed.dropped, ...installed.files].filter(([path]) => paths.isData(path) && !files.has(path))
    const dropped = new Map(seeds)
    code.record({ dropped, history: extendHistory(installed.history, this.#code.packed.sha256) })
    this.#installed = { files, dropped }
  }

  #withoutHidden(paths: readonly string[]): string[] {
    return paths.filter((path) => findVolume(path, this.#code.application.volumes) === undefined)
  }

  /** Whether the private copy needs an entry for `saveHidden`. */
  mayHide(path: string): boolean {
    return Object.keys(this.#code.application.volumes ?? {}).some((volume) => areNested(path, volume))
  }

  /** Sets aside what is stored in the place of the version's volumes. Only the operator can know that a volume has all of it (SPEC Y60). */
  async saveHidden(): Promise<void> {
    const volumes = Object.keys(this.#code.application.volumes ?? {})
    const taken = volumes.filter((path) => findHidden(this.#context.directory, path) !== undefined)
    await saveStrays(taken.map(bytePath), this.#context)
  }

  ships(path: string): boolean {
    return this.#installed?.files.has(path) === true
  }

  /** Whether the version ships a file exactly as the service has written it, so that replacing the file loses nothing. */
  shipsAlike(path: string): boolean {
    return hasContents(join(this.#context.original, path), this.#installed?.files.get(path))
  }

  /** Keeps what Python has compiled from the unchanged files. It would otherwise compile them again during the downtime. */
  #keepCompiled(scratch: readonly string[], isUnchanged: (path: string) => boolean): void {
    const { original } = this.#context
    for (const path of scratch) {
      const source = sourceOfCache(path)
      if (source === undefined || !isUnchanged(source)) continue
      const contents = unlessCode(() => readFileSync(join(original, path)), undefined, 'ENOENT')
      if (contents === undefined) continue
      makeDirectories(dirname(join(this.path, path)))
      writeFileSync(join(this.path, path), contents)
    }
  }

  /** A cache that a power failure has left empty could keep the application from starting. */
  async #syncCaches(scratch: readonly string[]): Promise<void> {
    const copies = scratch.map((path) => [bytePath(join(this.path, path)), statusOf(join(this.path, path))] as const)
    await syncAll(new Map(copies.flatMap(([path, status]) => (status?.isFile() === true ? [[path, status.dev]] : []))))
  }

  /**
   * Takes the place of the private copy, moves the data and the logs here, and adds the initial contents. In this order, a failure leaves no data
   * in the directory that the host takes back.
   */
  takeOver(paths: ApplicationPaths, { carried }: Survey): void {
    const { original, directory, log } = this.#context
    move(directory, this.leftover)
    move(this.path, directory)
    moveData(this.leftover, directory, paths)
    moveCarried(this.leftover, this.#context, carried)
    createDataDirectories(directory, this.#code.application.data)
    createStandIns(directory, this.#code.application.volumes)
    this.#received = placeInitialContents(directory, paths, readMigration(original), log, this.#installed)
  }

  /** Records what the application's command did, says what was dropped, and returns the outcome. */
  finish(
    { scratch }: Survey,
    paths: ApplicationPaths,
    isDataChanged: boolean,
    migration: RevertFacts & Pick<MigrationRecord, 'migrated'>
  ): InPlaceOutcome {
    const { directory, log } = this.#context
    const data = this.#withoutHidden(paths.data)
    writeMigration(directory, { archive: this.#code.packed.sha256, ...migration, data, received: this.#received })
    const dropped = this.#withoutHidden(scratch).filter(
      (path) => sourceOfCache(path) === undefined && !this.#caches.includes(path)
    )
    if (dropped.length > 0) log(`these scratch files were dropped: ${listPaths(dropped)}`)
    return { isDataChanged, replaced: [] }
  }
}
