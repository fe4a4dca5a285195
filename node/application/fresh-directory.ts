/**
 * The directory into which an upgrade or a rollback unpacks its version while the old version is still serving (SPEC Y30). The data
 * moves there during the downtime, so nothing of the old code can stay behind.
 *
 * It belongs to the attempt, so the peer discards it after a failure or a crash.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { unlessCode } from '../../src/error-codes.ts'
import type { ApplicationPaths } from '../../src/upgrade/application-paths.ts'
import type { InPlaceContext, InPlaceOutcome } from '../../src/versions/in-place-transform.ts'
import { makeDirectories, move } from '../files/directories.ts'
import { copyTimes } from '../files/file-attributes.ts'
import { syncTree } from '../files/file-sync.ts'
import { type PackedFiles, unpack } from '../library/program/installation.ts'
import { extendHistory, listPaths, listShipped } from '../library/program/installation-plan.ts'
import { type Installed, statusOf, toRecord, writeRecord } from '../library/program/installation-record.ts'
import { sourceOfCache } from '../library/program/python-caches.ts'
import type { ApplicationCommands } from './application-commands.ts'
import { type MigrationRecord, type RevertFacts, readMigration, writeMigration } from './application-record.ts'
import { placeInitialContents } from './initial-contents.ts'
import { KeptCaches } from './kept-caches.ts'
import { createDataDirectories, moveData } from './kept-files.ts'
import { hasContents, type Survey } from './stray-files.ts'

export interface ApplicationCode extends ApplicationCommands {
  /** The directory that contains the archive. */
  bundle: string
  packed: PackedFiles
}

/** The directory in which a version's files wait for the data. */
export class FreshDirectory {
  readonly path: string
  /** Where the rest of the private copy is after `takeOver`. */
  readonly leftover: string
  readonly #code: ApplicationCode
  readonly #context: InPlaceContext
  readonly #caches: KeptCaches
  /** The fingerprints of the version's files. They are undefined until the directory is filled. */
  #files: ReadonlyMap<string, string> | undefined
  #received: MigrationRecord['received']

  constructor(code: ApplicationCode, context: InPlaceContext) {
    this.path = join(context.spare, 'code')
    this.leftover = join(context.spare, 'replaced')
    this.#code = code
    this.#context = context
    this.#caches = new KeptCaches(context)
  }

  /** Unpacks and records the version's files, unless that has been done. @param survey what is in the old version's directory */
  async fill(installed: Installed, survey: Survey, paths: ApplicationPaths): Promise<void> {
    if (this.#files !== undefined) return
    const { bundle, packed } = this.#code
    makeDirectories(this.path)
    await unpack(bundle, packed.archive, this.path)
    const { files, directories } = listShipped(this.path, new Set())
    this.#keepCaches(survey, (path) => survey.intact.has(path) && installed.files.get(path) === files.get(path))
    await this.#caches.copyTo(this.path, survey.scratch)
    // Data may have begun as a file that a numbered version shipped. A rollback to that version must not ship the file again.
    const seeds = [...installed.dropped, ...installed.files].filter(([path]) => paths.isData(path) && !files.has(path))
    const history = extendHistory(installed.history, packed.sha256)
    writeRecord(this.path, toRecord({ archive: packed.sha256, files, directories, dropped: new Map(seeds), history }))
    await syncTree(this.path)
    this.#files = files
  }

  /** Whether the version ships a file exactly as the service has written it, so that replacing the file loses nothing. */
  shipsAlike(path: string): boolean {
    return hasContents(join(this.#context.original, path), this.#files?.get(path))
  }

  /**
   * Gives the unchanged files their old modification times, and keeps what Python has compiled from them. Python would otherwise
   * compile every module again during the downtime, and browsers would download every static file again.
   */
  #keepCaches({ intact, scratch }: Survey, isUnchanged: (path: string) => boolean): void {
    const { original } = this.#context
    for (const path of intact) {
      const status = isUnchanged(path) ? statusOf(join(original, path)) : undefined
      if (status !== undefined) copyTimes(status, join(this.path, path))
    }
    for (const path of scratch) {
      const source = sourceOfCache(path)
      if (source === undefined || !isUnchanged(source)) continue
      const contents = unlessCode(() => readFileSync(join(original, path)), undefined, 'ENOENT')
      if (contents === undefined) continue
      makeDirectories(dirname(join(this.path, path)))
      writeFileSync(join(this.path, path), contents)
    }
  }

  /** Moves the data here from the private copy, adds the initial contents, and takes the place of that copy. */
  takeOver(paths: ApplicationPaths): void {
    const { original, directory, log } = this.#context
    moveData(directory, this.path, paths)
    createDataDirectories(this.path, this.#code.application.data)
    this.#received = placeInitialContents(this.path, paths, readMigration(original), log)
    move(directory, this.leftover)
    move(this.path, directory)
  }

  /** Records what the application's command did, says what was dropped, and returns the outcome. */
  finish(
    { scratch }: Survey,
    { data }: ApplicationPaths,
    isDataChanged: boolean,
    migration: RevertFacts & Pick<MigrationRecord, 'migrated'>
  ): InPlaceOutcome {
    const { directory, log, guardsStart } = this.#context
    writeMigration(directory, { archive: this.#code.packed.sha256, ...migration, data, received: this.#received })
    const dropped = scratch.filter((path) => sourceOfCache(path) === undefined && !this.#caches.includes(path))
    if (dropped.length > 0) log(`these scratch files were dropped: ${listPaths(dropped)}`)
    if (data.length === 0) return { isDataChanged, replaced: [], isStateless: true }
    // A peer of release 0.5.0 keeps the earlier data, and waits for an unfinished rehearsal, only if it is told of a change.
    return { isDataChanged: isDataChanged || guardsStart !== true, replaced: [] }
  }
}
