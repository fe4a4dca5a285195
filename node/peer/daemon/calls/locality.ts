/** Keeps the calls of a gateway with their data, and finds the writes that may go to the wrong peer (SPEC N29). */

import type { Logger } from 'pino'
import { HTTP_METHOD } from '../../../../src/http-method.ts'
import type { PeerQueries } from '../../../../src/overlay/peer-queries.ts'
import { BEGUN } from '../../../../src/overlay/protocol/lifecycle.ts'
import { hasLeft, type PeerRecord } from '../../../../src/overlay/protocol/record.ts'
import { formatRemedy, option, step } from '../../../../src/remedy.ts'
import type { LineageVersion } from '../../../../src/upgrade/version-schema.ts'
import type { Call } from '../../../base/encoding/call.ts'
import type { Bundles } from '../../bundles/bundles.ts'
import type { Candidate } from '../../calls/router.ts'
import {
  type DataHolder,
  DECLARE_INTERCHANGEABLE,
  describeUntargetedWrite,
  haveSeparateData,
  ROUTING_FILE,
  readSharing,
  type Sharing,
  sharesData
} from '../../calls/sharing.ts'
import type { PeerChanges } from '../peer-changes.ts'
import { candidates } from './service-directory.ts'

export interface LocalityInit {
  core: PeerQueries
  group: string | null
  bundles: Pick<Bundles, 'textIn'>
  changes: Pick<PeerChanges, 'steps'>
  /** Returns true if the object's process has died, and has been neither replaced nor stopped on purpose since. */
  hasDied(object: string): boolean
  log: Pick<Logger, 'warn'>
}

/** The peers that may serve a gateway's call without a target. */
type Scope = 'this peer' | 'its group' | 'any peer'

const FIX = formatRemedy([
  option(
    'repair',
    null,
    step('name a peer or a group, with the option "to" or the header upstart-peer or upstart-group')
  ),
  option('replace', DECLARE_INTERCHANGEABLE.when, step(DECLARE_INTERCHANGEABLE.text))
])

/**
 * Every decision rests on the versions that the peers run, and not on the version of the call, because the running version owns
 * the data. A declaration that cannot be read counts as separate data.
 */
export class Locality {
  readonly #init: LocalityInit
  /** The router does not look at the state of an only candidate. The object's queue makes the call wait. */
  readonly #onlyThisPeer: Candidate[]
  readonly #sharings = new WeakMap<LineageVersion['upgrade'], Sharing>()
  /** The results of `hasSeparateData`. */
  readonly #separate = new Map<string, boolean>()
  /** The candidates in this peer's group, by object. */
  readonly #members = new Map<string, Candidate[]>()
  #cachedAtStep = -1
  /** The callers and methods that have been logged. Only declared methods get here, so the set is bounded. */
  readonly #logged = new Set<string>()

  constructor(init: LocalityInit) {
    this.#init = init
    this.#onlyThisPeer = [{ peer: init.core.id, addresses: [], serving: true, serves: [1, Number.POSITIVE_INFINITY] }]
  }

  /** Returns the peers that may serve a call that a gateway has received without a target. */
  gatewayCandidates(className: string, version: number): Candidate[] {
    const { core } = this.#init
    const object = core.resolve(className, version)?.object ?? core.log.schema.lineageOf(className)
    if (object === undefined) return []
    const scope = this.scopeOf(object)
    if (scope === 'this peer') return this.#onlyThisPeer
    if (scope === 'any peer') return candidates(core, className, version, 'any')
    this.#dropStaleResults()
    if (!this.#members.has(object)) {
      const mayServe = ({ peer }: Candidate) => peer === core.id || this.#canStandIn(core.view.get(peer)!, object)
      this.#members.set(object, candidates(core, className, version, 'any').filter(mayServe))
    }
    return this.#members.get(object)!
  }

