/** Sets the simulator up for the episode of an application: its hosts with their power switches, its clients and its faults. */

import type { ReleaseRecord } from '../../../../node/authoring/application/packed-release.ts'
import type { Status } from '../../../../node/peer/status/report/status.ts'
import { ForgottenMarks } from '../../../../sim/checks/forgotten-marks.ts'
import { Simulator, type Witness } from '../../../../sim/fleet/simulator.ts'
import { EventKind } from '../../../../sim/kernel/event-queue.ts'
import type { Machine } from '../../../../sim/machine/machine.ts'
import { indexOfPeer, peerName } from '../../../../sim/names.ts'
import { scenario } from '../../../../sim/scenario.ts'
import { type ApplicationEpisode, type Moment, SPARE_HOSTS } from '../../../../sim/swarm/application-episode.ts'
import { Journal } from '../../../../sim/swarm/journal.ts'
import { MAX_REPORTED_HOPS } from '../../../../src/overlay/protocol/annex-reports.ts'
import type { Effect, Event, HostCommand } from '../../../../src/overlay/protocol/events.ts'
import { BEGUN } from '../../../../src/overlay/protocol/lifecycle.ts'
import { discardDamaged, REPORT_KEYS } from '../../../../src/overlay/protocol/snapshot.ts'
import { Generator } from '../../../../src/prng.ts'
import type { Entry } from '../../../../src/upgrade/manifest.ts'
import type { HaltingFinding } from '../../../../src/upgrade/peer-rehearsal.ts'
import { type DaemonHost, SimulatedDaemon } from '../daemon.ts'
import { judgeCanary } from './canary-law.ts'
import { CANARY_REGION, Chronicle, LINEAGE, OBJECT, type ShippedRelease } from './chronicle.ts'
import { Clients } from './clients.ts'
import { judgeFetching, judgeRehearsedCode } from './code-laws.ts'
import { HostData } from './comparison-law.ts'
import { beginRehearsal, judgeRehearsedRun, watchRehearsals } from './database-law.ts'
import { Knowledge, LOOK_MS } from './knowledge.ts'
import { findCondemningHalt, isGood } from './observations.ts'
import { judgeRest, REST_MS } from './rest-laws.ts'
import { Retention } from './retention-law.ts'
import { judgeRevert } from './revert-law.ts'
import { beginTest, judgeTestedStart } from './smoke-law.ts'
import {
  COMPARE_MS,
  judgeClearing,
  judgeReceipt,
  judgeRemedies,
  judgeSending,
  judgeStandings
} from './standing-laws.ts'
import { judgeRun, judgeStart, meetWaitingRun } from './start-laws.ts'
import { Troubles } from './troubles.ts'
import { meetVerdict } from './verdict-law.ts'

const YEAR_MS = 365 * 24 * 3_600_000
/** At this interval, each host gets a burst of requests, and its daemon publishes its problems. */
const BURST_MS = 15_000
const REQUEST_FAULTS: ReadonlySet<string | undefined> = new Set(['errors', 'route', 'refuses', 'flaky'])
const CRASH_AFTER_MS = 4000
const LEAK_MS = 90_000
const HOUR_MS = 3_600_000
const SHUTDOWN_MS = 200
/** The step that waits for a moment follows it within this time. */
const MOMENT_MS = 100
/** The search for missed notifications costs as much as several episodes, so only one seed in this many has it. */
const RECHECKED_EVERY = 20
/** A large release takes half a minute on these links. */
const SLOW_LINKS = { where: {}, upBytesPerMs: Number.POSITIVE_INFINITY, downBytesPerMs: 500 }

type Hop = [from: number, to: number]

/** What goes back with a host's disk. */
interface Backup {
  readonly told: Knowledge
  readonly installed: number
  readonly hops: readonly Hop[]
}

/** What the bundle of a release holds besides its code. */
export interface PackedContents {
  record: ReleaseRecord
  rollback: { restores: number; ways: string[] } | undefined
}

