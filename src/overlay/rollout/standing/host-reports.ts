/** Collects what the hosts of a service report about its versions, from the view and from the stored reports (SPEC L52, S58). */
import { countFirstHosts, gatesOf } from '../../../schedule/gates.ts'
import { MILLION } from '../../../schedule/schedule.ts'
import { selectsPeer } from '../../../schedule/selected-peers.ts'
import type { HostEvidence } from '../../../upgrade/standing/evidence.ts'
import { decodeVersion, isApplication } from '../../../upgrade/version-facts.ts'
import type { LineageVersion } from '../../../upgrade/version-schema.ts'
import type { Gossip } from '../../gossip/gossip-components.ts'
import type { View } from '../../gossip/view.ts'
import type { Membership } from '../../membership/membership.ts'
import { type ObservedHost, readHostEvidence } from '../../protocol/host-evidence.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import { isWrittenOff, type PeerRecord } from '../../protocol/record.ts'
import { trafficAt } from '../../protocol/traffic-report.ts'
import { statusIn } from '../../protocol/version-status.ts'
import type { Guards } from './guard-evidence.ts'
import type { HaltReports, ReportedHost } from './halt-reports.ts'

const TRIED: ReadonlySet<ObservedHost['state']> = new Set(['runs', 'failed', 'sick'])

export type KnownHost = Pick<PeerRecord, 'peer' | 'labels' | 'head' | 'objects'>

export interface ReportSources {
  readonly context: PeerContext
  readonly guards: Pick<Guards, 'findHalt' | 'served'>
  readonly halts: Pick<HaltReports, 'listReported' | 'hasLost'> | undefined
}

/** A reported host keeps its position in the list, and the hosts that the list lacks follow it. */
function withReported(
  live: readonly KnownHost[],
  reported: ReadonlyMap<string, ReportedHost>,
  object: string
): KnownHost[] {
  const hosts = new Map(live.map((one) => [one.peer, one]))
  for (const [peer, { record }] of reported) if (object in record.objects) hosts.set(peer, record)
  return [...hosts.values()]
}

export class HostReports {
  readonly #sources: ReportSources
  readonly #view: View
  readonly #known: Gossip['hosts']
  readonly #membership: Membership

  constructor(sources: ReportSources, { view, hosts }: Pick<Gossip, 'view' | 'hosts'>, membership: Membership) {
    this.#sources = sources
    this.#view = view
    this.#known = hosts
    this.#membership = membership
  }

  /** Lists the peers that have the object. This peer's part is current, although its signed record may not be. */
  list(object: string): KnownHost[] {
    const { self, statements } = this.#sources.context
    const hosts: KnownHost[] = []
    for (const { record } of this.#view.all()) {
      if (record.peer === self || record.objects[object] === undefined) continue
      if (!isWrittenOff(record, statements)) hosts.push(record)
    }
    hosts.push(...this.#listSelf(object))
    return hosts
  }

  #listSelf(object: string): KnownHost[] {
    const { self, objects, labels, log } = this.#sources.context
    const own = objects.get(object)?.record()
    if (own === undefined) return []
    // Only the signed record says when a phase began.
    const signed = this.#view.get(self)?.objects[object]
    const since = signed?.phase === own.phase ? signed.since : undefined
    return [{ peer: self, labels, head: log.head, objects: { [object]: { ...own, since } } }]
  }

  isReachable({ peer }: KnownHost): boolean {
    return !this.#membership.isSilent(peer)
  }

