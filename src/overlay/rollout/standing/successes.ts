/** Gathers the evidence that a release works, by which a later fault is blamed on a host and not on the release (SPEC L52). */
import { listApplications } from '../../../upgrade/application/standing-releases.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import { shortened } from '../../../waiting-times.ts'
import { type AnnexFields, changedFields } from '../../protocol/annex.ts'
import type { ObjectState } from '../../protocol/lifecycle.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import {
  MAX_PROVEN_ROUTES,
  MAX_STEADY,
  RELEASE_HASH_LENGTH,
  type SteadyRelease,
  steadyReleasesSchema
} from '../../protocol/release-facts.ts'
import { STEADY_RELEASES } from '../../protocol/snapshot.ts'
import { awaitsEarlierWorkers, findCrashingWorkers } from '../applications/worker-crashes.ts'
import { STEADY_MS } from '../objects/restart-backoff.ts'
import type { ObjectTraffic } from '../traffic/own-traffic.ts'
import type { HostReports } from './host-reports.ts'

const NEVER = Number.POSITIVE_INFINITY
const STEADY_REQUESTS = 100

interface ServingObject {
  readonly state: ObjectState
  readonly isServing: boolean
  readonly traffic: Pick<ObjectTraffic, 'served' | 'hasProven'> | undefined
}

/** A period in which an object has served one version without a crash. */
interface Uptime {
  readonly entry: string
  readonly since: number
  readonly servedBefore: number
}

/**
 * A release is *steady* once one of its processes has served for a minute or 100 requests. Every peer stores and repeats that fact, so
 * it outlives the host. A working route is published only by its own host, and only while another host reports that route as failing.
 */
export class Successes {
  readonly #context: PeerContext
  readonly #hosts: HostReports
  readonly #uptimes = new Map<string, Uptime>()
  /** The newest steady releases of each application, newest first. */
  #steady: Readonly<Record<string, SteadyRelease[]>>
  #isPublished = false

  /** @param stored it is ignored if it is damaged, because the other peers repeat it */
  constructor(context: PeerContext, hosts: HostReports, stored: unknown) {
    this.#context = context
    this.#hosts = hosts
    this.#steady = steadyReleasesSchema.catch({}).parse(stored)
  }

  #listSteady(object: string): SteadyRelease[] {
    return Object.hasOwn(this.#steady, object) ? this.#steady[object]! : []
  }

  hasBeenSteady(object: string, { version, entry }: LineageVersion): boolean {
    return this.#listSteady(object).some((fact) => fact[0] === version && entry.hash.startsWith(fact[1]))
  }

  /** Takes in the annex of another peer. */
  read({ steady = {} }: AnnexFields): void {
    for (const [object, facts] of Object.entries(steady)) for (const fact of facts) this.#learn(object, fact)
  }

  #learn(object: string, fact: SteadyRelease): void {
    const { log, outbox } = this.#context
    const release = log.schema.at(object, fact[0])
    if (release?.entry.hash.startsWith(fact[1]) !== true || this.hasBeenSteady(object, release)) return
    const kept = [fact, ...this.#listSteady(object)].sort((a, b) => b[0] - a[0]).slice(0, MAX_STEADY)
    if (!kept.includes(fact)) return
    this.#steady = { ...this.#steady, [object]: kept }
    this.#isPublished = false
    outbox.persist(STEADY_RELEASES, this.#steady)
    this.#context.report('conditions')
  }

  /**
   * Returns the time of the next call.
   * @param hasReports whether any host has reported a fault, without which no route needs a proof
   */
  tick(objects: readonly ServingObject[], hasReports: boolean, now: number): number {
    const { schema } = this.#context.log
    let next = NEVER
    let provenRoutes: AnnexFields['provenRoutes']
    for (const hosted of objects) {
      const { object, current } = hosted.state
      const release = listApplications(schema).includes(object) ? schema.at(object, current?.version ?? 0) : undefined
      if (release === undefined || release.entry.hash !== current!.entry) continue
      next = Math.min(next, this.#watch(hosted, release, now))
      const routes = hasReports ? this.#listProvenRoutes(hosted, release) : []
      if (routes.length > 0) provenRoutes = { ...provenRoutes, [object]: { version: release.version, routes } }
    }
    this.#publish(provenRoutes)
    return next
  }

  /** Returns when the release will be steady if nothing crashes. */
  #watch({ state, isServing, traffic }: ServingObject, release: LineageVersion, now: number): number {
    const { object } = state
    const { annex } = this.#context
    const { hash: entry } = release.entry
    if (this.hasBeenSteady(object, release)) return NEVER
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
    this.#learn(object, [release.version, entry.slice(0, RELEASE_HASH_LENGTH)])
    return NEVER
  }

  #listProvenRoutes({ state, traffic }: ServingObject, release: LineageVersion): string[] {
    if (traffic === undefined) return []
    const failing = this.#hosts.listEvidence(state.object, release).flatMap((host) => host.badRequests?.route ?? [])
    const proven = [...new Set(failing)].filter((route) => traffic.hasProven(route))
    return proven.sort().slice(0, MAX_PROVEN_ROUTES)
  }

  #publish(provenRoutes: AnnexFields['provenRoutes']): void {
    const context = this.#context
    if (this.#isPublished && JSON.stringify(provenRoutes) === JSON.stringify(context.annex.provenRoutes)) return
    this.#isPublished = true
    const steady = Object.keys(this.#steady).length === 0 ? undefined : this.#steady
    context.annex = changedFields(context.annex, { steady, provenRoutes })
  }
}
