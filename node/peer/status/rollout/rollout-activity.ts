/**
 * Says in a few words what an object on a peer is doing during a roll-out. `upstart wait` and the dashboard show
 * these words for each peer. They name a fault but not its cause, which is stated once for the whole fleet. `upstart explain`
 * shows the peer's complete reason.
 */
import { formatSome } from '../../../../src/format.ts'
import type { ObjectRecord, PhaseName } from '../../../../src/overlay/protocol/version-vector.ts'
import { formatDuration } from '../../../../src/schedule/duration.ts'
import { isUnmetNeed, type WaitKind } from '../../../../src/wait-kinds.ts'
import { findCase } from '../health/fleet-health.ts'
import { describeLastSeen, isOffAsAllowed } from '../report/absent-hosts.ts'
import {
  hasWorker,
  isCatchingUp,
  isEchoOfOutage,
  isGone,
  isHalted,
  isPlacedElsewhere,
  isStayingReady,
  isSwitching,
  listUnreachable,
  nameOf,
  waitOf
} from '../report/peer-status.ts'
import { describeRehearsing, isHaltedByRehearsal } from '../report/rehearsal-status.ts'
import type { PeerStatus, Status, Symptom } from '../report/status.ts'

export interface Activity {
  state: 'done' | 'active' | 'waiting' | 'failed'
  text: string
  /** When the activity is expected to end, as Unix time in milliseconds. */
  until?: number | undefined
  /** The progress of a migration, from 0 to 1. It is known only for the queried peer. */
  share?: number | undefined
  /** The last sign of life of an absent peer. */
  lastSeenAt?: string | undefined
}

const SYMPTOMS: Readonly<Record<Symptom, string>> = {
  down: 'not serving',
  crashing: 'keeps crashing',
  worse: 'more calls fail than before the upgrade',
  worker: 'a worker keeps crashing',
  restarting: 'has crashed repeatedly',
  failing: 'calls are failing',
  slow: 'calls are slow'
}

/** Returns the version whose bundle a peer is fetching. It is NaN if the peer's disk or the upload hours explain the wait. */
export const readFetchedVersion = (reason: string): number =>
  Number(/^fetches the bundle of version (\d+): \d+ of \d+ pieces$/.exec(reason)?.[1])

const PHASES: Readonly<Record<Exclude<PhaseName, 'idle' | 'waiting'>, string>> = {
  fetching: 'downloading the new version',
  warming: 'preparing the new version',
  draining: 'finishing its calls in flight',
  transforming: 'migrating its data',
  proving: 'checking the new version',
  activating: 'starting the new version',
  returning: 'returning to its previous version'
}

/** A server has no calls that pass through the peer, and most of its versions only replace programs or packages. */
const SERVER_PHASES: typeof PHASES = {
  ...PHASES,
  draining: 'stopping its server',
  activating: 'installing and starting the new version'
}

/** The kinds of waits that need no details. For any other kind, including those of later releases, the peer's reason is shown. */
const WAITS: ReadonlyMap<string, string> = new Map<WaitKind, string>([
  ['after', 'waiting for its scheduled time'],
  ['at', 'waiting for its scheduled time'],
  ['gradual', 'waiting for its scheduled time'],
  ['random', 'waiting for its scheduled time'],
  ['window', 'waiting for its maintenance window'],
  ['quiet', 'waiting for its traffic to drop'],
  ['lock', 'waiting for a program on its host to release a lock'],
  ['afterClass', 'waiting for another service to upgrade'],
  ['signalled', 'waiting for more peers to be ready'],
  ['any', 'waiting for a condition of its schedule'],
  ['not', 'waiting for a condition of its schedule'],
  ['notWhile', 'waiting for a condition of its schedule'],
  ['manual', 'waiting for approval'],
  ['pause', 'paused by an operator'],
  ['label', 'waiting for a label that no peer has'],
  ['allow', 'waiting for a permission (--allow)'],
  ['provision', 'waiting for something that its host lacks'],
  ['comparison', 'could not compare its data'],
  ['adoption', 'waiting for "upstart adopt"'],
  ['unfinished', 'waiting for "upstart finish"'],
  ['leader', 'waiting, because the leader goes last'],
  ['beforeStop', 'waiting for its "beforeStop" hook'],
  ['hook', 'blocked by a failing hook'],
  ['restore', 'waiting for "upstart undo --restore-data"'],
  ['downgrade', 'refuses the rollback']
])

