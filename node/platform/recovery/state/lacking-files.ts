/**
 * Finds the files that a state lacks of an earlier one, and puts them back (SPEC L57). A JSON file is merged like an entry, and
 * a database that both states have is left to `lacking-rows.ts`. Any other file returns as a whole.
 */
import { readFileSync, type Stats } from 'node:fs'
import { dirname, join } from 'node:path'
import { ApplicationPaths, withoutCompanionSuffix } from '../../../../src/upgrade/application/application-paths.ts'
import { makeDirectories, move } from '../../../base/files/directories.ts'
import { hasSameTime } from '../../../base/files/file-attributes.ts'
import { sha256OfFile } from '../../../base/files/file-contents.ts'
import { syncEach, syncTree } from '../../../base/files/file-sync.ts'
import { copyInto } from '../../../base/files/mirror.ts'
import { removeFile } from '../../../base/files/removed-trees.ts'
import { writeAtomically } from '../../../base/files/whole-file.ts'
import { parentsOf, RECORD, readRecord, statusOf } from '../../../library/program/installation-record.ts'
import { readMigration } from '../../applications/sandbox/application-record.ts'
import { explainError, placeOf as gapPlaceOf } from '../../rehearsal/coverage.ts'
import type { Gap } from '../../rehearsal/report.ts'
import { groupOf } from '../../rehearsal/responses/fields.ts'
import { isDatabase, isFile, listData, listJournals, objectFiles } from '../../rehearsal/state/inventory.ts'
import { isSegment } from '../../rehearsal/state/segment-files.ts'
import { formatLike, type Json, parseJson } from './json-values.ts'
import { type Lacks, namesOf } from './lacks.ts'
import { type Decide, mergeValues, noting, type Place, returning } from './merged-values.ts'

const MAX_JSON_BYTES = 16 * 1024 * 1024
const STAGED = '.recovered'
/** Such a file belongs to a process that has ended, and could keep the service from starting. */
const OF_PROCESS = /\.(pid|lock)$/

const placeOf = (file: string): Place => ({ unit: 'file', subject: groupOf(file), name: file, names: namesOf(file) })

/** Lists the data of a state: for an application what its service file says, and otherwise all that no version has shipped. */
export function listDataFiles(state: string): ReturnType<typeof listData> {
  const root = objectFiles(state)
  const data = readMigration(root)?.data
  const { files, skipped } = listData(root, data)
  const shipped = data === undefined && isFile(join(root, RECORD)) ? readRecord(root).files : {}
  return {
    files: new Map([...files].filter(([file]) => !Object.hasOwn(shipped, file))),
    skipped: skipped.filter(([file]) => !Object.hasOwn(shipped, file))
  }
}

/** Whether a parent of a file is no directory. It may be a symlink that leads out of the state. */
const isBarred = (root: string, file: string): boolean =>
  parentsOf(file).some((parent) => statusOf(join(root, parent))?.isDirectory() === false)

/** Other files may have such names too. */
const journalsOf = (path: string): string[] => (isDatabase(path) ? listJournals(path) : [])

/** Whether two paths have the same bytes, or are both databases, which are compared by their rows. */
function isAlike(one: string, other: string): boolean {
  const first = statusOf(one)
  const second = statusOf(other)
  if (first?.isFile() !== true || second?.isFile() !== true) return first === second
  // A copy keeps the modification time.
  if (first.size === second.size && hasSameTime(first, second)) return true
  if (isDatabase(one) && isDatabase(other)) return true
  return first.size === second.size && sha256OfFile(one) === sha256OfFile(other)
}

function readJson(path: string): Json | undefined {
  return isFile(path) && statusOf(path)!.size <= MAX_JSON_BYTES ? parseJson(readFileSync(path)) : undefined
}

export class LackingFiles {
  readonly #lacks: Lacks
  readonly #earlier: string
  readonly #since: string | undefined
  /** The files of which something is to be put back, and whether each returns as a whole. */
  readonly #due = new Map<string, boolean>()

  /** @param since the directory of the state of `unchangedSince` */
  constructor(lacks: Lacks, earlier: string, since: string | undefined) {
    this.#lacks = lacks
    this.#earlier = objectFiles(earlier)
    this.#since = since && objectFiles(since)
  }

