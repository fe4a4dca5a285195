/**
 * Reports the processes that still have a database open which a release has replaced with its copy (SPEC Y41). Such a process reads
 * and writes a dead file, and nothing tells it so.
 *
 * The old file may be deleted soon after the commit, so its holders are stored before. The problem therefore outlasts a crash of the
 * peer. It ends when the process closes the file or exits.
 */

import { errorMessage } from '../../../../../src/error-codes.ts'
import { formatSome } from '../../../../../src/format.ts'
import { repeatWithoutOverlap } from '../../../../base/os/repeating.ts'
import type { OwnAnnex } from '../../../../peer/daemon/reports/own-annex.ts'
import type { OwnProblem } from '../../../../peer/status/problems/kinds.ts'
import { describeProgram } from '../../../../peer/status/problems/task-kinds.ts'
import type { OpenDatabase } from './open-databases.ts'

/** A store key. */
const HOLDERS = 'database-holders'
const MAX_HOLDERS = 64
const POLL_MS = 2_000

interface StoredHolder extends OpenDatabase {
  object: string
  /** The attempt whose directory had the file. */
  attempt: number
}

export interface ReplacedDatabasesInit {
  snapshot: ReadonlyMap<string, unknown>
  annex: Pick<OwnAnnex, 'remember' | 'publishChanges'>
  /** Returns the attempt that holds an object's data now, or undefined if the peer no longer runs the object. */
  attemptOf(object: string): number | undefined
  warn(message: string): void
}

export class ReplacedDatabases {
  readonly #init: ReplacedDatabasesInit
  #holders: readonly StoredHolder[] = []
  /** The holders that were seen after their database had been replaced. */
  #stale: readonly StoredHolder[] = []
  #endPolls: (() => void) | undefined
  #isClosed = false

  constructor(init: ReplacedDatabasesInit) {
    this.#init = init
    this.#keep((init.snapshot.get(HOLDERS) ?? []) as StoredHolder[])
  }

  /** Called before a commit, with the processes that have the databases of the current attempt open. */
  note(object: string, attempt: number, open: readonly OpenDatabase[]): void {
    const all = [...this.#holders, ...open.map((one) => ({ ...one, object, attempt }))]
    const distinct = new Map(all.map((one) => [`${one.pid} ${one.object} ${one.attempt} ${one.database}`, one]))
    this.#keep([...distinct.values()].slice(-MAX_HOLDERS))
  }

  #keep(holders: readonly StoredHolder[]): void {
    if (this.#isClosed) return
    this.#holders = holders
    this.#init.annex.remember(HOLDERS, holders, [])
    if (holders.length > 0) this.#endPolls ??= repeatWithoutOverlap(POLL_MS, () => this.poll())
    else this.#stopPolling()
  }

  #isReplaced({ object, attempt }: StoredHolder): boolean {
    return (this.#init.attemptOf(object) ?? attempt) !== attempt
  }

  /** Reports a holder right after the commit, so that `deploy` can name it. */
  onSettled(): void {
    if (this.#holders.some((one) => this.#isReplaced(one) && !this.#stale.includes(one))) void this.poll()
  }

  async poll(): Promise<void> {
    try {
      const { isStillOpen } = await import('./open-databases.ts')
      this.#keep(this.#holders.filter(isStillOpen))
    } catch (error) {
      this.#init.warn(`the peer cannot tell whether a replaced database is still open: ${errorMessage(error)}`)
    }
    const before = this.#stale.length
    this.#stale = this.#holders.filter((one) => this.#isReplaced(one))
    if (this.#stale.length !== before && !this.#isClosed) this.#init.annex.publishChanges()
  }

  problems(): OwnProblem[] {
    return [...Map.groupBy(this.#stale, ({ object }) => object)].map(([object, holders]) => ({
      kind: 'replaced-database',
      subject: { object },
      severity: 'poor',
      facts: describeProgram(holders[0]!.name),
      detail: formatSome(
        holders.map(({ pid, name, database }) => `process ${pid} (${name}) has the old ${database} open`)
      )
    }))
  }

  #stopPolling(): void {
    this.#endPolls?.()
    this.#endPolls = undefined
  }

  close(): void {
    this.#isClosed = true
    this.#stopPolling()
  }
}
