/**
 * The transform functions of an application (SPEC Y30 to Y32). Both unpack the target version into a fresh directory while the old
 * version is still serving, and move the data there during the downtime. So nothing of the old code can stay behind.
 *
 * They write only to the attempt's own directory, which the peer discards after a failure or a crash.
 */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { unlessCode } from '../../../src/error-codes.ts'
import { ApplicationPaths } from '../../../src/upgrade/application-paths.ts'
import type { InPlaceContext, InPlaceOutcome, InPlaceTransform } from '../../../src/versions/in-place-transform.ts'
import { bytePath, shownPath, systemPath } from '../../files/byte-paths.ts'
import { makeDirectories, move } from '../../files/directories.ts'
import { copyTimes } from '../../files/file-attributes.ts'
import { syncTree } from '../../files/file-sync.ts'
import { type ApplicationCommands, NOT_RUN, runDataCommand } from './application-commands.ts'
import { type MigrationRecord, readMigration, writeMigration } from './application-record.ts'
import { checkEarly } from './early-check.ts'
import { type PackedFiles, unpack } from './installation.ts'
import { extendHistory, listPaths, listShipped, MAX_LISTED, nextSavedDirectory } from './installation-plan.ts'
import { type Installed, statusOf, toRecord, writeRecord } from './installation-record.ts'
import { createDataDirectories, isKept, moveData } from './kept-files.ts'
import { sourceOfCache } from './python-caches.ts'
import { StrayFinder, type Survey } from './stray-files.ts'

export interface ApplicationCode extends ApplicationCommands {
  /** The directory that contains the archive. */
  bundle: string
  packed: PackedFiles
}

/** The version that a rollback restores. */
export interface OlderCode {
  /** It is undefined if that version is not from a service file. */
  code: ApplicationCode | undefined
  archive: [bundle: string, path: string] | undefined
  version: number
}

/** While the old version is serving, the search for stray files is repeated at most this often. */
const RECHECK_MS = 5_000
/** A stray file halts the upgrade only if it still exists after this time, because it may be a draft that is about to be renamed. */
const DRAFT_MS = 1_000

/** The directory in which a version's files wait for the data. */
class FreshDirectory {
  readonly path: string
  readonly #code: ApplicationCode
  readonly #context: InPlaceContext
  #isFilled = false

  constructor(code: ApplicationCode, context: InPlaceContext) {
    this.path = join(context.spare, 'code')
    this.#code = code
    this.#context = context
  }

