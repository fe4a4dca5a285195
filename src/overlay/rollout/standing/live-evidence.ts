/** Presents what a running peer knows about a service as the input of `judgeVersion` and `chooseVersion`. */

import { gatesOf } from '../../../schedule/gates.ts'
import { hasSmokeTest } from '../../../upgrade/application/smoke-test.ts'
import { originOf, readApplicationLog } from '../../../upgrade/application/standing-releases.ts'
import type {
  HostEvidence,
  RunStage,
  ServiceEvidence,
  VersionEvidence,
  VersionFault
} from '../../../upgrade/standing/evidence.ts'
import { decodeVersion, type VersionKind } from '../../../upgrade/version-facts.ts'
import type { LineageVersion, Schema } from '../../../upgrade/version-schema.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import type { LeftFault, Verdict } from '../../protocol/release-facts.ts'
import type { ReleaseLedger } from '../applications/release-ledger.ts'
import type { RunLedger } from '../applications/run-ledger.ts'
import { abortOf } from '../objects/aborts.ts'
import type { HostReports } from './host-reports.ts'

export interface EvidenceSources extends Pick<PeerContext, 'log' | 'statements' | 'removed'> {
  readonly releaseMemory: { readonly ledger: ReleaseLedger } | undefined
  readonly verdicts:
    | {
        find(object: string, release: LineageVersion): Verdict | undefined
        listLeftFaults(object: string, release: LineageVersion): LeftFault[]
      }
    | undefined
  readonly runs: { readonly ledger: RunLedger } | undefined
  isTakenBack(object: string, entry: string): boolean
}

/** A service has thousands of versions, and a question reads few of them, so each fact is looked up when it is read. None is cached. */
export class LiveService implements ServiceEvidence {
  readonly object: string
  readonly sources: EvidenceSources
  readonly hosts: HostReports
  #schema: Schema | undefined
  #versions: readonly LiveVersion[] = []

  constructor(object: string, sources: EvidenceSources, hosts: HostReports) {
    this.object = object
    this.sources = sources
    this.hosts = hosts
  }

  get versions(): readonly VersionEvidence[] {
    const { schema } = this.sources.log
    if (schema === this.#schema) return this.#versions
    const known = this.#versions
    this.#schema = schema
    this.#versions = schema
      .versions(this.object)
      .map((one, at) => (known[at]?.logged === one ? known[at] : new LiveVersion(this, one)))
    return this.#versions
  }

  get served(): readonly number[] {
    return this.sources.releaseMemory?.ledger.listServed(this.object) ?? []
  }

  get installed(): ServiceEvidence['installed'] {
    const { hosts, object } = this
    return hosts
      .list(object)
      .map((host) => ({ version: host.objects[object]!.version, isReachable: hosts.isReachable(host) }))
      .filter(({ version }) => version > 0)
  }
}

class LiveVersion implements VersionEvidence {
  readonly #service: LiveService
  readonly logged: LineageVersion

  constructor(service: LiveService, logged: LineageVersion) {
    this.#service = service
    this.logged = logged
  }

  get #object(): string {
    return this.#service.object
  }
  get #sources(): EvidenceSources {
    return this.#service.sources
  }
  /** Only the releases of applications are in the ledger. */
  get #ledger(): ReleaseLedger | undefined {
    return this.isOfApplication ? this.#sources.releaseMemory?.ledger : undefined
  }

  get version(): number {
    return this.logged.version
  }
  get kind(): VersionKind {
    return decodeVersion(this.logged.upgrade).kind
  }
  get origin(): number {
    return originOf(this.#sources.log.schema, this.#object, this.version)
  }
  get isOfApplication(): boolean {
    return this.version >= readApplicationLog(this.#sources.log.schema, this.#object).first
  }
  get isTakenBack(): boolean {
    return this.#sources.isTakenBack(this.#object, this.logged.entry.hash)
  }
  get hasApproval(): boolean {
    return gatesOf(decodeVersion(this.logged.upgrade).schedule).hasApproval
  }
  get hasWindow(): boolean {
    return gatesOf(decodeVersion(this.logged.upgrade).schedule).hasWindow
  }
  get isAborted(): boolean {
    return abortOf(this.#sources, this.logged.entry) !== undefined
  }
  get isApproved(): boolean {
    return this.#sources.statements.approved(this.logged.entry.hash)
  }
  get isHastened(): boolean {
    return this.#sources.statements.hastened(this.logged.entry.hash)
  }
  get run(): RunStage {
    if (decodeVersion(this.logged.upgrade).runHost === undefined) return 'none'
    return this.#sources.runs?.ledger.stageOf(this.logged.entry, this.isAborted) ?? 'pending'
  }
  get isServed(): boolean {
    return (
      this.#ledger?.isServed(this.#object, this.logged) ?? this.#service.hosts.haveServed(this.#object, this.logged)
    )
  }
  get mayBeServed(): boolean {
    return this.#ledger?.mayBeServed(this.#object, this.logged) ?? this.isServed
  }
  get isCleared(): boolean {
    const ledger = this.#ledger
    if (ledger === undefined) return this.#service.hosts.havePassedFirstHosts(this.#object, this.logged)
    if (ledger.horizonOf(this.#object) > 0) return ledger.isCleared(this.#object, this.logged)
    // A first release is cleared by its schedule alone, unless it has to pass a test.
    return this.kind === 'first' && !hasSmokeTest(this.logged.upgrade)
  }
  get hasBeenSteady(): boolean {
    return this.#sources.verdicts?.find(this.#object, this.logged)?.isSteady === true
  }
  get hasServedRequests(): boolean {
    return this.#sources.verdicts?.find(this.#object, this.logged)?.hasServedRequests === true
  }
  get leftFaults(): readonly VersionFault[] {
    const faults = this.#sources.verdicts?.listLeftFaults(this.#object, this.logged) ?? []
    return faults.map(({ cause, peer }) => ({ cause, peers: [peer] }))
  }
  get exceedsLimits(): boolean {
    return this.#service.hosts.exceedLimits(this.#object, this.logged)
  }
  get hosts(): readonly HostEvidence[] {
    return this.#service.hosts.listEvidence(this.#object, this.logged)
  }
}
