/** Runs a group of peers in memory, for `createTestGroup` and for the check. It routes the calls between their objects. */
import { CallError } from '../../../src/errors.ts'
import { memberOf } from '../../../src/overlay/routing/candidate-order.ts'
import { MemoryNode, type MemorySurroundings } from '../../../src/spec/stages/memory-stage.ts'
import type { CheckedCode } from '../../../src/spec/stages/stage.ts'
import { StandIn } from '../../../src/spec/stages/stand-in.ts'
import type { Hosts } from '../../../src/upgrade/define.ts'
import type { GroupMember, ProvidedFunctions, Value } from '../../../src/versions/author-api.ts'
import type { ChainCall, OutwardCall } from '../../../src/versions/chain-interface.ts'

/** The code of one class, which all peers share. */
export interface Lineage {
  codes: readonly CheckedCode[]
  /** The names that the class has had, oldest first. */
  names: readonly string[]
  /** The versions of the class, oldest first. */
  versions: readonly number[]
  hosts: Hosts
  /** Whether each peer is known to have its own data. The check cannot tell how many hosts a real fleet has. */
  hasSeparateData?: boolean
}

export interface GroupPeer {
  readonly peer: string
  readonly name: string
  readonly labels: Readonly<Record<string, string>>
}

export const isHostedOn = (hosts: Hosts, { labels }: GroupPeer): boolean =>
  hosts === 'each' || Object.entries(labels).some(([label, value]) => `${label}=${value}` === hosts.label)

/** Returns a call as its callee receives it. */
export function toChainCall(
  { version, method, args, callId, held, position }: OutwardCall,
  { peer }: GroupPeer
): ChainCall {
  return { version, method, args, callId, held, position, source: { peer, via: 'class' } }
}

/** The object of one class on one peer. */
export class GroupObject {
  readonly host: GroupPeer
  readonly lineage: Lineage
  readonly node: MemoryNode
  /** The start of a future adapter that is under way. Concurrent calls share it. */
  #starting: Promise<void> | undefined

  constructor(host: GroupPeer, lineage: Lineage, surround: (object: GroupObject) => MemorySurroundings) {
    this.host = host
    this.lineage = lineage
    this.node = new MemoryNode(lineage.codes, surround(this))
  }

  /** Handles a call from a client or from another object. The caller copies the arguments and the result. */
  async answer(className: string, call: ChainCall, observersOnly = false): Promise<Value> {
    const { versions } = this.lineage
    if (call.version > versions[0]! && !versions.includes(call.version))
      throw new CallError(
        'Unavailable',
        `${className} has no version ${call.version} in the test group, but only ${versions.join(', ')}; write "version: ${call.version}" next to the "object" of that version`
      )
    await this.simulate(call.version)
    if (observersOnly && this.node.kindOf(call.version, call.method) === 'mutator')
      throw new CallError(
        'NotCommitted',
        `${className}.${call.method} is a mutator, and the caller's upgrade is not committed`
      )
    return await this.node.answer(call)
  }

  /** Starts the future simulation objects up to a version, as the first call for that version would. */
  async simulate(version: number): Promise<void> {
    const { node } = this
    for (let highest = 0; highest < node.highest && node.highest < version;) {
      highest = node.highest
      this.#starting ??= node.simulate().finally(() => {
        this.#starting = undefined
      })
      await this.#starting
    }
  }
}

/**
 * Owns the objects of a group, and chooses the one that serves a call. A peer hosts one object of each class whose `hosts` selects
 * it. A subclass supplies the network and the clock.
 */
export abstract class MemoryGroup<Peer extends GroupPeer = GroupPeer> {
  abstract readonly name: string
  abstract readonly peers: readonly Peer[]
  abstract readonly lineages: readonly Lineage[]
  readonly objects: GroupObject[] = []
  /** The provided functions of each peer, which its objects share. */
  protected readonly standIns = new Map<GroupPeer, StandIn>()

  /** Whether the calls of an object arrive at a peer. */
  protected abstract reaches(from: GroupObject, to: Peer): boolean
  /** Hands a call to the object that was chosen for it. */
  protected abstract deliver(from: GroupObject, to: GroupObject, call: OutwardCall): Promise<Value>
  /** Returns what an object gets in addition to its connections to the group. */
  protected abstract surround(object: GroupObject): MemorySurroundings

