/**
 * Plays the commands of `migrateOnce`, and the operator who chooses their hosts and who deals with the runs that fail, hang or are
 * lost (SPEC M11). Like a person, this operator knows only what one peer reports. A fleet whose releases have no such command does
 * not use this module.
 */

import type { Effect } from '../../src/overlay/protocol/events.ts'
import type { RunOutcome } from '../../src/overlay/protocol/run-facts.ts'
import { isUnbegun, type Run, type RunLedger } from '../../src/overlay/rollout/applications/run-ledger.ts'
import type { Generator } from '../../src/prng.ts'
import type { RunHost } from '../../src/schedule/markers.ts'
import type { Condition } from '../../src/schedule/schedule.ts'
import { selectsPeer } from '../../src/schedule/selected-peers.ts'
import type { DirectiveBody } from '../../src/statements/statement.ts'
import { runIdOf } from '../../src/upgrade/application/migrate-once.ts'
import type { Entry } from '../../src/upgrade/manifest.ts'
import type { MigrationChecker } from '../checks/migration-checker.ts'
import { EventKind } from '../kernel/event-queue.ts'
import type { Machine } from '../machine/machine.ts'
import { hash64, indexOfPeer } from '../names.ts'
import type { MigrationPlan } from '../scenario.ts'
import type { Fleet } from './fleet.ts'

/** The operator looks at the status this often, and stops a run that has lasted for `PATIENCE_MS`. */
const LOOK_MS = 20_000
const PATIENCE_MS = 120_000
const STOP_MS = 500
const OUTCOMES = { succeeds: 'succeeded', fails: 'failed', hangs: undefined } as const

interface Command {
  readonly machine: Machine
  readonly process: number
  readonly beganMs: number
}

export interface RunWitness {
  onRunBegins(node: number, run: string, entry: Entry): void
  onRunExits(run: string, hasSucceeded: boolean): void
}

export class Migrations {
  /** How often each thing has happened, so that a test can tell what a scenario has exercised. */
  readonly counts = {
    begun: 0,
    succeeded: 0,
    failed: 0,
    stopped: 0,
    ordered: 0,
    overridden: 0,
    interrupted: 0,
    offeredAgain: 0
  }
  /** Whether the operator looks after the runs. A test turns this off to see what the peers do by themselves. */
  isAttended = true
  readonly #fleet: Fleet
  readonly #checker: MigrationChecker
  readonly #random: Generator
  readonly #releases = new Map<string, { entry: Entry; plan: MigrationPlan; retries: RunOutcome[] }>()
  readonly #witness: RunWitness | undefined
  readonly #commands = new Map<string, Command>()
  /** The directives that the operator has signed, by their hashes. A signed directive is sent again until a peer has it, or has dropped it. */
  readonly #directives = new Map<string, { bytes: Uint8Array; root: number }>()
  readonly #stopped = new Map<string, string>()
  #previous: Machine | undefined
  /** The schedule of the newest release, if its run is routine. */
  #routine: Condition | undefined
  /** The host of the previous run as the signer of the newest release has seen it, and so as the signer of its rival does. */
  #beforeRelease: Machine | undefined

  constructor(fleet: Fleet, checker: MigrationChecker, random: Generator, witness?: RunWitness) {
    this.#witness = witness
    this.#fleet = fleet
    this.#checker = checker
    this.#random = random
    this.#after(LOOK_MS, () => this.#look())
  }

  /** Called before a release is signed. */
  prepare({ isRoutine }: MigrationPlan, when: Condition): void {
    this.#routine = isRoutine && when
  }

  /** At least one machine must be up. @param node the peer that the operator prefers to the host of the previous run */
  nameHost(node?: number): RunHost {
    this.#beforeRelease = this.#previous
    this.#previous = this.#choose(node, this.#previous)
    return this.#name(this.#previous)
  }

  nameRivalHost(node?: number): RunHost {
    return this.#name(this.#choose(node, this.#beforeRelease))
  }

