/** The transform function with which an application returns to kept data (SPEC L31). */
import { lutimesSync } from 'node:fs'
import { join } from 'node:path'
import { errorMessage } from '../../../../src/error-codes.ts'
import { ApplicationPaths } from '../../../../src/upgrade/application/application-paths.ts'
import { findVolume } from '../../../../src/upgrade/application/volumes.ts'
import type { InPlaceContext, InPlaceOutcome, InPlaceTransform } from '../../../../src/versions/in-place-transform.ts'
import { inPlace } from '../../../../src/versions/in-place-transform.ts'
import { bytePath, shownPath } from '../../../base/files/byte-paths.ts'
import { removeFile } from '../../../base/files/removed-trees.ts'
import { isMissing, readInstalled } from '../../../library/program/installation-record.ts'
import { isPythonCache } from '../../../library/program/python-caches.ts'
import { codeOf } from './application.ts'
import { checkMigrate, runDataCommand } from './application-commands.ts'
import { type MigrationRecord, readMigration, recordHop } from './application-record.ts'
import { type ApplicationCode, FreshDirectory, type ServedFiles } from './fresh-directory.ts'
import { isKept, isVacant, saveStrays } from './kept-files.ts'
import { addMissing } from './parked-state.ts'
import { StrayFinder, type Survey, withParents } from './stray-files.ts'
import { FormerData } from './unlisted-paths.ts'

/**
 * Returns null if the class is not from a service file. Such a version installs its own files when it starts.
 * @param undone the directory of the version whose data is given up
 * @param isRollback whether the restored version is itself a rollback
 */
export function restoreOf(Restored: object, undone: string, isRollback = false) {
  const code = codeOf(Restored)
  return code === undefined ? null : inPlace((context) => new ApplicationRestore(code, context, undone, isRollback))
}

interface UndoneVersion extends ServedFiles {
  paths: ApplicationPaths
}

/** The faulty version may have damaged its directory, which must not keep the host from leaving it. */
function readUndone(directory: string, log: InPlaceContext['log']): UndoneVersion {
  try {
    const paths = new ApplicationPaths({ data: readMigration(directory)?.data ?? [], scratch: [] })
    const finder = new StrayFinder(directory, paths)
    return { paths, files: finder.installed.files, intact: finder.survey().intact }
  } catch (error) {
    log('all files get a new time, because those of the undone version cannot be read', { reason: errorMessage(error) })
    return { paths: new ApplicationPaths({ data: [], scratch: [] }), files: new Map(), intact: new Map() }
  }
}

/**
 * Installs the restored version like any other, on a copy of the kept state, which is `context.original`. If the host has skipped
 * that version, `migrate` runs. Otherwise the files that the version has generated come back, because its start may need them.
 */
class ApplicationRestore implements InPlaceTransform {
  readonly #code: ApplicationCode
  readonly #context: InPlaceContext
  readonly #record: MigrationRecord | undefined
  /** What was data in the kept state stays in place, unless the restored version has a volume there, or lists it as scratch. */
  readonly #paths: ApplicationPaths
  readonly #finder: StrayFinder
  readonly #fresh: FreshDirectory
  readonly #former: FormerData
  readonly #undoneDirectory: string
  /** Whether the restored code has written the kept state. */
  readonly #isOwnState: boolean
  readonly #isMigrateDue: boolean
  #surveyed: { survey: Survey; written: Set<string>; undone: UndoneVersion } | undefined