/** Returns a function that gives a peer's name. The short id is added only if the name alone does not identify the peer. */
export function plainNamer({ peers }: Pick<Status, 'peers'>): (id: string) => string {
  const byName = Map.groupBy(peers, ({ name }) => name)
  const byId = new Map(peers.map((one) => [one.peer, one]))
  return (id) => {
    const { name = null } = byId.get(id) ?? {}
    return name !== null && byName.get(name)!.length === 1 ? name : nameOf({ peer: id, name })
  }
}

/** Returns the countdown, the percentage or the age of an activity, if it has one. @param now Unix time in milliseconds */
export function figureOf({ until, share = 0, lastSeenAt }: Activity, now: number): string | undefined {
  if (lastSeenAt !== undefined) return describeLastSeen(lastSeenAt, now)
  if (share > 0) return `${Math.floor(100 * share)}%`
  return until === undefined || until - now < 1000 ? undefined : `${formatDuration(until - now)} left`
}

/** Describes the objects in one status. */
export class Activities {
  readonly nameOf: (id: string) => string
  readonly #status: Status
  readonly #peers: ReadonlyMap<string, PeerStatus>
  readonly #halted = new Map<string, boolean>()

  constructor(status: Status) {
    this.#status = status
    this.#peers = new Map(status.peers.map((one) => [one.peer, one]))
    this.nameOf = plainNamer(status)
  }