  /** Creates the objects, but does not start them. */
  protected place(standIn: (peer: Peer) => ProvidedFunctions): void {
    for (const peer of this.peers) this.standIns.set(peer, new StandIn(() => standIn(peer)))
    const connect = (object: GroupObject): MemorySurroundings => {
      const around = this.surround(object)
      const describe = (one: Peer): GroupMember => ({
        peer: one.peer,
        self: one === object.host,
        reachable: this.reaches(object, one)
      })
      const members = (): GroupMember[] => this.listMembers(object).map(describe)
      const hosts = async (className: string): Promise<GroupMember[]> =>
        this.#listHosts(className)
          .map(describe)
          .sort((one, other) => (one.peer < other.peer ? -1 : 1))
      const outward = (call: OutwardCall): Promise<Value> => this.route(object, call)
      return {
        ...around,
        openStandIn: () => this.standIns.get(object.host)!,
        outside: { peer: object.host.peer, group: this.name, members, hosts, outward, ...around.outside }
      }
    }
    for (const peer of this.peers)
      for (const lineage of this.lineages)
        if (isHostedOn(lineage.hosts, peer)) this.objects.push(new GroupObject(peer, lineage, connect))
  }

  lineage(className: string): Lineage {
    const found = this.lineages.find(({ names }) => names.includes(className))
    if (found !== undefined) return found
    const known = this.lineages.flatMap(({ names }) => names).join(', ')
    throw new CallError(
      'Unavailable',
      `no peer hosts ${className}; add it to "classes" (the test group has only ${known})`
    )
  }

  objectOn(peer: GroupPeer, className: string): GroupObject {
    const lineage = this.lineage(className)
    const found = this.objects.find((one) => one.host === peer && one.lineage === lineage)
    if (found !== undefined) return found
    throw new CallError('Unavailable', `${peer.name} does not run ${className}; use a peer that its "hosts" selects`)
  }

  #listHosts(className: string): Peer[] {
    const lineage = this.lineages.find(({ names }) => names.includes(className))
    return this.peers.filter((peer) => lineage !== undefined && isHostedOn(lineage.hosts, peer))
  }

  /** Returns the roster as an object sees it. */
  protected listMembers(_object: GroupObject): readonly Peer[] {
    return this.peers
  }

  /** Returns the members of a group, in the order in which they are tried. */
  protected listRoster(group: string, _className: string): readonly Peer[] {
    return group === this.name ? this.peers : []
  }

  /** Tries each peer that may serve the call in turn. Unlike a real fleet, it does not wait for a peer that is down. */
  protected async route(from: GroupObject, call: OutwardCall): Promise<Value> {
    let refusal: CallError | undefined
    for (const peer of this.#listCandidates(from, call)) {
      if (!this.reaches(from, peer)) continue
      try {
        return await this.deliver(from, this.objectOn(peer, call.class), call)
      } catch (error) {
        if (!(error instanceof CallError) || error.name !== 'Unavailable') throw error
        refusal = error
      }
    }
    const problem = `${call.class}.${call.method}: none of the peers that could serve the call is reachable`
    throw refusal ?? new CallError('Unavailable', problem)
  }

  /** Keeps a call without a target with its data, as a fleet does (SPEC N29). */
  #findHome(caller: GroupPeer, className: string): Peer[] {
    const hosts = this.#listHosts(className)
    const own = hosts.filter((peer) => peer === caller)
    if (own.length > 0) return own
    if (hosts.length <= 1) return hosts
    const names = hosts.map(({ name }) => name).join(', ')
    throw new CallError('TargetRequired', `the hosts of ${className} have separate data: ${names}; name one in "to"`)
  }

  #listCandidates({ host }: GroupObject, { to, class: className }: OutwardCall): readonly Peer[] {
    if (to === undefined && this.lineages.some((one) => one.hasSeparateData && one.names.includes(className)))
      return this.#findHome(host, className)
    if (to === undefined || to === 'any')
      return this.peers.toSorted((one, other) => Number(other === host) - Number(one === host))
    if ('peer' in to) return this.peers.filter(({ peer, name }) => peer === to.peer || name === to.peer)
    const roster = this.listRoster(to.group, className)
    if (to.key === undefined || roster.length === 0) return roster
    const chosen = memberOf(
      to.key,
      roster.map(({ peer }) => peer)
    )
    const others = to.roster === undefined ? roster.filter(({ peer }) => peer !== chosen) : []
    return [...roster.filter(({ peer }) => peer === chosen), ...others]
  }
}
