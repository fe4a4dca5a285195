/**
 * Removes the directory of a process that has served while its successor started (SPEC Y38). That process may have written stray
 * files after they were last checked, so the directory is searched once the process has exited, and is kept if it has any.
 * The search also appends the late lines of its logs to those of the current version.
 *
 * A marker next to the directory is durable before the commit. It makes the next daemon do the search after a crash.
 */

import { lstatSync, readdirSync, readFileSync } from 'node:fs'
import { dirname, extname, join } from 'node:path'
import { errorMessage, unlessMissing } from '../../../../src/error-codes.ts'
import { formatSome } from '../../../../src/format.ts'
import { syncOne } from '../../../base/files/file-sync.ts'
import { removeGradually } from '../../../base/files/gradual-removal.ts'
import { removeFile } from '../../../base/files/removed-trees.ts'
import { Draft } from '../../../base/files/whole-file.ts'
import type { Running } from '../../../peer/daemon/calls/object-service.ts'
import type { AttemptDirectories, AttemptDirectoriesInit } from '../../../peer/daemon/objects/attempt-directories.ts'
import type { ProcessPlansInit } from '../../../peer/daemon/objects/process-plans.ts'
import { within } from '../../../peer/process-protocol/deadlines.ts'
import type { UnsavedSearch } from '../sandbox/unsaved-files.ts'
import type { StateUsers } from './tasks/state-users.ts'

const MODULE = join(import.meta.dirname, `../sandbox/unsaved-files${extname(import.meta.filename)}`)
const MARKER = '.overlapped'
const SEARCH_MS = 600_000

interface Marker {
  version: number
  scratch: string[]
}

type OverlappedInit = Pick<ProcessPlansInit, 'host' | 'outward'> &
  Pick<AttemptDirectoriesInit, 'kept' | 'previous'> & { stateUsers: Pick<StateUsers, 'untilUnused'> }

export class OverlappedDirectories {
  readonly #init: OverlappedInit
  readonly #directories: Pick<AttemptDirectories, 'pathOf' | 'reclaimCode'>
  /** The directories that are still in use or are being removed, by path. */
  readonly #pending = new Map<string, { object: string; removed: Promise<void> }>()
  /** The current attempt of each object. */
  readonly #current = new Map<string, number>()
  #isClosed = false

  constructor(init: OverlappedInit, directories: Pick<AttemptDirectories, 'pathOf' | 'reclaimCode'>) {
    this.#init = init
    this.#directories = directories
  }

  /** Returns the stray files of a running application. If it is marked, only the newer ones count. @throws Error if the search fails */
  async listStrays(object: string, { attempt, process }: Running): Promise<string[]> {
    const unmarked = { scratch: process.application?.overlap?.scratch ?? [], copiedAt: 0 }
    const { scratch, copiedAt } = unlessMissing(() => this.#readMarker(object, attempt), unmarked)
    const attemptDirectory = this.#directories.pathOf(object, attempt)
    return await this.#search({ attemptDirectory, scratch, copiedAt, isRunning: true })
  }

  /** Called before the last copy of a directory. @param scratch the patterns of the files that either version may drop */
  async mark(object: string, { attempt, version }: Running, scratch: string[]): Promise<void> {
    const marker = this.#markerOf(object, attempt)
    using draft = new Draft(marker).write(JSON.stringify({ version, scratch } satisfies Marker))
    await draft.sync()
    draft.rename()
    await syncOne(dirname(marker))
  }

  onServing(object: string, attempt: number): void {
    this.#current.set(object, attempt)
  }

  unmark(object: string, attempt: number): void {
    removeFile(this.#markerOf(object, attempt))
  }

  /** Whether the directory of an attempt that is no longer current is left to this class. */
  holds(object: string, attempt: number): boolean {
    if (this.#pending.has(this.#directories.pathOf(object, attempt))) return true
    return lstatSync(this.#markerOf(object, attempt), { throwIfNoEntry: false }) !== undefined
  }

  /** Removes a marked directory in the background, once `unused` has resolved. After a failure, `resume` tries again. */
  remove(object: string, attempt: number, unused?: Promise<unknown>): void {
    const path = this.#directories.pathOf(object, attempt)
    if (this.#pending.has(path)) return
    const { log } = this.#init.outward(object)
    const removed = Promise.resolve(unused)
      // A restart does not wait for tasks, and they need their code.
      .then(() => this.#init.stateUsers.untilUnused(object, attempt))
      .then(() => this.#remove(object, attempt))
      .catch((error) => {
        if (!this.#isClosed)
          log(`${path} stays, because it could not be checked and removed`, { reason: errorMessage(error) })
      })
      .finally(() => this.#pending.delete(path))
    this.#pending.set(path, { object, removed })
  }

  /** Takes up the marked directories of the attempts before `current`. */
  resume(object: string, current: number): void {
    this.#current.set(object, current)
    const names = unlessMissing(() => readdirSync(dirname(this.#directories.pathOf(object, current))), [])
    for (const name of names.filter((one) => one.endsWith(MARKER))) {
      const attempt = Number.parseInt(name, 10)
      if (attempt < current) this.remove(object, attempt)
    }
  }

  async settle(object: string): Promise<void> {
    await Promise.all([...this.#pending.values()].map((one) => one.object === object && one.removed))
  }

  /** Leaves the remaining work to the next daemon. */
  async close(): Promise<void> {
    this.#isClosed = true
    await Promise.all([...this.#pending.values()].map(({ removed }) => removed))
  }

  async #remove(object: string, attempt: number): Promise<void> {
    if (this.#isClosed) return
    const attemptDirectory = this.#directories.pathOf(object, attempt)
    const { version, scratch, copiedAt } = this.#readMarker(object, attempt)
    // A crash may have come between the move of a kept directory and the removal of its marker.
    const isThere = lstatSync(attemptDirectory, { throwIfNoEntry: false }) !== undefined
    const current = this.#current.get(object) ?? attempt
    const successor = current > attempt ? this.#directories.pathOf(object, current) : undefined
    const search = { attemptDirectory, scratch, copiedAt, isRunning: false, successor }
    const unsaved = isThere ? await this.#search(search) : []
    if (unsaved.length > 0) {
      const path = await this.#init.kept?.keepReplaced(object, attemptDirectory, version, attempt)
      const text = `version ${version} has written ${formatSome(unsaved)} while it was being replaced`
      this.#init.outward(object).log(text, { 'kept in': path })
      void this.#init.previous?.sweep()
    }
    this.unmark(object, attempt)
    await this.#directories.reclaimCode(object, attemptDirectory)
    await removeGradually(attemptDirectory, { isUrgent: () => this.#isClosed })
  }

  async #search(search: UnsavedSearch): Promise<string[]> {
    const { host } = this.#init
    if (host.warmInspection === undefined) throw new Error('this host cannot inspect directories')
    const { attemptDirectory, isRunning, successor } = search
    const paths = successor === undefined ? [attemptDirectory] : [attemptDirectory, successor]
    const process = await host.warmInspection(MODULE, isRunning ? [] : paths, isRunning ? paths : [])
    const late = () => new Error('the search for stray files has not finished')
    return (await within(process.run(search), SEARCH_MS, late).finally(() => process.kill())) as string[]
  }

  #readMarker(object: string, attempt: number): Marker & { copiedAt: number } {
    const marker = this.#markerOf(object, attempt)
    return { ...(JSON.parse(readFileSync(marker, 'utf8')) as Marker), copiedAt: lstatSync(marker).mtimeMs }
  }

  #markerOf(object: string, attempt: number): string {
    return `${this.#directories.pathOf(object, attempt)}${MARKER}`
  }
}
