/** Decides what a backup does with the code in the state of one object: it omits it, or copies it before the pause (SPEC D34). */
import { statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { errorMessage } from '../../../src/error-codes.ts'
import { fromBytePath } from '../../files/byte-paths.ts'
import { parentsOf, RECORD } from '../../library/program/installation-record.ts'
import type { About } from './contents.ts'
import type { EarlierBackups } from './earlier-backups.ts'
import { type BundledCode, OmittedCode } from './omitted-code.ts'
import { QuietFiles } from './quiet-files.ts'
import { OWN, StateRoles, toOwnPath } from './state-roles.ts'

export interface StateCodeInit {
  data: string
  draft: string
  /** The path of the state, within both of those directories. */
  path: string
  /** Whether the timestamps in the data directory show every write. */
  hasReliableStamps: boolean
  findBundled(): Promise<BundledCode | undefined>
}

/** Every path is compared with each busy entry, so there must not be many. */
const MAX_BUSY = 64
/** After this many surveys, the whole state is treated like data. */
const MAX_SURVEYS = 4

/** Returns the outermost entry of the service's directory that contains a path. */
const toTopLevel = (path: string): string => path.split('/', OWN.split('/').length + 1).join('/')

/**
 * A service may write among its code, which outdates a survey. Each further survey treats more of the state like data, so a backup
 * always completes. All paths are byte paths, relative to the directory of the attempt.
 */
export class StateCode {
  /** Why the backup of an application is larger or slower than usual. */
  note: string | undefined
  readonly #init: StateCodeInit
  readonly #state: string
  #surveys = 0
  #isOutdated = true
  #busy = new Set<string>()
  #roles: StateRoles | undefined
  #quiet: QuietFiles | undefined
  #omitted: OmittedCode | undefined

  constructor(init: StateCodeInit) {
    this.#init = init
    this.#state = join(init.data, init.path)
  }

  get hasQuietFiles(): boolean {
    return (this.#quiet?.paths.size ?? 0) > 0
  }

  isQuiet(path: string): boolean {
    return this.#quiet?.paths.has(path) === true
  }

  isOmitted(path: string): boolean {
    return this.#omitted?.paths.has(path) === true
  }

  /** Surveys the state, unless the last survey still holds. The state has to be copied afterwards. */
  async survey(): Promise<void> {
    if (!this.#isOutdated) return
    this.#isOutdated = false
    this.#quiet = undefined
    this.#omitted = undefined
    this.#surveys += 1
    if (this.#surveys > MAX_SURVEYS || this.#busy.size > MAX_BUSY) {
      this.note = 'was copied during the pause, because the service keeps writing among it'
      return
    }
    const { data, hasReliableStamps } = this.#init
    this.#roles = new StateRoles(this.#state)
    const quiet = await QuietFiles.stamp(this.#state, this.#roles, this.#busy)
    this.#omitted = await this.#findOmitted(this.#roles)
    quiet.choose(this.#omitted?.paths ?? new Set(), hasReliableStamps ? statSync(data).dev : undefined)
    this.#quiet = quiet
  }

  async #findOmitted({ application }: StateRoles): Promise<OmittedCode | undefined> {
    if (application === undefined || this.#busy.has(`${OWN}/${RECORD}`)) return undefined
    const kept = [...application.data, ...[...this.#busy].flatMap((path) => toOwnPath(path) ?? [])]
    try {
      const bundled = await this.#init.findBundled()
      if (bundled !== undefined) return OmittedCode.find(this.#state, kept, bundled)
      this.note = 'was copied in full, because one of its bundles is missing or damaged'
    } catch (error) {
      // A larger backup is better than none.
      this.note = `was copied in full, because it cannot be compared with its bundles (${errorMessage(error)})`
    }
    return undefined
  }

  /** Returns whether the quiet entries are as they were surveyed. */
  check(): boolean {
    const changed = this.#quiet?.findChanges() ?? []
    const needsReading = changed.length === 0 && !this.#init.hasReliableStamps
    this.#isOutdated = needsReading ? this.#omitted?.isUnchanged() === false : changed.length > 0
    // The first change is usually a single one, such as a new cache, which the next survey finds by itself.
    if (this.#isOutdated && this.#surveys > 1) this.#markBusy(changed)
    return !this.#isOutdated
  }

  #markBusy(changed: readonly string[]): void {
    const toDirectory = (path: string): string =>
      this.#quiet!.statusOf(path)?.isDirectory() === true || dirname(path) === OWN ? path : dirname(path)
    const directories = new Set([...this.#busy, ...changed.map(toDirectory)])
    const isSpreading = this.#surveys > 2 || directories.size > MAX_BUSY
    this.#busy = isSpreading ? new Set([...directories].map(toTopLevel)) : directories
  }

  /** Completes the copy after the pause, and shares the code that it has. Returns where the omitted code is, if there is any. */
  async complete(earlier: EarlierBackups): Promise<NonNullable<About['omittedCode']>[string] | undefined> {
    const { draft, path: state } = this.#init
    const quiet = this.#quiet
    if (quiet === undefined) return undefined
    const bytes = this.#omitted?.writeRecord(join(draft, state), (path) => quiet.statusOf(path)!) ?? 0
    for (const path of quiet.paths) {
      const name = fromBytePath(path)
      if (name !== undefined && this.#isCopiedCode(path))
        await earlier.share(join(state, name), join(draft, state, name))
    }
    return this.#omitted && { ...this.#omitted.source, bytes }
  }

  #isCopiedCode(path: string): boolean {
    if (path === `${OWN}/${RECORD}`) return true
    if ([path, ...parentsOf(path)].some((one) => this.isOmitted(one))) return false
    return this.#quiet!.statusOf(path)?.isFile() === true && this.#roles!.isCode(path)
  }
}
