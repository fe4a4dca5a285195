/** Keeps a release on its first hosts until they have passed its smoke test (SPEC L53). */
import { peersInReason } from '../../../format.ts'
import type { Facts } from '../../../schedule/facts.ts'
import { gatesOf } from '../../../schedule/gates.ts'
import { selectsPeer } from '../../../schedule/selected-peers.ts'
import type { Delay } from '../../../schedule/verdict.ts'
import { hasSmokeTest } from '../../../upgrade/application/smoke-test.ts'
import type { Entry } from '../../../upgrade/manifest.ts'
import { decodeVersion } from '../../../upgrade/version-facts.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import { placeIn } from '../../gossip/places.ts'
import type { View } from '../../gossip/view.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import { isWrittenOff } from '../../protocol/record.ts'
import { paceStageOf } from '../../protocol/version-status.ts'
import { MAX_AWAITED, type ObjectRecord } from '../../protocol/version-vector.ts'
import { goesFirst } from '../scheduling/rehearsals.ts'
import type { KnownHost } from '../standing/host-reports.ts'
import { describeFailedTest, type Standings } from '../standing/standings.ts'
import type { Verdicts } from '../standing/verdicts.ts'

/**
 * A claim to go first gets this long to spread, and as long again for each peer that takes precedence. Tests do not shorten this
 * time, because it has to cover several rounds of gossip, and those take just as long in a test.
 */
const CLAIM_MS = 5_000
/** The peers that take precedence may all be waiting for something else, so only this many of them prolong the wait. */
const MAX_RANK = 11
/** The waits of a host that has reached this gate. The last two come after it. */
const CLAIMING: ReadonlySet<string | undefined> = new Set(['smokeTest', 'permit', 'pace'])

export interface GateSources {
  readonly context: PeerContext
  readonly standings: Standings
  readonly verdicts: Verdicts | undefined
  facts(entry: Entry, object: string): Facts
}

/**
 * Stores nothing. It opens only on positive evidence: the verdict says that a host has passed the test, and every reachable host of the
 * release has published that it has finished or needs no test. A report that is late or lost therefore lets no host go on.
 */
export class SmokeGate {
  readonly #sources: GateSources
  readonly #view: View

  constructor(sources: GateSources, view: View) {
    this.#sources = sources
    this.#view = view
  }

  /** Whether the outcome of a release's test still matters. */
  isRequired(object: string, release: LineageVersion): boolean {
    if (!hasSmokeTest(release.upgrade)) return false
    const { isCleared, isHastened, isTakenBack } = this.#sources.standings.at(object, release)
    return !isCleared && !isHastened && !isTakenBack
  }

  /** Whether the test no longer keeps a release from being cleared, or from the other hosts. */
  isOpen(object: string, release: LineageVersion): boolean {
    if (!this.isRequired(object, release)) return true
    if (!this.hasPassedSomewhere(object, release) || this.listFailed(object, release).length > 0) return false
    return this.listTesting(object, release).length === 0
  }

  hasPassedSomewhere(object: string, release: LineageVersion): boolean {
    return this.#sources.verdicts?.find(object, release)?.hasPassedSmokeTest === true
  }

  /** Lists the hosts on which the test has failed since the last retry, whatever has become of them. */
  listFailed(object: string, release: LineageVersion): string[] {
    const faults = this.#sources.verdicts?.listLeftFaults(object, release) ?? []
    return faults.filter(({ cause }) => cause === 'smoke test').map(({ peer }) => peer)
  }

  /** Lists the reachable hosts that run the release, and are not known to be done with its test. */
  listTesting(object: string, { version }: LineageVersion): string[] {
    const { self, annex } = this.#sources.context
    const isDone = (peer: string): boolean => {
      const report = (peer === self ? annex : this.#view.annexes.get(peer)?.annex)?.smokeTests?.[object]
      return report?.version === version && (report.state === 'passed' || report.state === 'skipped')
    }
    return this.#listHosts(object, (record) => record.version === version).filter((peer) => !isDone(peer))
  }

  isCanary(object: string, { entry, upgrade }: LineageVersion): boolean {
    const { kind, schedule } = decodeVersion(upgrade)
    if (kind === 'first' || gatesOf(schedule).cohorts.length === 0) return false
    return goesFirst(schedule.when, this.#sources.facts(entry, object))
  }

  /**
   * Returns why this host must not install a release yet. If no host is testing it, one of those that wait here goes first.
   * @param claimedMs for how long nothing else has kept this host from the release
   */
  awaited(object: string, target: LineageVersion, claimedMs: number): Delay | undefined {
    const { version } = target
    if (this.isOpen(object, target)) return undefined
    // The standing spares a host whose own release was taken back, but no guard could weigh this fault for it.
    const failed = this.listFailed(object, target)
    if (failed.length > 0)
      return {
        reason: { kind: 'guard', sentence: `halted: ${describeFailedTest(failed)}`, peers: failed },
        inMs: undefined
      }
    if (this.isCanary(object, target)) return undefined
    const switching = this.#listHosts(object, (one) => one.target === version && paceStageOf(one) === 'switching')
    const [ahead, ...others] = [...this.listTesting(object, target), ...switching].filter((one) => !this.#isSelf(one))
    if (ahead === undefined) return this.#awaitElection(object, target, claimedMs)
    return waitForHosts([ahead, ...others], version)
  }

  /**
   * Elects the host that goes first: the ready host with the lowest place. A host that is not ready may wait for hours, for example
   * for its maintenance window.
   */
  #awaitElection(object: string, { version, entry, upgrade }: LineageVersion, claimedMs: number): Delay | undefined {
    const { context, standings } = this.#sources
    const place = (peer: string): number => placeIn(context.authority, entry, peer)
    const precedes = (peer: string): boolean => place(peer) < place(context.self)
    const claimants = this.#listHosts(object, (one) => one.target === version && CLAIMING.has(one.why?.kind))
    if (claimants.some(precedes)) return waitForHosts(claimants.filter(precedes), version)
    // A peer that has not heard of a first release does not list its object yet.
    const { when } = decodeVersion(upgrade).schedule
    const rivals = this.#view
      .all()
      .map(({ record }) => record)
      .filter((record) => !this.#isSelf(record.peer) && !isWrittenOff(record, context.statements))
      .filter((record) => standings.hosts.isReachable(record) && selectsPeer(when, record))
    if (rivals.length === 0) return undefined
    const rank = Math.min(MAX_RANK, rivals.filter(({ peer }) => precedes(peer)).length)
    const inMs = CLAIM_MS * (1 + rank) - claimedMs
    const sentence = `goes first and runs the smoke test of version ${version}, unless another host does`
    return inMs > 0 ? { reason: { kind: 'smokeTest', sentence }, inMs } : undefined
  }

  #isSelf(peer: string): boolean {
    return peer === this.#sources.context.self
  }

  #listHosts(object: string, fits: (record: ObjectRecord) => boolean): string[] {
    const { hosts } = this.#sources.standings
    const isListed = (host: KnownHost): boolean => hosts.isReachable(host) && fits(host.objects[object]!)
    return hosts
      .list(object)
      .filter(isListed)
      .map(({ peer }) => peer)
      .sort()
  }
}

function waitForHosts(peers: readonly string[], version: number): Delay {
  const sentence = `waits until version ${version} has passed its smoke test on ${peersInReason(peers[0]!)}`
  return { reason: { kind: 'smokeTest', sentence, peers: peers.slice(0, MAX_AWAITED) }, inMs: undefined }
}
