/**
 * What one peer has been told, and is therefore bound by. It is collected from outside once a second, and survives the peer's
 * restarts, which is what the laws demand of the peer too. A fact counts only if it has lasted from one look to the next, because
 * the peer needs a moment to store it, and a switch that has begun does not turn back.
 */

import type { Machine } from '../../../../sim/machine/machine.ts'
import { hasStatement } from '../../../../sim/machine/observer.ts'
import { indexOfPeer } from '../../../../sim/names.ts'
import type { Peer } from '../../../../src/overlay/peer.ts'
import { BEGUN, targetOf } from '../../../../src/overlay/protocol/lifecycle.ts'
import type { PeerRecord } from '../../../../src/overlay/protocol/record.ts'
import { trafficAt } from '../../../../src/overlay/protocol/traffic-report.ts'
import type { Statement } from '../../../../src/statements/statement.ts'
import { type Chronicle, OBJECT, type ObservedTest, type ShippedRelease, soakMsOf } from './chronicle.ts'

export const LOOK_MS = 1000
/** After this many looks, two neighbours have exchanged what they know. */
const ACQUAINTED_LOOKS = 10
/** A soak begins only once the set of known peers has settled. */
const SETTLING_LOOKS = 32
/** A process has stayed up after a minute, and a release has served requests after this many successes on one host. */
const STEADY_MS = 60_000
const LEAST_SUCCESSES = 10
/** A host needs this long to store and to publish such a fact. */
const TELLING_LOOKS = 20
/** A host that has worked for this long reports neither crashes nor failed requests any more. */
const RECOVERED_LOOKS = 180
/** No guard takes so many failed requests without any success for chance. */
const DECISIVE_FAILURES = 20

const FAILING_REQUESTS: ReadonlySet<string | undefined> = new Set(['errors', 'flaky', 'late'])
const ROUTE_FAULTS: ReadonlySet<string | undefined> = new Set(['route', 'refuses'])

export interface ToldHalt {
  readonly version: number
  readonly reporter: number
  /** A report of crashes ends when the process stays up, even if the release has another fault that nobody has reported. */
  readonly kind: 'installation' | 'crashes' | 'requests'
  /** The process of the told peer that first had the report. */
  readonly process: number
  /** When the report was last known to be true, and how many retries its reporter had by then. Both are 0 for an old record. */
  readonly confirmedAtMs: number
  readonly retries: number
  /** The peer still has to obey a damaged report, but can neither read it nor pass it on. */
  readonly isDamaged?: true
}

export class Knowledge {
  /** The newest version of the upgrade log that the peer has had. */
  head = 0
  statements = new Set<Statement>()
  halts = new Map<string, ToldHalt>()
  /** The releases that the peer has seen a host serve for long enough to clear them. */
  cleared = new Set<ShippedRelease>()
  /** The releases of which the peer has seen one process serve for more than a minute. */
  steady = new Set<ShippedRelease>()
  /** The releases of which the peer has seen one host count ten successful requests, and more successes than failures. */
  answered = new Set<ShippedRelease>()
  /** The releases that the peer has called good after it had seen both. */
  verdicts = new Set<ShippedRelease>()
  /** The failed smoke tests of which the peer has had the time to learn from their hosts. */
  failedTests = new Set<ObservedTest>()
  /** The last switch that a power cut has interrupted. The peer completes it after its boot. */
  interrupted: { version: number; atMs: number } | undefined
  readonly #machine: Machine
  readonly #chronicle: Chronicle
  /** The number of consecutive looks for which each fact has held. */
  #streaks = new Map<unknown, number>()
  #previous = new Map<unknown, number>()

  constructor(machine: Machine, chronicle: Chronicle) {
    this.#machine = machine
    this.#chronicle = chronicle
  }

