/**
 * Tracks the progress of a roll-out: how many peers run, simulate or failed to install each version, how fast peers
 * are upgrading, and how much time is left.
 */

import type { CensusReading } from '../../../../src/overlay/gossip/census.ts'
import { countsOf } from '../../../../src/overlay/gossip/census-line.ts'
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import type { PeerRecord } from '../../../../src/overlay/protocol/record.ts'
import { reportsTrouble } from '../../../../src/overlay/protocol/recorded-kill.ts'
import { hasBegun } from '../../../../src/overlay/protocol/turn.ts'
import { abortOf } from '../../../../src/overlay/rollout/objects/aborts.ts'
import { isMisplaced } from '../../../../src/overlay/rollout/objects/misplacement.ts'
import { propertiesOf } from '../../../../src/wait-kinds.ts'
import { hostsService, isCatchingUp, isStayingReady, waitOf } from '../report/peer-status.ts'
import { type ObjectTally, RolloutTimeline, type Tally, type VersionTally } from './rollout-timeline.ts'

/** The number of samples to keep, and the window over which the rate is computed. */
const MAX_SAMPLES = 64
const WINDOW_MS = 3_600_000
const POLL_MS = 1_000
const LEAST_STEP_MS = 10_000

/** Measures how fast the number of upgraded peers grows. The samples are discarded when the version changes. */
export class Pace {
  #samples: { at: number; version: number; run: number }[] = []

  /** @param run the number of peers that run the newest version */
  note(version: number, run: number, now: number): void {
    const last = this.#samples.at(-1)
    if (last?.version === version && last.run === run) return
    const kept = this.#samples.filter((one) => one.version === version)
    this.#samples = [...kept, { at: now, version, run }].slice(-MAX_SAMPLES)
  }

  /**
   * Returns true if the count is likely to keep growing. That is the case if the time since its last change is within three
   * times the average interval between changes.
   */
  isGrowing(now: number): boolean {
    const first = this.#samples[0]
    const last = this.#samples.at(-1)
    if (first === undefined || last === undefined || last.run <= first.run) return false
    const stepMs = (last.at - first.at) / (this.#samples.length - 1)
    return now - last.at <= 3 * Math.max(stepMs, LEAST_STEP_MS)
  }

  /** Returns the number of peers that upgraded per minute, measured over at most the last hour. Returns null if the count did not grow. */
  perMinute(now: number): number | null {
    const recent = this.#samples.filter((one) => one.at >= now - WINDOW_MS)
    const first = recent[0]
    const last = recent.at(-1)
    if (first === undefined || last === undefined || last.run <= first.run) return null
    return ((last.run - first.run) * 60_000) / Math.max(1000, now - first.at)
  }
}

/** The phases that show that a roll-out is making progress. */
const MOVING = ['fetching', 'warming', 'draining', 'transforming', 'proving', 'activating']

/** Computes the tally of peers by version, and keeps the rate and the timeline up to date as a side effect. */
export class RolloutProgress {
  readonly timeline = new RolloutTimeline()
  readonly #paces = new Map<string, Pace>()
  /** The objects whose roll-out was last seen waiting for a soak or for an operator. */
  readonly #interrupted = new Set<string>()
  #polledAt = Number.NEGATIVE_INFINITY
  readonly #isUnreachable: (peer: string) => boolean

  constructor(isUnreachable: (peer: string) => boolean = () => false) {
    this.#isUnreachable = isUnreachable
  }

