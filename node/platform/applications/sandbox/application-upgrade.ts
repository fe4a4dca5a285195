/** The transform function of an application's release (SPEC Y30, Y31). */
import { ApplicationPaths } from '../../../../src/upgrade/application/application-paths.ts'
import type {
  InPlaceContext,
  InPlaceOutcome,
  InPlaceTransform,
  MigrateTrial
} from '../../../../src/versions/in-place-transform.ts'
import { shownPath } from '../../../base/files/byte-paths.ts'
import { listPaths } from '../../../library/program/installation-plan.ts'
import { checkNodeVersion } from '../../../library/program/named-node.ts'
import { checkMigrate, NOT_RUN, runDataCommand } from './application-commands.ts'
import { readMigration, recordHop } from './application-record.ts'
import { type ApplicationCode, FreshDirectory } from './fresh-directory.ts'
import { isKept } from './kept-files.ts'
import { createTrialDirectories, findDoubt, tryMigrate } from './noop-migrate.ts'
import { listColumns, listLastRowids } from './sqlite-columns.ts'
import { StrayFinder, type Survey, waitForDrafts, withParents } from './stray-files.ts'
import { FormerData } from './unlisted-paths.ts'

/** While the old version is serving, the search for stray files is repeated at most this often. */
const RECHECK_MS = 5_000

const GETS_FORMER_DATA = 'it may need files that are no longer in "data"'

/** Installs a version on the data of any earlier version, and runs `migrate`. Only the data and the carried files are copied. */
export class ApplicationUpgrade implements InPlaceTransform {
  readonly #code: ApplicationCode
  readonly #context: InPlaceContext
  readonly #paths: ApplicationPaths
  readonly #finder: StrayFinder
  readonly #fresh: FreshDirectory
  readonly #former: FormerData
  /** When the old directory was last found free of stray files, as a `performance.now` time. */
  #checkedAt: number | undefined
  /** The latest survey of the old directory, and its carried files with their parents. */
  #surveyed: { survey: Survey; copied: Set<string>; isLast: boolean } | undefined

  /** @throws Error if `migrate` certainly cannot start on this host */
  constructor(code: ApplicationCode, context: InPlaceContext) {
    const { application, bundle } = code
    checkMigrate(code, bundle)
    this.#code = code
    this.#context = context
    this.#paths = new ApplicationPaths(application)
    this.#finder = new StrayFinder(context.original, this.#paths)
    this.#fresh = new FreshDirectory(code, context)
    this.#former = new FormerData(context, application.volumes)
  }

  isCopied(path: string): boolean {
    if (this.#fresh.mayHide(path) || this.#surveyed?.copied.has(path) === true) return true
    return isKept(this.#paths, path) || this.#paths.containsData(path) || this.#former.isCopied(path)
  }

  beforeLastCopy(): void {
    this.#survey(true)
  }

  #survey(isLast = false): Survey {
    const survey = this.#finder.survey()
    this.#surveyed = { survey, copied: withParents(survey.carried), isLast }
    return survey
  }

  /** @throws Refusal StrayFiles */
  async prepare(): Promise<void> {
    if (this.#checkedAt !== undefined && performance.now() - this.#checkedAt < RECHECK_MS) return
    const survey = this.#survey()
    if (this.#code.application.migrate === undefined) this.#former.checkDropped(survey, false)
    await this.#fresh.fill(this.#finder.installed, survey, this.#paths)
    if (this.#checkedAt === undefined) await checkNodeVersion(this.#code, this.#fresh.path)
    await this.#refuseLastingStrays(survey)
    this.#checkedAt = performance.now()
  }

  async #refuseLastingStrays(survey: Survey): Promise<void> {
    const earlier = new Set(this.#listLost(survey))
    if (earlier.size === 0) return
    await waitForDrafts(this.#context.original, [...earlier])
    this.#refuseStrays(this.#listLost(this.#finder.survey()).filter((path) => earlier.has(path)))
  }

  async tryMigrate(): Promise<MigrateTrial> {
    this.#fresh.takeOver(this.#paths, this.#surveyed?.survey ?? this.#survey())
    this.#former.lend(this.#fresh.leftover)
    if (this.#former.isLending) return { doubt: GETS_FORMER_DATA }
    return await tryMigrate(this.#code, { ...this.#context, version: this.#context.to })
  }

  /** Decides whether a trial still stands for the final data, and logs the decision. */
  #maySkipMigrate(trial: MigrateTrial): boolean {
    const { directory, log } = this.#context
    const readColumns = () => listColumns(directory, this.#code.application.data, log)
    const doubt = this.#former.isLending ? GETS_FORMER_DATA : findDoubt(trial, readColumns)
    if (doubt === undefined) log('"migrate" is skipped, because it had nothing to do on a copy of the data')
    else log(`"migrate" runs while requests wait, because ${doubt}`)
    return doubt === undefined
  }

  /** @throws Refusal StrayFiles */
  async run(trial?: MigrateTrial): Promise<InPlaceOutcome> {
    if (this.#checkedAt === undefined) await this.prepare()
    const { directory, original, from, reached = from, to, log, mayOverlap } = this.#context
    const survey = this.#surveyed?.isLast === true ? this.#surveyed.survey : this.#survey()
    if (mayOverlap !== true) this.#refuseStrays(this.#listLost(survey))
    await this.#fresh.saveHidden()
    this.#fresh.takeOver(this.#paths, survey)
    const { data, revert } = this.#code.application
    const columns = revert === undefined ? undefined : listColumns(directory, data, log)
    this.#former.lend(this.#fresh.leftover)
    const context = { ...this.#context, version: to }
    const isSkipped = trial !== undefined && this.#maySkipMigrate(trial)
    if (isSkipped) createTrialDirectories(directory, trial)
    const { isDataChanged, period } = isSkipped ? NOT_RUN : await runDataCommand('migrate', this.#code, context)
    // The old version may still be writing drafts. The peer searches its directory again after it has exited.
    if (mayOverlap === true) await this.#refuseLastingStrays(survey)
    this.#former.checkDropped(survey, isDataChanged)
    this.#former.drop(this.#paths)
    const facts = recordHop(readMigration(original), [reached, to], isDataChanged, columns)
    if (isDataChanged && revert !== undefined)
      facts.lastChange = { lastRowids: listLastRowids(directory, data, log), at: Date.now() }
    const dropsData = this.#former.listDropped(survey).length > 0
    return this.#fresh.finish(survey, this.#paths, isDataChanged || dropsData, { ...facts, migrated: period })
  }

  #listLost({ strays }: Survey): string[] {
    return strays.filter((path) => !this.#fresh.shipsAlike(shownPath(path)))
  }

  #refuseStrays(strays: readonly string[]): void {
    if (strays.length === 0) return
    this.#context.log(`these files are neither in "data" nor in "scratch": ${listPaths(strays.map(shownPath))}`)
    throw this.#finder.refuse(strays, this.#code.application)
  }
}
