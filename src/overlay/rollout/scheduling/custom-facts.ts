/** Collects the input of a custom scheduling function from what the peer knows (SPEC S59). */
import type { ScheduledPeer, ScheduleFacts } from '../../../schedule/custom-api.ts'
import { MAX_PEERS_LISTED, type UnmeasuredFacts } from '../../../schedule/custom-condition.ts'
import type { Entry } from '../../../upgrade/manifest.ts'
import type { Gossip } from '../../gossip/gossip-components.ts'
import type { PeerContext } from '../../protocol/peer-context.ts'
import { isWrittenOff, type PeerRecord } from '../../protocol/record.ts'
import type { ObjectRecord } from '../../protocol/version-vector.ts'

export type OtherPeers = Pick<ScheduleFacts, 'neighbours' | 'group'>

/** Reads the facts for one version of one object. It keeps no state. */
export class CustomFacts {
  readonly #context: PeerContext
  readonly #gossip: Gossip
  readonly #entry: Entry
  readonly #object: string

  constructor(context: PeerContext, gossip: Gossip, entry: Entry, object: string) {
    this.#context = context
    this.#gossip = gossip
    this.#entry = entry
    this.#object = object
  }

  /** Whether the object is preparing this version, and so has acted on the function's last answer. */
  get isPreparing(): boolean {
    const phase = this.#context.objects.get(this.#object)?.state.phase
    return phase?.name === 'warming' && phase.entry === this.#entry.hash
  }

  /** Returns since when the object has had the chance to get calls. An object that is down has no load to wait for. */
  findStart(now: number): number {
    const object = this.#context.objects.get(this.#object)
    if (object?.service === 'starting') return now
    return object?.service === 'serving' ? object.servingSince : Number.NEGATIVE_INFINITY
  }

  /** Returns a string that changes whenever a fact may have changed. It is much cheaper than the facts. */
  readRevision(): string {
    const { statements, log, fleet, neighbours } = this.#context
    const { view, census } = this.#gossip
    const counts = fleet.estimatesByCensus ? census.readChanges() : ''
    return `${view.changes} ${counts} ${statements.size} ${log.size} ${neighbours}`
  }

  hash(facts: object): number {
    return this.#context.hash53(JSON.stringify(facts))
  }

  read(now: number): UnmeasuredFacts {
    const { init, labels, statements, generator, objects } = this.#context
    const self = this.#describe(
      { peer: init.peer, group: init.group, labels },
      objects.get(this.#object)?.record(),
      true
    )
    return {
      object: this.#object,
      version: this.#entry.version,
      self,
      place: this.placeOf(init.peer),
      ...this.readOthers(),
      census: this.#estimate(now) ?? this.#count(self),
      approved: statements.approved(this.#entry.hash),
      now: this.#context.unixTime(),
      seed: generator.bits()
    }
  }

  placeOf(peer: string): number {
    return this.#context.hash53(`${this.#entry.hash}/${peer}`) / 2 ** 53
  }

  readOthers(): OtherPeers {
    const records = this.#context.neighbours.flatMap((peer) => this.#gossip.view.get(peer) ?? [])
    const neighbours = records.filter((one) => this.#isOther(one)).map((one) => this.#describeOther(one))
    return { neighbours: sortAndLimit(neighbours), group: sortAndLimit(this.#listGroup()) }
  }

  /** The view is empty after a restart, so a member that is down is known only from the roster or from the disk. */
  #listGroup(): ScheduledPeer[] {
    const { group, statements } = this.#context
    if (group === null) return []
    const { view, hosts } = this.#gossip
    const remembered = hosts?.listRemembered().filter((record) => record.group === group) ?? []
    const members = new Set([...view.groupMembers, ...remembered.map(({ peer }) => peer)])
    return [...members].flatMap((peer) => {
      const record = view.get(peer) ?? hosts?.get(peer)?.signed.record
      if (record !== undefined)
        return record.group === group && this.#isOther(record) ? this.#describeOther(record) : []
      const isGone = statements.excludedAnywhere(peer) || statements.leaveOrders(peer).length > 0
      return isGone ? [] : this.#describe({ peer, group, labels: {} }, undefined, false)
    })
  }

  #isOther(record: PeerRecord): boolean {
    return record.peer !== this.#context.self && !isWrittenOff(record, this.#context.statements)
  }

  /**
   * A peer makes every member of its group a neighbour. A mere connection is not enough, because the record of a member that has
   * restarted is outdated until the two have become neighbours again.
   */
  #describeOther(record: PeerRecord): ScheduledPeer {
    const isReachable = this.#context.isNeighbour(record.peer) && this.#gossip.view.get(record.peer) !== undefined
    return this.#describe(record, record.objects[this.#object], isReachable)
  }

  #describe(
    { peer, group, labels }: Pick<PeerRecord, 'peer' | 'group' | 'labels'>,
    object: ObjectRecord | undefined,
    reachable: boolean
  ): ScheduledPeer {
    return {
      peer,
      group,
      labels,
      version: object?.version ?? 0,
      lowest: object?.lowest ?? 0,
      highest: object?.highest ?? 0,
      phase: object?.phase ?? 'idle',
      reachable,
      serving: reachable && object?.serving === true,
      failed: object?.failed.find((one) => one.version === this.#entry.version)?.reason ?? null
    }
  }

  /** Reads the census if the view is at capacity, because the view is then only a sample of the fleet. */
  #estimate(now: number): ScheduleFacts['census'] | undefined {
    const { census } = this.#gossip
    const reading = this.#context.fleet.estimatesByCensus ? census.read(this.#entry, this.#object, now) : undefined
    if (reading === undefined) return undefined
    const { reached, simulate, failed } = reading
    return { known: census.countHosts(this.#object), run: reached, simulate, failed }
  }

  #count(self: ScheduledPeer): ScheduleFacts['census'] {
    const { version } = this.#entry
    const isHost = (record: PeerRecord): boolean => record.objects[this.#object] !== undefined && this.#isOther(record)
    const others = this.#gossip.view.all().flatMap(({ record }) => (isHost(record) ? this.#describeOther(record) : []))
    const census = { known: others.length + 1, run: 0, simulate: 0, failed: 0 }
    for (const one of [self, ...others]) {
      if (one.version >= version) census.run += 1
      else if (one.highest >= version) census.simulate += 1
      if (one.failed !== null) census.failed += 1
    }
    return census
  }
}

/** Without sorting, a different order of arrival would look like a change. */
const sortAndLimit = (peers: ScheduledPeer[]): ScheduledPeer[] =>
  peers.sort((a, b) => (a.peer < b.peer ? -1 : 1)).slice(0, MAX_PEERS_LISTED)
