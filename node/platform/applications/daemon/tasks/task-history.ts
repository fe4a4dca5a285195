/**
 * Numbers the tasks of this peer, and publishes the last ones that have ended, for the histories of all peers (SPEC Y40). A task is
 * stored before it starts, so that one that dies with its peer is recorded too. Its command is never stored, because it may
 * contain secrets.
 */
import { MAX_RECENT_TASKS, type ReportedTask } from '../../../../../src/overlay/protocol/annex-reports.ts'
import type { OwnAnnex } from '../../../../peer/daemon/reports/own-annex.ts'

/** A store key. */
const TASKS = 'tasks'
/** The annex is small, and every peer that was down for less than this time has seen the task by then. */
const PUBLISHED_SECONDS = 7 * 86_400

interface Stored {
  /** The number of the last task that has begun. */
  last: number
  running: ReportedTask[]
  ended: ReportedTask[]
}

const NO_TASKS: Stored = { last: 0, running: [], ended: [] }

type Annex = Pick<OwnAnnex, 'addFields' | 'remember' | 'publishChanges'>

export class TaskHistory {
  readonly #annex: Annex
  #stored: Stored

  constructor(snapshot: ReadonlyMap<string, unknown>, annex: Annex, now: () => number) {
    const { last, running, ended } = (snapshot.get(TASKS) ?? NO_TASKS) as Stored
    this.#annex = annex
    this.#stored = { last, running: [], ended: [...ended, ...running].slice(-MAX_RECENT_TASKS) }
    annex.addFields(() => {
      const recent = this.#stored.ended.filter(
        ({ since, exit }) => now() / 1000 < since + (exit?.seconds ?? 0) + PUBLISHED_SECONDS
      )
      return { recentTasks: recent.length === 0 ? undefined : recent }
    })
  }

  /** Returns the number of the new task. @param at its start, in Unix milliseconds */
  begin(object: string, version: number, at: number): number {
    const { last, running, ended } = this.#stored
    const task = { number: last + 1, object, version, since: Math.floor(at / 1000) }
    this.#store({ last: task.number, running: [...running, task], ended })
    return task.number
  }

  /** @param code is undefined if the command could not be started. Such a task is forgotten. */
  end(number: number, code: number | undefined, at: number): void {
    const { last, running, ended } = this.#stored
    const task = running.find((one) => one.number === number)!
    const seconds = Math.max(0, Math.floor(at / 1000) - task.since)
    const all = code === undefined ? ended : [...ended, { ...task, exit: { code, seconds } }]
    this.#store({ last, running: running.filter((one) => one !== task), ended: all.slice(-MAX_RECENT_TASKS) })
    this.#annex.publishChanges()
  }

  #store(stored: Stored): void {
    this.#stored = stored
    this.#annex.remember(TASKS, stored, NO_TASKS)
  }
}