  /** @param wanted the version that the object should reach. An upgrade to a later version does not count. */
  of(peer: PeerStatus, object: string, wanted: number): Activity {
    const planned = this.#findPlannedStop(peer, object)
    if (planned !== undefined) return { state: 'active', text: planned }
    const { lastSeenAt } = peer
    if (isOffAsAllowed(peer)) return { state: 'waiting', text: 'offline as allowed', lastSeenAt }
    if (peer.missed) return { state: 'failed', text: 'cannot be reached', lastSeenAt }
    const record = peer.objects[object]
    const unaware: Activity = { state: 'waiting', text: `has not received version ${wanted} yet` }
    if (record === undefined) return unaware
    const { version, phase, reason, serving } = record
    // While the calls finish, the last report is that of the preparation.
    const share = peer.self && phase !== 'draining' ? this.#status.objects[object]?.progress : undefined
    if (phase === 'warming' && hasWorker(peer, object, 'stopping'))
      return { state: 'active', text: 'serving, while its workers finish their jobs' }
    if (isSwitching(record)) return { state: 'active', text: this.#describePhase(object, record), share }
    const fault = this.#findFault(peer, object, record)
    if (fault !== undefined) return { state: 'failed', text: fault }
    const { until, isLaunching } = waitOf(peer, object)
    if (isLaunching) return { state: 'active', text: `installing and starting ${object}` }
    if (isCatchingUp(record)) return { state: 'active', text: `waiting for ${object} to be ready` }
    if (isStayingReady(record)) return { state: 'active', text: 'serving, but has to stay ready', until }
    if (isPlacedElsewhere(record)) return { state: 'done', text: 'does not host this service' }
    if (version >= wanted && serving && record.why?.kind === 'workers')
      return { state: 'active', text: 'serving, while its old workers finish their jobs' }
    if (version >= wanted && serving && hasWorker(peer, object, 'starting'))
      return { state: 'active', text: 'serving, while its workers start' }
    if (version >= wanted) return serving ? { state: 'done', text: 'serving' } : { state: 'active', text: 'starting' }
    if (phase === 'fetching' && !isUnmetNeed(record.why?.kind))
      return { state: 'active', text: this.#describeDownload(record) }
    if (phase === 'idle' && peer.head.version < wanted) return unaware
    // A host can rehearse and run `migrateOnce` while its own upgrade is waiting, so that work is shown instead of the wait.
    const isRehearsing = record.why?.kind === 'rehearsal' || peer.rehearsalSteps?.[object] !== undefined
    if (isRehearsing) return { state: 'active', text: describeRehearsing(peer, object) }
    if (this.#runsMigration(peer, object)) return { state: 'active', text: 'running "migrateOnce"' }
    if (reason === '') return { state: 'waiting', text: 'waiting' }
    return { state: 'waiting', share, ...this.#describeWait(peer, object, record) }
  }

  /**
   * Describes an object for a table of the whole fleet, in which the newest version in force is the goal.
   * @param object an empty string for a peer that hosts no object
   */
  inFleet(peer: PeerStatus, object: string): Activity {
    if (isGone(peer)) return { state: 'done', text: peer.left ? 'has left' : 'excluded: no peer waits for it' }
    const wanted = this.#status.log.findLast(
      ({ aborted, classes }) => !aborted && classes.some((one) => one.object === object)
    )
    const activity: Activity =
      object === '' && !peer.missed
        ? { state: 'done', text: 'hosts no service' }
        : this.of(peer, object, wanted?.version ?? 0)
    const text = peer.leaving ? `${activity.text}; it is leaving the fleet` : activity.text
    if (activity.state === 'failed' || !this.#hasHostFault(peer)) return { ...activity, text }
    return { state: 'failed', text: `${text}; its host has a problem` }
  }

  #runsMigration({ peer }: PeerStatus, object: string): boolean {
    return this.#status.log.some(
      ({ migrateOnce: run }) => run?.state === 'running' && run.peer === peer && run.object === object
    )
  }

  #hasHostFault(peer: PeerStatus): boolean {
    if (isOffAsAllowed(peer)) return false
    const { faults } = peer
    // The activity already names a wait for a task or for a database, and neither is a fault of the host.
    const ofHost = faults.filter(({ kind }) => kind !== 'task' && kind !== 'open-database')
    if (ofHost.length === 0) return false
    const unreachable = listUnreachable(this.#status, this.#status.fleetProblems)
    return ofHost.some(({ kind, fields }) => !isEchoOfOutage(kind, fields?.['id'], unreachable))
  }

  #describeDownload({ target, reason }: ObjectRecord): string {
    const fetched = readFetchedVersion(reason)
    const isRollback = this.#status.log.find(({ version }) => version === target)?.application === 'rollback'
    return isRollback && fetched < target
      ? `downloading the code of version ${fetched} for the rollback`
      : PHASES.fetching
  }

  #describePhase(object: string, { phase, version, target }: ObjectRecord): string {
    const upgrade = this.#status.log.find((one) => one.version === (target || version))
    const { servers = [], migrates, application } = upgrade ?? {}
    const isServer = servers.some((one) => one.object === object)
    if (phase === 'returning' && version === 0) return 'giving up the installation'
    // The manifest of an application does not say whether "migrate" exists, and the host may skip it.
    if (phase === 'transforming' && application !== undefined) return 'switching versions, and migrating if necessary'
    // Every upgrade passes through this phase, even if it leaves the data as it is.
    if (phase === 'transforming' && !(migrates?.includes(object) ?? !isServer)) return 'switching to the new version'
    return (isServer ? SERVER_PHASES : PHASES)[phase as keyof typeof PHASES] ?? phase
  }

