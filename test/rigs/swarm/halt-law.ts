/** Judges that the peers of a class or a server remember a halt across their restarts (SPEC S58). */
import type { Simulator } from '../../../sim/fleet/simulator.ts'
import type { Machine } from '../../../sim/machine/machine.ts'
import { indexOfPeer } from '../../../sim/names.ts'
import type { Episode } from '../../../sim/swarm/episode.ts'
import type { Journal } from '../../../sim/swarm/journal.ts'
import type { ToyCluster } from '../../../sim/swarm/toy-cluster.ts'
import { OBJECT } from '../../../sim/swarm/toy-runner.ts'
import type { Peer } from '../../../src/overlay/peer.ts'

interface HaltSite {
  readonly episode: Episode
  readonly journal: Journal
  readonly cluster: ToyCluster
  readonly fleet: Simulator
  readonly newest: number
}

interface KnownHalt {
  readonly version: number
  readonly reporter: Machine
  /** The process that had the reporter's record, and its disk, which a restore replaces. */
  readonly process: number
  readonly disk: Machine['disk']
  /** A peer has stored what it has had from one look to the next. */
  readonly isStored: boolean
  /** Whether an installation had failed after the version was cleared. That halts it, but does not make it faulty (L52). */
  readonly isLateFailure: boolean
}

/** A halt is followed only while nothing could have ended it, so the law needs no rule for what counts as a recovery. */
export class HaltLaw {
  readonly #site: HaltSite
  readonly #halts = new Map<Machine, KnownHalt>()

  constructor(site: HaltSite) {
    this.#site = site
  }

  look(): void {
    const { cluster, fleet, newest } = this.#site
    if (!this.#isOnTrialWithDefect(newest)) return this.#halts.clear()
    for (const [machine, halt] of this.#halts) if (!this.#isInForce(machine, halt)) this.#halts.delete(machine)
    for (const { node } of cluster.listed) {
      const machine = fleet.machines[node]!
      if (!machine.up || machine.knownVersion < newest) continue
      const halt = this.#halts.get(machine)
      if (halt?.isStored && halt.process < machine.process) this.#judge(machine, halt)
      else this.#read(machine, newest)
    }
  }

  #isOnTrialWithDefect(version: number): boolean {
    const { cluster, fleet } = this.#site
    const { isBroken, defect } = cluster.codes.get(version) ?? {}
    // The first version has no guard.
    if (cluster.isRemoved || cluster.codes.size < 2) return false
    if (isBroken === undefined && defect === undefined) return false
    if (fleet.world.made.about('retry', fleet.world.entries[version - 1]!.hash).length > 0) return false
    return cluster.members.filter((member) => member.version === version).length <= 1
  }

  #isInForce(machine: Machine, { version, reporter, disk }: KnownHalt): boolean {
    const { cluster, newest } = this.#site
    if (version !== newest || disk !== machine.disk) return false
    return cluster.codes.get(version)!.isBroken === true || reporter.objects[OBJECT]?.crashes !== undefined
  }

  #read(machine: Machine, version: number): void {
    const { fleet, cluster } = this.#site
    const record = [...machine.known()].find(({ peer, objects: { [OBJECT]: own } }) => {
      if (peer === machine.id || own === undefined) return false
      if (!cluster.members[indexOfPeer(peer)]!.isListed) return false
      return own.version === version ? own.crashes !== undefined : own.failed.some((one) => one.version === version)
    })
    if (record === undefined) return
    const { process, disk } = machine
    const reporter = fleet.machines[indexOfPeer(record.peer)]!
    const isStored = this.#halts.get(machine)?.process === process
    const { standing } = (machine.peer as Peer).queries.standings.judge(OBJECT, { version })
    const isLateFailure = standing === 'good' && record.objects[OBJECT]!.version < version
    this.#halts.set(machine, { version, reporter, process, disk, isStored, isLateFailure })
  }

  #judge(machine: Machine, { version, isLateFailure }: KnownHalt): void {
    const { journal, episode } = this.#site
    const service = episode.service === 'class' ? 'class' : 'server'
    journal.meet(`S58: a peer has restarted since it knew of the halt of a ${service}`)
    const { standings } = (machine.peer as Peer).queries
    const { standing } = standings.judge(OBJECT, { version })
    if (standing === 'faulty') return
    if (isLateFailure && standings.at(OBJECT, { version }).exceedsLimits) return
    journal.report('S58', `${machine.id} calls version ${version} ${standing}, whose halt it knew before its restart`)
  }
}
