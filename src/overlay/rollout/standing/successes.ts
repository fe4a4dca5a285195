/** Gathers the evidence that a release works, by which a later fault is blamed on a host and not on the release (SPEC L52). */
import { listApplications } from '../../../upgrade/application/standing-releases.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import { shortened } from '../../../waiting-times.ts'
import { type AnnexFields, changedFields } from '../../protocol/annex.ts'
import { STEADY_REQUESTS } from '../../protocol/host-evidence.ts'
import type { ObjectState } from '../../protocol/lifecycle.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import {
  MAX_PROVEN_RELEASES,
  MAX_PROVEN_ROUTES,
  type ProvenRelease,
  provenReleasesSchema,
  RELEASE_HASH_LENGTH
} from '../../protocol/release-facts.ts'
import { STEADY_RELEASES } from '../../protocol/snapshot.ts'
import { awaitsEarlierWorkers, findCrashingWorkers } from '../applications/worker-crashes.ts'
import { STEADY_MS } from '../objects/restart-backoff.ts'
import type { ObjectTraffic } from '../traffic/own-traffic.ts'
import type { HaltReports } from './halt-reports.ts'
import type { Standings } from './standings.ts'

const NEVER = Number.POSITIVE_INFINITY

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

type Proof = Partial<Pick<ProvenRelease, 'isSteady' | 'routes'>>

const publishesProofs = ({ release = '0.8' }: AnnexFields): boolean =>
  release.localeCompare('0.8', 'en', { numeric: true }) >= 0

/**
 * A release is *steady* once one of its processes has served for a minute or 100 requests. A host *proves* a route that works for it
 * while another host reports that route as failing. Every peer stores and repeats both facts, so they outlast the host's next upgrade.
 */
export class Successes {
  readonly #context: PeerContext
  readonly #standings: Standings
  readonly #uptimes = new Map<string, Uptime>()
  #proven: Readonly<Record<string, ProvenRelease[]>>
  #isPublished = false

  /** @param stored it is ignored if it is damaged, because the other peers repeat it */
  constructor(context: PeerContext, standings: Standings, stored: unknown) {
    this.#context = context
    this.#standings = standings
    this.#proven = provenReleasesSchema.catch({}).parse(stored)
  }

  #list(object: string): ProvenRelease[] {
    return Object.hasOwn(this.#proven, object) ? this.#proven[object]! : []
  }

  find(object: string, { version, entry }: LineageVersion): ProvenRelease | undefined {
    return this.#list(object).find((one) => one.version === version && entry.hash.startsWith(one.hash))
  }

  #findRelease(object: string, version: number, hash: string): LineageVersion | undefined {
    const { schema } = this.#context.log
    const release = listApplications(schema).includes(object) ? schema.at(object, version) : undefined
    return release?.entry.hash.startsWith(hash) === true ? release : undefined
  }

  /** Takes in the annex of another peer. */
  read(annex: AnnexFields): void {
    for (const [object, facts] of Object.entries(annex.proven ?? {}))
      for (const fact of facts) this.#learn(object, this.#findRelease(object, fact.version, fact.hash), fact)
    if (annex.proven !== undefined || publishesProofs(annex)) return
    for (const [object, { version, served }] of Object.entries(annex.traffic ?? {}))
      if (served >= STEADY_REQUESTS) this.#learn(object, this.#findRelease(object, version, ''), { isSteady: true })
  }

  #learn(object: string, release: LineageVersion | undefined, proof: Proof): void {
    if (release === undefined) return
    const known = this.find(object, release)
    const isSteady = known?.isSteady === true || proof.isSteady === true
    const routes = [...new Set([...(known?.routes ?? []), ...(proof.routes ?? [])])].sort().slice(0, MAX_PROVEN_ROUTES)
    if (known?.isSteady === isSteady && known.routes.join() === routes.join()) return
    const fact = { version: release.version, hash: release.entry.hash.slice(0, RELEASE_HASH_LENGTH), isSteady, routes }
    const kept = this.#selectKept(object, [fact, ...this.#list(object).filter((one) => one !== known)])
    if (!kept.includes(fact)) return
    this.#proven = { ...this.#proven, [object]: kept }
    this.#isPublished = false
    this.#context.outbox.persist(STEADY_RELEASES, this.#proven)
    this.#context.report('conditions')
  }

  /** A series of failed canaries must not push out the current release. */
  #selectKept(object: string, facts: readonly ProvenRelease[]): ProvenRelease[] {
    const current = this.#standings.findCurrent(object)
    const rank = ({ version }: ProvenRelease): number => (version === current ? Number.MAX_SAFE_INTEGER : version)
    return facts
      .filter(({ version, hash }) => this.#findRelease(object, version, hash) !== undefined)
      .filter((one) => !this.#standings.at(object, one).isTakenBack)
      .sort((a, b) => rank(b) - rank(a))
      .slice(0, MAX_PROVEN_RELEASES)
  }

  /** Returns the time of the next call. */
  tick(objects: readonly ServingObject[], halts: Pick<HaltReports, 'listInForce'> | undefined, now: number): number {
    let next = NEVER
    for (const hosted of objects) {
      const { object, current } = hosted.state
      const release = current === null ? undefined : this.#findRelease(object, current.version, current.entry)
      if (release === undefined) continue
      next = Math.min(next, this.#watch(hosted, release, now))
      if (halts?.listInForce(object).length) this.#proveRoutes(hosted, release)
    }
    if (!this.#isPublished && Object.keys(this.#proven).length > 0)
      this.#context.annex = changedFields(this.#context.annex, { proven: this.#proven })
    this.#isPublished = true
    return next
  }

  /** Returns when the release will be steady if nothing crashes. */
  #watch({ state, isServing, traffic }: ServingObject, release: LineageVersion, now: number): number {
    const { object } = state
    const { annex } = this.#context
    const { hash: entry } = release.entry
    if (this.find(object, release)?.isSteady === true) return NEVER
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
    this.#learn(object, release, { isSteady: true })
    return NEVER
  }

  #proveRoutes({ state, traffic }: ServingObject, release: LineageVersion): void {
    const others = this.#standings.at(state.object, release).hosts.filter(({ peer }) => peer !== this.#context.self)
    const routes = others.flatMap((host) => host.badRequests?.route ?? []).filter((route) => traffic?.hasProven(route))
    if (routes.length > 0) this.#learn(state.object, release, { routes })
  }
}
