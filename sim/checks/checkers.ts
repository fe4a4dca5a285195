/**
 * Checks every step of every simulated machine against the safety invariants (SPEC M12 to M16, M20 to M23, M40 to M49, M79,
 * M80). The checkers observe effects, durable writes and host commands, and they know everything that the fleet's keys have
 * signed.
 */

import type { Effect, Event, HostCommand } from '../../src/overlay/protocol/events.ts'
import { type ObjectState, TRANSITIONS, targetOf } from '../../src/overlay/protocol/lifecycle.ts'
import { type Message, messageSchema } from '../../src/overlay/protocol/messages.ts'
import type { PeerRecord } from '../../src/overlay/protocol/record.ts'
import { entryKey, rootKey } from '../../src/overlay/protocol/snapshot.ts'
import { PHASES, type PhaseName } from '../../src/overlay/protocol/version-vector.ts'
import type { PermitState } from '../../src/overlay/rollout/permits/permits.ts'
import type { Statement } from '../../src/statements/statement.ts'
import { listSharedEntries } from '../../src/upgrade/application/shared-code.ts'
import type { ClassUpgrade, Entry } from '../../src/upgrade/manifest.ts'
import { decodeVersion } from '../../src/upgrade/version-facts.ts'
import { groupCount } from '../inventory.ts'
import {
  hasStatement,
  hasStored,
  type MachineObserver,
  type ObservedMachine,
  storedObject
} from '../machine/observer.ts'
import type { ServedVersions } from '../machine/reference-object.ts'
import type { SigningWorld } from '../machine/simulated-signatures.ts'
import { objectOfClass } from '../names.ts'
import type { Scenario } from '../scenario.ts'
import { CanaryChecker } from './canary-checker.ts'
import type { MigrationChecker } from './migration-checker.ts'
import { isExcluded } from './places.ts'
import { RecordChecker } from './record-checker.ts'
import { ScheduleChecker } from './schedule-checker.ts'
import { VersionHistory } from './version-history.ts'
import { type Rule, type Violation, Violations } from './violations.ts'

/** The phases in which the host has nothing to do. A single step may pass through several of them (L1). */
const PASSIVE: ReadonlySet<PhaseName> = new Set(['idle', 'fetching', 'waiting'])

/** The phases with which an upgrade begins. */
const BEGINS: ReadonlySet<PhaseName> = new Set(['warming', 'draining'])

const NOTHING: ReadonlySet<string> = new Set()

/** Returns the durable phases that can be reached from `from` in a single step. */
function phasesAfter(from: PhaseName, isEmpty: boolean): ReadonlySet<PhaseName> {
  const found = new Set<PhaseName>()
  const open: PhaseName[] = [from]
  for (let phase = open.pop(); phase !== undefined; phase = open.pop()) {
    for (const next of TRANSITIONS[phase]) {
      if (found.has(next)) continue
      found.add(next)
      if (PASSIVE.has(next) || (isEmpty && next === 'returning')) open.push(next)
    }
  }
  return found
}
const [AFTER, AFTER_EMPTY] = [false, true].map(
  (isEmpty) => new Map(PHASES.map((from) => [from, phasesAfter(from, isEmpty)]))
) as [Map<PhaseName, ReadonlySet<PhaseName>>, Map<PhaseName, ReadonlySet<PhaseName>>]

/**
 * Returns whether a single step may lead from one durable phase to another.
 * @param isEmpty whether no version is installed, in which case `returning` needs no host command
 */
export const mayLead = (from: PhaseName, to: PhaseName, isEmpty = false): boolean =>
  from === to || (isEmpty ? AFTER_EMPTY : AFTER).get(from)!.has(to)

const hasDirective = ({ durable }: ObservedMachine): boolean =>
  [...durable.keys()].some((key) => key.startsWith('directive/'))

/**
 * A release from a service file converts the data of any earlier release, and a rollback that of the versions from which it has a
 * way (L26). Neither can stand in for a hand-written migration.
 */