  /** Unpacks and records the version's files, unless that has been done. @param survey what is in the old version's directory */
  async fill(installed: Installed, survey: Survey, paths: ApplicationPaths): Promise<void> {
    if (this.#isFilled) return
    const { bundle, packed } = this.#code
    makeDirectories(this.path)
    await unpack(bundle, packed.archive, this.path)
    const { files, directories } = listShipped(this.path, new Set())
    this.#keepCaches(survey, (path) => survey.intact.has(path) && installed.files.get(path) === files.get(path))
    // Data may have begun as a file that a numbered version shipped. A rollback to that version must not ship the file again.
    const seeds = [...installed.dropped, ...installed.files].filter(([path]) => paths.isData(path) && !files.has(path))
    const history = extendHistory(installed.history, packed.sha256)
    writeRecord(this.path, toRecord({ archive: packed.sha256, files, directories, dropped: new Map(seeds), history }))
    await syncTree(this.path)
    this.#isFilled = true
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

  /** Moves the data here from the private copy, and takes the place of that copy. */
  takeOver(paths: ApplicationPaths): void {
    const { directory, spare } = this.#context
    moveData(directory, this.path, paths)
    createDataDirectories(this.path, this.#code.application.data)
    move(directory, join(spare, 'replaced'))
    move(this.path, directory)
  }

  /** Records what the application's command did, says what was dropped, and returns the outcome. */
  finish(
    { rewritten, scratch }: Survey,
    { data }: ApplicationPaths,
    isDataChanged: boolean,
    migration: Pick<MigrationRecord, 'changedBy' | 'migrated'>
  ): InPlaceOutcome {
    const { directory, log } = this.#context
    writeMigration(directory, { archive: this.#code.packed.sha256, ...migration, data })
    const dropped = scratch.filter((path) => sourceOfCache(path) === undefined)
    if (rewritten.length > 0)
      log(`the service had rewritten these shipped files, which were replaced: ${listPaths(rewritten)}`)
    if (dropped.length > 0) log(`these scratch files were dropped: ${listPaths(dropped)}`)
    return { isDataChanged, replaced: rewritten.slice(0, MAX_LISTED) }
  }
}

/** Installs a version on the data of any earlier version, and runs `migrate`. Only the data is copied. */
export class ApplicationUpgrade implements InPlaceTransform {
  readonly #code: ApplicationCode
  readonly #context: InPlaceContext
  readonly #paths: ApplicationPaths
  readonly #finder: StrayFinder
  readonly #fresh: FreshDirectory
  /** When the old directory was last found free of stray files, as a `performance.now` time. */
  #checkedAt: number | undefined

  /** @throws Error if `migrate` certainly cannot start on this host */
  constructor(code: ApplicationCode, context: InPlaceContext) {
    const { application, environment, bundle } = code
    if (application.migrate !== undefined)
      checkEarly({ command: application.migrate, files: [], environment, application }, bundle)
    this.#code = code
    this.#context = context
    this.#paths = new ApplicationPaths(application)
    this.#finder = new StrayFinder(context.original, this.#paths)
    this.#fresh = new FreshDirectory(code, context)
  }

  isCopied(path: string): boolean {
    return isKept(this.#paths, path) || this.#paths.containsData(path)
  }

  /** @throws Refusal StrayFiles */
  async prepare(): Promise<void> {
    if (this.#checkedAt !== undefined && performance.now() - this.#checkedAt < RECHECK_MS) return
    const survey = this.#finder.survey()
    if (survey.strays.length > 0) {
      const earlier = new Set(survey.strays)
      await delay(DRAFT_MS)
      this.#refuseStrays(this.#finder.survey().strays.filter((path) => earlier.has(path)))
    }
    await this.#fresh.fill(this.#finder.installed, survey, this.#paths)
    this.#checkedAt = performance.now()
  }

  /** @throws Refusal StrayFiles */
  async run(): Promise<InPlaceOutcome> {
    if (this.#checkedAt === undefined) await this.prepare()
    this.#fresh.takeOver(this.#paths)
    let survey: Survey | undefined
    const meanwhile = (): void => {
      survey = this.#finder.survey()
      this.#refuseStrays(survey.strays)
    }
    const context = { ...this.#context, version: this.#context.to, meanwhile }
    const { isDataChanged, period } = await runDataCommand('migrate', this.#code, context)
    const changedBy = isDataChanged ? context.to : readMigration(context.original)?.changedBy
    return this.#fresh.finish(survey!, this.#paths, isDataChanged, { changedBy, migrated: period })
  }

  #refuseStrays(strays: readonly string[]): void {
    if (strays.length === 0) return
    this.#context.log(`these files are neither in "data" nor in "scratch": ${listPaths(strays.map(shownPath))}`)
    throw this.#finder.refuse(strays, this.#code.application.data)
  }
}

/**
 * Runs `revert` if it is due, and puts the older code on the current data. The whole directory is copied, since `revert` needs the
 * newer code. If the rolled-back version is a correction, the installed code may be that of a faulty version before it.
 */
export class ApplicationRollback implements InPlaceTransform {
  readonly #newer: ApplicationCommands
  readonly #older: OlderCode
  readonly #context: InPlaceContext
  /** What only the newer version lists as data stays in place too, so that a corrected version finds it there. */
  readonly #paths: ApplicationPaths
  /** It is undefined if the older version is not from a service file. Such a version installs its own files when it starts. */
  readonly #fresh: FreshDirectory | undefined
  readonly #olderDirectory: string
  readonly #isRevertDue: boolean
  readonly #changedBy: number | undefined
  #isPrepared = false

  constructor(newer: ApplicationCommands, older: OlderCode, context: InPlaceContext) {
    const both = [newer.application, ...(older.code === undefined ? [] : [older.code.application])]
    this.#newer = newer
    this.#older = older
    this.#context = context
    const { changedBy, data: installed = [] } = readMigration(context.original) ?? {}
    this.#paths = new ApplicationPaths({
      data: [...new Set([...both.flatMap(({ data }) => data), ...installed])],
      scratch: both.flatMap(({ scratch }) => scratch)
    })
    this.#fresh = older.code && new FreshDirectory(older.code, context)
    this.#olderDirectory = this.#fresh?.path ?? join(context.spare, 'code')
    this.#isRevertDue = newer.application.revert !== undefined && (changedBy ?? 0) > older.version
    this.#changedBy = this.#isRevertDue ? undefined : changedBy
  }

  isCopied(): boolean {
    return true
  }

  async prepare(): Promise<void> {
    if (this.#isPrepared) return
    const { archive } = this.#older
    makeDirectories(this.#olderDirectory)
    if (this.#fresh !== undefined) {
      const finder = new StrayFinder(this.#context.original, this.#paths)
      await this.#fresh.fill(finder.installed, finder.survey(), this.#paths)
    } else if (this.#isRevertDue && archive !== undefined) await unpack(...archive, this.#olderDirectory)
    this.#isPrepared = true
  }

  async run(): Promise<InPlaceOutcome> {
    await this.prepare()
    const { directory, from } = this.#context
    const context = { ...this.#context, version: from, variables: { UPSTART_PREVIOUS_CODE: this.#olderDirectory } }
    // The command may recreate a file that only the older version lists. That is a change too, and has to be synced.
    const commands = { ...this.#newer, application: { ...this.#newer.application, data: [...this.#paths.data] } }
    const outcome = this.#isRevertDue ? await runDataCommand('revert', commands, context) : NOT_RUN
    if (this.#fresh === undefined) return { isDataChanged: outcome.isDataChanged, replaced: [] }
    const survey = new StrayFinder(directory, this.#paths).survey()
    await this.#save(survey.strays)
    this.#fresh.takeOver(this.#paths)
    return this.#fresh.finish(survey, this.#paths, outcome.isDataChanged, { changedBy: this.#changedBy })
  }

  /** Moves stray files out of the way. The new directories are private, because the file's own directory may have been. */
  async #save(strays: readonly string[]): Promise<void> {
    if (strays.length === 0) return
    const { directory, log } = this.#context
    const savedIn = nextSavedDirectory(directory)
    for (const path of strays) {
      const target = `${bytePath(join(directory, savedIn))}/${path}`
      mkdirSync(systemPath(dirname(target)), { recursive: true, mode: 0o700 })
      move(systemPath(`${bytePath(directory)}/${path}`), systemPath(target))
    }
    await syncTree(join(directory, dirname(savedIn)))
    log(`these files are not in "data", and have been saved in ${savedIn}: ${listPaths(strays.map(shownPath))}`)
  }
}
