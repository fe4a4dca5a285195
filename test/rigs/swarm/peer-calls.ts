/** Lets the members of a class call each other, and judges which versions their failures halt (SPEC S68). */
import type { Simulator } from '../../../sim/fleet/simulator.ts'
import type { Machine } from '../../../sim/machine/machine.ts'
import type { Journal } from '../../../sim/swarm/journal.ts'
import type { ToyCluster } from '../../../sim/swarm/toy-cluster.ts'
import { OBJECT } from '../../../sim/swarm/toy-runner.ts'
import type { Peer } from '../../../src/overlay/peer.ts'
import type { AdaptedCalls, MissingCalls } from '../../../src/overlay/protocol/code-faults.ts'

interface CallSite {
  readonly journal: Journal
  readonly cluster: ToyCluster
  readonly fleet: Simulator
  readonly newest: number
}

const CALLS = 25
/** Every version rejects most calls with an error of its own, and so do its adapters. That must halt nothing. */
const REJECTED = 15
/** Every version calls this method, which has never existed. */
const OLD_MISTAKE = 'Ledger.audit'

const versionOn = ({ objects }: Machine): number => objects[OBJECT]?.version ?? 0

export class PeerCalls {
  readonly #site: CallSite
  /** The versions whose fault a peer has published. */
  readonly #found = new Set<number>()
  /**
   * For each member that has had calls, the version on trial on which they began, if any. That member sees the same calls whether the
   * version has introduced their failures or not, so S68 lets it halt the version.
   */
  readonly #begunOn = new Map<Machine, number | undefined>()

  constructor(site: CallSite) {
    this.#site = site
  }

  /** Reports one window of calls to each member, as its daemon would. */
  tick(): void {
    const { cluster, fleet } = this.#site
    const members = cluster.listed.map(({ node }) => fleet.machines[node]!)
    const serving = members.filter(({ up, objects }) => up && objects[OBJECT]?.serving === true)
    for (const machine of serving) {
      const callers = serving.filter((other) => other !== machine)
      const isOnTrial = callers.every((other) => versionOn(other) < versionOn(machine))
      if (!this.#begunOn.has(machine)) this.#begunOn.set(machine, isOnTrial ? versionOn(machine) : undefined)
      const adapted = callers.map((caller) => this.#serve(versionOn(caller), versionOn(machine)))
      machine.onEvent({ type: 'attributed', adapted, missing: this.#listMissing(versionOn(machine)) })
    }
    for (const machine of serving) this.#judge(machine, members)
  }

  #serve(called: number, executed: number): AdaptedCalls {
    const isBroken = called > executed && this.#site.cluster.codes.get(called)?.failsPeers === 'adapter'
    const culprit = called === executed ? undefined : Math.max(called, executed)
    const counts = { calls: CALLS, failed: isBroken ? CALLS : REJECTED }
    return { object: OBJECT, caller: OBJECT, isSent: false, called, executed, culprit, error: 'it threw', ...counts }
  }

  #listMissing(version: number): MissingCalls[] {
    const isBroken = this.#site.cluster.codes.get(version)?.failsPeers === 'missing method'
    const methods = isBroken ? [OLD_MISTAKE, 'Ledger.post'] : [OLD_MISTAKE]
    return methods.map((method) => ({ object: OBJECT, version, method, calls: CALLS, error: 'no such method' }))
  }

  #judge(machine: Machine, members: readonly Machine[]): void {
    const { cluster, journal, newest } = this.#site
    for (const { version } of (machine.peer as Peer).queries.annexOf(machine.id).codeFaults ?? []) {
      this.#found.add(version)
      if (this.#begunOn.get(machine) === version) continue
      if (cluster.codes.get(version)?.failsPeers === undefined)
        journal.report('S68', `${machine.id} blames version ${version}, whose calls fail as they always have`)
    }
    if (cluster.codes.get(newest)?.failsPeers === undefined) return
    if (this.#found.has(newest)) journal.meet('S68: a version fails calls between peers')
    if (members.filter((one) => versionOn(one) === newest).length > 1)
      journal.report('S68', `version ${newest} has passed its canary, although its calls between peers fail`)
  }
}
