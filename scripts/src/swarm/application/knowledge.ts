/**
 * What one peer has been told, and is therefore bound by. It is collected from outside once a second, and survives the peer's
 * restarts, which is what the laws demand of the peer too. A fact counts only if it has lasted from one look to the next, because
 * the peer needs a moment to store it, and a switch that has begun does not turn back.
 */

import type { Machine } from '../../../../sim/machine/machine.ts'
import { hasStatement } from '../../../../sim/machine/observer.ts'
import { indexOfPeer } from '../../../../sim/names.ts'
import { getOrInsert } from '../../../../src/caches.ts'
import type { Peer } from '../../../../src/overlay/peer.ts'
import { BEGUN, targetOf } from '../../../../src/overlay/protocol/lifecycle.ts'
import type { PeerRecord } from '../../../../src/overlay/protocol/record.ts'
import { trafficAt } from '../../../../src/overlay/protocol/traffic-report.ts'
import type { Statement } from '../../../../src/statements/statement.ts'
import { type Chronicle, OBJECT, type ShippedRelease } from './chronicle.ts'

export const LOOK_MS = 1000
/** After this many looks, two neighbours have exchanged what they know. */
const ACQUAINTED_LOOKS = 10
/** The default schedule soaks for a minute, once the set of known peers has settled. */
const SOAKED_LOOKS = 90
/** No guard takes so many failed requests without any success for chance. */
const DECISIVE_FAILURES = 20

export interface ToldHalt {
  readonly version: number
  readonly reporter: number
  /** The process of the told peer that first had the report. */
  readonly process: number
}

export class Knowledge {
  /** The newest version of the upgrade log that the peer has had. */
  head = 0
  readonly statements = new Set<Statement>()
  readonly halts = new Map<string, ToldHalt>()
  /** The releases that the peer has seen a host serve for long enough to clear them. */
  readonly cleared = new Set<ShippedRelease>()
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
    const phase = (this.#machine.peer as Peer | undefined)?.objects.get(OBJECT)?.state.phase
    if (phase !== undefined && BEGUN.has(phase.name) && this.interrupted?.version !== targetOf(phase))
      this.interrupted = { version: targetOf(phase), atMs: now }
    this.#streaks.clear()
  }

  look(machines: readonly Machine[]): void {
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
    for (const other of machines) if (other === machine || peer.neighbours.has(other.id)) this.#watch(other)
    for (const record of machine.known()) if (record.peer !== machine.id) this.#read(peer, record)
  }

  #count(fact: unknown): number {
    const looks = (this.#previous.get(fact) ?? 0) + 1
    this.#streaks.set(fact, looks)
    return looks
  }

  #watch(other: Machine): void {
    if (!other.up) return
    this.#count(`${other.index} ${other.process}`)
    const release = this.#chronicle.get(other.host.servedVersion(OBJECT))
    if (release === undefined) return
    const looks = this.#count(`${other.index} serves ${release.version}`)
    const soaks = release.schedule === 'default'
    if (looks !== (soaks ? SOAKED_LOOKS : ACQUAINTED_LOOKS)) return
    if (!soaks || this.#chronicle.isBlameless(release)) this.cleared.add(release)
  }

  /** Reads what another peer has signed about itself. */
  #read(peer: Peer, { peer: id, objects }: PeerRecord): void {
    const record = objects[OBJECT]
    if (record === undefined) return
    const reported = record.failed.map(({ version }) => version).filter((version) => version > record.version)
    if (record.crashes !== undefined || this.#failsRequests(peer, id, record.version)) reported.push(record.version)
    for (const version of reported) {
      const key = `${id} halts ${version}`
      if (version > this.head || this.#count(key) < 2) continue
      getOrInsert(this.halts, key, () => ({ version, reporter: indexOfPeer(id), process: this.#machine.process }))
    }
  }

  /** Only the first release that fails its requests is sure to be worse than what the hosts had before. */
  #failsRequests(peer: Peer, id: string, version: number): boolean {
    if (this.#chronicle.releases.find(({ fault }) => fault === 'errors')?.version !== version) return false
    const recent = trafficAt(peer.annexOf(id), OBJECT, version)?.recent
    return recent !== undefined && recent.failed >= Math.max(DECISIVE_FAILURES, recent.calls)
  }
}