  /** A stored fault counts in place of the host's record. */
  #observe(object: string, { entry, version }: LineageVersion, live = this.list(object)): ObservedHost[] {
    const { context, halts } = this.#sources
    const reported = halts?.listReported(entry, object)
    const hosts = reported === undefined ? live : withReported(live, reported, object)
    return hosts.map((host, at) => {
      const { peer } = host
      const annex = peer === context.self ? context.annex : this.#view.annexes.get(peer)?.annex
      return {
        peer,
        isReachable: at < live.length && this.isReachable(host),
        record: host.objects[object]!,
        state: statusIn(host, object, entry).state,
        traffic: reported?.get(peer)?.traffic ?? trafficAt(annex, object, version)
      }
    })
  }

  listEvidence(object: string, one: LineageVersion, live?: KnownHost[]): HostEvidence[] {
    const { kind, schedule } = decodeVersion(one.upgrade)
    const [slower] = schedule.constraints.flatMap((limit) => (limit.kind === 'guard' && limit.slower) || [])
    const judged = { version: one.version, isOfApplication: isApplication(kind), slower }
    const time = this.#sources.context.unixTime()
    return this.#observe(object, one, live).flatMap((host) => readHostEvidence(host, judged, time) ?? [])
  }

  /** Returns this peer's part of `listEvidence`, without a pass over the view. */
  findOwnEvidence(object: string, one: LineageVersion): HostEvidence | undefined {
    const { self } = this.#sources.context
    return this.listEvidence(object, one, this.#listSelf(object)).find(({ peer }) => peer === self)
  }

  /** Whether a command has skipped the canaries of a version. No command skips its guard. */
  skipsCanaries({ entry, upgrade }: LineageVersion): boolean {
    const { statements } = this.#sources.context
    const { cohorts, hasCohortsIfApproved } = gatesOf(decodeVersion(upgrade).schedule)
    if (cohorts.length === 0 || statements.hastened(entry.hash)) return true
    return statements.approved(entry.hash) && !hasCohortsIfApproved
  }

  /** Whether the version's guard stops the roll-out, or more hosts have failed than its canaries may. */
  exceedLimits(object: string, one: LineageVersion): boolean {
    const facts = decodeVersion(one.upgrade)
    if (this.#sources.guards.findHalt(one.entry, object, facts) !== undefined) return true
    if (this.skipsCanaries(one)) return false
    const tried = this.#observe(object, one).filter(({ state }) => TRIED.has(state))
    // A large fleet knows some hosts only because they have failed, and those would bias a share.
    const reported = this.#sources.halts?.listReported(one.entry, object)
    const outside = this.#view.knownAsFailed()
    const sample = tried.filter(({ peer }) => !outside.has(peer) && reported?.get(peer)?.isOutsideSample !== true)
    const well = tried.filter(({ state }) => state === 'runs').length
    return gatesOf(facts.schedule).cohorts.some(
      ({ success = MILLION }) => well * MILLION < (success === MILLION ? tried : sample).length * success
    )
  }

  /** Whether a host has run the version, by its record or by a stored report. */
  haveServed(object: string, one: LineageVersion): boolean {
    const { context, halts } = this.#sources
    // Without reports, this peer's own version usually decides, which saves a pass over the view.
    if (halts === undefined && (context.objects.get(object)?.state.current?.version ?? 0) >= one.version) return true
    return this.#observe(object, one).some(({ record }) => record.version >= one.version)
  }

  /**
   * Whether the roll-out has gone beyond the hosts that the schedule lets go first. Peers measure the soak of an application
   * themselves (L46), so this is asked only about classes and servers, whose hosts skip no version.
   */
  havePassedFirstHosts(object: string, one: LineageVersion): boolean {
    const { schedule } = decodeVersion(one.upgrade)
    const gates = gatesOf(schedule)
    // Hosts that vanish from the view, as after a restart, must not make the roll-out look complete.
    const absent = this.#known?.listRemembered() ?? []
    const behind = absent.filter(({ objects }) => (objects[object]?.version ?? one.version) < one.version)
    const eligible = [...this.list(object), ...behind].filter((host) => selectsPeer(schedule.when, host))
    const reached = eligible.filter(({ objects }) => objects[object]!.version >= one.version).length
    if (reached === 0) return false
    if (reached === eligible.length) return true
    const { statements } = this.#sources.context
    const isApproved = statements.approved(one.entry.hash) || statements.hastened(one.entry.hash)
    if (gates.hasApproval && !isApproved) return false
    return gates.cohorts.length === 0 || reached > countFirstHosts(gates, eligible)
  }
}