  /** The operator orders a takeover only from a host that is down, so the peers have to cope with a partition by themselves. */
  #name({ id, init }: Machine): RunHost {
    const takesOver = this.#beforeRelease?.up === false
    return { kind: 'migrateOnce', peer: id, startId: init.annex!.startId!, ...(takesOver && { takesOver }) }
  }

  #choose(node: number | undefined, previous: Machine | undefined): Machine {
    const { machines } = this.#fleet
    const up = machines.filter((one) => one.up)
    const hosts = up.filter(({ init }) => this.#routine === undefined || selectsPeer(this.#routine, init))
    const staying = hosts.filter(({ peer }) => peer!.queries.leaving === undefined)
    const preferred = [machines[node ?? -1], previous].find((one) => one !== undefined && staying.includes(one))
    return preferred ?? this.#random.pick(staying.length > 0 ? staying : up)
  }

  onRelease(entry: Entry, plan: MigrationPlan): void {
    this.#releases.set(entry.hash, { entry, plan, retries: [...(plan.retries ?? [])] })
  }

  perform(machine: Machine, { step, run, entry: hash }: Extract<Effect, { type: 'migrate-once' }>): void {
    if (step === 'stop') return this.#after(STOP_MS, () => this.#exit(run, 'stopped'))
    const { entry, plan, retries } = this.#releases.get(hash)!
    this.#checker.onBegin(machine, run, entry)
    this.#witness?.onRunBegins(machine.index, run, entry)
    this.counts.begun += 1
    this.#commands.set(run, { machine, process: machine.process, beganMs: this.#fleet.kernel.now })
    const outcome = run === runIdOf(entry) ? OUTCOMES[plan.ending] : (retries.shift() ?? 'succeeded')
    if (outcome !== undefined) this.#after(plan.durationMs, () => this.#exit(run, outcome))
  }

  /** A command dies with the process of its peer. */
  #exit(run: string, outcome: RunOutcome): void {
    const command = this.#commands.get(run)
    this.#commands.delete(run)
    if (command === undefined || !command.machine.up || command.machine.process !== command.process) return
    if (outcome !== 'interrupted') this.#checker.onExit(run, outcome === 'succeeded')
    this.#witness?.onRunExits(run, outcome === 'succeeded')
    this.counts[outcome] += 1
    command.machine.step({ type: 'migrated', run, outcome, reason: '' })
  }

  #after(ms: number, act: () => void): void {
    this.#fleet.kernel.after(ms, EventKind.cluster, 0, 0, act)
  }

  #look(): void {
    this.#after(LOOK_MS, () => this.#look())
    const up = this.#fleet.machines.filter((one) => one.up)
    if (up.length === 0 || !this.isAttended) return
    this.#offerAgain(up)
    const machine = this.#random.pick(up)
    const ledger = machine.peer!.queries.runs
    if (ledger === undefined || !this.#resend(machine)) return
    for (const run of ledger.open) if (ledger.stateOf(run) === 'running') this.#stopIfHanging(machine, run)
    const targets = new Set(up.flatMap(({ objects }) => Object.values(objects).map(({ target }) => target)))
    const awaited = this.#fleet.world.entries
      .filter(({ version }) => targets.has(version))
      .flatMap((entry) => ledger.findNeeded({ entry, upgrade: entry.manifest.classes[0]! }) ?? [])
    const stuck = awaited.findLast((entry) => this.#needsOrder(ledger, entry))
    if (stuck === undefined) return
    const unknown = ledger.open.filter((run) => this.#isUnknown(ledger, run)).map(({ id }) => id)
    const elsewhere = this.#random.chance(0.5) ? this.#random.below(this.#fleet.machines.length) : undefined
    this.orderRun(machine, stuck, this.#choose(elsewhere, this.#previous), unknown)
  }

  /** Returns whether the peer has all directives that are still valid, so that its status reflects them. */
  #resend(machine: Machine): boolean {
    const lacking = [...this.#directives]
      .filter(
        ([hash, { root }]) => root === this.#fleet.world.roots.length && !machine.durable.has(`directive/${hash}`)
      )
      .filter(([hash]) => !this.#isDropped(hash))
    for (const [, { bytes }] of lacking) machine.step({ type: 'inject', request: -1, topic: 'directive', bytes })
    return lacking.length === 0
  }

  #isDropped(hash: string): boolean {
    const holders = this.#fleet.machines.filter(({ up, durable }) => up && durable.has(`directive/${hash}`))
    return holders.some(({ peer }) => peer!.queries.directivesInForce?.every((one) => one.hash !== hash))
  }

  /** Sends a dropped directive to any peer, as somebody might who finds its file (T20). */
  #offerAgain(up: readonly Machine[]): void {
    const dropped = [...this.#directives].filter(([hash]) => this.#isDropped(hash))
    if (dropped.length === 0 || !this.#random.chance(0.3)) return
    const [, { bytes }] = this.#random.pick(dropped)
    this.#random.pick(up).step({ type: 'inject', request: -1, topic: 'directive', bytes })
    this.counts.offeredAgain += 1
  }

  #stopIfHanging(machine: Machine, { id }: Run): void {
    if (this.#routine !== undefined) return
    const beganMs = this.#commands.get(id)?.beganMs ?? Number.POSITIVE_INFINITY
    const isOrdered = this.#directives.get(this.#stopped.get(id) ?? '')?.root === this.#fleet.world.roots.length
    if (isOrdered || this.#fleet.kernel.now - beganMs < PATIENCE_MS) return
    this.#stopped.set(id, this.#send(machine, { what: 'stop-migration', run: id }))
  }

  /** A peer that joined after a rotation of the keys never gets the directives from before it, so their runs cannot begin there. */
  #isUnknown(ledger: RunLedger, run: Run): boolean {
    const state = ledger.stateOf(run)
    const host = this.#fleet.machines[indexOfPeer(run.peer)]!
    const isDeaf =
      run.sequence > 0 && host.peer?.queries.runs?.runsOf(run.entry.hash).some(({ id }) => id === run.id) !== true
    const isLapsed = [...this.#directives].some(
      ([hash, { root }]) => runIdOf({ hash }) === run.id && root < this.#fleet.world.roots.length
    )
    return !host.up || (isDeaf && isLapsed) || (state !== 'running' && !isUnbegun(state))
  }

  #needsOrder(ledger: RunLedger, entry: Entry): boolean {
    const run = ledger.runsOf(entry.hash).at(-1)
    if (run === undefined || !ledger.isOnChain(run) || ledger.hasSucceeded(entry)) return false
    if (ledger.open.some((one) => ledger.stateOf(one) === 'running' && !this.#isUnknown(ledger, one))) return false
    if (this.#lacksHandOver(run)) return true
    return !ledger.open.includes(run) || [run, ...ledger.listBlockers(run)].some((one) => this.#isUnknown(ledger, one))
  }

  #lacksHandOver({ id, peer }: Run): boolean {
    const { machines } = this.#fleet
    const handOvers = machines[indexOfPeer(peer)]!.peer?.queries.annexOf?.(peer).runs?.handOvers ?? []
    return handOvers.some(({ run, from }) => run === id && !machines[indexOfPeer(from)]!.up)
  }

  /** Sends `migrate-again` to a machine. */
  orderRun(machine: Machine, { hash: target }: Entry, host: Machine, overrides: string[]): void {
    this.#previous = host
    const { peer, startId } = this.#name(host)
    const order = { target, peer, startId, overrides }
    this.#send(machine, { what: 'migrate-again', ...order }, (hash) => this.#checker.onOrder(runIdOf({ hash }), order))
    this.counts.ordered += 1
    this.counts.overridden += overrides.length
  }

  /** Returns the hash of the directive. */
  #send(
    machine: Machine,
    fields: { what: string } & Record<string, unknown>,
    onSigned?: (hash: string) => void
  ): string {
    const { world } = this.#fleet
    const common = { format: 1, fleet: world.fleet, sequence: this.#directives.size + 1, note: '', role: 'operator' }
    const body = { ...common, ...fields } as DirectiveBody
    const bytes = world.makeDocument(body)
    const hash = hash64(JSON.stringify(body))
    this.#directives.set(hash, { bytes, root: world.roots.length })
    onSigned?.(hash)
    machine.step({ type: 'inject', request: -1, topic: 'directive', bytes })
    return hash
  }
}
