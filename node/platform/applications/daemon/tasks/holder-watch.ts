/**
 * Keeps the upgrade of one application waiting while a process outside of the peer has one of its databases open (SPEC Y41). The
 * upgrade asks at three points: before the stop, after it, and before the commit. Once a holder is known, the owner also polls.
 */
import { shortened } from '../../../../../src/waiting-times.ts'
import type { Databases } from './database-holders.ts'
import type { Holder } from './task-protocol.ts'

/** The value of the setting `ignore-open-by` that matches every process. */
const ALL = 'all'
/** The kernel keeps this many bytes of a program's name. */
const MAX_NAME_LENGTH = 15
const FIRST_RETRY_MS = 30_000
const LAST_RETRY_MS = 3_600_000
/** Only another stop may show whether an unseen holder has gone. This is long enough for the operator to be told first. */
const FIRST_UNSEEN_MS = 120_000

export interface HolderWatchInit {
  findDatabases(): Promise<Pick<Databases, 'findHolders' | 'stamps' | 'open'>>
  isOwn(pid: number): boolean
  /** The names of the programs that never hold an upgrade back. */
  ignored(): readonly string[]
  /** Reports a scan that has failed without holding the upgrade back. */
  warn(error: unknown): void
}

/** The holders that matter for one target version. */
export class HolderWatch {
  holders: readonly Holder[] = []
  readonly #init: HolderWatchInit
  #databases: Awaited<ReturnType<HolderWatchInit['findDatabases']>> | undefined
  #isOverridden = false
  /** Serializes the scans, so that an older result never replaces a newer one. */
  #scans: Promise<unknown> = Promise.resolve()
  /** The databases that an ignored program has had open. Their writes prove nothing. */
  readonly #excused = new Set<string>()
  #stampsAtStop: ReadonlyMap<string, string> = new Map()
  /** The holders that were found after a stop, and until when they hold the next attempt back, as a `performance.now` time. */
  #late = { holders: [] as readonly Holder[], until: 0, waitMs: 0 }

  constructor(init: HolderWatchInit) {
    this.#init = init
  }

  /** Lets this upgrade go on in spite of every holder. */
  override(): void {
    this.#isOverridden = true
    this.holders = []
  }

  /** All other processes that were last seen with a database open, whether or not they hold the upgrade back. */
  get open(): Databases['open'] {
    return this.#databases?.open ?? []
  }

  get #isOff(): boolean {
    return this.#isOverridden || this.#init.ignored().includes(ALL)
  }

  /** Looks for new databases and for their holders, while the old version serves. */
  async search(): Promise<void> {
    try {
      this.#databases = await this.#init.findDatabases()
    } catch (error) {
      this.#onFailure(error)
    }
    await this.poll()
  }

  poll(): Promise<void> {
    return this.#scanInTurn(false)
  }

  #scanInTurn(isStopped: boolean): Promise<void> {
    const scan = this.#scans.then(async () => {
      // Even a holder that is ignored has to be known, because it is left with the old file.
      const found = await this.#scan(isStopped).catch((error: unknown) => this.#onFailure(error))
      this.holders = this.#isOff ? [] : found
    })
    // The caller gets the error.
    this.#scans = Promise.allSettled([scan])
    return scan
  }

  /** The operator's override also applies if the peer cannot look. */
  #onFailure(error: unknown): Holder[] {
    if (!this.#isOff) throw error
    this.#init.warn(error)
    return []
  }

  async #scan(isStopped: boolean): Promise<Holder[]> {
    this.#databases ??= await this.#init.findDatabases()
    const { holders, masked } = await this.#databases.findHolders(this.#init.isOwn, isStopped)
    const names = this.#init.ignored().map((name) => name.slice(0, MAX_NAME_LENGTH))
    const { ignored = [], found = [] } = Object.groupBy(holders, ({ name }) =>
      name !== undefined && names.includes(name) ? 'ignored' : 'found'
    )
    for (const { database } of ignored) this.#excused.add(database)
    if (found.length > 0 || performance.now() >= this.#late.until) return found
    return this.#late.holders.filter((one) => !isUnseen(one) || masked.includes(one.database))
  }

  /** Called when none of the peer's own processes writes anymore, and before the last copy. */
  async checkStopped(): Promise<void> {
    await this.#scanInTurn(true)
    this.#stampsAtStop = this.#databases?.stamps() ?? new Map()
    this.#onLateFindings()
  }

  /** Called before the commit. A process that has written since the stop, and has closed the database again, counts as a holder. */
  async checkUnchanged(): Promise<void> {
    await this.#scanInTurn(true)
    if (this.#isOff) return
    const stamps = this.#databases!.stamps()
    const changed = [...this.#stampsAtStop.keys()].filter(
      (database) => stamps.get(database) !== this.#stampsAtStop.get(database) && !this.#excused.has(database)
    )
    if (this.holders.length === 0) this.holders = changed.map((database) => ({ database, isGone: true }))
    this.#onLateFindings()
  }

  /** A finding after the stop has cost downtime, so the next attempt has to wait, and for longer each time. */
  #onLateFindings(): void {
    if (this.holders.length === 0) return
    const waitMs = Math.max(2 * this.#late.waitMs, this.holders.some(isUnseen) ? FIRST_UNSEEN_MS : FIRST_RETRY_MS)
    const holders = this.holders.map((one) => (isUnseen(one) ? one : { database: one.database, isGone: true }))
    this.#late = { holders, waitMs, until: performance.now() + shortened(Math.min(waitMs, LAST_RETRY_MS)) }
  }
}

const isUnseen = ({ pid, isGone }: Holder): boolean => pid === undefined && isGone !== true
