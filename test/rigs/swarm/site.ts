/** Sets the simulator up for an episode: the machines with their daemons, the toy server, and the clock that drives them. */
import { Simulator } from '../../../sim/fleet/simulator.ts'
import { indexOfPeer, peerName } from '../../../sim/names.ts'
import { scenario } from '../../../sim/scenario.ts'
import { countHosts, type Episode, TICK_MS } from '../../../sim/swarm/episode.ts'
import { Journal } from '../../../sim/swarm/journal.ts'
import { MINUTE_MS, ToyCluster } from '../../../sim/swarm/toy-cluster.ts'
import { ToyHosts } from '../../../sim/swarm/toy-hosts.ts'
import { LINEAGE, OBJECT, ToyRunner } from '../../../sim/swarm/toy-runner.ts'
import { WINDOW_MS } from '../../../src/overlay/protocol/call-sample.ts'
import { type DaemonHost, SimulatedDaemon } from './daemon.ts'
import { HaltLaw } from './halt-law.ts'
import { PeerCalls } from './peer-calls.ts'
import { saysNothingIsWrong } from './reassurance.ts'
import { SideService } from './side-service.ts'

const YEAR_MS = 365 * 24 * 3_600_000
/** The interval at which a daemon publishes its problems. */
const REPORT_MS = 10_000

export class Site {
  readonly episode: Episode
  readonly journal = new Journal(() => this.now)
  readonly cluster: ToyCluster
  readonly fleet: Simulator
  readonly hosts: ToyHosts
  /** The versions that `undo` has shipped. They have no rollback of their own. */
  readonly rollbacks = new Set<number>()
  /** The members that the operator has told to leave. No roster lists them again. */
  readonly leavers = new Set<number>()
  /** The hosts of a majority that has been destroyed. Only these hosts have a backup from which a remedy can restore them. */
  readonly lostMajority: number[] = []
  /** The members whose peers have said that they left a removed unit out of service. */
  readonly leftDown = new Set<number>()
  readonly side: SideService | undefined
  runner!: ToyRunner

  /** @param Daemon lets a test plant a defect */
  constructor(episode: Episode, Daemon = SimulatedDaemon) {
    const { seed, members, service } = episode
    this.episode = episode
    this.side = episode.side && new SideService(this, episode.side)
    this.cluster = new ToyCluster(episode, this.journal, () => this.now)
    const empty = scenario({
      ...{ seed, peers: countHosts(episode), groupSize: countHosts(episode), lineages: [LINEAGE], actions: [] },
      ...{ writesPerSecond: 0.5, strict: false, history: 0 },
      // Laws 2 and 4 take the place of the simulator's own count of stops and of its test for convergence.
      unavailable: Number.POSITIVE_INFINITY,
      faults: [{ atMs: YEAR_MS, what: 'stop' }]
    })
    this.fleet = new Simulator(empty, {
      makePeer: ({ peer }, authority) => new Daemon(this.#hostOf(indexOfPeer(peer)), authority),
      makeServers: (fleet) => {
        this.runner = new ToyRunner(fleet, this.cluster, service === 'unit')
        return this.runner
      }
    })
    // The status shows the expiry as a date.
    Object.assign(this.fleet.world.roots[0]!, { expires: empty.startsAtMs + YEAR_MS })
    for (const spare of this.fleet.machines.slice(members)) spare.isSwitchedOff = true
    this.hosts = new ToyHosts(this.fleet, this.cluster, this.runner)
    const halts = new HaltLaw(this)
    this.repeat(TICK_MS, () => {
      this.runner.tick()
      this.hosts.tick()
      halts.look()
    })
    const calls = new PeerCalls(this)
    if (episode.callsPeers === true) this.repeat(WINDOW_MS, () => calls.tick())
    this.repeat(REPORT_MS, () => {
      for (const { peer } of this.fleet.machines) (peer as SimulatedDaemon | undefined)?.publishReports()
      if (this.cluster.isRemoved) return
      this.#judgeReplicas()
      this.#judgeSilence()
    })
  }

  get now(): number {
    return this.fleet.kernel.now
  }

  /** The newest version of the toy server, or 0. */
  get newest(): number {
    return Math.max(0, ...this.cluster.codes.keys())
  }

  wait(ms: number): void {
    this.fleet.advance(this.now + ms)
    // The hosts compare each state that begins to serve with the writes that clients had acknowledged (M14).
    for (const { rule, peer, text } of this.fleet.checkers.violations.splice(0))
      this.journal.report(rule === 'M14' ? 'law 1' : rule, `${peer}: ${text}`)
  }

  repeat(intervalMs: number, act: () => void): void {
    this.hosts.after(intervalMs, () => {
      act()
      this.repeat(intervalMs, act)
    })
  }

  /** A fault that a replica reports would make the status advise a rollback of a healthy version. */
  #judgeReplicas(): void {
    if (!this.cluster.isPrimaryAway) return
    for (const { node } of this.cluster.listed.slice(1)) {
      const record = (this.fleet.machines[node]!.peer as SimulatedDaemon | undefined)?.queries.versionVector[OBJECT]
      if (record?.serving === false && record.version > 0 && record.reason !== '' && record.why === undefined)
        this.journal.report('law 3', `${peerName(node)} reports a fault during the planned stop of its primary`)
    }
  }

  /** If the service has responded to no client for a minute, no member's status may say that nothing is wrong. */
  #judgeSilence(): void {
    const { answeredAtMs = this.now, listed } = this.cluster
    if (this.now - answeredAtMs < MINUTE_MS) return
    this.journal.meet('law 3: no client has got a response for a minute')
    // Each look asks one member, because a status is expensive.
    const daemons = listed.flatMap(({ node }) => (this.fleet.machines[node]!.peer as SimulatedDaemon | undefined) ?? [])
    const status = daemons[Math.floor(this.now / REPORT_MS) % daemons.length]?.status()
    if (status !== undefined && saysNothingIsWrong(status))
      this.journal.report(
        'law 3',
        'no client has got a response for a minute, but the status says that nothing is wrong'
      )
  }

  #hostOf(node: number): DaemonHost {
    return {
      machine: this.fleet.machines[node]!,
      isUnitStopped: () => this.runner.isUnitStopped(node),
      doHooksDisagree: () => this.runner.doHooksDisagree(node),
      losesData: (version) => this.cluster.codes.get(version)?.losesData === true,
      hasRollback: (version) => this.cluster.codes.has(version - 1) && !this.rollbacks.has(version),
      onCrash: () => {
        if (this.hosts.isRestartingAsPlanned)
          this.journal.report('X35', 'the restart of a patch has counted as a crash')
      },
      onAlarm: (name) => (name === 'UnitLeftDown' ? void this.leftDown.add(node) : undefined)
    }
  }
}