  /** Called after each batch of events, so that the rate is known when a status is requested. */
  poll(peer: PeerQueries): void {
    if (peer.now < this.#polledAt + POLL_MS) return
    this.#polledAt = peer.now
    this.of(peer)
  }

  of(peer: PeerQueries): Tally {
    const records = peer.knownRecords().filter((record) => !peer.isGone(record))
    const names = [...peer.log.schema.lineages.keys()].filter((object) => !peer.removed.has(object))
    const objects = names.map((object) => this.#object(peer, object, records))
    const newest = peer.log.chain.at(-1)
    const [object] = objects
    const reading = peer.view.isFull ? readingOf(peer, object?.object ?? '', newest?.version ?? 0) : undefined
    const by = !peer.view.isFull ? 'records' : reading === undefined ? 'sample' : 'census'
    const { ageMs = 0, newsMs = 0 } = reading ?? {}
    const tally: Tally = { by, ageMs, newsMs, known: records.length, objects }
    this.timeline.note(tally, peer.timeAt(peer.now))
    return tally
  }

  /** The measurement starts again after an interruption, because the remaining peers will not have to wait that long each. */
  #paceOf(object: string, isInterrupted: boolean): Pace {
    if (isInterrupted) this.#interrupted.add(object)
    const hasResumed = !isInterrupted && this.#interrupted.delete(object)
    if (hasResumed || !this.#paces.has(object)) this.#paces.set(object, new Pace())
    return this.#paces.get(object)!
  }

  #object(peer: PeerQueries, object: string, records: readonly PeerRecord[]): ObjectTally {
    const { log, now } = peer
    const hosting = records.filter((record) => hostsService(record, object) && !isMisplaced(peer, object, record))
    const versions = tallied(peer, object, hosting, this.#isUnreachable)
    const newest = log.schema.versions(object).at(-1)
    const { run = 0, failed = 0, unreachable = 0 } = versions.find((one) => one.version === newest?.version) ?? {}
    const waits = hosting
      .map(({ objects }) => objects[object]!)
      .flatMap(({ phase, why }) => (phase === 'waiting' && why !== undefined ? [propertiesOf(why)] : []))
    const isInterrupted = waits.some(({ awaitsCohort, endedBy }) => awaitsCohort === true || endedBy === 'operator')
    const pace = this.#paceOf(object, isInterrupted)
    // The next member of a cluster cannot start until an upgraded member has stayed ready, so that time is part of the pace.
    const unfinished = hosting
      .filter((record) => !this.#isUnreachable(record.peer))
      // A restart or a patch is no part of a roll-out.
      .filter((record) => !hasBegun(peer.annexOf(record.peer).turn))
      .map(({ peer: id, objects }) => ({ ...objects[object]!, objects, waits: peer.annexOf(id).waits ?? {} }))
      .filter((one) => one.version === newest?.version)
      .filter((one) => one.phase === 'activating' || isCatchingUp(one) || isStayingReady(one))
    const finished = Math.max(0, run - unfinished.length)
    pace.note(newest?.version ?? 0, finished, now)
    const peers = peer.view.isFull ? Math.max(hosting.length, peer.census.countHosts(object)) : hosting.length
    const isAborted = newest !== undefined && abortOf(peer, newest.entry) !== undefined
    const left = isAborted ? 0 : Math.max(0, peers - finished - failed - unreachable)
    const perMinute = left === 0 ? null : pace.perMinute(now)
    const phases = versions.find((one) => one.version === newest?.version)?.phases ?? {}
    // The past rate predicts nothing if the upgrade has failed, or is waiting for canaries, a set time or an operator.
    const isHeld = waits.some(({ isSteady }) => isSteady !== true)
    // It says nothing about a download either, which depends on the size of the code and on the host's bandwidth.
    const isDownloading = hosting.some(
      ({ peer: id, objects }) => objects[object]!.phase === 'fetching' && !this.#isUnreachable(id)
    )
    const isMoving = pace.isGrowing(now) || unfinished.length > 0 || MOVING.some((phase) => (phases[phase] ?? 0) > 0)
    const isPredictable = isMoving && !isHeld && !isDownloading
    const readyTimesMs = unfinished
      .filter(isStayingReady)
      .map((one) => Math.max(0, (waitOf(one, object).until ?? 0) - peer.timeAt(now)))
    return {
      object,
      className: newest?.className ?? object,
      peers,
      versions,
      perMinute,
      leftMs: perMinute === null || !isPredictable ? null : estimateMs(left, perMinute, readyTimesMs)
    }
  }
}

/** @param readyTimesMs for each server that has to stay ready, the rest of that time. These servers are among the `left` peers. */
function estimateMs(left: number, perMinute: number, readyTimesMs: readonly number[]): number {
  return Math.round(Math.max(0, ...readyTimesMs) + (Math.max(0, left - readyTimesMs.length) / perMinute) * 60_000)
}

/** Returns the census reading for an object's newest version that is not above `version`. */
function readingOf(peer: PeerQueries, object: string, version: number): CensusReading | undefined {
  const found = peer.log.schema.versions(object).findLast((one) => one.version <= version)
  return found === undefined ? undefined : peer.census.read(found.entry, object, peer.now)
}

function tallied(
  peer: PeerQueries,
  object: string,
  records: readonly PeerRecord[],
  isUnreachable: (peer: string) => boolean
): VersionTally[] {
  const { log } = peer
  const versions = new Map<number, VersionTally>()
  const at = (version: number): VersionTally =>
    versions.getOrInsertComputed(version, () => ({ version, run: 0, simulate: 0, failed: 0, phases: {} }))
  const countPhase = (version: number, phase: string): void => {
    at(version).phases[phase] = (at(version).phases[phase] ?? 0) + 1
  }
  const counted = new Map<number, CensusReading>()
  for (const one of log.schema.versions(object).slice(-1)) at(one.version)
  for (const one of peer.view.isFull ? log.schema.versions(object) : []) {
    const reading = peer.census.read(one.entry, object, peer.now)
    if (reading !== undefined && reading.run + reading.simulate + reading.failed > 0) counted.set(one.version, reading)
  }
  for (const record of records) {
    // Count unreachable peers separately, because when a host goes down, its last record still says that it is serving.
    const isDead = isUnreachable(record.peer)
    for (const { version, what } of countsOf(record, log).filter((one) => one.object === object)) {
      const tally = at(version)
      if (isDead && what === 'run') tally.unreachable = (tally.unreachable ?? 0) + 1
      else if (!isDead || what === 'failed') tally[what] += 1
    }
    const { phase, target, version, serving, reason } = record.objects[object]!
    if (phase !== 'idle' && target > 0) countPhase(target, phase)
    else if (phase === 'idle' && version > 0 && !serving && reportsTrouble({ reason })) countPhase(version, 'failing')
  }
  for (const [version, { run, simulate, failed }] of counted) Object.assign(at(version), { run, simulate, failed })
  return [...versions.values()].sort((a, b) => b.version - a.version)
}
