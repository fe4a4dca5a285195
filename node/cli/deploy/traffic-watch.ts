/**
 * Lets `deploy` watch the peer that has upgraded last (SPEC C61). A schedule tests a version only for the sake of the peers that
 * come later, so nothing else would notice that the last peer, or the only one, fails its requests.
 */

import { formatCount } from '../../../src/format.ts'
import { formatDuration } from '../../../src/schedule/duration.ts'
import { conditionsOf } from '../../../src/schedule/schedule.ts'
import { DEFAULT_WORSE, exceedsLimits } from '../../../src/schedule/traffic-comparison.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import { healthOfVersion } from '../../peer/status/health/fleet-health.ts'
import { peerArgument, seeOutput } from '../../peer/status/remedies/peer-remedies.ts'
import { IF_FAULTY } from '../../peer/status/remedies/remedies.ts'
import { leaveVersion } from '../../peer/status/remedies/version-remedies.ts'
import type { Forecast, PeerStatus, Status, Symptom } from '../../peer/status/report/status.ts'
import type { HaltCause, HaltStatus, TrafficReport } from '../../peer/status/report/traffic-status.ts'
import { listHosted } from '../../peer/status/rollout/installations.ts'
import type { Evidence } from './deploy-summary.ts'

/** The limit if the schedule has no soak time. */
const DEFAULT_LIMIT_MS = 60_000
/** It is more than `DECISIVE_FAILURES`, and a peer publishes its count when it reaches this number. */
const ENOUGH_CALLS = 16
/** The requests have stopped once this many are overdue, and none has been counted for this long. */
const OVERDUE_CALLS = 4
const LEAST_SILENCE_MS = 15_000
/** The symptoms for which a guard would halt the version. */
const CAUSES: Partial<Record<Symptom, HaltCause>> = {
  down: 'unhealthy',
  crashing: 'unhealthy',
  worker: 'unhealthy',
  worse: 'errors'
}
const NO_FAILURES = { calls: 1, failed: 0 }

/** One service on one peer. */
export interface Watched {
  peer: PeerStatus
  object: string
}

/** What this command has seen of the real calls of one service on one peer. */
interface Activity {
  /** The time of the last status, and the report in it. */
  at: number
  report: TrafficReport
  /** For how long the service has been up without a call. It stays 0 while the counts come from gossip, which is too slow. */
  silentMs: number
  /** The silence after which the calls count as stopped. It is 0 if the peer already reports that. */
  patienceMs: number
}

const keyOf = ({ peer, object }: Watched): string => `${peer.peer} ${object}`
const upgradedAt = ({ peer, object }: Watched): number => 1000 * (peer.objects[object]?.since ?? 0)

function patienceFor({ probes = 0, perSecond }: TrafficReport): number {
  if (perSecond === 0) return 0
  // The rate includes the health checks, so with those it says nothing about the real calls.
  return probes > 0 ? LEAST_SILENCE_MS : Math.max(LEAST_SILENCE_MS, (1000 * OVERDUE_CALLS) / perSecond)
}

/** Whether the previous version got its first calls so late that only the baseline of its successor shows them. */
const hadLateCalls = (previous: TrafficReport, { baseline }: TrafficReport): boolean =>
  previous.served === 0 && previous.probes === undefined && baseline?.version === previous.version

/** It has to see every status from before the deployment on, because a peer forgets its rate when it upgrades. */
export class TrafficWatch {
  readonly #version: number
  readonly #classes: Manifest['classes']
  readonly #before: Status
  readonly #activities = new Map<string, Activity>()
  /** What each watch has observed last, by service. */
  readonly #results = new Map<string, { peer: string; report: TrafficReport; evidence: Evidence }>()

  constructor({ version, classes }: Manifest, before: Status) {
    this.#classes = classes
    this.#version = version
    this.#before = before
    this.observe(before)
  }

  observe(status: Status): void {
    for (const peer of status.peers)
      for (const [object, report] of Object.entries(peer.traffic))
        this.#observeReport({ peer, object }, report, Date.parse(status.at))
  }

