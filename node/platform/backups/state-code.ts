/** Decides what a backup does with the code in the state of one object: it omits it, or copies it before the pause (SPEC D34). */
import { statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { errorMessage } from '../../../src/error-codes.ts'
import { fromBytePath } from '../../base/files/byte-paths.ts'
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

export type Moment = 'before the pause' | 'after the pause'

/** Every path is compared with each busy entry, so there must not be many. */
const MAX_BUSY = 256
/** After this many surveys, the whole state is treated like data. */
const MAX_SURVEYS = 5

/**
 * A service may write among its code, which outdates a survey. Each further survey treats more of the state like data, so a backup
 * always completes. All paths are byte paths, relative to the directory of the attempt.
 */
export class StateCode {
  /** Why the backup of an application is larger or slower than usual. */
  note: string | undefined
  /** The patterns of an application's service file. */
  scratch: string[] | undefined
  readonly #init: StateCodeInit
  readonly #state: string
  #surveys = 0
  #isOutdated = true
  readonly #busy = new Set<string>()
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
    const isApplication = new StateRoles(this.#state).application !== undefined
    const bundled = isApplication ? await this.#unlessUnreadable(() => this.#findBundled()) : undefined
    this.scratch = bundled && [...bundled.scratch]
    this.#roles = new StateRoles(this.#state, this.scratch)
    const quiet = await QuietFiles.stamp(this.#state, this.#roles, this.#busy)
    this.#omitted = bundled && (await this.#unlessUnreadable(async () => this.#findOmitted(bundled)))
    quiet.choose(this.#omitted?.paths ?? new Set(), hasReliableStamps ? statSync(data).dev : undefined)
    this.#quiet = quiet
  }

  /** A larger backup is better than none. */
  #unlessUnreadable<Result>(find: () => Promise<Result>): Promise<Result | undefined> {
    return find().catch((error: unknown) => {
      this.note = `was copied in full, because it cannot be compared with its bundles (${errorMessage(error)})`
      return undefined
    })
  }

  async #findBundled(): Promise<BundledCode | undefined> {
    const bundled = await this.#init.findBundled()
    if (bundled === undefined) this.note = 'was copied in full, because one of its bundles is missing or damaged'
    return bundled
  }

  #findOmitted(bundled: BundledCode): OmittedCode | undefined {
    const busy = [...this.#busy].flatMap((path) => toOwnPath(path) ?? [])
    const kept = [...this.#roles!.application!.data, ...busy]
    const omitted = OmittedCode.find(this.#state, kept, bundled)
    if (omitted?.isMost !== true)
      this.note ??= 'is stored as files in addition to its archive, because it is not as a release installs it'
    return omitted
  }

  #isWithinOmitted(path: string): boolean {
    return [path, ...parentsOf(path)].some((one) => this.isOmitted(one))
  }

  /**
   * Returns whether the survey still holds. A cache may be a moment older than the data, or a busy service would never let a backup
   * do without its code.
   */
  check(moment: Moment): boolean {
    let changed = this.#quiet?.findChanges() ?? []
    if (moment === 'before the pause') {
      for (const path of changed) if (!this.#isWithinOmitted(path)) this.#quiet!.release(path)
      changed = changed.filter((path) => this.#isWithinOmitted(path))
    } else if (!this.#init.hasReliableStamps) changed = changed.concat(this.#omitted?.findChanges() ?? [])
    const lasting = changed.filter((path) => !this.#roles!.isDisposable(path))
    this.#isOutdated = lasting.length > 0
    if (this.#isOutdated) this.#markBusy(lasting.filter((path) => path !== `${OWN}/${RECORD}`))
    return !this.#isOutdated
  }

  /** More files are likely to appear in a directory that the service has created. Shipped directories are given up last. */
  #markBusy(changed: readonly string[]): void {
    const isCreated = (path: string): boolean => toOwnPath(path) !== undefined && !this.#roles!.isShipped(path)
    const entries = new Set(changed.map((path) => parentsOf(path).findLast(isCreated) ?? path))
    const isSpreading = this.#surveys > 2 || this.#busy.size + entries.size > MAX_BUSY
    if (isSpreading) this.note = 'was partly copied during the pause, because the service keeps writing among it'
    for (const path of entries) this.#busy.add(isSpreading && dirname(path) !== OWN ? dirname(path) : path)
  }

  /** Completes the copy after the pause, and shares the code that it has. Returns where the omitted code is, if there is any. */
  async complete(earlier: EarlierBackups): Promise<NonNullable<About['omittedCode']>[string] | undefined> {
    const { draft, path: state } = this.#init
    const quiet = this.#quiet
    if (quiet === undefined) return undefined
    const bytes = this.#omitted?.writeRecord(join(draft, state), (path) => quiet.statusOf(path)) ?? 0
    for (const path of quiet.paths) {
      const name = fromBytePath(path)
      if (name !== undefined && this.#isCopiedCode(path))
        await earlier.share(join(state, name), join(draft, state, name))
    }
    return this.#omitted && { ...this.#omitted.source, bytes }
  }

  #isCopiedCode(path: string): boolean {
    if (path === `${OWN}/${RECORD}`) return true
    if (this.#isWithinOmitted(path)) return false
    return this.#quiet!.statusOf(path)?.isFile() === true && this.#roles!.isCode(path)
  }
}