  scopeOf(object: string): Scope {
    const { core, group, hasDied } = this.#init
    const hosted = core.objects.get(object)
    if (hosted === undefined || hosted.isElsewhere) return 'any peer'
    const { current, phase } = hosted.state
    if (current === null) return 'this peer'
    const sharing = this.#sharingOf(core.log.schemaOf(current.entry).at(object, current.version))
    // If the next version has separate data, it would never learn of the writes that other members took during the upgrade.
    if (BEGUN.has(phase.name) && 'target' in phase && this.#sharingAt(object, phase.target) === 'separate')
      return 'this peer'
    // The author of such a version may rely on fail-over, and had no way to declare that.
    if (sharing === 'undeclared') return hosted.service === 'failing' || hasDied(object) ? 'any peer' : 'this peer'
    return sharesData({ group, sharing }) ? 'its group' : 'this peer'
  }

  /** Returns true if it matters which of the known peers receives a write to the object. */
  hasSeparateData(object: string): boolean {
    const { core } = this.#init
    this.#dropStaleResults()
    if (!this.#separate.has(object)) {
      const hosts = core.records().filter((one) => !hasLeft(one) && (one.objects[object]?.version ?? 0) > 0)
      this.#separate.set(object, haveSeparateData(hosts.map((one) => this.#holderOf(one, object))))
    }
    return this.#separate.get(object)!
  }

  /**
   * Checks a call without a target that is about to be sent to a peer. Returns a warning if the call is a write that a later call
   * may not find, and logs that warning once.
   */
  warnAbout({ class: className, version, method, by, isFromGateway }: Call, peer: string): string | undefined {
    const { core, log } = this.#init
    // Only the program knows which of its HTTP requests are writes.
    if (method === HTTP_METHOD || (isFromGateway === true && peer === core.id)) return undefined
    const resolved = core.resolve(className, version)
    if (resolved?.upgrade.interface.methods[method]?.kind !== 'mutator') return undefined
    const { object } = resolved
    if (!this.hasSeparateData(object) || (isFromGateway === true && this.scopeOf(object) === 'its group'))
      return undefined
    const problem = describeUntargetedWrite(className, method)
    const caller = by ?? (isFromGateway === true ? 'a gateway' : 'the embedding program')
    const key = `${caller} ${className} ${method}`
    if (!this.#logged.has(key)) log.warn({ caller, class: className, version, method, fix: FIX }, problem)
    this.#logged.add(key)
    return `${problem}; ${FIX}`
  }

  /** What was derived from the records stays valid until the core's next step. */
  #dropStaleResults(): void {
    const { steps } = this.#init.changes
    if (this.#cachedAtStep === steps) return
    this.#cachedAtStep = steps
    this.#separate.clear()
    this.#members.clear()
  }

  /** A record may be stale, so the version that the member is about to install counts too. */
  #canStandIn(record: PeerRecord, object: string): boolean {
    if (record.group !== this.#init.group || !sharesData(this.#holderOf(record, object))) return false
    return this.#sharingAt(object, record.objects[object]!.target) !== 'separate'
  }

  #holderOf({ group, objects }: PeerRecord, object: string): DataHolder {
    return { group, sharing: this.#sharingAt(object, objects[object]!.version) }
  }

  #sharingAt(object: string, version: number): Sharing {
    return this.#sharingOf(this.#init.core.schemaFor(object, version).at(object, version))
  }

  #sharingOf(found: LineageVersion | undefined): Sharing {
    if (found === undefined) return 'unknown'
    const known = this.#sharings.get(found.upgrade)
    if (known !== undefined) return known
    const text = this.#init.bundles.textIn(found.entry.manifest.bundle.sha256, ROUTING_FILE)
    const sharing = readSharing(found.upgrade, text)
    // A bundle that is missing or damaged may still arrive.
    if (typeof text === 'string' && sharing !== 'unknown') this.#sharings.set(found.upgrade, sharing)
    return sharing
  }
}
