/**
 * Finds what a service has written outside of its data, which the next version would drop (SPEC Y30). A stray file is a file that
 * is neither shipped, nor data, nor scratch.
 */
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { unlessCode } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import {
  ApplicationPaths,
  withoutCompanionSuffix,
  withoutTrailingSlash
} from '../../../src/upgrade/application-paths.ts'
import { bytePath, shownPath, systemPath } from '../../files/byte-paths.ts'
import { formatStamp, stampOf } from '../../files/copied-files.ts'
import { openReadable } from '../../files/held-directory.ts'
import { readJournalMode } from '../../sqlite/file-format.ts'
import { MIGRATION_RECORD, readMigration } from './application-record.ts'
import { listPaths } from './installation-plan.ts'
import { fingerprint, type Installed, parentsOf, RECORD, readInstalled, statusOf } from './installation-record.ts'
import { isKept } from './kept-files.ts'

/** All paths are relative to the service's directory. */
export interface Survey {
  /** The byte path of each stray file. */
  strays: string[]
  /** The shipped files that the service has rewritten, and that may be replaced. */
  rewritten: string[]
  /** The scratch files that the service has created or rewritten. */
  scratch: string[]
  /** The shipped files that are as they were shipped. */
  intact: Set<string>
}

/** A reason that peers publish has a limited length, and the fix has to fit into it. */
const MAX_NAMED = 2
const MAX_SUGGESTED = 4

const NON_ASCII = /[\x80-\xff]/

/** Surveys one directory, which may be in use. A later survey reads only the shipped files that may have changed since. */
export class StrayFinder {
  readonly installed: Installed
  readonly #directory: string
  readonly #paths: ApplicationPaths
  /** What the installed version keeps as data. */
  readonly #former: ApplicationPaths
  /** In a numbered version, a shipped file that the service has changed is data, so it must not be replaced with a mere note. */
  readonly #mayReplace: boolean
  /** The stamps of the files that were intact when they were last read. */
  readonly #stamps = new Map<string, string>()

  /** @param paths the rules of the version that is to be installed */
  constructor(directory: string, paths: ApplicationPaths) {
    this.#directory = directory
    this.#paths = paths
    this.installed = readInstalled(directory)
    const migration = readMigration(directory)
    this.#former = new ApplicationPaths({ data: migration?.data ?? [], scratch: [] })
    this.#mayReplace = migration?.archive === this.installed.archive
  }

  survey(): Survey {
    const survey: Survey = { strays: [], rewritten: [], scratch: [], intact: new Set() }
    this.#visit(bytePath(this.#directory), '', survey)
    return survey
  }

  #visit(root: string, prefix: string, survey: Survey): void {
    const list = () => readdirSync(systemPath(`${root}/${prefix}`), { withFileTypes: true, encoding: 'buffer' })
    // A running service may remove a directory at any time.
    for (const entry of unlessCode(list, [], 'ENOENT', 'ENOTDIR')) {
      const bytes = prefix + entry.name.toString('latin1')
      const path = NON_ASCII.test(bytes) ? shownPath(bytes) : bytes
      if (isKept(this.#paths, path) || path === RECORD || path === MIGRATION_RECORD) continue
      if (entry.isDirectory()) this.#visit(root, `${bytes}/`, survey)
      // Sockets and FIFOs hold no data.
      else if (!entry.isFile() && !entry.isSymbolicLink()) continue
      else if (this.#isIntact(path)) survey.intact.add(path)
      else if (this.#mayHoldData(path)) survey.strays.push(bytes)
      else if (this.#paths.isScratch(path)) survey.scratch.push(path)
      else if (this.#isReplaceable(path)) survey.rewritten.push(path)
      else survey.strays.push(bytes)
    }
  }

  #isIntact(path: string): boolean {
    const shipped = this.installed.files.get(path)
    const file = `${this.#directory}/${path}`
    const status = shipped === undefined ? undefined : statusOf(file)
    if (status === undefined) return false
    if (this.#stamps.get(path) === formatStamp(status)) return true
    const stamp = stampOf(status)
    if (unlessCode(() => fingerprint(file), null, 'ENOENT') !== shipped) return false
    if (stamp !== undefined) this.#stamps.set(path, stamp)
    return true
  }

  /** The default patterns are only a guess, so they apply neither to former data nor to a symlink that leads to data. */
  #mayHoldData(path: string): boolean {
    return this.#paths.containsData(path) || (this.#former.isData(path) && !this.#paths.isListedAsScratch(path))
  }

  /** A database that was committed by mistake holds live data, so it is never replaced. */
  #isReplaceable(path: string): boolean {
    if (!this.#mayReplace || !this.installed.files.has(path)) return false
    const file = join(this.#directory, path)
    if (statusOf(file)?.isFile() !== true) return true
    using opened = openReadable(file)
    return readJournalMode(opened.descriptor) === undefined
  }

  /**
   * Returns the error for stray files, with the line that makes them data.
   * @param data the entries of `data` in the version that is to be installed
   */
  refuse(strays: readonly string[], data: readonly string[]): Refusal {
    const paths = strays.map(shownPath).sort()
    const ofCode = new Set([...this.installed.files.keys()].filter(isCode).flatMap(parentsOf))
    const known = new Set(paths)
    const additions = [...new Set(paths.map((path) => suggestEntry(path, ofCode, known)))]
    const entries = [...data.map(withoutTrailingSlash), ...additions.slice(0, MAX_SUGGESTED)]
    const line = `data: [${entries.map(quoteForYaml).join(', ')}]`
    const [it, is] = paths.length === 1 ? ['it', 'is'] : ['them', 'are']
    return new Refusal(
      'StrayFiles',
      `the service has written ${listPaths(paths, MAX_NAMED)}, which ${is} not in "data" and would be lost`,
      { fix: `write "${line}" in upstart-service.yaml, or list ${it} in "scratch" to drop ${it}` }
    )
  }
}

/** Suggests the outermost directory that holds no code, since more files are likely to appear in it. */
function suggestEntry(path: string, ofCode: ReadonlySet<string>, strays: ReadonlySet<string>): string {
  const database = withoutCompanionSuffix(path)
  return parentsOf(path).findLast((one) => !ofCode.has(one)) ?? (strays.has(database) ? database : path)
}

/** Repositories keep an empty directory by putting such a file into it. */
const isCode = (path: string): boolean => !/(^|\/)\.(gitkeep|keep|gitignore)$/.test(path)

const quoteForYaml = (path: string): string =>
  /^[A-Za-z_.][\w./-]*$/.test(path) ? path : `'${path.replaceAll("'", "''")}'`
