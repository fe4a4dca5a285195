/**
 * Copies the files that `caches` lists from the running version to the next one, which would otherwise rebuild them during the
 * downtime (SPEC Y30). The old version is still serving, and may replace or remove any of them.
 */
import { chmodSync, type Stats } from 'node:fs'
import { dirname, join } from 'node:path'
import { hasCode } from '../../../../src/error-codes.ts'
import { ApplicationPaths, withoutCompanionSuffix } from '../../../../src/upgrade/application/application-paths.ts'
import type { InPlaceContext } from '../../../../src/versions/in-place-transform.ts'
import { bytePath } from '../../../base/files/byte-paths.ts'
import { formatStamp } from '../../../base/files/copied-files.ts'
import { makeDirectories } from '../../../base/files/directories.ts'
import { copyTimes } from '../../../base/files/file-attributes.ts'
import { removeFile } from '../../../base/files/removed-trees.ts'
import { copyFile } from '../../../base/files/single-files.ts'
import { freeBytes } from '../../../base/files/state-files.ts'
import { statusOf } from '../../../library/program/installation-record.ts'
import { isVacant } from './kept-files.ts'
import { isDatabase } from './sqlite-columns.ts'

/** Caches such as Bootsnap's never remove an entry, so they start again from nothing at this size. */
const MAX_MIB = 512
const MAX_FILES = 100_000
/** The space that the copies leave to the version that is serving, and to the copy of its data. */
const RESERVE_BYTES = 256 * 2 ** 20

export class KeptCaches {
  readonly #context: Pick<InPlaceContext, 'original' | 'log'>
  readonly #patterns: ApplicationPaths

  constructor(context: Pick<InPlaceContext, 'original' | 'caches' | 'log'>) {
    this.#context = context
    this.#patterns = new ApplicationPaths({ data: [], scratch: context.caches ?? [] })
  }

  includes(path: string): boolean {
    return this.#patterns.isListedAsScratch(path)
  }

  /**
   * The caller syncs the copies.
   * @param directory has the files of the new version, which take precedence
   * @param scratch the scratch files of the running version
   */
  async copyTo(directory: string, scratch: readonly string[]): Promise<void> {
    const { original, log } = this.#context
    const files = new Map<string, Stats>()
    for (const path of scratch.filter((one) => this.includes(one))) {
      const status = statusOf(join(original, path))
      if (status?.isFile() === true) files.set(path, status)
    }
    const bytes = [...files.values()].reduce((sum, { size }) => sum + size, 0)
    if (bytes > MAX_MIB * 1024 * 1024 || files.size > MAX_FILES)
      return log(`the files in "caches" are dropped, because they exceed ${MAX_MIB} MiB or ${MAX_FILES} files`)
    if (files.size > 0 && freeBytes(directory) < bytes + RESERVE_BYTES)
      return log('the files in "caches" are dropped, because the disk has too little free space')
    for (const [path, status] of files)
      if (isVacant(directory, path)) await copyIfWhole(join(original, path), join(directory, path), status)
  }
}

/** Leaves out a file that changes while it is read. The files of a SQLite database would not fit together either. */
async function copyIfWhole(from: string, to: string, status: Stats): Promise<void> {
  try {
    if (isDatabase(withoutCompanionSuffix(from))) return
    makeDirectories(dirname(to))
    await copyFile(bytePath(from), to)
  } catch (error) {
    if (hasCode(error, 'ENOENT', 'ENOTDIR', 'EISDIR', 'EACCES')) return
    throw error
  }
  const now = statusOf(from)
  if (now === undefined || formatStamp(now) !== formatStamp(status)) return removeFile(to)
  chmodSync(to, status.mode & 0o777)
  copyTimes(status, to)
}
