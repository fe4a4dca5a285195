/** Keeps a call without a target with its data (SPEC N29). */

import { CallError, nameOf } from '../../../../src/errors.ts'
import { shortPeer } from '../../../../src/format.ts'
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import { BEGUN } from '../../../../src/overlay/protocol/lifecycle.ts'
import type { PeerRecord } from '../../../../src/overlay/protocol/record.ts'
import type { Candidate } from '../../../../src/overlay/routing/directory.ts'
import { candidates, findHosts } from '../../../../src/overlay/routing/view-directory.ts'
import {
  DESCRIPTION_FILE,
  findWrittenDescription
} from '../../../../src/upgrade/application/application-description.ts'
import type { LineageVersion } from '../../../../src/upgrade/version-schema.ts'
import type { Call } from '../../../base/encoding/call.ts'
import type { Bundles } from '../../bundles/bundles.ts'
import { haveSameData, ROUTING_FILE, readSharing, type Sharing, sharesData } from '../../calls/sharing.ts'
import type { PeerChanges } from '../peer-changes.ts'

export interface LocalityInit {
  core: PeerQueries
  group: string | null
  bundles: Pick<Bundles, 'textIn'>
  changes: Pick<PeerChanges, 'steps'>
}

const MAX_NAMED_HOSTS = 8
const FIX =
  'name a peer, a group or "any" with the option "to", the header upstart-peer or --host, or declare the service interchangeable (docs/tasks/clients.md)'

/**
 * Every decision rests on the version that this peer runs, and not on the version of the call, because the running version owns
 * the data. A declaration that cannot be read counts as separate data.
 */
export class Locality {
  readonly #init: LocalityInit
  /** The router does not look at the state of an only candidate. The object's queue makes the call wait. */
  readonly #onlyThisPeer: Candidate[]
  readonly #sharings = new WeakMap<LineageVersion['upgrade'], Sharing>()
  /** The results of `#isShared`. */
  readonly #shared = new Map<string, boolean>()
  /** The results of `ownCandidates`, by object. */
  readonly #own = new Map<string, Candidate[]>()
  #cachedAtStep = -1

  constructor(init: LocalityInit) {
    this.#init = init
    this.#onlyThisPeer = [{ peer: init.core.id, addresses: [], serving: true, serves: [1, Number.POSITIVE_INFINITY] }]
  }

  /** Returns this peer and the members that can stand in for it, or undefined if it neither hosts the class nor is going to. */
  ownCandidates(className: string, version: number): Candidate[] | undefined {
    const { core } = this.#init
    const object = core.resolve(className, version)?.object ?? core.log.schema.lineageOf(className)
    if (object === undefined || core.objects.get(object)?.isElsewhere !== false) return undefined
    this.#dropStaleResults()
    return this.#own.getOrInsertComputed(object, () => {
      const mayServe = ({ peer }: Candidate) => peer === core.id || this.#canStandIn(core.view.get(peer)!, object)
      const listMembers = (): Candidate[] => candidates(core, className, version, undefined).filter(mayServe)
      return this.hasStandIns(object) ? listMembers() : this.#onlyThisPeer
    })
  }

  /** Whether other members of the group may serve the calls that would go to this peer's object. */
  hasStandIns(object: string): boolean {
    const { core, group } = this.#init
    const phase = core.objects.get(object)?.state.phase
    if (phase === undefined) return false
    // If the next version has separate data, it would never learn of the writes that other members took during the upgrade.
    if (BEGUN.has(phase.name) && 'target' in phase && this.#sharingAt(object, phase.target) === 'separate') return false
    return sharesData(this.#runningSharing(object), group)
  }

  /** Returns true if it matters which of the known hosts receives a write, as far as this peer's own object shows. */
  hasSeparateData(object: string): boolean {
    return findHosts(this.#init.core, object).length > 1 && !this.#isShared(object)
  }

  /** Checks a call whose caller has picked this peer out of several hosts. @throws CallError TargetRequired */
  checkSharedData(object: string, call: Omit<Call, 'signal'>): void {
    if (this.#isShared(object)) return
    const { core } = this.#init
    const names = findHosts(core, object).map(({ peer }) => core.annexOf(peer).name ?? shortPeer(peer))
    const more = names.length > MAX_NAMED_HOSTS ? ` and ${names.length - MAX_NAMED_HOSTS} more` : ''
    const hosts = names.sort().slice(0, MAX_NAMED_HOSTS).join(', ') + more
    throw new CallError(
      'TargetRequired',
      `${nameOf(call)} has no target, but its hosts have separate data: ${hosts}; ${FIX}`
    )
  }

  /** Each host answers for its own version, because this peer may no longer have the bundle of a host that lags behind. */
  #isShared(object: string): boolean {
    const { core, group } = this.#init
    this.#dropStaleResults()
    return this.#shared.getOrInsertComputed(object, () => {
      const groups = [group, ...findHosts(core, object).map((one) => one.group)]
      return haveSameData(this.#runningSharing(object), groups)
    })
  }

  /** What was derived from the records stays valid until the core's next step. */
  #dropStaleResults(): void {
    const { steps } = this.#init.changes
    if (this.#cachedAtStep === steps) return
    this.#cachedAtStep = steps
    this.#shared.clear()
    this.#own.clear()
  }

  /** A record may be stale, so the version that the member is about to install counts too. */
  #canStandIn({ group, objects }: PeerRecord, object: string): boolean {
    const { version, target } = objects[object]!
    if (group !== this.#init.group || !sharesData(this.#sharingAt(object, version), group)) return false
    return this.#sharingAt(object, target) !== 'separate'
  }

  #runningSharing(object: string): Sharing {
    const { core } = this.#init
    const current = core.objects.get(object)?.state.current
    return this.#sharingOf(current ? core.log.schemaOf(current.entry).at(object, current.version) : undefined)
  }

  #sharingAt(object: string, version: number): Sharing {
    return this.#sharingOf(this.#init.core.schemaFor(object, version).at(object, version))
  }

  #sharingOf(found: LineageVersion | undefined): Sharing {
    if (found === undefined) return 'unknown'
    const { upgrade, entry } = found
    const known = this.#sharings.get(upgrade)
    if (known !== undefined) return known
    const read = (path: string) => this.#init.bundles.textIn(entry.manifest.bundle.sha256, path)
    const description = read(DESCRIPTION_FILE)
    const routing = read(ROUTING_FILE)
    const isStateless = description != null && findWrittenDescription(description, upgrade.object)?.data?.length === 0
    const sharing = isStateless ? 'stateless' : readSharing(upgrade, routing)
    // A bundle that is missing or damaged may still arrive.
    if (routing !== undefined && sharing !== 'unknown') this.#sharings.set(upgrade, sharing)
    return sharing
  }
}
