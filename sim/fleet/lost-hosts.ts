/**
 * Decides whether a peer is right to wait for a host that never returns (SPEC M18). The decision rests on the simulator's own
 * count of the lost hosts, so a group that could spare its lost members is still reported as stuck.
 */

import { formatCount } from '../../src/format.ts'
import type { ObjectRecord } from '../../src/overlay/protocol/version-vector.ts'
import type { PermitState } from '../../src/overlay/rollout/permits/permits.ts'
import type { Schedule } from '../../src/schedule/schedule.ts'
import { propertiesOf } from '../../src/wait-kinds.ts'
import { otherMembers } from '../inventory.ts'
import type { Machine } from '../machine/machine.ts'
import { hasStored } from '../machine/observer.ts'
import { indexOfPeer } from '../names.ts'
import type { Fleet } from './fleet.ts'

/** The waits that last for as long as a group lacks members. In a cluster, the leader waits for the members that are behind. */
const GROUP_WAITS: ReadonlySet<string> = new Set(['permit', 'rolling', 'leader', 'turn'])

export class LostHosts {
  readonly #fleet: Fleet
  /** The hosts that the scenario destroys, and that its operator never removes from the fleet or from their roster. */
  readonly #lost = new Set<number>()
  /** The results of the searches at one instant, each of which may read every disk. */
  #searches = { atMs: -1, results: new Map<string, boolean>() }

  constructor(fleet: Fleet) {
    const { scenario } = fleet
    this.#fleet = fleet
    for (const fault of scenario.faults) if (fault.what === 'depart') this.#lost.add(fault.node)
    for (const action of scenario.actions) {
      if (action.what === 'exclude') this.#lost.delete(action.node)
      if (action.what !== 'roster' || !action.members?.length) continue
      for (const node of otherMembers(scenario, action.members[0]!))
        if (!action.members.includes(node)) this.#lost.delete(node)
    }
  }

  /** Returns whether an object cannot upgrade until an operator deals with a lost host. */
  holdsUp(
    machine: Machine,
    object: string,
    { phase, why, version, target }: ObjectRecord,
    schedule?: Schedule
  ): boolean {
    if (why?.kind === 'permit' && this.#hasRestoredGrant(machine)) return true
    if (this.#lost.size === 0) return false
    if (phase === 'idle') return this.#search(`entry ${version + 1}`, () => this.#isEntryLost(version + 1))
    if (phase === 'fetching') return this.#search(`bundle ${target}`, () => this.#isBundleLost(target))
    if (phase !== 'waiting' || why === undefined || schedule === undefined) return false
    if (GROUP_WAITS.has(why.kind)) return this.#isGroupBlocked(machine, schedule)
    if (!propertiesOf(why).awaitsRecords || machine.isWaitTimed(object)) return false
    return why.peers.some((peer) => {
      const awaited = this.#fleet.machines[indexOfPeer(peer)]
      if (awaited === undefined) return false
      if (this.#isLost(awaited.index)) return true
      const isBehind = Object.values(awaited.objects).some(({ version }) => version < target)
      return isBehind && this.#isGroupBlocked(awaited, schedule)
    })
  }

  /** Whether no peer can accept a further upgrade, because its parent is lost. After a `stop`, the operator injects that again. */
  get blocksOperator(): boolean {
    const { scenario, world } = this.#fleet
    if (this.#lost.size === 0 || !world.entries.some(({ version }) => this.#isEntryLost(version))) return false
    return !scenario.faults.some(({ what }) => what === 'stop')
  }

  describe(): string {
    if (this.#lost.size === 0) return 'a restore has kept a grant in force for a member that has left'
    return `${formatCount(this.#lost.size, 'host')} never returned`
  }

  #search(subject: string, isLost: () => boolean): boolean {
    const { now } = this.#fleet.kernel
    if (this.#searches.atMs !== now) this.#searches = { atMs: now, results: new Map() }
    const { results } = this.#searches
    return results.getOrInsertComputed(subject, () => isLost())
  }

  /** Returns whether only lost hosts have heard of a version. */
  #isEntryLost(version: number): boolean {
    const { machines, world } = this.#fleet
    const entry = world.entries[version - 1]
    if (entry === undefined || machines.some((one) => !one.departed && hasStored(one, entry))) return false
    return [...this.#lost].some((node) => hasStored(machines[node]!, entry))
  }

  /** Returns whether a lost host had the version's bundle, and no remaining host has one of its pieces. */
  #isBundleLost(version: number): boolean {
    const { machines, world } = this.#fleet
    return [...world.bundles].some(([name, bundle]) => {
      if (bundle.version !== version) return false
      const hadIt = (node: number): boolean => this.#isLost(node) && machines[node]!.disk.holds(name, 0)
      const remains = (piece: number): boolean => machines.some((one) => !one.departed && one.disk.holds(name, piece))
      return [...this.#lost].some(hadIt) && !bundle.pieces.every((_, piece) => remains(piece))
    })
  }

  /**
   * A backup can bring back a grant whose holder has since released it and left. It can also lose the only record of that release,
   * which another member has yet to see (P11). Only an exclusion ends such a grant (O12).
   */
  #hasRestoredGrant({ index }: Machine): boolean {
    const { scenario, machines, world } = this.#fleet
    const members = [index, ...otherMembers(scenario, index)].filter((node) => !machines[node]!.departed)
    const restores = scenario.faults.filter((one) => one.what === 'restore' && members.includes(one.node))
    // A holder that is still there repeats its release.
    const hasLeftBeforeRestore = (node: number): boolean => {
      const leftAtMs = scenario.actions.find((one) => one.what === 'leave' && one.node === node)?.atMs ?? 0
      return machines[node]!.departed && restores.some(({ atMs }) => atMs >= leftAtMs)
    }
    const holders = members
      .flatMap((node) => (machines[node]!.durable.get('permit') as PermitState | undefined)?.grants ?? [])
      .map(({ holder }) => holder)
    return holders.some(
      (one) => hasLeftBeforeRestore(indexOfPeer(one)) && world.made.about('exclude', one).length === 0
    )
  }

  #isLost(node: number): boolean {
    return this.#lost.has(node) && this.#fleet.machines[node]!.departed
  }

  #isGroupBlocked({ index }: Machine, { constraints }: Schedule): boolean {
    const others = otherMembers(this.#fleet.scenario, index)
    const lost = others.filter((node) => this.#isLost(node)).length
    const left = others.length - lost
    return constraints.some((one) => {
      if (one.kind !== 'rolling' || lost === 0) return false
      const { unavailable, minimumAlive = 0 } = one
      // A permit needs the grants of more than k/(k + 1) of the members, where k is the limit.
      const hasQuorum = (left + 1) * (unavailable + 1) > (others.length + 1) * unavailable
      const mayStopToo = unavailable - 1 - lost
      return lost >= unavailable || !hasQuorum || left - mayStopToo < minimumAlive
    })
  }
}
