/** Observes which releases are served and cleared, stores that, and exchanges it with other peers (SPEC L46). */

import { peersInReason } from '../../../format.ts'
import { evaluate } from '../../../schedule/conditions.ts'
import type { ConstraintFacts } from '../../../schedule/constraints.ts'
import { countFirstHosts, gatesOf } from '../../../schedule/gates.ts'
import { selectsPeer } from '../../../schedule/selected-peers.ts'
import type { Delay, Progress } from '../../../schedule/verdict.ts'
import { listApplications } from '../../../upgrade/application/standing-releases.ts'
import type { Entry } from '../../../upgrade/manifest.ts'
import { isWithdrawn } from '../../../upgrade/standing/standing.ts'
import { decodeVersion } from '../../../upgrade/version-facts.ts'
import { countBelow } from '../../../upgrade/version-order.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import { readHolds } from '../../gossip/reachable-panel.ts'
import type { View } from '../../gossip/view.ts'
import { changedFields } from '../../protocol/annex.ts'
import type { EventOf } from '../../protocol/events.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import { CLEARED, CORRECTED, type ReleaseFact, SERVED, showsCleared } from '../../protocol/release-facts.ts'
import { RELEASE_FACTS } from '../../protocol/snapshot.ts'
import { statusIn } from '../../protocol/version-status.ts'
import { abortOf } from '../objects/aborts.ts'
import { SoakTimer } from '../scheduling/soak-timer.ts'
import type { KnownHost, ReportSources } from '../standing/host-reports.ts'
import type { Standings } from '../standing/standings.ts'
import { type EverServed, ReleaseLedger, type StoredReleases } from './release-ledger.ts'
import type { SmokeGate } from './smoke-gate.ts'

const NEVER = Number.POSITIVE_INFINITY
/** A neighbour that claims a longer upgrade log, and sends no entry for this long, holds nothing back any more. */
const CATCHING_UP_MS = 60_000
/** A deadline can let all hosts install a release long before the end of its soak, which then protects nobody. */
const SOAK_ON_ALL_HOSTS_MS = 10 * 60_000

export interface StoredMemory {
  facts: StoredReleases
  served: EverServed
  /** For each release that is soaking (see `soakKeyOf`), how long this peer has watched it serve. */
  soaks: Record<string, Progress>
}

interface MemoryHost extends ReportSources, Pick<PeerContext, 'log' | 'statements' | 'removed'> {
  readonly standings: Standings
  readonly smokeGate: Pick<SmokeGate, 'isOpen'>
  facts(entry: Entry, object: string): ConstraintFacts
  isComparing(peer: string, object: string, version: number): boolean
  sealRecord(): void
}

interface Soak {
  readonly timer: SoakTimer
  progress: Progress
}

/** The applications of one entry start and restart at different times, so each has a soak of its own. */
const soakKeyOf = (object: string, { hash, manifest }: Entry): string =>
  manifest.classes.length === 1 ? hash : `${hash} ${object}`

/**
 * Runs before the objects in each tick, so a fact is written in the same batch as the first decision that rests on it (E1). A host
 * measures the soak of its own release, and the other peers take its word, as they take its record. They still check the approval,
 * the run of `migrateOnce` and the guard themselves before they install that release.
 */
export class ReleaseMemory {
  readonly ledger: ReleaseLedger
  /** Whether some application has a version that is not confirmed, so that news from other peers can matter. */
  isListening = true
  readonly #host: MemoryHost
  readonly #view: View
  readonly #soaks: Map<string, Soak>
  /** The facts of other peers that have been merged since the upgrade log had this size. */
  #merged = { logSize: 0, facts: new WeakSet<readonly ReleaseFact[]>() }
  /** The cleared releases for which this peer has merged the facts of a host that runs them, or of any peer if there is no other host. */
  readonly #confirmed = new WeakSet<LineageVersion>()
  /** When this peer first saw a neighbour ahead of this head. */
  #behind: { head: number; since: number } | undefined
  #storedRevision = 0
  #publishedRevision = -1

  constructor(host: MemoryHost, view: View, stored: StoredMemory | undefined) {
    this.#host = host
    this.#view = view
    this.ledger = new ReleaseLedger(host.log, stored?.facts, stored?.served)
    const soaks = Object.entries(stored?.soaks ?? {})
    this.#soaks = new Map(soaks.map(([key, progress]) => [key, { timer: new SoakTimer(), progress }]))
  }

  get isSoaking(): boolean {
    return this.#soaks.size > 0
  }

