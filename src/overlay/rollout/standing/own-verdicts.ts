/** Turns what this host observes about its own objects into stored verdicts (SPEC L52). */
import type { HostEvidence, VersionEvidence } from '../../../upgrade/standing/evidence.ts'
import { isTroubled } from '../../../upgrade/standing/standing.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import { shortened } from '../../../waiting-times.ts'
import { STEADY_REQUESTS } from '../../protocol/host-evidence.ts'
import { BEGUN, type ObjectState, targetOf } from '../../protocol/lifecycle.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import type { LeftFault } from '../../protocol/release-facts.ts'
import { awaitsEarlierWorkers, findCrashingWorkers } from '../applications/worker-crashes.ts'
import { STEADY_MS } from '../objects/restart-backoff.ts'
import type { ObjectTraffic } from '../traffic/own-traffic.ts'
import type { Standings } from './standings.ts'
import type { Verdicts } from './verdicts.ts'

const NEVER = Number.POSITIVE_INFINITY

export interface ServingObject {
  readonly state: ObjectState
  readonly isServing: boolean
  readonly traffic: Pick<ObjectTraffic, 'served' | 'hasServedRequests'> | undefined
}

/** A period in which an object has served one version without a crash. */
interface Uptime {
  readonly entry: string
  readonly since: number
  readonly servedBefore: number
}

/** Judging a version reads the whole view, in every step of a switch. A healthy host rarely needs that. */
function mayShareFault(own: HostEvidence, version: VersionEvidence): boolean {
  if (isTroubled(own) || own.failsMostRequests === true) return true
  return version.leftFaults.length > 0 || version.exceedsLimits
}

export class OwnVerdicts {
  readonly #context: PeerContext
  readonly #standings: Standings
  readonly #verdicts: Verdicts
  readonly #uptimes = new Map<string, Uptime>()
  /** The faults that each object has shown during its present switch. The switch itself hides most of them, as it stops the processes. */
  readonly #leaving = new Map<string, Map<LineageVersion, LeftFault>>()

  constructor(context: PeerContext, standings: Standings, verdicts: Verdicts) {
    this.#context = context
    this.#standings = standings
    this.#verdicts = verdicts
  }

  /** It runs in the step of a commit, so a fault is written in the same batch. Returns the time of the next call. */
  tick(objects: readonly ServingObject[], now: number): number {
    let next = NEVER
    for (const hosted of objects) {
      const { object, current } = hosted.state
      this.#watchSwitch(hosted.state)
      const release = this.#context.log.schema.at(object, current?.version ?? 0)
      if (release === undefined || release.entry.hash !== current?.entry) continue
      const known = this.#verdicts.find(object, release)
      if (known?.hasServedRequests !== true && hosted.traffic?.hasServedRequests === true)
        this.#verdicts.learn(object, release, { hasServedRequests: true })
      if (known?.isSteady !== true) next = Math.min(next, this.#watchUptime(hosted, release, now))
    }
    this.#verdicts.publish()
    return next
  }

  /** Returns when the version will have stayed up if nothing crashes. */
  #watchUptime({ state, isServing, traffic }: ServingObject, release: LineageVersion, now: number): number {
    const { object } = state
    const { annex } = this.#context
    const { hash: entry } = release.entry
    const areWorkersUp = findCrashingWorkers(state) === undefined && !awaitsEarlierWorkers(state, annex)
    if (!isServing || !areWorkersUp) {
      this.#uptimes.delete(object)
      return NEVER
    }
    const served = traffic?.served ?? 0
    if (this.#uptimes.get(object)?.entry !== entry)
      this.#uptimes.set(object, { entry, since: now, servedBefore: served })
    const { since, servedBefore } = this.#uptimes.get(object)!
    // Requests say nothing about a worker.
    const requests = annex.workers?.[object] === undefined ? served - servedBefore : 0
    const steadyAt = since + shortened(STEADY_MS)
    if (now < steadyAt && requests < STEADY_REQUESTS) return steadyAt
    this.#verdicts.learn(object, release, { isSteady: true })
    return NEVER
  }

  /**
   * The reports against a version end when their host runs a later one, although that host has not recovered. Only the host knows
   * for certain how the version stood when it left, because another peer may have missed a recovery.
   */
  #watchSwitch(state: ObjectState): void {
    const { object, current, phase, failures } = state
    const held = current?.version ?? 0
    const known = this.#leaving.get(object)
    for (const [release, fault] of known ?? [])
      if (release.version < held) this.#verdicts.learn(object, release, { faults: [fault] })
    const isSwitching = phase.name === 'warming' || BEGUN.has(phase.name)
    if (!isSwitching || targetOf(phase) <= held) return void this.#leaving.delete(object)
    const faults = known ?? new Map<LineageVersion, LeftFault>()
    this.#leaving.set(object, faults)
    for (const version of [held, ...failures.map((one) => one.version)]) {
      const release = this.#context.log.schema.at(object, version)
      if (release === undefined || version >= targetOf(phase)) continue
      const fault = this.#findOwnFault(state, release)
      if (fault !== undefined) faults.set(release, fault)
    }
  }

  #findOwnFault({ object, crashing }: ObjectState, release: LineageVersion): LeftFault | undefined {
    const { self: peer, statements } = this.#context
    const own = this.#standings.hosts.findOwnEvidence(object, release)
    const evidence = this.#standings.at(object, release)
    if (own === undefined || !mayShareFault(own, evidence)) return undefined
    const { fault } = this.#standings.judge(object, release)
    // A failed smoke test has been stored already.
    if (fault === undefined || fault.cause === 'smoke test') return undefined
    // A guard also halts for the pooled failures of hosts of which none is troubled by itself.
    const isPooled = fault.cause === 'halted' && fault.peers.length === 0
    if (!isPooled && !fault.peers.includes(peer)) return undefined
    // A member of a cluster may be down or unready only because other members are.
    const isMerelyDown = own.state === 'crashing' && crashing === undefined
    if (isMerelyDown && !evidence.isOfApplication) return undefined
    const cause = fault.cause === 'crashes' || fault.cause === 'requests' ? fault.cause : 'halted'
    return { cause, peer, retries: statements.retries(release.entry.hash, peer) }
  }
}