  /** @param present a state that may be in use */
  survey({ files, skipped }: ReturnType<typeof listData>, present: string): Gap[] {
    const root = objectFiles(present)
    const data = readMigration(root)?.data
    const paths = data && new ApplicationPaths({ data, scratch: [] })
    const isSelected = (file: string): boolean => this.#lacks.touches(namesOf(file))
    const gaps = skipped.flatMap(([file, why]): Gap[] =>
      isSelected(file) ? [{ ...gapPlaceOf('file', file), ...why }] : []
    )
    const isCompanion = (file: string): boolean => {
      const base = withoutCompanionSuffix(file)
      return base !== file && files.has(base) && isDatabase(join(this.#earlier, base))
    }
    const isStale = (file: string): boolean => OF_PROCESS.test(file) && !this.#lacks.selection.only.includes(file)
    const own = [...files.keys()].filter((file) => !isCompanion(file) && !isStale(file))
    const stores = new Set(own.filter((file) => isSegment(file, files)).map(dirname))
    const findObstacle = (file: string): string | undefined => {
      const name = this.#nameOf(file)
      // The next release would drop it, and a volume may have taken its place.
      if (paths?.isData(name) === false) return 'it is no longer in "data"'
      const isMixed = stores.has(dirname(file)) && statusOf(join(root, dirname(name))) !== undefined
      return isMixed ? 'files of two times would corrupt this store' : undefined
    }
    for (const file of own.filter(isSelected)) {
      const place = placeOf(file)
      this.#lacks.know(place.names)
      try {
        const result = this.#merge(file, root, noting(this.#lacks, place))
        if (result === undefined) continue
        const obstacle = findObstacle(file)
        if (obstacle === undefined) this.#due.set(file, result === 'whole')
        else this.#lacks.of(place).obstacle = obstacle
      } catch (error) {
        gaps.push({ ...gapPlaceOf('file', file), ...explainError(error) })
      }
    }
    const groups = Map.groupBy(own, groupOf)
    for (const lack of this.#lacks.all) if (lack.unit === 'file') lack.of = groups.get(lack.subject)?.length ?? 0
    return gaps
  }

  /** Copies the files next to the state that is being built, so that clients need not wait for that. */
  async stage(directory: string): Promise<void> {
    for (const [file, isWhole] of this.#due) if (isWhole) this.#stageOne(directory, file)
    if (statusOf(join(directory, STAGED)) !== undefined) await syncTree(join(directory, STAGED))
  }

  /** @param isTrial whether the files are only counted, because the state is in use */
  async putBack(directory: string, isTrial: boolean): Promise<void> {
    const root = objectFiles(directory)
    const written = new Set<string>()
    for (const file of this.#due.keys()) {
      const name = this.#nameOf(file)
      const path = join(root, name)
      if (isBarred(root, name) || statusOf(path)?.isFile() === false) {
        this.#lacks.forbid(placeOf(file), 'something of another type has taken its place')
        continue
      }
      const result = this.#merge(file, root, returning(this.#lacks, placeOf(file)))
      if (result === undefined || isTrial) continue
      if (result === 'whole') for (const one of this.#moveIn(directory, file, path)) written.add(one)
      else writeAtomically(path, result.text, { mode: statusOf(path)!.mode & 0o777 })
      for (const parent of [...parentsOf(name), '.']) written.add(join(root, parent))
    }
    await syncEach([...written])
  }

  #nameOf(file: string): string {
    return this.#lacks.findRenamed(file) ?? file
  }

  /** Returns what takes the place of the present file, or undefined if that stays as it is. */
  #merge(file: string, root: string, decide: Decide): 'whole' | { text: string } | undefined {
    const was = join(this.#earlier, file)
    const now = join(root, this.#nameOf(file))
    const since = this.#since === undefined ? now : join(this.#since, this.#nameOf(file))
    if (isBarred(root, this.#nameOf(file)))
      return decide({ field: undefined, stays: undefined, ...describeWhole(statusOf(was)!, undefined) })
        ? 'whole'
        : undefined
    if (isAlike(was, now)) return undefined
    const present = isFile(now) ? statusOf(now) : undefined
    const json = readJson(now)
    const earlier = json && readJson(was)
    if (json === undefined || earlier === undefined) {
      const stays = since === now || isAlike(since, now) ? undefined : 'edited'
      return decide({ field: undefined, stays, ...describeWhole(statusOf(was)!, present) }) ? 'whole' : undefined
    }
    const versions = { was: earlier.value, now: json.value, since: since === now ? json.value : readJson(since)?.value }
    const merged = mergeValues(versions, this.#lacks, placeOf(file), decide)
    return merged === json.value ? undefined : { text: formatLike(json, merged) }
  }

  /** Returns the suffixes of the staged copies. A database needs its journals. */
  #stageOne(directory: string, file: string): string[] {
    const from = join(this.#earlier, file)
    const to = join(directory, STAGED, file)
    const suffixes = ['', ...journalsOf(from)]
    makeDirectories(dirname(to))
    for (const suffix of suffixes) if (!isFile(to + suffix)) copyInto(from + suffix, to + suffix)
    return suffixes
  }

  #moveIn(directory: string, file: string, path: string): string[] {
    makeDirectories(dirname(path), statusOf(dirname(join(this.#earlier, file)))!.mode & 0o777)
    // SQLite would apply the journals of the replaced file to the earlier one.
    if (isDatabase(join(this.#earlier, file))) for (const suffix of listJournals(path)) removeFile(path + suffix)
    return this.#stageOne(directory, file).map((suffix) => {
      move(join(directory, STAGED, file + suffix), path + suffix)
      return path + suffix
    })
  }
}

export const stagedIn = (directory: string): string => join(directory, STAGED)

function describeWhole(was: Stats, now: Stats | undefined): Pick<Parameters<Decide>[0], 'kind' | 'describe'> {
  if (now === undefined) return { kind: 'missing', describe: () => 'it is missing' }
  if (now.size === 0) return { kind: 'blanked', describe: () => 'it is empty' }
  return { kind: 'differing', describe: () => `it had ${was.size} bytes, and now has ${now.size} other ones` }
}
