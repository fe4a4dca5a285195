/**
 * Reads and writes the states of a recovery, in a sandboxed process, because hosted code has written them (SPEC L57). A process
 * makes one survey, and remembers where something is lacking. Putting that back reads only those places again.
 */

import { join } from 'node:path'
import { unlessCode } from '../../../../src/error-codes.ts'
import type { Selection } from '../../../../src/statements/recovery-order.ts'
import { removeTree } from '../../../base/files/removed-trees.ts'
import { STATE_FILE } from '../../../base/sqlite/object-state.ts'
import { statusOf } from '../../../library/program/installation-record.ts'
import type { DownloadPart, Lack } from '../../../peer/status/applications/recovery-report.ts'
import { readMigration } from '../../applications/sandbox/application-record.ts'
import { describeGaps } from '../../rehearsal/coverage.ts'
import type { Gap } from '../../rehearsal/report.ts'
import { isDatabase, objectFiles } from '../../rehearsal/state/inventory.ts'
import { RealChanges } from '../../rehearsal/state/real-changes.ts'
import { type BlankCounts, countBlanks, SAMPLE_SIZE } from './blanked-values.ts'
import { type DownloadPlan, readParts } from './download.ts'
import { LackingEntries } from './lacking-entries.ts'
import { LackingFiles, listDataFiles, stagedIn } from './lacking-files.ts'
import { LackingRows } from './lacking-rows.ts'
import { Lacks } from './lacks.ts'

/** The size of a database is a multiple of its page size, which spares opening most other files. */
const SMALLEST_PAGE_BYTES = 512
/** The times of files come from a clock that lags by up to this much. */
const CLOCK_TICK_MS = 10

export interface SurveyPlan {
  earlier: string
  /** The state of `unchangedSince`. */
  since?: string | undefined
  /** The present state, which may be in use. Only its plain files are read. */
  present: string
  /** The store and the databases of the present state, which no process writes. */
  snapshot: string
  selection: Omit<Selection, 'state'>
  scratchTables?: readonly string[] | undefined
  /** A directory for copies, and the disk space that has to remain free there. */
  work: string
  reserveBytes: number
}

function listDatabases(state: string, { files } = listDataFiles(state)): string[] {
  // The service may delete a file meanwhile, and the comparison of the files reports one that cannot be read.
  const hasHeader = (file: string): boolean =>
    unlessCode(() => isDatabase(join(objectFiles(state), file)), false, 'ENOENT', 'EACCES')
  return [...files].flatMap(([file, { size }]) => (size % SMALLEST_PAGE_BYTES === 0 && hasHeader(file) ? file : []))
}

/** Merely opening a database creates an empty WAL. @param at a Unix time in milliseconds */
function isWrittenSince(state: string, at: number): boolean {
  const databases = [join(state, STATE_FILE), ...listDatabases(state).map((file) => join(objectFiles(state), file))]
  const files = databases.flatMap((path) => [path, `${path}-wal`].flatMap((one) => statusOf(one) ?? []))
  return files.some(({ size, mtimeMs }) => size > 0 && mtimeMs >= at - CLOCK_TICK_MS)
}

const isFailure = ({ cause }: Gap): boolean => cause === 'error' || cause === 'space'

export class Recovery {
  readonly gaps: Gap[]
  readonly #lacks: Lacks
  readonly #rows: LackingRows
  readonly #entries: LackingEntries
  readonly #files: LackingFiles
  readonly #snapshot: string

  constructor({ earlier, since, present, snapshot, selection, scratchTables, work, reserveBytes }: SurveyPlan) {
    const listed = listDataFiles(earlier)
    const lists = [earlier, present].map((state) => readMigration(objectFiles(state))?.data)
    const data = lists.includes(undefined) ? undefined : lists.flatMap((one) => one!)
    const databases = [...listDatabases(earlier, listed), ...listDatabases(snapshot)]
    const reading = { data, scratchTables, entries: 'migrated', work, reserveBytes } as const
    const [before, after] = new RealChanges({ before: earlier, after: snapshot }, reading, databases).list('losses')
    this.#snapshot = snapshot
    this.#lacks = new Lacks(selection)
    this.#rows = new LackingRows(this.#lacks, before, since)
    this.#entries = new LackingEntries(this.#lacks, before, since)
    this.#files = new LackingFiles(this.#lacks, earlier, since)
    const unread = [...before.gaps, ...after.gaps].filter(isFailure)
    const gaps = [this.#rows.survey(after), this.#entries.survey(after), this.#files.survey(listed, present)]
    this.gaps = [...unread, ...gaps.flat()].filter(({ cause }) => cause !== 'scope')
  }

  get lacks(): Lack[] {
    return this.#lacks.all
  }

  get unmatched(): string[] {
    return [...this.#lacks.unmatched].map(({ item }) => item)
  }

  countBlanks({ unit, subject, field, of }: Lack): BlankCounts {
    const stride = Math.ceil(of / SAMPLE_SIZE)
    const sample =
      unit === 'row' ? this.#rows.sample(subject, stride) : this.#entries.sample(this.#snapshot, subject, stride)
    return countBlanks(sample, stride, field)
  }

  stage(directory: string): Promise<void> {
    return this.#files.stage(directory)
  }

  /** @param present in a trial, the state whose files are counted, while `directory` is a snapshot */
  async putBack(directory: string, version: number, present?: string): Promise<Lack[]> {
    this.#rows.putBack(directory)
    this.#entries.putBack(directory, version)
    await this.#files.putBack(present ?? directory, present !== undefined)
    await removeTree(stagedIn(directory))
    return this.lacks
  }
}

let recovery: Recovery | undefined
let parts: ReturnType<typeof readParts> | undefined

const INSPECTIONS = {
  listDatabases: (state: string): string[] => listDatabases(state),
  isWrittenSince,
  countBlanks: (lack: Lack): BlankCounts => recovery!.countBlanks(lack),
  survey(plan: SurveyPlan): { lacks: Lack[]; skipped: string[]; unmatched: string[]; isComplete: boolean } {
    recovery = new Recovery(plan)
    const { lacks, gaps, unmatched } = recovery
    return { lacks, unmatched, skipped: describeGaps(gaps), isComplete: !gaps.some(isFailure) }
  },
  readPart(plan: DownloadPlan): DownloadPart {
    parts ??= readParts(plan)
    return parts.next().value
  },
  stage: (directory: string): Promise<void> => recovery!.stage(directory),
  putBack: (directory: string, version: number, present?: string): Promise<Lack[]> =>
    recovery!.putBack(directory, version, present)
}

export type Inspections = typeof INSPECTIONS

export default function inspect(name: keyof Inspections, ...args: unknown[]): unknown {
  return Reflect.apply(INSPECTIONS[name], undefined, args)
}
