/** Lets the parts of a peer, and its status, ask the pure functions of `src/upgrade/standing` about the versions in its upgrade log. */

import { peersInReason } from '../../../format.ts'
import { withoutGuards, withoutTiming } from '../../../schedule/gates.ts'
import type { Halt } from '../../../schedule/guard.ts'
import type { RealSchedule } from '../../../schedule/schedule.ts'
import { findBarringFault, findWaiver } from '../../../upgrade/standing/choice.ts'
import { findVersion, type ServiceEvidence, type VersionEvidence } from '../../../upgrade/standing/evidence.ts'
import { findAwaited, lacksCode } from '../../../upgrade/standing/migration-order.ts'
import { findCurrent, findSuperseding, type Judgement, judgeVersion } from '../../../upgrade/standing/standing.ts'
import { decodeVersion } from '../../../upgrade/version-facts.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import { paceStageOf } from '../../protocol/version-status.ts'
import type { HostReports, KnownHost } from './host-reports.ts'
import { type EvidenceSources, LiveService } from './live-evidence.ts'

export interface LaggingHosts {
  preceding: number
  peers: string[]
}

type Numbered = Pick<LineageVersion, 'version'>

export const describeFailedTest = (peers: readonly string[]): string =>
  `the smoke test has failed on ${peersInReason(peers[0]!)}`

/** It stores nothing, so peers agree whenever they know the same facts. A version that is passed in must be on the log's chain. */
export class Standings {
  readonly hosts: HostReports
  readonly #sources: EvidenceSources
  readonly #services = new Map<string, LiveService>()

  constructor(sources: EvidenceSources, hosts: HostReports) {
    this.#sources = sources
    this.hosts = hosts
  }

  of(object: string): ServiceEvidence {
    return this.#services.getOrInsertComputed(object, () => new LiveService(object, this.#sources, this.hosts))
  }

  at(object: string, { version }: Numbered): VersionEvidence {
    return findVersion(this.of(object), version)!
  }

  judge(object: string, one: Numbered): Judgement {
    return judgeVersion(this.of(object), this.at(object, one))
  }

  /** Whether a version is faulty although the error rate of no host shows that, so that only its halt can explain it. */
  isFaultUnseen(object: string, one: Numbered): boolean {
    const isFaulty = this.judge(object, one).standing === 'faulty'
    return isFaulty && this.at(object, one).hosts.every(({ hasBadRequests }) => !hasBadRequests)
  }

  findCurrent(object: string): number | undefined {
    return findCurrent(this.of(object))?.version
  }

  findSuperseding(object: string, one: Numbered): number | undefined {
    return findSuperseding(this.of(object), this.at(object, one))?.version
  }

  /** Returns the schedule by which a host installs a version. @param held the host's version, or 0 if it has none */
  scheduleFor(object: string, target: LineageVersion, held: number): RealSchedule {
    const { schedule } = decodeVersion(target.upgrade)
    const waiver = findWaiver(this.of(object), this.at(object, target), held)
    if (waiver === 'nothing') return schedule
    return waiver === 'timing' ? withoutTiming(schedule) : withoutGuards(withoutTiming(schedule))
  }

  /** Returns the halt by which the standing keeps a host from a release, whatever its guard says. */
  findHalt(object: string, target: Numbered, held: number): Halt | undefined {
    const fault = findBarringFault(this.of(object), this.at(object, target), held)
    if (fault?.peers[0] === undefined) return undefined
    const host = peersInReason(fault.peers[0])
    const common = { peers: fault.peers, spares: () => true }
    if (fault.cause === 'smoke test')
      return { ...common, cause: 'unhealthy', sentence: describeFailedTest(fault.peers) }
    if (fault.cause === 'halted')
      return { ...common, cause: 'unhealthy', sentence: `the version had halted on ${host} when that host left it` }
    if (fault.cause === 'crashes')
      return { ...common, cause: 'unhealthy', sentence: `the version crashes on ${host}, and has stayed up on no host` }
    return { ...common, cause: 'errors', sentence: `most requests fail on ${host}, and have worked on no host` }
  }

  /** Lists the reachable hosts that keep the run of a release from beginning (L50). */
  findLagging(object: string, release: Numbered): LaggingHosts | undefined {
    const service = this.of(object)
    const preceding = findAwaited(service, this.at(object, release))
    if (preceding === undefined) return undefined
    const { passedHosts } = decodeVersion(this.#sources.log.schema.at(object, release.version)!.upgrade)
    const isLagging = (host: KnownHost): boolean => {
      if (passedHosts.includes(host.peer)) return false
      const record = host.objects[object]!
      const runs = record.version || (paceStageOf(record) === 'switching' ? record.target : 0)
      return runs > 0 && lacksCode(service, runs, preceding)
    }
    const hosts = this.hosts.list(object).filter((one) => this.hosts.isReachable(one))
    const peers = hosts.filter(isLagging).map(({ peer }) => peer)
    return peers.length === 0 ? undefined : { preceding: preceding.version, peers: peers.sort() }
  }
}