export class ApplicationSite implements Witness {
  readonly journal = new Journal(() => this.now)
  readonly chronicle = new Chronicle()
  readonly troubles: Troubles = new Troubles(this)
  readonly retention: Retention
  readonly fleet: Simulator
  readonly random: Generator
  /** What the peer of each machine has been told. */
  readonly told: Knowledge[]
  /** For each release, what the peer that `deploy` asked had seen to be cleared. */
  readonly clearedAtDeploy = new Map<number, Knowledge['cleared']>()
  readonly packed = new Map<number, PackedContents>()
  /** The host that last began to try a faulty release, or was the first to try another one. */
  reporter = 0
  quietUntilMs = 0
  /** When the operator, a host or the database last did something. */
  activeAtMs = 0
  readonly #clients: Clients = new Clients(this, this.troubles)
  readonly #marks: ForgottenMarks | undefined
  readonly #hops = new Map<number, Hop[]>()
  readonly #backups = new Map<Machine, Backup>()
  /** The hosts whose process is about to crash. */
  readonly #doomed = new Set<Machine>()
  /** The last smoke test of each host, until that test ends. */
  readonly #tasks = new Map<Machine, string>()
  /** What each process was last told that its host lacks. */
  readonly #lacks = new Map<Machine, { process: number; entries: string[] }>()
  readonly #unconfined: readonly number[]
  readonly #data: HostData
  #differences: ReadonlySet<string> = new Set()
  #added = 0

