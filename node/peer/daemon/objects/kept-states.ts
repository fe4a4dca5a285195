/**
 * Preserves the state of a failed upgrade attempt if clients may have seen it (SPEC L22). An object with network access can
 * accept its own connections during its health check, so it can acknowledge writes that the old version does not have. The
 * state of such an attempt is moved aside instead of being deleted.
 *
 * A marker file is written next to the attempt's directory before the object starts, so the state is also preserved after a
 * crash. Each preserved state may be the only copy of its writes, so only an operator deletes it.
 */
import { existsSync, lstatSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { makeDirectories, move } from '../../../base/files/directories.ts'
import { syncOne } from '../../../base/files/file-sync.ts'
import { removeFile } from '../../../base/files/removed-trees.ts'
import { filesOf, STORE_CHANGED } from '../../../base/sqlite/object-state.ts'
import type { Problem } from '../../config/setting-problems.ts'
import { describeKept, listKeptStates, REPLACED } from '../../status/health/kept-state-problems.ts'

const MARKER = '.exposed'
/**
 * A tolerance for directory timestamps, in nanoseconds. The rename that completes an installation also updates the directory's
 * timestamp, possibly one clock tick later.
 */
const TICK_NS = 10_000_000n

export class KeptStates {
  readonly #directory: string
  readonly #onKept: (object: string, text: string) => void

  /** @param directory holds the kept states, as `⟨object⟩/version-⟨number⟩-attempt-⟨number⟩` */
  constructor(directory: string, onKept: (object: string, text: string) => void) {
    this.#directory = directory
    this.#onKept = onKept
  }

  /**
   * Marks an attempt whose object is about to run with network access. The marker exists on return, and is durable once the
   * promise resolves.
   */
  mark(attemptDirectory: string, version: number): Promise<unknown> {
    const marker = `${attemptDirectory}${MARKER}`
    writeFileSync(marker, String(version))
    return Promise.all([syncOne(marker), syncOne(dirname(marker))])
  }

  unmark(attemptDirectory: string): void {
    removeFile(`${attemptDirectory}${MARKER}`)
  }

  /**
   * Sets an attempt's state aside if the attempt was marked and the state has changed. All of its processes must have exited.
   * @param isNeeded whether the caller still needs the files, in which case they are copied instead of moved
   */
  async keepIfChanged(object: string, attemptDirectory: string, attempt: number, isNeeded = false): Promise<void> {
    const marker = `${attemptDirectory}${MARKER}`
    if (!existsSync(marker)) return
    if (await hasChanged(attemptDirectory, lstatSync(marker, { bigint: true }).ctimeNs)) {
      const parent = join(this.#directory, object)
      const name = `version-${Number(readFileSync(marker, 'utf8'))}-attempt-${attempt}`
      makeDirectories(parent)
      if (isNeeded) {
        // Few peers need the copier, so it is loaded only here.
        const { mirror } = await import('../../../base/files/mirror.ts')
        await mirror([{ from: attemptDirectory, to: join(parent, name) }], { owner: 'original' })
      } else move(attemptDirectory, join(parent, name))
      for (const directory of [parent, this.#directory, dirname(this.#directory)]) await syncOne(directory)
      const { cause, fix } = describeKept(object, join(parent, name))
      this.#onKept(object, `${cause}; ${fix}`)
    }
    removeFile(marker)
  }

  /** Sets aside the directory of a version that has written stray files while it was being replaced (SPEC Y38). Returns its new path. */
  async keepReplaced(object: string, attemptDirectory: string, version: number, attempt: number): Promise<string> {
    const parent = join(this.#directory, object)
    const path = join(parent, `${REPLACED}version-${version}-attempt-${attempt}`)
    makeDirectories(parent)
    move(attemptDirectory, path)
    for (const directory of [parent, this.#directory, dirname(this.#directory)]) await syncOne(directory)
    return path
  }

  /** Reports the kept states that an operator has not deleted yet. */
  problems(): Problem[] {
    return listKeptStates(this.#directory)
  }
}

/**
 * Returns true if the object has written to its store or files since the marker was created. Installing the version's own files
 * does not count.
 */
async function hasChanged(attemptDirectory: string, markedNs: bigint): Promise<boolean> {
  if (existsSync(join(attemptDirectory, STORE_CHANGED))) return true
  const files = filesOf(attemptDirectory, 'object')
  if (!existsSync(files)) return false
  const { RECORD, installedLinks } = await import('../../../library/program/installation-record.ts')
  const { VOLUME_RECORD, listVolumeLinks } = await import('../../../library/program/volume-record.ts')
  const installedNs = lstatSync(join(files, RECORD), { bigint: true, throwIfNoEntry: false })?.ctimeNs ?? 0n
  const since = installedNs > markedNs ? installedNs : markedNs
  // If timestamps have a resolution of one second, a write in the same second as the marker may have come before or after it.
  // Keep the state in that case.
  const after = since % 1_000_000_000n === 0n ? since - 1n : since
  // The symlinks to packages and to volumes are recreated at every start, so they do not count as changes.
  const volumes = listVolumeLinks(files)
  const links = [...installedLinks(files), ...volumes, ...(volumes.length > 0 ? [VOLUME_RECORD] : [])]
  const relinked = new Set(links.flatMap((path) => [join(files, path), dirname(join(files, path))]))
  const isChanged = (path: string, isTop: boolean): boolean => {
    const status = lstatSync(path, { bigint: true })
    if (!status.isDirectory()) return status.ctimeNs > after && !relinked.has(path)
    const names = readdirSync(path)
    // On a first installation, the peer itself creates the top directory after the marker.
    const isNew = isTop && names.length === 0 && status.birthtimeNs >= markedNs
    if (status.ctimeNs > after + TICK_NS && !relinked.has(path) && !isNew) return true
    return names.some((name) => isChanged(join(path, name), false))
  }
  try {
    return isChanged(files, true)
  } catch {
    // Assume that anything unreadable has changed.
    return true
  }
}
