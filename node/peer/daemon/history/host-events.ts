/** Finds the turns, tasks, deleted states, reboots, updates and restarts of the fleet's peers, by comparing each status with the last one. */
import { z } from 'zod'
import {
  MAX_DELETED_STATES,
  MAX_RECENT_TASKS,
  type ReportedTask,
  type ReportedTurn
} from '../../../../src/overlay/protocol/annex-reports.ts'
import { formatElapsed } from '../../../../src/schedule/duration.ts'
import type { FleetEvent } from '../../status/report/history.ts'
import { nameOf } from '../../status/report/peer-status.ts'
import type { PeerStatus } from '../../status/report/status.ts'
import { keyOfTurn } from '../reports/recent-turns.ts'

/** What the history has last seen of a peer. */
export const hostMarkSchema = z.object({
  incarnation: z.number(),
  release: z.string(),
  boot: z.string().optional(),
  turns: z.array(z.string()),
  /** It is omitted if there are none. */
  tasks: z.array(z.string()).optional(),
  /** The times of the deletions of earlier states. It is omitted if there are none. */
  deletions: z.array(z.number()).optional()
})
export type HostMark = z.infer<typeof hostMarkSchema>

/** It exceeds the number of turns that a peer publishes, so that a turn is never recorded twice. */
const REMEMBERED_TURNS = 8
const REMEMBERED_TASKS = 2 * MAX_RECENT_TASKS
/** A peer that is seen for the first time may have been seen and forgotten before, so only turns of up to this age count. */
const FRESH_MS = 10 * 60_000

const CAUSES = { hang: 'the "alive" hook has failed', rescue: 'its open files were deleted' } as const

const DELETIONS = {
  expired: 'its time was over',
  limit: 'too many are kept',
  space: 'the disk had too little free space',
  operator: 'an operator has discarded it'
} as const

type HostEvent = Pick<FleetEvent, 'at' | 'event' | 'kind' | 'object' | 'version' | 'text' | 'lastedMs' | 'exitCode'>

function describeTurn({ purpose, object, note, cause }: ReportedTurn): string {
  const what = `${purpose === 'maintenance' ? '' : 'a '}${purpose}${object === undefined ? '' : ` of ${object}`}`
  const why = cause !== undefined ? CAUSES[cause] : note?.replaceAll(/\s+/g, ' ')
  return `takes its turn for ${what}${why === undefined ? '' : ` (${why})`}`
}

/** A peer that was restored from a backup uses some numbers again. */
const keyOfTask = ({ number, since }: ReportedTask): string => `${number} ${since}`

const endOfTask = ({ since, exit }: ReportedTask): number => 1000 * (since + (exit?.seconds ?? 0))

function toTaskEvent(task: ReportedTask, host: PeerStatus, at: string): HostEvent {
  const { number, object, version, exit } = task
  const outcome = exit && { lastedMs: 1000 * exit.seconds, exitCode: exit.code }
  const how =
    outcome === undefined
      ? 'was cut off when its peer died'
      : `exited with code ${outcome.exitCode} ${outcome.lastedMs === 0 ? 'within a second' : `after ${formatElapsed(outcome.lastedMs)}`}`
  return {
    at: new Date(Math.min(endOfTask(task), Date.parse(at))).toISOString(),
    ...{ event: 'task', kind: 'task', object, version, ...outcome },
    text: `${object} ${version} on ${nameOf(host)}: task ${number} ${how}`
  }
}

/** Returns undefined if the peer's reports have not arrived yet. @param at the time of the status */
export function findHostEvents(
  host: PeerStatus,
  before: HostMark | undefined,
  at: string
): { mark: HostMark; events: HostEvent[] } | undefined {
  const { incarnation, release, boot, recentTurns: turns = [] } = host
  if (release === null) return undefined
  const news = turns.filter((one) => !before?.turns.includes(keyOfTurn(one)))
  const known = [...(before?.turns ?? []), ...news.map(keyOfTurn)].slice(-REMEMBERED_TURNS)
  const newTasks = (host.recentTasks ?? []).filter((one) => !before?.tasks?.includes(keyOfTask(one)))
  const tasks = [...(before?.tasks ?? []), ...newTasks.map(keyOfTask)].slice(-REMEMBERED_TASKS)
  const deleted = (host.deletedStates ?? []).filter((one) => !before?.deletions?.includes(one.at))
  const deletions = [...(before?.deletions ?? []), ...deleted.map((one) => one.at)].slice(-2 * MAX_DELETED_STATES)
  const mark = {
    incarnation,
    release,
    boot,
    turns: known,
    ...(tasks.length > 0 && { tasks }),
    ...(deletions.length > 0 && { deletions })
  }
  const isFresh = ({ since }: ReportedTurn): boolean => before !== undefined || Date.parse(at) - since * 1000 < FRESH_MS
  const events = news.filter(isFresh).map(
    (one): HostEvent => ({
      at: new Date(Math.min(one.since * 1000, Date.parse(at))).toISOString(),
      event: 'turn',
      kind: one.purpose,
      ...(one.object !== undefined && { object: one.object }),
      text: `${nameOf(host)} ${describeTurn(one)}`
    })
  )
  for (const task of newTasks)
    if (before !== undefined || Date.parse(at) - endOfTask(task) < FRESH_MS) events.push(toTaskEvent(task, host, at))
  for (const { object, version, cause, at: deletedAt } of deleted) {
    if (before === undefined && Date.parse(at) - deletedAt >= FRESH_MS) continue
    const text = `${nameOf(host)}: the earlier state of ${object} at version ${version} was deleted, because ${DELETIONS[cause]}`
    const time = new Date(Math.min(deletedAt, Date.parse(at))).toISOString()
    events.push({ at: time, event: 'deleted', kind: 'state', object, version, text })
  }
  if (before === undefined) return { mark, events }
  const add = (event: HostEvent['event'], text: string): void =>
    void events.push({ at, event, kind: 'peer', text: `${nameOf(host)}: ${text}` })
  const hasRebooted = boot !== undefined && (before.boot ?? boot) !== boot
  if (hasRebooted) add('rebooted', 'the peer has started after a boot of its host')
  if (release !== before.release) add('updated', `the peer now runs release ${release} instead of ${before.release}`)
  else if (incarnation > before.incarnation && !hasRebooted) add('restarted', 'the peer has restarted')
  return { mark, events }
}