  /** @param Daemon lets a test plant a defect */
  constructor(
    { seed, hosts, steps, unconfined = [], clearsSessions = false }: ApplicationEpisode,
    Daemon = SimulatedDaemon
  ) {
    this.#data = new HostData(this, clearsSessions)
    this.retention = new Retention(this, seed)
    this.#unconfined = unconfined
    const empty = scenario({
      ...{ seed, peers: hosts + SPARE_HOSTS, groupSize: 0, lineages: [LINEAGE], actions: [] },
      ...{ writesPerSecond: 0.1, strict: false, history: 0 },
      regions: [CANARY_REGION, ...Array<string>(hosts + SPARE_HOSTS - 1).fill('late')],
      bandwidth: steps.some((step) => step.what === 'deploy' && step.isLarge) ? [SLOW_LINKS] : [],
      faults: [{ atMs: YEAR_MS, what: 'stop' }]
    })
    if (seed % RECHECKED_EVERY === 0) this.#marks = new ForgottenMarks()
    this.random = new Generator(seed, 91)
    this.fleet = new Simulator(empty, {
      makePeer: ({ peer }, authority) => new Daemon(this.#hostOf(indexOfPeer(peer)), authority),
      witness: this
    })
    const { world, machines, migrations } = this.fleet
    migrations!.isAttended = false
    // The status shows the expiry as a date.
    Object.assign(world.roots[0]!, { expires: empty.startsAtMs + YEAR_MS })
    this.told = machines.map((machine) => new Knowledge(machine, this.chronicle))
    for (const machine of machines) machine.isSwitchedOff = true
    while (this.#added < hosts) this.addHost()
    this.#repeat(LOOK_MS, () => this.#look())
    this.#repeat(COMPARE_MS, () => this.#compare())
    this.#repeat(BURST_MS, () => this.#serveClients())
  }

  get now(): number {
    return this.fleet.kernel.now
  }
  /** The hosts that have been added and have not been lost. */
  get hosts(): Machine[] {
    return this.fleet.machines.slice(0, this.#added).filter(({ departed }) => !departed)
  }
  get running(): Machine[] {
    return this.fleet.machines.filter(({ up }) => up)
  }
  /** The peer that commands connect to. `host add` does not finish before its host has joined, so a host without versions is not used. */
  get contacted(): Machine | undefined {
    const hasVersions = ({ index, knownVersion }: Machine): boolean => knownVersion > 0 || this.told[index]!.head > 0
    const usable = this.hosts.some(hasVersions) ? this.running.filter(hasVersions) : this.running
    return usable[this.fleet.scenario.seed % usable.length]
  }

  status(machine = this.contacted!): Status {
    const status = (machine.peer as SimulatedDaemon).status()
    judgeRemedies(this, machine, status)
    return status
  }

  /** A status is expensive, so the operator reads one between two steps only if it could blame a good release. */
  checkRemedies(): void {
    const { contacted, chronicle } = this
    if (contacted === undefined) return
    if (chronicle.releases.some((one) => one.wasTroubled && isGood(this, contacted, one))) this.status()
  }

  /** Notes an event after which the fleet is not at rest. */
  note(text: string): void {
    this.activeAtMs = this.now
    this.journal.note(text)
  }

  /** @param until ends the wait early */
  wait(ms: number, until?: Moment): void {
    const endMs = this.now + ms
    if (until === undefined) this.fleet.advance(endMs)
    else while (this.now < endMs && !this.#hasCome(until)) this.fleet.advance(this.now + MOMENT_MS)
    for (const { rule, peer, text } of this.fleet.checkers.violations.splice(0))
      this.journal.report(rule, `${peer}: ${text}`)
  }

  #hasCome(moment: Moment): boolean {
    const release = this.chronicle.releases.at(-1)
    if (release === undefined) return true
    if (moment === 'rehearsing') return release.rehearsals.length > 0
    if (moment === 'comparing') return release.wasCompared === true
    if (moment === 'served') return release.wasServed === true
    if (moment === 'cleared') return release.wasCleared === true
    if (moment === 'halted') return this.running.every((one) => findCondemningHalt(this, one, release) !== undefined)
    const hasWorkedOn = ({ index }: Machine): boolean =>
      this.told[index]!.verdicts.has(release) && release.requests.has(index)
    return this.running.every((one) => isGood(this, one, release) && hasWorkedOn(one))
  }

  addHost(): void {
    const machine = this.fleet.machines[this.#added]
    if (machine === undefined) return
    machine.init.bootstrap = this.hosts.map(({ id, init }) => ({ peer: id, addresses: init.addresses }))
    this.#added += 1
    this.switchOn([machine])
  }

  switchOn(machines: readonly Machine[]): void {
    for (const machine of machines) {
      machine.isSwitchedOff = false
      machine.boot()
    }
  }

  switchOff(machines: readonly Machine[], isClean: boolean): void {
    if (isClean) {
      for (const machine of machines) machine.step({ type: 'stopping' })
      this.wait(SHUTDOWN_MS)
    }
    for (const machine of machines) {
      machine.isSwitchedOff = true
      this.told[machine.index]!.onStopping(this.now)
      machine.crash()
    }
  }

  /** Backs up the hosts that are serving and are not in the middle of a switch. */
  backUp(): void {
    for (const machine of this.running) {
      const { index, host, objects } = machine
      const installed = host.servedVersion(OBJECT)
      if (installed === 0 || BEGUN.has(objects[OBJECT]!.phase)) continue
      machine.backUp()
      this.retention.backUp(machine)
      this.#backups.set(machine, { told: this.told[index]!.copy(), installed, hops: [...this.#hops.get(index)!] })
    }
  }

  restore(machine: Machine): void {
    const backup = this.#backups.get(machine)
    if (backup === undefined) return
    const { index } = machine
    const others = this.running.filter((one) => one !== machine)
    if (others.some((one) => findCondemningHalt(this, one, this.chronicle.releases.at(-1)!)?.reporter === index))
      this.journal.meet('law 2: the reporter of a halt is restored from an earlier disk')
    this.switchOff([machine], false)
    machine.restore()
    this.retention.restore(machine)
    this.fleet.checkers.onRestored(machine)
    this.told[index] = backup.told.copy()
    this.chronicle.installed.set(index, backup.installed)
    this.#hops.set(index, [...backup.hops])
    this.switchOn([machine])
  }

  /** Restarts a host whose stored reports all fail their checksums, which the daemon's store notices when it opens. */
  damageReports(machine: Machine): void {
    this.switchOff([machine], false)
    const { disk, clockMs } = machine
    const damaged = [...disk.keys()].filter((key) => REPORT_KEYS.some((prefix) => key.startsWith(prefix)))
    const repair = discardDamaged(damaged, clockMs)
    for (const key of repair.delete) disk.delete(key)
    for (const [key, value] of repair.put) disk.set(key, value)
    if (damaged.length > 0) this.journal.meet('law 1: a stored report is damaged')
    const { halts } = this.told[machine.index]!
    for (const [key, halt] of halts) halts.set(key, { ...halt, isDamaged: true })
    this.switchOn([machine])
  }

  mend(): void {
    this.troubles.end()
    for (const release of this.chronicle.releases) release.isMended = true
    this.fleet.world.broken.clear()
  }

  /** Checks one random stretch of the episode for missed change notifications (SPEC M76). */
  findForgottenMarks(): void {
    const found = this.#marks?.find(1, this.random, (epochMs) => this.fleet.world.authorityOf(() => {}, epochMs))
    for (const { peer, text } of found ?? []) this.journal.report('M76', `${peer}: ${text}`)
  }

  onCommand(node: number, command: HostCommand): void {
    if (command.object !== OBJECT) return
    const machine = this.fleet.machines[node]!
    this.retention.onCommand(machine, command)
    if (!('version' in command) || this.retention.isOfRecovery(machine, command)) return
    const release = this.chronicle.get(command.version)!
    if (command.command === 'warm' && release.version !== this.chronicle.installed.get(node))
      this.#judgeProvisions(machine, release, 'loads')
    if (command.command === 'serve') this.#data.judgeCommit(machine, release)
    if (command.command !== 'prove') return
    this.note(`${peerName(node)} starts version ${release.version}`)
    this.#judgeDecision(machine, release)
    this.#data.onStarted(machine, release)
    release.wasStarted = true
    this.#onTried(machine, release)
    const { brokenOn } = this.fleet.world
    if (this.troubles.strike('broken', machine, release)) brokenOn.set(machine.id, release.version)
    else brokenOn.delete(machine.id)
  }

  #judgeDecision(machine: Machine, release: ShippedRelease): void {
    judgeStart(this, machine, release)
    judgeRevert(this, machine, release)
    judgeTestedStart(this, machine, release)
    judgeCanary(this, machine, release)
  }

  #onTried(machine: Machine, release: ShippedRelease): void {
    if (release.fault !== undefined || release.triedBy.size === 0) this.reporter = machine.index
    if (this.chronicle.faultOf(release.version) !== undefined) release.forgivenBy = undefined
    release.triedBy.add(machine)
    release.retriesAtAttempt.set(machine, this.chronicle.countRetries(release, machine))
  }

  #onStep(machine: Machine, event: Event, effects: readonly Effect[], head: number): void {
    this.retention.onStep(machine, event, effects)
    judgeClearing(this, machine)
    judgeSending(this, machine, effects)
    watchRehearsals(this, machine, event, effects)
    const isHalt = (effect: Effect): boolean => effect.type === 'alarm' && effect.name === 'UpgradeFailed'
    if (event.type === 'rehearsal' && effects.some(isHalt)) this.#data.judgeHalt(machine)
    for (const effect of effects) if (effect.type === 'smoke-test') this.#runSmokeTest(machine, effect)
    if (event.type !== 'message' || machine.knownVersion === head) return
    const sender = this.fleet.machines[indexOfPeer(event.from)]!
    for (const release of this.chronicle.releases)
      if (head < release.version && release.version <= machine.knownVersion)
        judgeReceipt(this, machine, sender, release)
  }

  onServing(node: number, object: string, version: number): void {
    if (object !== OBJECT) return
    const { chronicle } = this
    const machine = this.fleet.machines[node]!
    if (chronicle.installed.get(node) !== version) this.note(`${machine.id} serves version ${version}`)
    this.retention.onServing(machine, version)
    this.#publishHops(machine, version)
    chronicle.installed.set(node, version)
    chronicle.get(version)!.wasServed = true
    chronicle.upSinceMs.set(node, this.now)
    for (const earlier of chronicle.releases) if (earlier.version < version) earlier.leftAtMs.set(node, this.now)
    if (chronicle.faultOf(version) === 'crashes') this.#crashSoon(machine, version)
  }

  #crashSoon(machine: Machine, version: number): void {
    this.#doomed.add(machine)
    this.after(CRASH_AFTER_MS, () => {
      this.#doomed.delete(machine)
      if (machine.host.servedVersion(OBJECT) === version) this.#crash(machine, this.chronicle.get(version)!)
    })
  }