function maySkip(skipped: Entry, held: Entry | undefined, target: Entry | undefined): boolean {
  const isPlain = (upgrade: ClassUpgrade): boolean =>
    ['install', 'restore', 'revert'].includes(decodeVersion(upgrade).migration)
  const converts = (upgrade: ClassUpgrade): boolean => {
    const { kind, repeats } = decodeVersion(upgrade)
    if (kind !== 'rollback') return kind === 'release'
    // An appended rollback lists no ways, and has one from the release that it restores and from each later one.
    if (target!.manifest.replaces === undefined) return held !== undefined && held.version >= repeats!
    return (upgrade.ways ?? []).some(({ entry }) => entry === held?.hash)
  }
  return skipped.manifest.classes.every(isPlain) && target?.manifest.classes.every(converts) === true
}

const hasFinding = ({ rehearsal }: ObjectState, entry: string): boolean =>
  rehearsal?.entry === entry && rehearsal.result.level !== undefined

const stepOf = ({ index }: ObservedMachine, { object, phase, attempts }: ObjectState): string =>
  `${index} ${object} ${phase.name} ${attempts}`

/**
 * Outside strict mode, the checks are sampled: records are checked for one in `SAMPLED` peers, and size limits at one in
 * `SAMPLED` steps.
 */
const SAMPLED = 16

/** The checks that need to see whole clusters of servers (`sim/fleet/server-checker.ts`). */
export interface ServerChecks extends Pick<MachineObserver, 'onStep'> {
  isServer(version: number): boolean
  neededPermit(machine: ObservedMachine, object: string): boolean
  onCommit(machine: ObservedMachine, object: string, current: { version: number; entry: string }): void
  onCommand(node: number, command: HostCommand): void
  onRestored(machine: ObservedMachine): void
  whyNotDone(machine: ObservedMachine, object: string): string | undefined
  isHalted(machine: ObservedMachine): boolean
}

/**
 * Observes all machines and collects violations of the invariants. It keeps its own count of which objects are down for an
 * upgrade, and does not rely on what the peers believe.
 */
export class Checkers implements MachineObserver {
  /** The largest number of members of one group that were down for an upgrade at the same time. */
  groupDownMax = 0
  readonly history: VersionHistory
  /** Undefined in a fleet without servers. */
  servers: ServerChecks | undefined
  /** Undefined if no release has a `migrateOnce`. */
  migrations: MigrationChecker | undefined
  readonly #violations: Violations
  readonly #world: SigningWorld
  readonly #scenario: Scenario
  readonly #canaries: CanaryChecker
  readonly #records: RecordChecker
  readonly #schedules: ScheduleChecker
  #steps = 0
  /** The number of members of each group that are down for an upgrade. */
  readonly #down: Int32Array
  /** The objects of each machine that are down for an upgrade. */
  readonly #downObjects = new Map<number, Set<string>>()
  /** Machines that were restored from a backup while down for an upgrade. Their peers may have forgotten about the upgrade. */
  readonly #restored = new Set<number>()
  /** The peer's clock time when it decided on each upgrade step. The clock may be changed before the step reaches the disk. */
  readonly #decidedMs = new Map<string, number>()

  constructor(world: SigningWorld, scenario: Scenario, clock: { readonly now: number }) {
    const { history } = scenario
    this.#world = world
    this.history = new VersionHistory(scenario.peers)
    this.#scenario = scenario
    this.#violations = new Violations(clock, history)
    this.#canaries = new CanaryChecker(world, scenario, this.#violations)
    this.#records = new RecordChecker(this.#violations)
    this.#schedules = new ScheduleChecker(world, this.#violations)
    this.#down = new Int32Array(groupCount(scenario))
  }

  get violations(): Violation[] {
    return this.#violations.all
  }

  violation(rule: Rule, machine: ObservedMachine, text: string): void {
    this.#violations.add(rule, machine, text)
  }

