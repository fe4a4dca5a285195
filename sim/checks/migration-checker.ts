/**
 * Checks the two laws of `migrateOnce` from the view of the shared database (SPEC M81, M82). A command that was interrupted may
 * have left a statement running there, so its run never ends, and a repetition without an order counts as an overlap.
 */

import { BEGUN, type ObjectState } from '../../src/overlay/protocol/lifecycle.ts'
import type { RunHost } from '../../src/schedule/markers.ts'
import type { RunOrder } from '../../src/statements/statement.ts'
import { runIdOf } from '../../src/upgrade/application/migrate-once.ts'
import type { Entry } from '../../src/upgrade/manifest.ts'
import { decodeVersion } from '../../src/upgrade/version-facts.ts'
import { hasStored, type ObservedMachine } from '../machine/observer.ts'
import type { SigningWorld } from '../machine/simulated-signatures.ts'
import { objectOfClass } from '../names.ts'
import type { Rule } from './violations.ts'

interface Reporter {
  violation(rule: Rule, machine: ObservedMachine, text: string): void
}

const hostOf = ({ manifest }: Entry): RunHost | undefined => decodeVersion(manifest.classes[0]!).runHost

export class MigrationChecker {
  readonly #world: SigningWorld
  readonly #reporter: Reporter
  /** The operator's orders, by the ids of their runs. */
  readonly #orders = new Map<string, RunOrder>()
  readonly #begun = new Set<string>()
  readonly #unended = new Map<string, Entry>()
  readonly #succeeded: Entry[] = []
  /** The releases that the host of some run has lacked after a restore. */
  readonly #lost = new Set<Entry>()

  constructor(world: SigningWorld, reporter: Reporter) {
    this.#world = world
    this.#reporter = reporter
  }

  onOrder(run: string, order: RunOrder): void {
    this.#orders.set(run, order)
  }

  onBegin(machine: ObservedMachine, run: string, entry: Entry): void {
    const report = (text: string): void =>
      this.#reporter.violation('M81', machine, `it runs "migrateOnce" of version ${entry.version}, ${text}`)
    const named = this.#orders.get(run) ?? (run === runIdOf(entry) ? hostOf(entry) : undefined)
    if (named?.peer !== machine.id) report('although no order names it')
    if (this.#begun.has(run)) report('although that run has begun before')
    for (const [other, { version }] of this.#unended)
      if (other !== run && !this.#mayOverlap(run, other, entry))
        report(`while that of version ${version} has no outcome`)
    this.#begun.add(run)
    this.#unended.set(run, entry)
  }

  /** The peer of a run cannot know of a directive that has not reached it, nor of a later release. */
  #mayOverlap(run: string, other: string, entry: Entry): boolean {
    const overridden = [...this.#orders.values()].flatMap(({ overrides }) => overrides)
    if (overridden.includes(run) || overridden.includes(other)) return true
    const rival = this.#unended.get(other)!
    if (this.#orders.has(other)) return true
    if (this.#leadsTo(rival, entry)) return false
    return this.#orders.has(run) || (!this.#leadsTo(entry, rival) && this.#lacksArbiter(entry, rival))
  }

  /**
   * Whether no host can choose between two branches of a fork. An operator has then moved the runs away from the host of the last
   * common run, or a restore has erased that host's choice, or there is no such run.
   */
  #lacksArbiter(a: Entry, b: Entry): boolean {
    const left = this.#listReleases(a)
    const right = this.#listReleases(b)
    const common = left.find((one) => right.includes(one))
    if (common === undefined) return hostOf(a)!.peer !== hostOf(b)!.peer
    const since = [...left, ...right].filter(({ version }) => version >= common.version)
    const ordered = new Set([...this.#orders.values()].map(({ target }) => target))
    if (since.some(({ hash }) => ordered.has(hash))) return true
    return since.some((one) => one !== common && (hostOf(one)!.takesOver === true || this.#lost.has(one)))
  }

  /** Lists an entry and its ancestors, newest first, as far as they have runs. */
  #listReleases(entry: Entry | undefined): Entry[] {
    if (entry === undefined) return []
    return [...(hostOf(entry) === undefined ? [] : [entry]), ...this.#listReleases(this.#world.entryOf(entry.parent))]
  }

  onRestored(machine: ObservedMachine): void {
    const entries = [...this.#world.entries, ...this.#world.rivals]
    if (!entries.some((one) => hostOf(one)?.peer === machine.id)) return
    for (const one of entries) if (!hasStored(machine, one)) this.#lost.add(one)
  }

  onExit(run: string, hasSucceeded: boolean): void {
    if (hasSucceeded) this.#succeeded.push(this.#unended.get(run)!)
    this.#unended.delete(run)
  }

  /** Called when an object has durably entered another phase. */
  onPhase(machine: ObservedMachine, { object, phase }: ObjectState): void {
    if (!('entry' in phase) || !(phase.name === 'warming' || BEGUN.has(phase.name))) return
    const entry = this.#findRelease(object, this.#world.entryOf(phase.entry))
    if (entry === undefined || this.#succeeded.some((later) => this.#leadsTo(entry, later))) return
    this.#reporter.violation('M82', machine, `it starts version ${phase.target}, whose "migrateOnce" has not succeeded`)
  }

  /** Returns the release that has the code of an entry, if that release has a run. */
  #findRelease(object: string, entry: Entry | undefined): Entry | undefined {
    const upgrade = entry?.manifest.classes.find(({ to }) => objectOfClass(to) === object)
    if (upgrade === undefined) return undefined
    if (decodeVersion(upgrade).runHost !== undefined) return entry
    const { repeats } = decodeVersion(upgrade)
    return repeats === undefined ? undefined : this.#findRelease(object, this.#world.entries[repeats - 1])
  }

  #leadsTo(entry: Entry, later: Entry | undefined): boolean {
    return later !== undefined && (later.hash === entry.hash || this.#leadsTo(entry, this.#world.entryOf(later.parent)))
  }
}