  #crash(machine: Machine, release: ShippedRelease): void {
    const { index, process, host } = machine
    const earlier = release.crashes.get(index)
    const isSecond = earlier?.process === process && this.now - earlier.atMs < HOUR_MS
    const ranMs = isSecond ? this.now - this.chronicle.upSinceMs.get(index)! : 0
    release.crashes.set(index, { atMs: this.now, ranMs, process })
    if (ranMs >= LEAK_MS && !release.wasCleared)
      this.journal.meet('law 2: a canary has crashed twice, more than a minute apart')
    meetVerdict(this, machine, release, 'law 12: a release crashes after it has worked')
    host.kill(OBJECT, true)
  }

  onRunBegins(node: number, run: string, { version }: Entry): void {
    this.note(`${peerName(node)} begins "migrateOnce" of version ${version}`)
    this.#judgeProvisions(this.fleet.machines[node]!, this.chronicle.get(version)!, 'migrates for')
    judgeRun(this, this.fleet.machines[node]!, this.chronicle.get(version)!)
    const hasFailed = ({ requests }: ShippedRelease, host: Machine): boolean => !!requests.get(host.index)?.failures
    for (const one of this.chronicle.releases)
      if (one.version < version && !this.hosts.some((host) => hasFailed(one, host))) one.wasMigratedUnder = true
    judgeRehearsedRun(this, this.fleet.machines[node]!, this.chronicle.get(version)!)
    this.chronicle.schema += 1
    this.chronicle.runs.set(run, { version, node, process: this.fleet.machines[node]!.process, beganMs: this.now })
    const release = this.chronicle.get(version)!
    if (this.fleet.machines[node]!.knownVersion < (release.supersededBy ?? 0)) release.hasCrossed = true
  }

  onRunExits(id: string, hasSucceeded: boolean): void {
    const run = this.chronicle.runs.get(id)!
    run.hasSucceeded = hasSucceeded
    // An operator who overrides a run vouches that it no longer changes the database.
    if (!this.chronicle.overridden.has(id)) this.chronicle.schema += 1
    this.note(`"migrateOnce" of version ${run.version} has ${hasSucceeded ? 'succeeded' : 'failed'}`)
  }

  /** A run that is stopped frees the data at once. It still reports an outcome at its usual time, which the peer has to ignore. */
  #runSmokeTest(machine: Machine, effect: Extract<Effect, { type: 'smoke-test' }>): void {
    const { object, version, number } = effect
    const { process } = machine
    const task = `${process} ${number}`
    if (effect.step === 'stop') return this.#endTask(machine, task)
    const { durationMs, end } = beginTest(this, machine, effect)
    this.note(`${machine.id} begins the smoke test of version ${version}`)
    this.#beginTask(machine, task)
    this.after(durationMs, () => {
      if (!machine.up || machine.process !== process) return
      this.#endTask(machine, task)
      const isServed = machine.host.servedVersion(OBJECT) === version
      const outcome = isServed ? end() : 'interrupted'
      this.note(`the smoke test of version ${version} on ${machine.id} is over: ${outcome}`)
      const failure = outcome === 'failed' ? { reason: 'it has exited with code 1', output: 'no orders' } : undefined
      machine.step({ type: 'smoke-tested', object, number, outcome, failure })
    })
  }

  /** A smoke test is a task, so the host does not switch to the next version while the test runs (SPEC Y40). */
  #beginTask(machine: Machine, task: string): void {
    this.#tasks.set(machine, task)
    this.#post(machine, { type: 'data-use', object: OBJECT, reason: { kind: 'task', sentence: 'waits for task 1' } })
  }

  hasTask(machine: Machine): boolean {
    return this.#tasks.has(machine)
  }

  #endTask(machine: Machine, task: string): void {
    if (this.#tasks.get(machine) !== task) return
    this.#tasks.delete(machine)
    this.#post(machine, { type: 'data-use', object: OBJECT, reason: undefined })
  }

  #post({ index, process }: Machine, event: Event): void {
    this.fleet.kernel.after(0, EventKind.completion, index, process, event)
  }

  /** A daemon publishes from which version its host came to each release, and `undo` reads from that which ones were skipped. */
  #publishHops(machine: Machine, version: number): void {
    const { index } = machine
    const hops = this.#hops.getOrInsertComputed(index, () => [])
    const from = this.chronicle.installed.get(index) ?? 0
    if (from !== version && this.packed.has(version)) hops.push([from, version])
    const migrations = { [OBJECT]: { version, changed: [], unchanged: hops.slice(-MAX_REPORTED_HOPS) } }
    this.#post(machine, { type: 'annex', fields: { migrations } })
  }

  /** A daemon looks for the secrets of the releases that are ahead of its host (SPEC Y70). */
  #reportProvisions(machine: Machine): void {
    const { process, index } = machine
    const held = this.chronicle.installed.get(index) ?? 0
    const isLacking = this.troubles.find('no-secrets', machine) !== undefined
    const ahead = isLacking ? this.chronicle.releases.filter(({ version }) => version > held) : []
    const entries = ahead.map(({ entry }) => entry.hash)
    if (`${entries}` === `${this.#listLacks(machine)}`) return
    this.note(`${machine.id} lacks the secrets of ${entries.length} releases`)
    const lacks = Object.fromEntries(entries.map((hash) => [hash, 'the secrets are missing on this host']))
    this.#lacks.set(machine, { process, entries })
    machine.step({ type: 'provisions', lacks })
  }

  #listLacks(machine: Machine): string[] {
    const last = this.#lacks.get(machine)
    return last?.process === machine.process ? last.entries : []
  }

  #judgeProvisions(machine: Machine, { entry, version }: ShippedRelease, deed: string): void {
    if (this.#listLacks(machine).includes(entry.hash))
      this.journal.report('Y70', `${machine.id} ${deed} version ${version} without its secrets`)
  }

  #look(): void {
    for (const machine of this.running) this.#reportProvisions(machine)
    for (const machine of this.running) this.#watchHealth(machine)
    for (const machine of this.running) judgeFetching(this, machine)
    for (const knowledge of this.told) knowledge.look(this.fleet.machines, this.now >= this.quietUntilMs)
    this.#countSoaks()
    this.retention.look()
    const restMs = this.now - this.activeAtMs
    if (restMs >= REST_MS && restMs % REST_MS < LOOK_MS) judgeRest(this)
  }

  #watchHealth(machine: Machine): void {
    const release = this.chronicle.get(machine.host.servedVersion(OBJECT))
    if (release === undefined || this.#doomed.has(machine)) return
    if (this.troubles.strike('crashes', machine, release)) return this.#crashSoon(machine, release.version)
    const { chronicle, troubles, now } = this
    const fault = chronicle.faultOf(release.version)
    const upMs = now - chronicle.upSinceMs.get(machine.index)!
    if (upMs >= LEAK_MS && (fault === 'leaks' || troubles.strike('leaks', machine, release)))
      return this.#crash(machine, release)
    const neededMs = release.wasCleared ? 0 : 2 * (release.crashes.get(machine.index)?.ranMs ?? 0)
    // The peer may see the recovery before the next look does.
    if (fault === 'crashes' || upMs + 2 * LOOK_MS < neededMs) return
    release.stayedUpAtMs.set(machine.index, now)
    if (REQUEST_FAULTS.has(fault) || chronicle.failsAllRequests(release) || troubles.failsRequests(machine)) return
    release.recoveredAtMs.set(machine.index, now)
  }

  #compare(): void {
    this.#differences = judgeStandings(this, this.#differences)
    meetWaitingRun(this)
    const newest = this.chronicle.releases.at(-1)
    for (const sender of this.running) {
      const halt = newest && findCondemningHalt(this, sender, newest)
      // A report that is still being confirmed may not have reached the neighbours yet.
      if (halt === undefined || this.fleet.machines[halt.reporter]!.up) continue
      for (const knowledge of this.told) if (knowledge.reaches(sender)) knowledge.inherit(halt)
    }
  }

  #countSoaks(): void {
    const { chronicle } = this
    const isQuiet = this.now < this.quietUntilMs + BURST_MS
    for (const version of new Set(this.running.map(({ host }) => host.servedVersion(OBJECT)))) {
      const release = chronicle.get(version)
      const fault = chronicle.faultOf(version)
      const showsFault = fault === 'crashes' || (fault === 'errors' && !isQuiet)
      if (release === undefined) continue
      release.servedMs += LOOK_MS
      if (!showsFault) release.soakedMs = (release.soakedMs ?? 0) + LOOK_MS
    }
  }

  #serveClients(): void {
    for (const { peer } of this.running) (peer as SimulatedDaemon).publishReports()
    if (this.now >= this.quietUntilMs) this.#clients.visit(this.running)
  }

  after(ms: number, act: () => void): void {
    this.fleet.kernel.after(ms, EventKind.cluster, 0, 0, act)
  }

  #repeat(intervalMs: number, act: () => void): void {
    this.after(intervalMs, () => {
      act()
      this.#repeat(intervalMs, act)
    })
  }

  #compareData(machine: Machine, version: number, step: 'compare' | 'control'): readonly HaltingFinding[] {
    const release = this.chronicle.get(version)!
    const findings = step === 'compare' ? this.#data.compare(machine, release) : this.#data.control(machine)
    this.note(`the step "${step}" of version ${version} on ${machine.id} will find [${findings.map(({ id }) => id)}]`)
    if (findings.length > 0) this.reporter = machine.index
    return findings
  }

  #hostOf(node: number): DaemonHost {
    const machine = this.fleet.machines[node]!
    return {
      machine,
      marks: this.#marks,
      recordIn: ({ version, bundle }) => {
        if (!machine.disk.isUnpacked(bundle.sha256)) return undefined
        return this.packed.has(version) ? JSON.stringify(this.packed.get(version)!.record) : null
      },
      losesData: (version) => {
        const hasFindings = this.chronicle.faultOf(version) === 'loses-data'
        if (hasFindings) this.#onTried(machine, this.chronicle.get(version)!)
        return hasFindings
      },
      rehearseDatabase: (version, number) => {
        const release = this.chronicle.get(version)!
        const findings = beginRehearsal(this, machine, release, number)
        this.note(
          `${machine.id} rehearses the database of version ${version}, and will find [${findings.map(({ id }) => id)}]`
        )
        this.reporter = node
        if (findings.length > 0) this.#onTried(machine, release)
        return findings
      },
      lacksSandbox: this.#unconfined.includes(node),
      compare: (object, version, step) => (object === OBJECT ? this.#compareData(machine, version, step) : []),
      hasRollback: (version) => this.packed.get(version)?.rollback !== undefined,
      isUnitStopped: () => false,
      doHooksDisagree: () => false,
      onStep: (event, effects, head) => {
        for (const effect of effects) judgeRehearsedCode(this, machine, effect)
        this.#onStep(machine, event, effects, head)
      },
      onCrash: () => undefined,
      onAlarm: (name) => this.journal.note(`${machine.id} raises the alarm ${name}`)
    }
  }
}