  /** Returns the time of the next call. */
  tick(now: number): number {
    const { log, removed } = this.#host
    const isOpen = (object: string): boolean =>
      !removed.has(object) && !this.#confirmed.has(log.schema.versions(object).at(-1)!)
    const open = listApplications(log.schema).filter(isOpen)
    if (open.length > 0) this.#merge()
    const soaking = new Set<string>()
    const next = Math.min(...open.map((object) => this.#observe(object, soaking, now)))
    for (const key of this.#soaks.keys()) if (!soaking.has(key)) this.#endSoak(key)
    for (const object of open) this.#confirm(object)
    this.isListening = open.some(isOpen)
    this.#commit()
    return next
  }

  onCorrected({ version, entry }: EventOf<'corrected'>): void {
    this.ledger.learn(version, entry, CORRECTED)
  }

  /** A long upgrade log arrives in parts, and the last release of a part may be years old (L47). */
  awaitLog(now: number): Delay | undefined {
    const { log, context } = this.#host
    const head = log.head.version
    const ahead = context.neighbours.find((peer) => (this.#view.get(peer)?.head.version ?? 0) > head)
    if (ahead === undefined || log.fork.length > 0) return undefined
    if (this.#behind?.head !== head) this.#behind = { head, since: now }
    const inMs = this.#behind.since + CATCHING_UP_MS - now
    const sentence = `waits for the later versions that ${peersInReason(ahead)} has`
    return inMs > 0 ? { reason: { kind: 'turn', sentence }, inMs } : undefined
  }

  #merge(): void {
    const logSize = this.#host.log.size
    if (this.#merged.logSize !== logSize) this.#merged = { logSize, facts: new WeakSet() }
    for (const { record } of this.#view.all()) {
      const facts = this.#view.annexes.get(record.peer)?.annex.releases
      if (facts === undefined || this.#merged.facts.has(facts)) continue
      this.#merged.facts.add(facts)
      for (const fact of facts) this.ledger.learn(...fact)
    }
  }

  /** A returning peer may clear the newest release from a record alone, and has yet to learn what became of those before it. */
  #confirm(object: string): void {
    const newest = this.#host.log.schema.versions(object).at(-1)!
    if (!this.ledger.isCleared(object, newest)) return
    const others = this.#view.all().filter(({ record }) => record.peer !== this.#host.context.self)
    const hosts = others.filter(({ record }) => (record.objects[object]?.version ?? 0) > 0)
    const serving = hosts.filter(({ record }) => record.objects[object]!.version === newest.version)
    const facts = (hosts.length === 0 ? others : serving).map(
      ({ record }) => this.#view.annexes.get(record.peer)?.annex.releases
    )
    if (!facts.some((one) => showsCleared(one, newest.entry))) return
    if (!this.#mayClearEarlier(object)) this.#confirmed.add(newest)
  }

  /** Whether a host that is behind runs, or may yet install, a release that is still on trial. An offline host may clear it on its return. */
  #mayClearEarlier(object: string): boolean {
    const service = this.#host.standings.of(object)
    const installed = service.installed.map(({ version }) => version)
    const oldest = Math.max(this.ledger.horizonOf(object), Math.min(...installed))
    const ahead = service.versions.slice(countBelow(service.versions, oldest))
    return ahead.some((one) => !one.isCleared && !isWithdrawn(service, one))
  }

  /** @param soaking receives the keys of the soaks that go on */
  #observe(object: string, soaking: Set<string>, now: number): number {
    const ledger = this.ledger
    const { standings, log } = this.#host
    const hosts = standings.hosts.list(object)
    const installed = new Map(hosts.map(({ objects }) => [objects[object]!.entry, objects[object]!.version]))
    for (const [hash, version] of installed) ledger.learn(version, hash, SERVED)
    const horizon = ledger.horizonOf(object) || NEVER
    const held = this.#host.context.objects.get(object)?.state.current?.version
    let isPassed = false
    let next = NEVER
    for (const release of log.schema.versions(object).toReversed()) {
      const evidence = standings.at(object, release)
      if (release.version < horizon || !evidence.isOfApplication) break
      if (evidence.isTakenBack) continue
      isPassed ||= evidence.isCleared
      if (evidence.isCleared) continue
      // A rollback may still need a release before the current one. Only its hosts have kept the reports against it.
      if (isPassed && release.version !== held) continue
      const soakedAt = ledger.isServed(object, release) ? this.#judge(object, release, hosts, now) : undefined
      if (soakedAt === undefined) continue
      // The soak runs concurrently with the smoke test.
      const clearedAt = soakedAt > now || this.#host.smokeGate.isOpen(object, release) ? soakedAt : NEVER
      if (clearedAt <= now) {
        ledger.learn(release.version, release.entry.hash, CLEARED)
        isPassed = true
        continue
      }
      soaking.add(soakKeyOf(object, release.entry))
      next = Math.min(next, clearedAt)
    }
    return next
  }

  /** Returns `now` if a served release has passed its schedule, when to look again if it is soaking here, and otherwise undefined. */
  #judge(object: string, release: LineageVersion, hosts: readonly KnownHost[], now: number): number | undefined {
    const { statements, guards, standings } = this.#host
    const { entry, upgrade, version } = release
    const { schedule, kind } = decodeVersion(upgrade)
    const gates = gatesOf(schedule)
    // A store of upstart-peer 0.6.0 has no facts, and the release of a host that is far behind must not become the current one.
    const further = hosts.filter((one) => one.objects[object]!.version > version)
    if (2 * further.length > hosts.length && standings.findCurrent(object) === undefined) return undefined
    if (kind === 'first') return now
    const isHastened = statements.hastened(entry.hash)
    const isApproved = statements.approved(entry.hash)
    if (gates.hasApproval && !isApproved && !isHastened) return undefined
    if (gates.cohorts.length === 0) return now
    // The damaged report may have been the only sign of a halt, and a release stays cleared for good.
    if (this.#host.halts?.hasLost(entry, object) === true) return undefined
    const isOnTrial = (): boolean => standings.judge(object, release).standing === 'on trial'
    if (standings.hosts.skipsCanaries(release)) return isOnTrial() ? now : undefined
    // Each host measures only its own soak.
    const own = hosts.find(({ peer }) => peer === this.#host.context.self)
    if (own === undefined || own.objects[object]!.version !== version) return undefined
    if (abortOf(this.#host, entry) !== undefined || !isOnTrial()) return undefined
    const running = hosts.filter((one) => statusIn(one, object, entry).state === 'runs')
    const eligible = hosts.filter((one) => standings.hosts.isReachable(one) && selectsPeer(schedule.when, one))
    const holdOf = readHolds(this.#host.context, { entry, object })
    // The other hosts go on without a held canary (S70), so the soak cannot wait for it either.
    const awaited = eligible.filter((one) => running.includes(one) || holdOf?.(one) !== 'in force')
    const needed = countFirstHosts(gates, awaited)
    // A host that is down for its next release is not unhealthy, but it may return minutes later, and has served nothing meanwhile.
    const isServingHere = running.includes(own) && own.objects[object]!.serving
    const isServing = running.length >= needed && isServingHere
    const isEverywhere = running.length > needed && eligible.every((one) => running.includes(one))
    const soakMs = Math.min(gates.soakMs, isEverywhere ? SOAK_ON_ALL_HOSTS_MS : NEVER)
    const soakedAt = this.#countSoak(object, entry, soakMs, isServing, now)
    if (soakedAt > now) return soakedAt
    if (!isEverywhere && this.#host.isComparing(own.peer, object, version)) return NEVER
    const calls = running.reduce((sum, { peer }) => sum + guards.served(peer, entry, object), 0)
    // A deadline may have let the other hosts go on without those calls.
    if (calls < gates.minimumCalls && running.length <= needed) return NEVER
    // The guard reads this host's record as it was last signed, which may lack the failures at the end of the soak.
    this.#host.sealRecord()
    return isOnTrial() ? now : undefined
  }

  /** Returns `now` once the soak is over, and otherwise when to look again. A soak pauses while its hosts restart. */
  #countSoak(object: string, entry: Entry, soakMs: number, isServing: boolean, now: number): number {
    const key = soakKeyOf(object, entry)
    const soak = this.#soaks.getOrInsertComputed(key, (): Soak => ({ timer: new SoakTimer(), progress: {} }))
    if (!isServing) {
      this.#soaks.set(key, { timer: new SoakTimer(), progress: soak.progress })
      return NEVER
    }
    const facts = this.#host.facts(entry, object)
    const verdict = evaluate({ kind: 'after', delayMs: soakMs }, soak.progress, soak.timer.passedMs(now), facts)
    if (soak.timer.advance(soak.progress, verdict.progress, now) === 'durable') this.#storedRevision = -1
    soak.progress = verdict.progress
    return verdict.go ? now : now + Math.max(1, soak.timer.nextEvaluation(verdict.inMs, now) ?? NEVER)
  }

  #endSoak(key: string): void {
    this.#soaks.delete(key)
    this.#storedRevision = -1
  }

  #commit(): void {
    const { context } = this.#host
    const { revision } = this.ledger
    if (revision !== this.#storedRevision) {
      const soaks = Object.fromEntries([...this.#soaks].map(([key, { progress }]) => [key, progress]))
      context.outbox.persist(RELEASE_FACTS, {
        facts: this.ledger.stored,
        served: this.ledger.everServed,
        soaks
      } satisfies StoredMemory)
    }
    if (revision !== this.#publishedRevision)
      context.annex = changedFields(context.annex, { releases: this.ledger.published })
    this.#storedRevision = revision
    this.#publishedRevision = revision
  }
}