  /** @param event the event, or undefined if several events were processed as one step */
  onStep(machine: ObservedMachine, event: Event | undefined, effects: readonly Effect[]): void {
    const { strict } = this.#scenario
    this.#canaries.onStep(machine)
    this.servers?.onStep(machine, event, effects)
    if (event !== undefined) this.#violations.recordStep(machine, event, effects)
    if (strict) this.#schedules.onStep(machine, event, effects)
    if (strict || machine.index % SAMPLED === 0) this.#records.onStep(machine, effects)
    // In a batch, a later event may have ended the admission.
    if (event !== undefined && this.#scenario.private === true) this.#checkIntroductions(machine, effects)
    for (const effect of effects) {
      if (effect.type === 'send') this.#onSend(machine, effect.message)
      else if (effect.type === 'publish') this.#checkSigned(machine, effect.topic, effect.bytes)
      else if (effect.type === 'persist' && this.#world.made.about('pause', '').length > 0)
        this.#noteDecisions(machine, effect.put)
    }
    this.#steps += 1
    if (!strict && this.#steps % SAMPLED !== 0) return
    const { viewSize, viewLimit, contacts, contactLimit } = machine
    if (viewSize > viewLimit)
      this.violation('M16', machine, `its view holds ${viewSize} records; the limit is ${viewLimit}`)
    if (contacts > contactLimit)
      this.violation('M16', machine, `it keeps ${contacts} contacts; the limit is ${contactLimit}`)
  }

  /** Records when the peer decided to begin an upgrade. A pause that arrives after the decision also reaches the disk after it. */
  #noteDecisions(machine: ObservedMachine, put: readonly (readonly [string, unknown])[]): void {
    for (let at = 0; at < put.length; at++) {
      const [key, value] = put[at]!
      if (key.startsWith('object/') && BEGINS.has((value as ObjectState).phase.name))
        this.#decidedMs.set(stepOf(machine, value as ObjectState), machine.clockMs)
    }
  }

  #checkIntroductions(machine: ObservedMachine, effects: readonly Effect[]): void {
    for (const effect of effects) {
      if (effect.type !== 'send' || effect.message.kind !== 'neighbour') continue
      if (effect.message.record !== undefined && !machine.admits(effect.to))
        this.violation('M88', machine, `it sends its record to ${effect.to}, who has shown no valid ticket`)
    }
  }

  #onSend(machine: ObservedMachine, message: Message): void {
    const { strict } = this.#scenario
    if (strict) this.#checkForm(machine, message)
    if (message.kind !== 'delta') return
    for (const bytes of message.entries) this.#checkSigned(machine, 'entry', bytes)
    for (const bytes of message.statements) this.#checkSigned(machine, 'statement', bytes)
    // Records make up most of the traffic. Outside strict mode, only the receiver verifies them, and a violation is attributed
    // to the sender.
    if (strict) for (const bytes of message.records) this.#checkSigned(machine, 'record', bytes)
  }