  #observeReport({ peer, object }: Watched, report: TrafficReport, at: number): void {
    const key = keyOf({ peer, object })
    const last = this.#activities.get(key) ?? { at, report, silentMs: 0, patienceMs: 0 }
    const isUp = peer.objects[object]?.serving === true
    // The stop for the upgrade may publish the first calls of a version. They then count as late.
    const next = { ...last, at, report: isUp ? report : last.report }
    const hasNewCalls = report.served > (report.version === last.report.version ? last.report.served : 0)
    if (isUp && peer.self) next.silentMs += Math.max(0, at - last.at)
    if (hasNewCalls) next.silentMs = 0
    // A version that has had no call yet says nothing about the clients, and neither does a service that is down.
    if (isUp && report.served > 0) next.patienceMs = patienceFor(report)
    else if (hadLateCalls(last.report, report)) Object.assign(next, { silentMs: 0, patienceMs: LEAST_SILENCE_MS })
    this.#activities.set(key, next)
  }

  /** Returns for each service the last peer among those that have had requests lately, unless its time is already over. */
  listWatched(status: Status): Watched[] {
    return this.#listObjects(status).flatMap((object) => {
      const busy = listHosted(status, object)
        .filter(({ missed }) => !missed)
        .map((peer) => ({ peer, object }))
        .filter((one) => one.peer.objects[object]?.version === this.#version && !this.#isQuiet(one))
      const last = busy.toSorted((a, b) => upgradedAt(a) - upgradedAt(b)).at(-1)
      return last === undefined || this.#wasSettled(status, last) ? [] : last
    })
  }

  /**
   * Revises a forecast that says that the roll-out is done.
   * @param isLast whether the command has no time left
   */
  review(status: Status, watched: Watched, forecast: Forecast, isLast: boolean): Forecast {
    const { object } = watched
    const peer = status.peers.find((one) => one.peer === watched.peer.peer)
    const published = peer?.traffic?.[object]
    const report = published?.version === this.#version ? published : this.#recallReport(watched)
    const { served, recent, baseline = NO_FAILURES } = report
    const name = peerArgument(status, watched.peer.peer)
    const { limitMs, minimumCalls } = this.#readDemands(status, object)
    const watchedMs = Math.max(0, Date.parse(status.at) - upgradedAt(watched))
    this.#results.set(object, { peer: watched.peer.peer, report, evidence: describeCalls(report, name, watchedMs) })
    // A few failures may be chance, so it takes more calls to tell.
    const isSuspect = exceedsLimits(recent, baseline)
    if (!isSuspect && this.#hasSoakedElsewhere(status, watched)) {
      if (served === 0) this.#results.delete(object)
      return forecast
    }
    const needed = Math.max(ENOUGH_CALLS, minimumCalls, isSuspect ? DEFAULT_WORSE.calls : 0)
    const hasMovedOn = (peer?.objects[object]?.version ?? 0) > this.#version
    const isOver = isLast || hasMovedOn || watchedMs >= limitMs || this.#isQuiet(watched)
    if (served < needed && !isOver) {
      const watch = `${name} is watched for up to ${formatDuration(limitMs)}, or until it has had ${needed} real calls`
      const text = `${forecast.text}; ${watch} (${served} so far)`
      return { ...forecast, state: 'moving', outcome: null, text }
    }
    if (!isSuspect || 2 * recent.failed <= served) return forecast
    // The peers report no fault for so few calls, but they are no success either.
    return {
      ...forecast,
      state: 'needs-operator',
      outcome: 'waits for you',
      cause: `${recent.failed} of the last ${formatCount(recent.calls, 'call')} on ${name} failed`,
      peers: [watched.peer.peer],
      remedy: [seeOutput(status, object, watched.peer.peer), ...leaveVersion(status, this.#version, IF_FAULTY)]
    }
  }

  /** Whether a canary has served the clients of an application for its whole soak. One that had no request has shown nothing. */
  #hasSoakedElsewhere(status: Status, { peer: last, object }: Watched): boolean {
    const version = this.#version
    if (status.log.find((one) => one.version === version)?.application === undefined) return false
    const { limitMs } = this.#readDemands(status, object)
    const { peers: canaries = [] } =
      status.canaries.find((one) => one.object === object && one.version === version) ?? {}
    return status.peers.some((peer) => {
      if (peer.peer === last.peer || !canaries.includes(peer.peer)) return false
      const report = peer.traffic[object]
      if (report?.version !== version || report.served === 0) return false
      if (exceedsLimits(report.recent, report.baseline ?? NO_FAILURES)) return false
      return Date.parse(status.at) - upgradedAt({ peer, object }) >= limitMs
    })
  }

  /** A peer that has not reported on the version yet has shown no call. */
  #recallReport({ object }: Watched): TrafficReport {
    const empty = { version: this.#version, served: 0, perSecond: 0, recent: { calls: 0, failed: 0 } }
    return this.#results.get(object)?.report ?? empty
  }

  /** Guards speak only while they hold a peer back. This returns their verdict on a version that all peers already run. */
  findHalt(status: Status): HaltStatus | undefined {
    const version = this.#version
    for (const object of this.#listObjects(status)) {
      const isAwaited = status.log.find((one) => one.version === version)?.hasIndependentHosts !== true
      const hosts = listHosted(status, object).filter(({ missed }) => isAwaited || !missed)
      if (hosts.some(({ objects }) => objects[object]?.version !== version)) continue
      if (hosts.every((peer) => this.#wasSettled(status, { peer, object }))) continue
      const health = healthOfVersion(status.health, object, version)
      const fault = health?.cases.find(({ symptom, isExplained }) => symptom in CAUSES && isExplained !== true)
      if (fault === undefined) continue
      const { symptom, reason: text, peer } = fault
      const blamesVersion = health!.suspect === 'version'
      return { object, version, cause: CAUSES[symptom]!, blamesVersion, text, peers: [peer], waiting: 0 }
    }
    return undefined
  }

  /** Whether the summary has the calls of this peer. */
  covers(object: string, peer: string): boolean {
    return this.#results.get(object)?.peer === peer
  }

  summarize(status: Status): Evidence[] {
    const isUnmentioned = (object: string): boolean =>
      !this.#results.has(object) &&
      !status.canaries.some((one) => one.object === object && one.version === this.#version) &&
      listHosted(status, object).every((peer) => peer.traffic[object]?.served === 0)
    const idle = this.#listObjects(status).some(isUnmentioned) ? ['real traffic, because none was reported lately'] : []
    return [...[...this.#results.values()].map(({ evidence }) => evidence), { unchecked: idle }]
  }

  /** A new service has no clients yet. The members of a server have to stay ready for a while, and the last one too. */
  #listObjects({ log }: Status): string[] {
    const { classes = [], servers = [] } = log.find(({ version }) => version === this.#version) ?? {}
    const earlier = log.filter(({ version }) => version < this.#version).flatMap((one) => one.classes)
    const has = (all: readonly { object: string }[], wanted: string): boolean =>
      all.some(({ object }) => object === wanted)
    return classes.map(({ object }) => object).filter((object) => has(earlier, object) && !has(servers, object))
  }

  #readDemands({ log }: Status, object: string): { limitMs: number; minimumCalls: number } {
    const { name } = log.find(({ version }) => version === this.#version)!.classes.find((one) => one.object === object)!
    const conditions = [...conditionsOf(this.#classes.find(({ to }) => to === name)!.schedule.when)]
    const soaks = conditions.flatMap((one) => ('soakMs' in one ? one.soakMs : 'everyMs' in one ? one.everyMs : []))
    const minimums = conditions.map((one) => ('minimumCalls' in one ? (one.minimumCalls ?? 0) : 0))
    return {
      limitMs: soaks.length === 0 ? DEFAULT_LIMIT_MS : Math.max(...soaks),
      minimumCalls: Math.max(0, ...minimums)
    }
  }

  #isQuiet(watched: Watched): boolean {
    const { silentMs = 0, patienceMs = 0 } = this.#activities.get(keyOf(watched)) ?? {}
    return silentMs >= patienceMs
  }

  /** Whether the time for watching had passed before this command began, so that it has nothing to do with a later fault. */
  #wasSettled(status: Status, { peer: { peer: id }, object }: Watched): boolean {
    const peer = this.#before.peers.find((one) => one.peer === id)
    if (peer?.objects[object]?.version !== this.#version) return false
    return Date.parse(this.#before.at) - upgradedAt({ peer, object }) >= this.#readDemands(status, object).limitMs
  }
}

function describeCalls({ served, recent }: TrafficReport, name: string, watchedMs: number): Evidence {
  if (served === 0) {
    const period = formatDuration(1000 * Math.floor(watchedMs / 1000))
    return { unchecked: [`real traffic, because ${name} reported none within ${period}`] }
  }
  const failures = `warning: ${recent.failed} of the last ${formatCount(recent.calls, 'call')} on ${name} failed`
  return { checked: [`${formatCount(served, 'real call')} on ${name}`], urgent: recent.failed > 0 ? [failures] : [] }
}
