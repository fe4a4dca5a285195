/**
 * Turns a series of statuses into events: problems that begin and end, crashes, turns, and roll-outs that end.
 *
 * Events are stored and sent to other systems, so they must hold no users' data. They are built only from validated names,
 * numbers, constant words, and operators' reasons for turns. The text and the cause of a problem are never read here.
 */

import { createHash } from 'node:crypto'
import type { CrashCause } from '../../../../src/overlay/protocol/annex-reports.ts'
import type { Remedy } from '../../../../src/remedy.ts'
import { formatElapsed } from '../../../../src/schedule/duration.ts'
import { isDerived, PROBLEM_KINDS, rowOf } from '../../status/problems/kinds.ts'
import { type DescribedProblem, SEVERITIES, type Severity } from '../../status/problems/problem.ts'
import { remedyForReport } from '../../status/problems/wording.ts'
import type { FleetEvent } from '../../status/report/history.ts'
import { isGone, nameOf } from '../../status/report/peer-status.ts'
import type { Status } from '../../status/report/status.ts'
import { findHostEvents, type HostMark } from './host-events.ts'
import { outcomeOf } from './rollout-outcome.ts'
import { type ProblemSighting, UnconfirmedEnds } from './unconfirmed-ends.ts'

/** No further problem is recorded while this many are open. The status lists the worst problems first. */
const MAX_OPEN = 256
/** The history remembers this many peers that the status no longer lists. */
const MAX_ABSENT = 256
/** A problem ends when it is missing from this many statuses in a row, so that an intermittent problem stays one problem. */
const POLLS_TO_END = 3
/** After a start, the peer needs this many polls to hear from its fleet. */
const POLLS_TO_SETTLE = 6

const CRASHES: Readonly<Record<CrashCause, string>> = {
  hang: 'it hung or failed its health checks, so the peer killed it',
  'memory-limit': 'it exceeded its memory limit, so the peer killed it',
  'out-of-memory': 'it exited after the kernel had killed a process for lack of memory',
  killed: 'another program killed or stopped its process'
}

type Subject = Pick<FleetEvent, 'id' | 'kind' | 'peer' | 'object' | 'version'>

export interface OpenProblem extends Subject {
  summary: string
  severity: Severity
  since: string
  /** The severity of the last notification, or null if there was none. */
  announced: Severity | null
}

/** What the tracker must remember across a restart. */
export interface TrackerState {
  open: OpenProblem[]
  /** The last published restart count, keyed by peer, object and version. */
  restarts: Record<string, number>
  hosts: Record<string, HostMark>
  /** The hash of the newest upgrade, and the hashes of the upgrades whose roll-out has not ended. */
  newest: string | null
  rollingOut: string[]
}

/** `recorded` is for the history. `announced` is for notifications, which leave out crashes and problems that were seen only once. */
export interface Changes {
  recorded: FleetEvent[]
  announced: Announcement[]
}

export interface Announcement extends Omit<FleetEvent, 'event'> {
  event: FleetEvent['event'] | 'test'
  /** What to do about a problem that has begun or worsened. */
  remedy?: Remedy
}

const isWorse = (severity: Severity, than: Severity): boolean => SEVERITIES.indexOf(severity) < SEVERITIES.indexOf(than)

/** Every peer of a fleet computes the same id. The key is hashed, because it may contain a path or an address. */
const idOf = ({ fleet }: Status, key: string): string =>
  createHash('sha256').update(`${fleet} ${key}`).digest('hex').slice(0, 16)

/** The stored record of a remembered host may be older than what the history has already recorded. */
const listHeard = ({ peers }: Status): Status['peers'] => peers.filter(({ remembered }) => remembered !== true)

export class EventTracker {
  readonly #open: Map<string, OpenProblem>
  /** For each open problem that the latest statuses lack, when it was first missing and from how many statuses. */
  readonly #missing = new Map<string, { since: string; polls: number }>()
  readonly #sightings = new Map<string, ProblemSighting>()
  readonly #ends = new UnconfirmedEnds()
  #hosts: Record<string, HostMark>
  #restarts: Record<string, number>
  #newest: string | null
  #rollingOut: string[]
  /** Whether the next status is the first one ever. What has happened before it is not news. */
  #isBlank: boolean
  #polls = 0

