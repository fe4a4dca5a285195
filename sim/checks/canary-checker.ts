/**
 * Checks that canaries upgrade first (SPEC M41): until a version has served somewhere, only its canaries may start upgrading to
 * it. Canaries are chosen by a hash of the log entry and the peer id. A peer that knows only part of the fleet may legitimately
 * consider itself a canary, so the checker uses the records that the peer holds.
 */
import type { ObjectState } from '../../src/overlay/protocol/lifecycle.ts'
import { hasLeft, type PeerRecord } from '../../src/overlay/protocol/record.ts'
import { type Condition, MILLION } from '../../src/schedule/schedule.ts'
import { appliesTo, singlesOutHosts } from '../../src/statements/pause-scope.ts'
import { hasIndependentHosts } from '../../src/upgrade/application/independent-hosts.ts'
import type { Entry } from '../../src/upgrade/manifest.ts'
import { hasStatement, type ObservedMachine } from '../machine/observer.ts'
import type { SigningWorld } from '../machine/simulated-signatures.ts'
import { hashFraction, objectOfClass } from '../names.ts'
import { labelsOf } from '../network/topology.ts'
import type { Scenario } from '../scenario.ts'
import { NamedDomains } from './named-domains.ts'
import { isExcluded } from './places.ts'
import type { Violations } from './violations.ts'

/** The number or fraction of canaries. `isStep` marks a step of a sequence. A peer does not re-evaluate a step that it has passed. */
type Canaries = ({ count: number } | { perMillion: number }) & { isStep?: true }

function canariesOf(when: Condition): Canaries | undefined {
  switch (when.kind) {
    case 'canary':
      return (when.success ?? MILLION) === MILLION ? when.share : undefined
    case 'waves':
      return when.success === MILLION && when.ends.length > 1 ? { perMillion: when.ends[0]! } : undefined
    case 'sequence':
    case 'all':
      for (const one of when.of) {
        const first = canariesOf(one)
        if (first !== undefined) return when.kind === 'all' ? first : { ...first, isStep: true }
      }
      return undefined
    default:
      return undefined
  }
}

/** Returns the peers that a schedule upgrades first, regardless of how many of them must succeed. */
function firstOf(when: Condition): Canaries | { label: string; values: readonly string[] } | undefined {
  switch (when.kind) {
    case 'canary':
      return when.share
    case 'waves':
      return when.ends.length > 1 ? { perMillion: when.ends[0]! } : undefined
    case 'domains':
      return when.order.length > 0 ? { label: when.by, values: when.order[0]! } : undefined
    case 'sequence':
    case 'all':
    case 'any':
      return when.of.map(firstOf).find((first) => first !== undefined)
    default:
      return undefined
  }
}

/** Tracks which peers could have considered themselves canaries, and reports any other peer that upgrades too early. */
export class CanaryChecker {
  readonly #world: SigningWorld
  readonly #domains: NamedDomains
  readonly #scenario: Scenario
  readonly #violations: Violations
  /** The highest version of each object that has served on any machine. */
  readonly #served = new Map<string, number>()
  /**
   * Keyed by machine, entry and object. The value is 0 if the peer's own records showed it to be a canary when the entry
   * arrived. Otherwise it is the number of the process that the peer was running at that time.
   */
  readonly #noCanaries = new Map<string, number>()
  /** For each machine, the objects that are waiting at a canary step and have not been canaries so far. */
  readonly #atSteps = new Map<number, { entry: Entry; object: string; first: Canaries }[]>()
  /** For each machine and object, the attempt that began while the object was still down from its last upgrade. */
  readonly #stalledAttempts = new Map<string, number>()

  constructor(world: SigningWorld, scenario: Scenario, violations: Violations) {
    this.#world = world
    this.#domains = new NamedDomains(scenario)
    this.#scenario = scenario
    this.#violations = violations
  }