  /** A planned stop is not a fault, unless the fleet has a problem that names the peer, such as a turn that takes too long. */
  #findPlannedStop({ peer, turn }: PeerStatus, object: string): string | undefined {
    if (turn === undefined || turn.stage === 'waiting' || (turn.order?.object ?? object) !== object) return undefined
    const isFaulty = this.#status.concerns.some(({ grade, peers }) => grade !== 'asks' && peers.includes(peer))
    return isFaulty === true || turn.hasFailed ? undefined : `taking its turn for a planned ${turn.purpose}`
  }

  #findFault(peer: PeerStatus, object: string, record: ObjectRecord): string | undefined {
    const { log, halts } = this.#status
    const symptom = findCase(peer, object, record)?.symptom
    if (symptom !== undefined) return SYMPTOMS[symptom]
    if (record.why?.kind === 'killed') return 'its old server was killed at the stop'
    // A failure no longer matters while it is being retried, or after its version was aborted.
    const failure = record.failed.findLast(
      ({ version }) => version > record.version && !log.some((one) => one.version === version && one.aborted)
    )
    if (failure !== undefined && record.target === 0)
      return isHaltedByRehearsal(peer, object, failure.version)
        ? `failed ${peer.rehearsals?.[object]?.comparison === 'done' ? 'the comparison' : 'its rehearsal'} of version ${failure.version}`
        : `failed to install version ${failure.version}`
    const { smokeTest } = log.find(({ version }) => version === record.version) ?? {}
    if (smokeTest?.state === 'failed' && smokeTest.peers.includes(peer.peer)) return 'has failed the smoke test'
    const isBlamed = halts.some(
      (one) => one.object === object && one.version === record.version && one.peers.includes(peer.peer)
    )
    return isBlamed ? 'has tripped the guard' : undefined
  }

  #describeWait(peer: PeerStatus, object: string, record: ObjectRecord): Pick<Activity, 'text' | 'until'> {
    const { target, reason } = record
    const { kind, peers, until } = waitOf(peer, object)
    if (kind === 'guard' || (kind !== 'pause' && this.#isHalted(object, target)))
      return { text: 'waiting, because the roll-out is halted' }
    if (kind === 'canary' || kind === 'waves' || kind === 'domains')
      return { text: this.#describeCohortWait(object, record, until), until }
    if (kind === 'otherRehearsal') return { text: `waiting for the rehearsal on ${this.#names(peers)}` }
    if (kind === 'smokeTest' && peers.length > 0) return { text: `waiting for the smoke test on ${this.#names(peers)}` }
    if (kind === 'assets') return { text: `waiting for its assets to reach ${this.#names(peers)}` }
    if (kind === 'pace') return { text: 'waiting for its turn' }
    if (kind === 'permit') return { text: this.#describePermitWait(peer, peers) }
    // The reason of a timed wait repeats the time, which the countdown already shows.
    return { text: WAITS.get(kind) ?? (until === undefined ? reason : 'waiting'), until }
  }

  #isHalted(object: string, version: number): boolean {
    // The dashboard runs this code, and many browsers lack `getOrInsertComputed`.
    const key = `${object} ${version}`
    if (!this.#halted.has(key)) this.#halted.set(key, isHalted(this.#status, object, version))
    return this.#halted.get(key)!
  }

  #describeCohortWait(object: string, record: ObjectRecord, until: number | undefined): string {
    const awaited = record.why!.peers
    const runs = (id: string): boolean => (this.#peers.get(id)?.objects[object]?.version ?? 0) >= record.target
    const behind = awaited.filter((id) => !runs(id))
    if (behind.length > 0) return `waiting for ${this.#names(behind)} to upgrade`
    if (awaited.length > 0) return `waiting for the results of ${this.#names(awaited)}`
    if (until === undefined) return 'waiting for the list of peers to settle'
    // Until the first set of peers has upgraded, only its members wait for a time. All other peers wait for those members.
    const steps = this.#status.rollouts.find((one) => one.object === object)?.steps ?? []
    const first = steps.find(({ peers }) => peers !== null)
    const isChosen = first !== undefined && first.state !== 'done'
    return isChosen ? 'chosen to upgrade first' : 'waiting for the soak to end'
  }

  #describePermitWait({ group }: PeerStatus, blockers: readonly string[]): string {
    if (blockers.length > 0) return `waiting for its turn, after ${this.#names(blockers)}`
    if (group === null) return 'waiting, because it has no --group'
    const hasRoster = this.#status.rosters.some((one) => one.group === group)
    return hasRoster ? 'waiting for its turn' : `waiting for a roster of group ${group}`
  }

  #names(ids: readonly string[]): string {
    return formatSome(ids.map(this.nameOf).sort(compareNames), 2)
  }
}

export const compareNames = (a: string, b: string): number => a.localeCompare(b, 'en', { numeric: true })