  /** @throws Error if `migrate` certainly cannot start on this host */
  constructor(code: ApplicationCode, context: InPlaceContext, undoneDirectory: string, isRollback: boolean) {
    const { application, packed } = code
    this.#code = code
    this.#context = context
    this.#undoneDirectory = undoneDirectory
    this.#record = readMigration(context.original)
    this.#isOwnState = this.#record?.archive === packed.sha256
    // The `migrate` of a rollback's code would not know the data of a later release.
    const isReturn = isRollback && readInstalled(context.original).history.includes(packed.sha256)
    this.#isMigrateDue = !this.#isOwnState && !isReturn
    const own = new ApplicationPaths(application)
    const staying = (this.#record?.data ?? [])
      .filter((entry) => findVolume(entry, application.volumes) === undefined)
      .filter((entry) => !(this.#isMigrateDue && own.isListedAsScratch(`${entry}/`)))
    this.#paths = new ApplicationPaths({ data: [...new Set([...own.data, ...staying])], scratch: application.scratch })
    this.#finder = new StrayFinder(context.original, this.#paths)
    this.#fresh = new FreshDirectory(code, context)
    this.#former = new FormerData(context)
    if (this.#isMigrateDue) checkMigrate(code, code.bundle)
  }

  /** A kept state never changes, so one survey is enough. */
  #survey(): { survey: Survey; written: Set<string>; undone: UndoneVersion } {
    if (this.#surveyed !== undefined) return this.#surveyed
    const survey = this.#finder.survey()
    const written = withParents([...survey.strays, ...survey.carried])
    this.#surveyed = { survey, written, undone: readUndone(this.#undoneDirectory, this.#context.log) }
    return this.#surveyed
  }

  isCopied(path: string): boolean {
    if (this.#fresh.mayHide(path) || this.#former.isCopied(path)) return true
    if (isKept(this.#paths, path) || this.#paths.containsData(path)) return true
    const { survey, written } = this.#survey()
    if (survey.intact.has(path)) return false
    return written.has(path) || this.#comesBack(path)
  }

  /** Whether an entry outside of the data returns to its place. The undone release may have been the first to list it as data. */
  #comesBack(path: string): boolean {
    if (this.#isOwnState) return true
    const { paths } = this.#survey().undone
    return paths.isData(path) || paths.containsData(path)
  }

  async prepare(): Promise<void> {
    const { survey, undone } = this.#survey()
    await this.#fresh.fill(this.#finder.installed, survey, this.#paths, undone)
  }

  async run(): Promise<InPlaceOutcome> {
    await this.prepare()
    const { survey } = this.#survey()
    const { directory } = this.#context
    const strays = survey.strays.filter((path) => !this.#makeWayFor(shownPath(path)))
    const { dropped = [], generated = [] } = Object.groupBy(survey.scratch, (path) =>
      this.#makeWayFor(path) ? 'generated' : 'dropped'
    )
    await saveStrays(strays, this.#context)
    await this.#fresh.saveHidden()
    this.#fresh.takeOver(this.#paths, survey)
    await addMissing(this.#fresh.leftover, directory, (path) => this.#comesBack(path))
    this.#touch(generated)
    return await this.#migrate({ ...survey, scratch: dropped })
  }

  /** Returns whether a written file can return to its place. Only data and the work of `migrate` take the place of a shipped file. */
  #makeWayFor(path: string): boolean {
    const isMigrated = this.#isOwnState && this.#finder.isOfMigration(path)
    const takesPrecedence = isMigrated || this.#survey().undone.paths.isData(path)
    if (takesPrecedence && this.#fresh.ships(path)) removeFile(join(this.#fresh.path, path))
    return this.#comesBack(path) && isVacant(this.#fresh.path, path)
  }

  /** A browser may have cached what the undone version has generated at the same path. */
  #touch(generated: readonly string[]): void {
    const { directory } = this.#context
    const { paths } = this.#survey().undone
    const now = new Date()
    for (const path of generated) {
      if (isPythonCache(path) || paths.isData(path)) continue
      if (!isMissing(directory, path)) lutimesSync(join(directory, path), now, now)
    }
  }

  async #migrate(survey: Survey): Promise<InPlaceOutcome> {
    const { changedBy, history, columnsBefore, lastChange, migrated } = this.#record ?? {}
    if (!this.#isMigrateDue)
      return this.#fresh.finish(survey, this.#paths, false, { changedBy, history, columnsBefore, lastChange, migrated })
    const { to } = this.#context
    const commands = { ...this.#code, application: { ...this.#code.application, data: [...this.#paths.data] } }
    this.#former.lend(this.#fresh.leftover)
    const { isDataChanged, period } = await runDataCommand('migrate', commands, { ...this.#context, version: to })
    // A release would halt if the command had not taken these files over.
    await saveStrays(this.#former.listLent().map(bytePath), this.#context)
    this.#former.drop(this.#paths)
    // The data has not passed the undone releases, so this run is no evidence about their migrations.
    const facts = recordHop(this.#record, [0, to], isDataChanged)
    return this.#fresh.finish(survey, this.#paths, isDataChanged, { ...facts, migrated: period })
  }
}
