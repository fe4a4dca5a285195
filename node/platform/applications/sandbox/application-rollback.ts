/** The transform function of an application's rollback (SPEC Y32). */
import { join } from 'node:path'
import { Refusal } from '../../../../src/errors.ts'
import { ApplicationPaths } from '../../../../src/upgrade/application/application-paths.ts'
import {
  judgeRevert,
  listChangesAfter,
  truncateHistory
} from '../../../../src/upgrade/application/migration-history.ts'
import { findVolume } from '../../../../src/upgrade/application/volumes.ts'
import type { InPlaceContext, InPlaceOutcome, InPlaceTransform } from '../../../../src/versions/in-place-transform.ts'
import { bytePath, shownPath, systemPath } from '../../../base/files/byte-paths.ts'
import { makeDirectories } from '../../../base/files/directories.ts'
import { unpack } from '../../../library/program/installation.ts'
import { listPaths } from '../../../library/program/installation-plan.ts'
import { readRecord, statusOf } from '../../../library/program/installation-record.ts'
import { type ApplicationCommands, type CommandOutcome, NOT_RUN, runDataCommand } from './application-commands.ts'
import { historyOf, type RevertFacts, readMigration } from './application-record.ts'
import { type ApplicationCode, FreshDirectory } from './fresh-directory.ts'
import { isKept, saveStrays } from './kept-files.ts'
import { type Columns, compareColumns, listLastRowids, watchMoved, watchUnknown } from './sqlite-columns.ts'
import { StrayFinder, type Survey, withParents } from './stray-files.ts'

/** The version that a rollback restores. */
export interface OlderCode {
  /** It is undefined if that version is not from a service file. */
  code: ApplicationCode | undefined
  archive: [bundle: string, path: string] | undefined
  version: number
}