  /** Checks a message against the schema, because a real receiver closes the session on a malformed message. */
  #checkForm(machine: ObservedMachine, message: Message): void {
    const parsed = messageSchema.safeParse(message)
    if (parsed.success) return
    const [issue] = parsed.error.issues
    this.violation(
      'M23',
      machine,
      `it sends a malformed ${message.kind} message (${issue?.path.join('.')}: ${issue?.message})`
    )
  }

  #checkSigned(machine: ObservedMachine, kind: 'entry' | 'statement' | 'record', bytes: Uint8Array): void {
    if (!this.#world.isAuthentic(kind, bytes)) this.violation('M12', machine, `it stores or sends an unsigned ${kind}`)
    else if (kind !== 'record' && this.#world.roots.length > 1 && !this.#isCovered(machine, kind, bytes))
      this.violation('M12', machine, `its newest root does not cover the ${kind} that it stores or sends`)
  }

  /**
   * Returns whether the signature is covered by the newest root on the machine's disk, or by a later root that is not yet
   * durable (T14).
   */
  #isCovered({ durable }: ObservedMachine, kind: 'entry' | 'statement', bytes: Uint8Array): boolean {
    const { roots } = this.#world
    const known = roots.filter((root) => root.version === 1 || durable.has(rootKey(root))).length
    return roots.some((_, at) => at + 1 >= known && this.#world.isCovered(kind, bytes, roots.slice(0, at + 1)))
  }

  /** Checks that a peer does not leave in the middle of an upgrade, because its group would stop counting it as down. */
  onLeft(machine: ObservedMachine): void {
    const down = this.#downObjects.get(machine.index)?.size ?? 0
    if (down > 0) this.violation('M22', machine, 'it leaves while it is down for the upgrade')
    const permit = machine.durable.get('permit') as PermitState | undefined
    if (permit?.holding === true) this.violation('M22', machine, 'it leaves while it holds a permit')
  }

  onPut(machine: ObservedMachine, key: string, value: unknown, before: unknown): void {
    if (key.startsWith('entry/')) {
      this.#checkSigned(machine, 'entry', value as Uint8Array)
      this.#canaries.onEntry(machine, this.#world.entryOf(key.slice(key.lastIndexOf('/') + 1)))
    } else if (key.startsWith('statement/')) this.#checkSigned(machine, 'statement', value as Uint8Array)
    else if (key.startsWith('object/')) this.#onObject(machine, value as ObjectState, before as ObjectState | undefined)
  }

  #onObject(machine: ObservedMachine, after: ObjectState, before: ObjectState | undefined): void {
    const from = before?.phase.name ?? 'idle'
    const to = after.phase.name
    // The removal of a service ends its upgrade in any phase.
    if (!mayLead(from, to, after.current === null) && !(to === 'idle' && hasDirective(machine)))
      this.#illegal(machine, after, `its phase changes from ${from} to ${to}`)
    if (before !== undefined && after.attempts < before.attempts)
      this.#illegal(machine, after, `its attempt counter fell from ${before.attempts} to ${after.attempts}`)
    if (from !== to && BEGINS.has(to)) this.#onUpgradeBegins(machine, after)
    if (from !== to) this.migrations?.onPhase(machine, after)
    if (before?.phase.name === 'waiting' && hasFinding(after, before.phase.entry)) this.#onTried(machine, before)
    const old = before?.current ?? null
    const { current } = after
    if (old !== null && current === null)
      this.#illegal(machine, after, `it has lost its committed version ${old.version}`)
    if (current === null || (old?.version === current.version && old.attempt === current.attempt)) return
    const isRecovered = after.recovery?.outcome === 'done' && after.recovery.order !== before?.recovery?.order
    if (!isRecovered || old?.entry !== current.entry) this.#onCommit(machine, after, old?.version, current)
  }

  #illegal(machine: ObservedMachine, { object }: ObjectState, text: string): void {
    this.violation('M13', machine, `${object}: ${text}`)
  }

  #onCommit(
    machine: ObservedMachine,
    state: ObjectState,
    old: number | undefined,
    current: NonNullable<ObjectState['current']>
  ): void {
    const { name } = state.phase
    this.servers?.onCommit(machine, state.object, current)
    if (name !== 'activating')
      this.#illegal(machine, state, `version ${current.version} is committed during the ${name} phase`)
    const skipped = this.#world.entries
      .slice(old ?? current.version - 1, current.version - 1)
      .filter(({ manifest }) => manifest.classes.some(({ to }) => objectOfClass(to) === state.object))
    const replaced = this.#replacedOn(machine)
    this.#checkSharedCode(machine, state.object, current.entry)
    const target = this.#world.entryOf(current.entry)
    if (old === undefined && isExcluded(target, state.object, machine.record!))
      this.violation(
        'M98',
        machine,
        `it installs ${state.object} at version ${current.version}, which is for other hosts`
      )
    const held = this.#world.entries[(old ?? 0) - 1]
    if (skipped.some((entry) => !replaced.has(entry.hash) && !maySkip(entry, held, target)))
      this.#illegal(machine, state, `it skips from version ${old} to version ${current.version}`)
    const entry = this.#world.entries[current.version - 1]
    if (replaced.has(current.entry) || this.#isAborted(machine, entry))
      this.violation('M20', machine, `it commits version ${current.version}, which it knows to be aborted or replaced`)
    if (this.#isDisputed(machine, current.entry))
      this.violation(
        'M40',
        machine,
        `it commits version ${current.version}, although it knows that the upgrade log forks there`
      )
  }

  /** Checks that a machine has the bundles that hold the files of a version (U36). */
  #checkSharedCode(machine: ObservedMachine, object: string, hash: string): void {
    const world = this.#world
    const entry = world.entryOf(hash)
    const upgrade = entry?.manifest.classes.find(({ to }) => objectOfClass(to) === object)
    if (entry === undefined || upgrade === undefined) return
    for (const shared of listSharedEntries(upgrade, false)) {
      const { version, manifest } = world.entryOf(shared)!
      if (!machine.disk.isUnpacked(manifest.bundle.sha256))
        this.violation('M12', machine, `it has version ${entry.version} without the bundle of version ${version}`)
    }
  }

  #onTried(machine: ObservedMachine, state: ObjectState): void {
    this.history.onTried(machine.index, targetOf(state.phase), this.#canaries.isCanary(machine, state))
  }

  #onUpgradeBegins(machine: ObservedMachine, state: ObjectState): void {
    const { phase, object, current } = state
    const overlaps =
      phase.name === 'warming' && this.#world.packed.overlaps(object, phase.target, current?.version ?? 0)
    if (phase.name === 'warming' && this.#downObjects.get(machine.index)?.has(object))
      this.#canaries.onStalledAttempt(machine, state)
    if (phase.name === 'draining' || overlaps) {
      this.#canaries.onUpgradeBegins(machine, state)
      if (current !== null) this.#onTried(machine, state)
    }
    const unlimited = phase.name === 'draining' ? this.#findUnlimited(state) : undefined
    if (unlimited !== undefined) this.#schedules.checkTurn(machine, unlimited, object)
    if (this.#isPaused(machine, state))
      this.violation('M49', machine, `${state.object} begins an upgrade that it knows to be paused`)
    if ('entry' in state.phase && this.#isDisputed(machine, state.phase.entry))
      this.violation(
        'M40',
        machine,
        `it starts upgrading to version ${state.phase.target}, although it knows that the upgrade log forks there`
      )
  }

  /**
   * Returns whether the machine has stored a fleet-wide pause that is still in effect: the pause has not been lifted, and it
   * has not expired by the machine's clock.
   */
  #isPaused(machine: ObservedMachine, state: ObjectState): boolean {
    const { made } = this.#world
    const pauses = made.about('pause', '')
    if (pauses.length === 0) return false
    const { phase } = state
    const step = stepOf(machine, state)
    const nowMs = this.#decidedMs.get(step) ?? machine.clockMs
    this.#decidedMs.delete(step)
    const isKnown = (statement: Statement) => hasStatement(machine, statement)
    return pauses.some(
      (pause) =>
        pause.body.of === undefined &&
        pause.expires > nowMs &&
        (pause.body.target === null || ('entry' in phase && pause.body.target === phase.entry)) &&
        isKnown(pause) &&
        !made.about('resume', pause.hash).some(isKnown)
    )
  }

  /** Returns whether the machine has stored two entries with the same parent, and no entry that replaces both (T6, R3). */
  #isDisputed({ durable }: ObservedMachine, hash: string): boolean {
    if (this.#world.rivals.length === 0) return false
    const known = [...this.#world.entries, ...this.#world.rivals].filter((one) => durable.has(entryKey(one)))
    const entry = known.find((one) => one.hash === hash)
    const branches = known.filter((one) => one.parent === entry?.parent)
    const isResolved = known.some((one) => branches.every((branch) => one.manifest.replaces?.includes(branch.hash)))
    return branches.length > 1 && !isResolved
  }

  /** Returns the hashes of the entries that are replaced by entries on the machine's disk. */
  #replacedOn({ durable }: ObservedMachine): ReadonlySet<string> {
    const replacing = this.#world.entries.filter(({ manifest }) => (manifest.replaces?.length ?? 0) > 0)
    if (replacing.length === 0) return NOTHING
    const known = replacing.filter((entry) => durable.has(entryKey(entry)))
    return new Set(known.flatMap((entry) => entry.manifest.replaces!))
  }

  #isAborted(machine: ObservedMachine, entry: Entry | undefined): boolean {
    return this.#world.made.about('abort', entry?.hash ?? '').some((one) => hasStatement(machine, one))
  }

  onRuns(machine: ObservedMachine, version: number): void {
    const made = this.#world.entriesOf(version)
    if (made.length === 0) this.violation('M12', machine, `it runs version ${version}, which was never signed`)
    else if (!made.some((entry) => machine.disk.isUnpacked(entry.manifest.bundle.sha256)))
      this.violation('M12', machine, `it runs version ${version}, whose bundle it has not verified and unpacked`)
  }

  /** Returns the entry that an object is installing, if the scenario's limit does not apply to it. */
  #findUnlimited(state: ObjectState | undefined): Entry | undefined {
    if (this.#scenario.hasOwnTurns !== true || state === undefined) return undefined
    const entry = 'entry' in state.phase ? this.#world.entryOf(state.phase.entry) : undefined
    const constraints = entry?.manifest.classes.flatMap(({ schedule }) => schedule.constraints) ?? []
    return constraints.some(({ kind }) => kind === 'rolling') ? undefined : entry
  }

  onDown(machine: ObservedMachine, object: string): void {
    if (this.#findUnlimited(storedObject(machine, object)) !== undefined) return
    if (machine.group < 0 || this.servers?.neededPermit(machine, object) === false) return
    this.#restored.delete(machine.index)
    const objects = this.#downObjects.getOrInsertComputed(machine.index, () => new Set<string>())
    if (objects.has(object)) return
    objects.add(object)
    if (objects.size > 1) return
    const down = ++this.#down[machine.group]!
    this.groupDownMax = Math.max(this.groupDownMax, down)
    const { unavailable } = this.#scenario
    if (down > unavailable)
      this.violation(
        'M15',
        machine,
        `${down} members of its group are down for the upgrade; the limit is ${unavailable}`
      )
  }

  onServing(machine: ObservedMachine, object: string, version: number): void {
    this.#canaries.onServing(object, version)
    const current = storedObject(machine, object)?.current
    if (current != null) this.#checkSharedCode(machine, object, current.entry)
    if (this.servers?.isServer(version) !== true) this.onUp(machine, object)
  }

  /** Called when an object is no longer down for its upgrade: it is serving or, if it is a server, it is ready. */
  onUp(machine: ObservedMachine, object: string): void {
    const objects = this.#downObjects.get(machine.index)
    if (objects?.delete(object) && objects.size === 0) {
      this.#down[machine.group]!--
      this.#restored.delete(machine.index)
    }
  }

  onRestored(machine: ObservedMachine): void {
    this.servers?.onRestored(machine)
    this.migrations?.onRestored(machine)
    if ((this.#downObjects.get(machine.index)?.size ?? 0) > 0) this.#restored.add(machine.index)
  }

  /**
   * Called when a roster omits a member. A member that was restored from a backup has lost its permit, so the group no longer
   * waits for it to serve again (P8).
   */
  onLeftOut(machine: ObservedMachine): void {
    if (this.#restored.delete(machine.index)) this.onExcluded(machine)
  }

  /** Called when an operator has declared the machine permanently gone, so that its group no longer counts it (P10). */
  onExcluded(machine: ObservedMachine): void {
    const objects = this.#downObjects.get(machine.index)
    this.#downObjects.delete(machine.index)
    if (objects !== undefined && objects.size > 0) this.#down[machine.group]!--
  }

  /** Checks that a peer has stored an operator's entry or statement before the peer acknowledges it (M42). */
  onAccepted(machine: ObservedMachine, { hash, bytes }: Pick<Entry, 'hash' | 'bytes'>): void {
    if (hasStored(machine, { bytes })) return
    this.violation('M42', machine, `it accepted ${hash.slice(0, 12)} from the operator, but has not stored it`)
  }

  /** Called when the peer has signed a record. @param links returns the versions of an object that the host currently serves */
  onSealed(machine: ObservedMachine, record: PeerRecord, links: (object: string) => ServedVersions | undefined): void {
    this.#records.onSealed(machine, record, links)
  }
}
