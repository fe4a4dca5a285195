/**
 * Remembers the mount on which each allowed directory has been seen (SPEC Y61). Files that are written to an empty mount point are
 * missing on the other hosts, and vanish behind the mount when it returns.
 *
 * Each directory has a file of its own, which an operator can delete. Backups contain the files, so a replaced host knows them too.
 */
import { hash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { unlessCode, unlessMissing } from '../../../../src/error-codes.ts'
import { isWithin } from '../../../base/files/byte-paths.ts'
import { makeDirectories } from '../../../base/files/directories.ts'
import { syncNow } from '../../../base/files/file-sync.ts'
import { writeAtomically } from '../../../base/files/whole-file.ts'
import {
  hidesReplacement,
  listBootMounts,
  listMountsAbove,
  locatePath,
  type Mount,
  parseMounts
} from '../../../base/os/mount-table.ts'
import { readProcessFile } from '../../../base/os/processes.ts'

/** The name of the directory in the peer's data directory. */
const MOUNT_RECORDS = 'mounts'

export interface MountTables {
  mounted: string
  /** The mounts of process 1, which is outside of the peer's unit. The table is empty if /proc hides that process. */
  ofInit: string
  atBoot: string
}

export interface AbsentMount {
  point: string
  /** The file that says so, unless that is /etc/fstab. */
  record?: string
}

const readHostTables = (): MountTables => ({
  mounted: readProcessFile('self', 'mountinfo', 'utf8'),
  ofInit: readProcessFile(1, 'mountinfo', 'utf8'),
  atBoot: unlessCode(() => readFileSync('/etc/fstab', 'utf8'), '', 'ENOENT', 'EACCES')
})

const nameOf = (directory: string): string => hash('sha256', directory).slice(0, 16)

export class MountMemory {
  readonly #records: string
  readonly #readTables: () => MountTables
  /** For each path, the last place that the peer shared with process 1. Any other place may be mounted for the peer alone. */
  readonly #shared = new Map<string, string | undefined>()

  constructor(data: string, readTables: () => MountTables = readHostTables) {
    this.#records = join(data, MOUNT_RECORDS)
    this.#readTables = readTables
  }

  /** Returns a value that changes when something is mounted or unmounted. */
  stamp(): string {
    return hash('sha256', this.#readTables().mounted)
  }

  /** Whether the peer's unit keeps a directory on a mount that the host has replaced. */
  isPinned(real: string): boolean {
    const tables = this.#readTables()
    const own = parseMounts(tables.mounted)
    return (
      hidesReplacement(real, own) || locatePath(real, own) !== locatePath(real, this.#selectHostMounts(real, tables))
    )
  }

  #selectHostMounts(path: string, tables: MountTables): Mount[] {
    const own = parseMounts(tables.mounted)
    const ofInit = parseMounts(tables.ofInit)
    const place = locatePath(path, own)
    if (place === locatePath(path, ofInit)) this.#shared.set(path, place)
    return ofInit.length > 0 && this.#shared.get(path) === place ? ofInit : own
  }

  /**
   * Returns the mount that a directory lacks. If it lacks none, its present mount is on disk when this returns.
   * @param real its path without symlinks, or undefined if it does not exist
   */
  check(directory: string, real: string | undefined): AbsentMount | undefined {
    const tables = this.#readTables()
    const mounts = this.#selectHostMounts(real ?? directory, tables)
    const findPoint = (path: string): string => listMountsAbove(path, mounts).at(-1)?.point ?? '/'
    const isAbsent = (point: string): boolean => !isWithin(findPoint(real ?? point), point)
    const listed = listBootMounts(tables.atBoot).find((point) => isWithin(real ?? directory, point) && isAbsent(point))
    if (listed !== undefined) return { point: listed }
    const record = join(this.#records, nameOf(directory))
    const recorded = unlessMissing(() => readFileSync(record, 'utf8'), '/')
    if (isAbsent(recorded)) return { point: recorded, record }
    if (real === undefined || findPoint(real) === recorded) return undefined
    makeDirectories(this.#records)
    writeAtomically(record, findPoint(real))
    syncNow(dirname(this.#records))
    return undefined
  }
}