  constructor(stored?: TrackerState) {
    this.#open = new Map(stored?.open.map((one) => [one.id, { ...one }]))
    this.#restarts = stored?.restarts ?? {}
    this.#hosts = stored?.hosts ?? {}
    this.#newest = stored?.newest ?? null
    this.#rollingOut = stored?.rollingOut ?? []
    this.#isBlank = stored === undefined
  }

  get state(): TrackerState {
    return {
      open: [...this.#open.values()],
      restarts: this.#restarts,
      hosts: this.#hosts,
      newest: this.#newest,
      rollingOut: this.#rollingOut
    }
  }

  /** Called once in each report interval. */
  observe(status: Status): Changes {
    this.#polls += 1
    this.#ends.onStatus(status)
    const changes: Changes = { recorded: this.findHostEvents(status), announced: [] }
    const current = new Map(status.fleetProblems.map((one) => [idOf(status, one.key), one]))
    for (const open of this.#open.values()) if (!current.has(open.id)) this.#onMissing(open, status, changes)
    for (const [id, problem] of current)
      if (!this.#isPremature(problem, status)) this.#onPresent(id, problem, status, changes)
    const crashes = this.#findCrashes(status)
    const ends = this.#findRolloutEnds(status)
    if (!this.#isBlank) {
      changes.recorded.push(...crashes, ...ends)
      changes.announced.push(...ends)
    }
    this.#isBlank = false
    return changes
  }

  /** Just after its start, a peer only remembers the other hosts, whether or not they are off. */
  #isPremature(problem: DescribedProblem, { peers }: Status): boolean {
    if (this.#polls >= POLLS_TO_SETTLE) return false
    const affected = [problem.subject.peer, ...problem.peers]
    return peers.some(({ peer, remembered }) => remembered === true && affected.includes(peer))
  }

  #onPresent(id: string, problem: DescribedProblem, status: Status, { recorded, announced }: Changes): void {
    const { at } = status
    const { severity, summary, subject } = problem
    this.#missing.delete(id)
    const open = this.#open.get(id)
    if (open === undefined && this.#open.size >= MAX_OPEN) return
    this.#sightings.set(id, { at: Date.parse(at), peers: problem.peers })
    if (open === undefined) {
      // Another peer chooses the name of a kind that this release does not know.
      const kind = Object.hasOwn(PROBLEM_KINDS, problem.kind) ? problem.kind : 'unknown'
      const begun = { id, kind, ...withoutName(subject), summary, severity, since: at, announced: null }
      this.#open.set(id, begun)
      recorded.push(toEvent(begun, 'began', at))
      return
    }
    if (isWorse(severity, open.severity)) {
      open.severity = severity
      open.summary = summary
      recorded.push(toEvent(open, 'worsened', at))
    }
    if (open.announced === open.severity) return
    const event = open.announced === null ? toEvent(open, 'began', open.since) : toEvent(open, 'worsened', at)
    // The advice of this peer's own sources may quote an error, so a reported problem gets the remedy that other peers show.
    const remedy = isDerived(rowOf(problem.kind)) ? problem.remedy : remedyForReport({ ...problem, peers: [] }, status)
    announced.push({ ...event, remedy })
    open.announced = open.severity
  }

  #onMissing(open: OpenProblem, status: Status, { recorded, announced }: Changes): void {
    const subject = status.peers.find(({ peer }) => peer === open.peer)
    const last = this.#sightings.get(open.id)
    if (this.#ends.isHidden(open, last, status)) return void this.#missing.delete(open.id)
    const { since = status.at, polls = 0 } = this.#missing.get(open.id) ?? {}
    this.#missing.set(open.id, { since, polls: polls + 1 })
    if (polls + 1 < POLLS_TO_END || this.#polls < POLLS_TO_SETTLE || this.#ends.isTooEarly(open, last, status)) return
    this.#sightings.delete(open.id)
    this.#missing.delete(open.id)
    this.#open.delete(open.id)
    const lastedMs = Math.max(0, Date.parse(since) - Date.parse(open.since))
    const isOutOfSight = open.peer !== undefined && (subject === undefined || isGone(subject))
    const how = isOutOfSight ? 'no longer watched' : 'resolved'
    const ended = {
      ...toEvent(open, 'ended', since),
      text: `${how} after ${formatElapsed(lastedMs)}: ${open.summary}`,
      lastedMs
    }
    recorded.push(ended)
    if (open.announced !== null) announced.push(ended)
  }

  /** One crash is not a problem, but it belongs in the history. Peers publish their counts in steps, so later crashes are summed up. */
  #findCrashes(status: Status): FleetEvent[] {
    // Until the peer has settled, the annexes of other peers may be missing, and their counts would seem new when they arrive.
    const counts = this.#polls < POLLS_TO_SETTLE ? { ...this.#restarts } : {}
    const crashes = listHeard(status).flatMap((host) =>
      Object.entries(host.health).flatMap(([object, { version, restarts = 0, cause }]): FleetEvent[] => {
        if (restarts === 0) return []
        const key = `crash/${host.peer}/${object}/${version}`
        counts[key] = restarts
        if (restarts <= (this.#restarts[key] ?? 0)) return []
        const times = restarts === 1 ? '' : ` (at least ${restarts} exits within a day)`
        const text = `${object} ${version} on ${nameOf(host)}: ${cause === undefined ? 'its process has exited' : CRASHES[cause]}${times}`
        const subject = { id: idOf(status, key), kind: 'crash', peer: host.peer, object, version }
        return [{ at: status.at, event: 'crashed', ...subject, severity: null, text }]
      })
    )
    this.#restarts = counts
    return crashes
  }

  /** Returns each event only once, so it may also be called between two observations. */
  findHostEvents(status: Status): FleetEvent[] {
    // A peer that is down may have no record until it is back.
    const absent = Object.entries(this.#hosts).filter(([id]) => !status.peers.some(({ peer }) => peer === id))
    for (const [peer] of absent.slice(0, -MAX_ABSENT)) delete this.#hosts[peer]
    return listHeard(status).flatMap((host) => {
      const { peer } = host
      const found = findHostEvents(host, this.#hosts[peer], status.at)
      if (found === undefined) return []
      this.#hosts[peer] = found.mark
      return found.events.map((one) => ({ ...one, id: idOf(status, `host/${one.kind}/${peer}`), peer, severity: null }))
    })
  }

  #findRolloutEnds(status: Status): FleetEvent[] {
    const newest = status.log.at(-1)?.hash ?? null
    const watched = new Set([...this.#rollingOut, ...(newest === this.#newest ? [] : [newest])])
    this.#newest = newest
    this.#rollingOut = []
    return status.log.flatMap((upgrade): FleetEvent[] => {
      const { hash, version } = upgrade
      if (!watched.has(hash)) return []
      const outcome = outcomeOf(status, upgrade)
      if (outcome !== undefined)
        return [{ at: status.at, ...outcome, id: idOf(status, hash), kind: 'rollout', version, severity: null }]
      this.#rollingOut.push(hash)
      return []
    })
  }
}

const withoutName = ({ name: _, ...subject }: DescribedProblem['subject']): Omit<Subject, 'id' | 'kind'> => subject

const WORDS: Readonly<Record<Severity, string>> = { bad: 'problem', poor: 'warning', asks: 'decision needed' }

function toEvent(open: OpenProblem, event: 'began' | 'worsened' | 'ended', at: string): FleetEvent {
  const { summary, since: _, announced: __, ...subject } = open
  return {
    at,
    event,
    ...subject,
    text: `${WORDS[open.severity]}${event === 'worsened' ? ' (worse than before)' : ''}: ${summary}`
  }
}