  /** Returns what a backup of the peer's disk knows. */
  copy(): Knowledge {
    return Object.assign(new Knowledge(this.#machine, this.#chronicle), {
      head: this.head,
      interrupted: this.interrupted,
      statements: new Set(this.statements),
      halts: new Map(this.halts),
      cleared: new Set(this.cleared),
      steady: new Set(this.steady),
      answered: new Set(this.answered),
      verdicts: new Set(this.verdicts),
      failedTests: new Set(this.failedTests)
    })
  }

  /** Adds a halt that the peer has read, or that another peer had to pass on. */
  inherit(halt: ToldHalt): void {
    const key = `${halt.reporter} ${halt.version} ${halt.kind}`
    const known = this.halts.get(key)
    if (known !== undefined && known.confirmedAtMs >= halt.confirmedAtMs) return
    this.halts.set(key, { ...halt, process: known?.process ?? this.#machine.process })
  }

  seesRecovered(other: Machine, { version }: ShippedRelease): boolean {
    return (this.#streaks.get(`${other.index} answers ${version}`) ?? 0) >= RECOVERED_LOOKS
  }

  /** Whether another host has been connected for a while. A running peer reaches itself. */
  reaches(other: Machine): boolean {
    return other.up && (this.#streaks.get(`${other.index} ${other.process}`) ?? 0) >= ACQUAINTED_LOOKS
  }

  /** Whether a connected host has served a version for a while. */
  seesServing(other: Machine, version: number): boolean {
    if (other.host.servedVersion(OBJECT) !== version) return false
    return this.reaches(other) && (this.#streaks.get(`${other.index} serves ${version}`) ?? 0) >= ACQUAINTED_LOOKS
  }

  onStopping(now: number): void {
    const phase = (this.#machine.peer as Peer | undefined)?.queries.objects.get(OBJECT)?.state.phase
    if (phase !== undefined && BEGUN.has(phase.name) && this.interrupted?.version !== targetOf(phase))
      this.interrupted = { version: targetOf(phase), atMs: now }
    this.#streaks.clear()
  }

  look(machines: readonly Machine[], hasRequests: boolean): void {
    const machine = this.#machine
    const peer = machine.peer as Peer | undefined
    if (peer === undefined) return
    this.#previous = this.#streaks
    this.#streaks = new Map()
    if (this.#count(machine.knownVersion) > 1) this.head = machine.knownVersion
    for (const one of this.#chronicle.statements) {
      if (this.statements.has(one) || !hasStatement(machine, one)) continue
      if (this.#count(one) > 1) this.statements.add(one)
    }
    for (const other of machines)
      if (other === machine || peer.queries.neighbours.has(other.id)) this.#watch(other, hasRequests)
    for (const record of machine.known()) this.#read(peer, record, machines[indexOfPeer(record.peer)]!)
  }

  #count(fact: unknown): number {
    const looks = (this.#previous.get(fact) ?? 0) + 1
    this.#streaks.set(fact, looks)
    return looks
  }

  #watch(other: Machine, hasRequests: boolean): void {
    if (!other.up) return
    this.#count(`${other.index} ${other.process}`)
    const release = this.#chronicle.get(other.host.servedVersion(OBJECT))
    if (release === undefined) return
    this.#count(`${other.index} serves ${release.version}`)
    this.#watchTests(other, release)
    const works = release.recoveredAtMs.get(other.index) === other.kernel.now
    if (works && hasRequests) this.#count(`${other.index} answers ${release.version}`)
    this.#watchSuccess(other, release)
    this.#watchCrashes(other, release)
    if (!this.#chronicle.isTested(release)) return
    // A restart may lose the progress of the soak (SPEC S3), also if it falls between two looks.
    const looks = this.#count(`${other.index} ${other.process} may clear ${release.version}`)
    const soaks = soakMsOf(release) > 0
    if (looks !== (soaks ? soakMsOf(release) / LOOK_MS + SETTLING_LOOKS : ACQUAINTED_LOOKS)) return
    if (soaks && this.#chronicle.buildsOnAborted(release)) return
    if (!soaks || this.#chronicle.isBlameless(release)) this.cleared.add(release)
  }

  #watchTests({ index, process }: Machine, { tests, version }: ShippedRelease): void {
    if (version > this.head) return
    const failed = tests.filter((one) => one.node === index && one.process === process && one.outcome === 'failed')
    for (const test of failed) if (this.#count(test) === ACQUAINTED_LOOKS) this.failedTests.add(test)
  }

  #watchSuccess({ index, kernel }: Machine, release: ShippedRelease): void {
    const isTold = (fact: string): boolean => this.#count(`${index} ${fact} ${release.version}`) === TELLING_LOOKS
    const upMs = kernel.now - this.#chronicle.upSinceMs.get(index)!
    if (upMs > STEADY_MS && isTold('stays up')) this.steady.add(release)
    const { successes = 0, failures = 0 } = release.requests.get(index) ?? {}
    if (successes >= LEAST_SUCCESSES && successes > failures && isTold('has served')) this.answered.add(release)
  }

  /** A slow crash loop halts a release, whatever the record of its host says between two crashes. */
  #watchCrashes({ index, process }: Machine, release: ShippedRelease): void {
    const crash = release.crashes.get(index)
    if (crash?.process !== process || crash.ranMs < STEADY_MS || release.wasCleared) return
    if (release.version > this.head || this.#chronicle.isOrdered('retry', release)) return
    if (this.#count(`${index} has crashed at ${crash.atMs}`) !== TELLING_LOOKS) return
    this.inherit({
      version: release.version,
      reporter: index,
      kind: 'crashes',
      process: this.#machine.process,
      confirmedAtMs: crash.atMs,
      retries: 0
    })
  }

  /** Reads what a peer has signed about itself. */
  #read(peer: Peer, signed: PeerRecord, reporter: Machine): void {
    const { peer: id, objects } = signed
    const record = objects[OBJECT]
    if (record === undefined) return
    const reported = record.failed.map(({ version }) => version).filter((version) => version > record.version)
    const failsRequests = this.#failsRequests(peer, id, record.version)
    if (record.crashes !== undefined || failsRequests) reported.push(record.version)
    for (const version of reported) {
      const key = `${id} halts ${version}`
      if (version > this.head || this.#count(key) < 2) continue
      const release = this.#chronicle.get(version)!
      // A record keeps a failed installation after a retry, until its host tries again.
      const retries =
        version > record.version
          ? (release.retriesAtAttempt.get(reporter) ?? 0)
          : this.#chronicle.countRetries(release, reporter)
      const isFresh = reporter.up && reporter.record === signed
      const isConfirmed = isFresh && this.#count(`${key} ${reporter.process} ${retries}`) > 2
      const age = isConfirmed ? { confirmedAtMs: reporter.kernel.now, retries } : { confirmedAtMs: 0, retries: 0 }
      const ofRunning = failsRequests ? 'requests' : 'crashes'
      const kind = version > record.version ? 'installation' : ofRunning
      this.inherit({ version, reporter: reporter.index, kind, process: this.#machine.process, ...age })
    }
  }

  /** Only the first release that fails its requests is sure to be worse than what the hosts had before. */
  #failsRequests(peer: Peer, id: string, version: number): boolean {
    const { recent, routeFindings } = trafficAt(peer.queries.annexOf(id), OBJECT, version) ?? {}
    if (ROUTE_FAULTS.has(this.#chronicle.get(version)?.fault)) return routeFindings?.broken !== undefined
    const first = this.#chronicle.releases.find(({ fault, wasTroubled }) => FAILING_REQUESTS.has(fault) || wasTroubled)
    if (first?.version !== version) return false
    return recent !== undefined && recent.failed >= Math.max(DECISIVE_FAILURES, recent.calls)
  }
}