  onServing(object: string, version: number): void {
    if (version > (this.#served.get(object) ?? 0)) this.#served.set(object, version)
  }

  /** Called when a machine has stored a log entry. */
  onEntry(machine: ObservedMachine, entry: Entry | undefined): void {
    for (const { schedule, to } of entry?.manifest.classes ?? []) {
      const first = canariesOf(schedule.when)
      if (first === undefined) continue
      const object = objectOfClass(to)
      const process = this.#isNoCanary(machine, entry!, object, first) ? machine.process : 0
      this.#noCanaries.set(`${machine.index}/${entry!.hash}/${object}`, process)
      if (first.isStep && process > 0 && this.#scenario.strict)
        this.#atSteps.set(machine.index, [
          ...(this.#atSteps.get(machine.index) ?? []),
          { entry: entry!, object, first }
        ])
    }
  }

  /**
   * Records which peers have become canaries. While a canary is revoked or has left, the next peer takes its place. That peer
   * passes the step permanently, even if the original canary returns before the upgrade begins.
   */
  onStep(machine: ObservedMachine): void {
    const waiting = this.#atSteps.get(machine.index)
    if (waiting === undefined) return
    const left = waiting.filter(({ entry, object, first }) => {
      if ((this.#served.get(object) ?? 0) >= entry.version) return false
      if (this.#isNoCanary(machine, entry, object, first)) return true
      this.#noCanaries.set(`${machine.index}/${entry.hash}/${object}`, 0)
      return false
    })
    if (left.length === 0) this.#atSteps.delete(machine.index)
    else if (left.length < waiting.length) this.#atSteps.set(machine.index, left)
  }

  /** Returns whether an object that is about to stop for an upgrade is among the first objects to upgrade under its schedule. */
  isCanary(machine: ObservedMachine, { object, phase }: ObjectState): boolean {
    const entry = 'entry' in phase ? this.#world.entryOf(phase.entry) : undefined
    const upgrade = entry?.manifest.classes.find(({ to }) => objectOfClass(to) === object)
    const first = upgrade === undefined ? undefined : firstOf(upgrade.schedule.when)
    if (first === undefined) return false
    if ('label' in first) return first.values.includes(labelsOf(this.#scenario, machine.index)[first.label] ?? '')
    return !this.#isNoCanary(machine, entry!, object, first)
  }

  /** Called when an attempt begins on an object that is still down. It holds the permit, so it may precede the canaries (X5). */
  onStalledAttempt(machine: ObservedMachine, { object, attempts }: ObjectState): void {
    this.#stalledAttempts.set(`${machine.index}/${object}`, attempts)
  }

  /** Called when an object is about to stop serving for an upgrade. */
  onUpgradeBegins(machine: ObservedMachine, state: ObjectState): void {
    if (state.current === null || !('entry' in state.phase)) return
    const { entry: hash, target } = state.phase
    const entry = this.#world.entryOf(hash)
    if (entry === undefined || (this.#served.get(state.object) ?? 0) >= target) return
    const upgrade = entry.manifest.classes.find(({ to }) => objectOfClass(to) === state.object)
    if (upgrade === undefined || this.#isHastened(machine, hash)) return
    const empty = this.#domains.emptyBefore(machine.index, upgrade.schedule.when)
    if (empty !== undefined) {
      const text = `${state.object} starts upgrading to the untested version ${target} and skips the domain ${empty}, which has no machines`
      this.#violations.add('M50', machine, text)
    }
    const first = canariesOf(upgrade.schedule.when)
    // Among independent hosts, any host may replace an offline canary (S54).
    if (first === undefined || hasIndependentHosts(upgrade)) return
    if (this.#stalledAttempts.get(`${machine.index}/${state.object}`) === state.attempts) return
    const process = this.#noCanaries.get(`${machine.index}/${hash}/${state.object}`) ?? 0
    // A freshly started peer holds few records, so it may consider itself a canary and pass a step of a sequence permanently.
    const wasNoCanary = first.isStep ? process === machine.process : process > 0
    if (!wasNoCanary || !this.#isNoCanary(machine, entry, state.object, first)) return
    const text = `${state.object} starts upgrading to the untested version ${target}, although it is not a canary`
    this.#violations.add('M41', machine, text)
  }

  #isNoCanary(machine: ObservedMachine, entry: Entry, object: string, first: Canaries): boolean {
    const { hash } = entry
    const place = (peer: string) => hashFraction(`${hash}/${peer}`)
    const own = place(machine.id)
    const isLower = (record: PeerRecord) =>
      record.peer !== machine.id &&
      record.objects[object] !== undefined &&
      !hasLeft(record) &&
      place(record.peer) < own &&
      !isExcluded(entry, object, record) &&
      !this.#isGone(record) &&
      !this.#wasHeld(record)
    if ('perMillion' in first && own * MILLION < first.perMillion) return false
    let missing = 'count' in first ? first.count : 1
    for (const record of machine.known()) {
      if (missing === 0) break
      if (isLower(record)) missing -= 1
    }
    return missing === 0
  }

  /**
   * Returns whether a peer was excluded, or has been told to leave and has not acknowledged the command (O12). In either case
   * the next peer replaces it as a canary.
   */
  #isGone({ peer, obeyed = 0 }: PeerRecord): boolean {
    const { made } = this.#world
    return made.about('exclude', peer).length > 0 || made.about('leave', peer).length > obeyed
  }

  /** The next peer replaces a held canary, and keeps its seat if it has begun before the hold ends (S70). */
  #wasHeld({ peer, labels }: PeerRecord): boolean {
    const scopes = this.#world.made.about('pause', '').map(({ body }) => body.of)
    return scopes.some((of) => singlesOutHosts(of) && appliesTo(of!, { peer, labels, classes: [of!.class ?? null] }))
  }

  #isHastened(machine: ObservedMachine, target: string): boolean {
    return this.#world.made.about('hasten', target).some((one) => hasStatement(machine, one))
  }
}