/**
 * Runs `revert` if it is due, and puts the older code on the current data. `revert` needs the newer code, so the whole directory is
 * copied for it. A host on which `revert` might reverse more than the undone versions fails the rollback, and keeps serving. If the
 * rolled-back version is a correction, the installed code may be that of a faulty version before it.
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
  readonly #facts: RevertFacts
  readonly #finder: StrayFinder
  /** Whether the copy needs only the data, the carried files and the stray files. */
  readonly #omitsCode: boolean
  /** The latest survey of the old directory, and its stray and carried files with their parents. */
  #surveyed: { survey: Survey; copied: Set<string> } | undefined
  #isPrepared = false

  /** @throws Refusal UnknownRevert */
  constructor(newer: ApplicationCommands, older: OlderCode, context: InPlaceContext) {
    const both = [newer.application, ...(older.code === undefined ? [] : [older.code.application])]
    this.#newer = newer
    this.#older = older
    this.#context = context
    const record = readMigration(context.original)
    const { changedBy, columnsBefore, lastChange, data: installed = [] } = record ?? {}
    this.#facts = { changedBy, history: historyOf(record), columnsBefore, lastChange }
    this.#paths = new ApplicationPaths({
      data: [...new Set([...both.flatMap(({ data }) => data), ...installed])],
      scratch: both.flatMap(({ scratch }) => scratch)
    })
    this.#fresh = older.code && new FreshDirectory(older.code, context)
    this.#olderDirectory = this.#fresh?.path ?? join(context.spare, 'code')
    this.#isRevertDue = this.#decideRevert()
    this.#finder = new StrayFinder(context.original, this.#paths)
    this.#omitsCode = this.#fresh !== undefined && !this.#isRevertDue
  }

  #decideRevert(): boolean {
    if (this.#newer.application.revert === undefined) return false
    const { version } = this.#older
    const verdict = judgeRevert(historyOf(this.#facts), version)
    if (verdict !== 'unknown') return verdict === 'exact'
    if (this.#context.isRevertNeedless === true) return false
    throw new Refusal(
      'UnknownRevert',
      `this host has skipped version ${version}, so "revert" might also reverse earlier migrations`,
      { fix: 'deploy a commit that works on the current data' }
    )
  }

  isCopied(path: string): boolean {
    if (!this.#omitsCode || isKept(this.#paths, path) || this.#paths.containsData(path)) return true
    return (this.#surveyed ?? this.#survey()).copied.has(path)
  }

  beforeLastCopy(): void {
    if (this.#omitsCode) this.#survey()
  }

  #survey(): { survey: Survey; copied: Set<string> } {
    const survey = this.#surveyWith(this.#finder)
    const copied = withParents([...survey.strays, ...survey.carried])
    this.#surveyed = { survey, copied }
    return this.#surveyed
  }

  /** The files in the place of either version's volume may be the only copies, although `scratch` lists them (SPEC Y60). */
  #surveyWith(finder: StrayFinder): Survey {
    const survey = finder.survey()
    const volumes = { ...this.#newer.application.volumes, ...this.#older.code?.application.volumes }
    const isHidden = (path: string): boolean => findVolume(shownPath(path), volumes) !== undefined
    const scratch = survey.scratch.filter((path) => !isHidden(bytePath(path)))
    const hidden = [...survey.scratch.map(bytePath), ...survey.carried].filter(isHidden)
    return { ...survey, scratch, strays: [...survey.strays, ...hidden] }
  }

  async prepare(): Promise<void> {
    if (this.#isPrepared) return
    const { archive } = this.#older
    makeDirectories(this.#olderDirectory)
    if (this.#fresh !== undefined)
      await this.#fresh.fill(this.#finder.installed, (this.#surveyed ?? this.#survey()).survey, this.#paths)
    else if (this.#isRevertDue && archive !== undefined) await unpack(...archive, this.#olderDirectory)
    this.#isPrepared = true
  }

  async run(): Promise<InPlaceOutcome> {
    await this.prepare()
    const { directory } = this.#context
    const outcome = this.#isRevertDue ? await this.#revert() : NOT_RUN
    if (this.#fresh === undefined) return { isDataChanged: outcome.isDataChanged, replaced: [] }
    const survey = this.#omitsCode ? this.#surveyed!.survey : this.#surveyWith(new StrayFinder(directory, this.#paths))
    // A version that is still serving may have removed a file since the survey.
    const isCopied = (path: string): boolean => statusOf(systemPath(`${bytePath(directory)}/${path}`)) !== undefined
    await saveStrays(survey.strays.filter(isCopied), this.#context)
    await this.#fresh.saveHidden()
    this.#fresh.takeOver(this.#paths, survey)
    const facts = this.#isRevertDue ? this.#withoutReverted() : this.#facts
    return this.#fresh.finish(survey, this.#paths, outcome.isDataChanged, facts)
  }

  #withoutReverted(): RevertFacts {
    return { history: truncateHistory(historyOf(this.#facts), this.#older.version) }
  }

  /**
   * Runs `revert`, and checks that the columns of the restored version are there afterwards. A `migrate` may have changed the data
   * without applying a migration, and `revert` then takes back that of an earlier release.
   * @throws Error if the command fails, if a column or a later write is missing, or if the columns cannot be checked
   */
  async #revert(): Promise<CommandOutcome> {
    const { directory, from, log } = this.#context
    if (readRecord(directory).parked !== undefined) throw new Error('the copy lacks the code that "revert" needs')
    const changes = listChangesAfter(historyOf(this.#facts), this.#older.version)
    const [, first] = changes[0]!
    const expected = this.#facts.columnsBefore?.[first] ?? {}
    // The author may choose not to recreate what a migration has dropped. One run of `revert` may not cover several runs, though.
    const excused = new Set(changes.length === 1 ? compareColumns(directory, expected, log).missing : [])
    const listWrittenUnknown = watchUnknown(directory, expected)
    const listMovedAndDropped = watchMoved(directory, this.#paths.data, expected, log)
    const checkWrites = await this.#watchWrites(expected)
    const context = { ...this.#context, version: from, variables: { UPSTART_PREVIOUS_CODE: this.#olderDirectory } }
    // The command may recreate a file that only the older version lists. That is a change too, and has to be synced.
    const commands = { ...this.#newer, application: { ...this.#newer.application, data: [...this.#paths.data] } }
    const outcome = await runDataCommand('revert', commands, context)
    const found = compareColumns(directory, expected, log)
    const unchecked = [...listWrittenUnknown(), ...found.unreadable]
    if (unchecked.length > 0)
      throw new Error(
        `it is unknown whether "revert" keeps the columns of version ${this.#older.version}, because these databases were unreadable before "migrate" or after "revert": ${listPaths(unchecked)}`
      )
    const missing = [...found.missing.filter((one) => !excused.has(one)), ...listMovedAndDropped()]
    if (missing.length > 0)
      throw new Error(
        `after "revert", the data would lack columns of version ${this.#older.version}: ${listPaths(missing)}`
      )
    checkWrites()
    return outcome
  }

  /** Returns a function that throws if `revert` has meanwhile discarded writes that the restored version could hold. */
  async #watchWrites(expected: Columns): Promise<() => void> {
    const { lastChange } = this.#facts
    if (lastChange === undefined) return () => undefined
    const { original, directory, log } = this.#context
    // Few rollbacks need this module, and every release would load it.
    const { listOutdated, watchLaterRows } = await import('./reverted-writes.ts')
    const current = listLastRowids(directory, this.#paths.data, log)
    const listShrunk = watchLaterRows(directory, lastChange, expected, current, this.#newer.application)
    return () => {
      const lost = [...listShrunk(), ...listOutdated(original, directory, this.#paths, lastChange)]
      if (lost.length > 0)
        throw new Error(`"revert" would discard what was written since the release: ${listPaths(lost)}`)
    }
  }
}
