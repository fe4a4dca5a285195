/**
 * Lets every other release damage the data unnoticed, carries the operator's recoveries out, and judges law 22 (SPEC L25, L57):
 *
 * - No switch destroys the last copy of an acknowledged write. Only the limit of five earlier states may, since no episode lasts 30 days.
 * - An order runs at most once, and only in the process and on the version that it names.
 * - Whenever a host begins to serve, it has the rows that it had last, or all of the recovered ones too. Its stored result says which.
 * - A recovery ends with the object serving, and fails only for a cause that the episode has given it.
 */
import type { Machine } from '../../../../sim/machine/machine.ts'
import { storedObject } from '../../../../sim/machine/observer.ts'
import { hash64 } from '../../../../sim/names.ts'
import type { RecoveryAmbush } from '../../../../sim/swarm/application-episode.ts'
import type { Peer } from '../../../../src/overlay/peer.ts'
import type { Done, Effect, Event, HostCommand } from '../../../../src/overlay/protocol/events.ts'
import type { ObjectState } from '../../../../src/overlay/protocol/lifecycle.ts'
import type { DirectiveBody } from '../../../../src/statements/statement.ts'
import { OBJECT } from './chronicle.ts'
import { type EarlierState, HostStates, type Rows } from './host-states.ts'
import type { Observations } from './observations.ts'

const LAW = 'law 22'
/** As with the real command, an order has to arrive within this time. */
const VALID_MS = 120_000
/** An order lapses after five minutes, and an object that keeps crashing starts again within 30 s. */
const ENDS_WITHIN_MS = 400_000
const POLL_MS = 5000
const AMBUSH_MS = 10_000
const AMBUSH_POLL_MS = 100

type Transform = Extract<HostCommand, { command: 'transform' }>

interface Site extends Observations {
  note(text: string): void
  wait(ms: number): void
  after(ms: number, act: () => void): void
  hasTask(machine: Machine): boolean
  switchOff(machines: readonly Machine[], isClean: boolean): void
  switchOn(machines: readonly Machine[]): void
}

interface Order {
  readonly hash: string
  readonly machine: Machine
  readonly process: number
  readonly version: number
  readonly state: EarlierState
  readonly atMs: number
  /** The directories that the host has been told to build for it. */
  readonly attempts: Set<number>
  ambush: RecoveryAmbush | undefined
  /** Whether the episode has given it a cause to fail. */
  mayFail?: true
  hasWritten?: true
  hasResult?: true
  isOver?: true
}

/** What a host has served last. */
interface Served {
  readonly attempt: number
  readonly version: number
  readonly rows: Set<number>
}

interface Host {
  states: HostStates
  served?: Served | undefined
}

const copyOf = ({ states, served }: Host): Host => ({ states: states.copy(), served: structuredClone(served) })

export class Retention {
  readonly #site: Site
  readonly #seed: number
  readonly #hosts = new Map<Machine, Host>()
  readonly #backups = new Map<Machine, Host>()
  readonly #transforms = new Map<Machine, Transform>()
  readonly #orders: Order[] = []
  #rows = 0

  /** @param seed decides whether the even or the odd versions damage the data */
  constructor(site: Site, seed: number) {
    this.#site = site
    this.#seed = seed
  }

  /**
   * Returns the fields of the directive that `upstart recover` would sign, or undefined if it would refuse.
   * @param back counts the earlier states from the newest one
   */
  describeOrder(machine: Machine, back: number) {
    const state = this.#hostOf(machine).states.earlier.at(-1 - back) ?? this.#hostOf(machine).states.earlier[0]
    if (state === undefined || !machine.up) return undefined
    const { incarnation } = (machine.peer as Peer).queries.view.get(machine.id)!
    const { version } = storedObject(machine, OBJECT)!.current!
    const until = Math.ceil((machine.clockMs + VALID_MS) / 1000)
    return { object: OBJECT, peer: machine.id, incarnation, version, until, state: state.name, only: ['notes'] }
  }

  onOrdered(machine: Machine, body: DirectiveBody & { version: number; state: string }, ambush?: RecoveryAmbush): void {
    const { chronicle, journal, now } = this.#site
    const { version } = body
    const state = this.#hostOf(machine).states.earlier.find(({ name }) => name === body.state)!
    for (const displaced of this.#listOpen(machine)) displaced.mayFail = true
    const hash = hash64(JSON.stringify(body))
    const { process } = machine
    this.#orders.push({ hash, machine, process, version, state, ambush, atMs: now, attempts: new Set() })
    if (version < chronicle.releases.at(-1)!.version) journal.meet('law 22: a recovery is ordered during a roll-out')
  }

  /** Whether a command is a step of a recovery, which the laws about releases have to ignore. */
  isOfRecovery(machine: Machine, command: HostCommand): boolean {
    return 'attempt' in command && this.#findOrder(machine, command) !== undefined
  }

  onCommand(machine: Machine, command: HostCommand): void {
    const { states } = this.#hostOf(machine)
    if ('recovery' in command) this.#judgeStep(machine, command.recovery!.hash, command)
    if (command.command === 'transform') this.#transforms.set(machine, command)
    if (command.command === 'abandon') states.abandon(command.attempt)
    if (command.command === 'clean') states.clean(command.keep)
    if (command.command === 'abandon' || command.command === 'clean') this.#judgeCopies(machine, command.command)
    this.#spring(this.#findOrder(machine, command), command.command, 'begins')
  }

  onStep(machine: Machine, event: Event, effects: readonly Effect[]): void {
    if (event.type === 'done' && event.object === OBJECT) this.#onDone(machine, event)
    const open = this.#listOpen(machine)
    if (open.length === 0) return
    const stored = effects.flatMap((effect) => (effect.type === 'persist' ? effect.put : []))
    for (const [key, state] of stored) if (key === `object/${OBJECT}`) this.#judgeResult(open, state as ObjectState)
  }

  /** Every start is followed by a write, so that each state has a row that the earlier ones lack. */
  onServing(machine: Machine, version: number): void {
    const host = this.#hostOf(machine)
    const attempt = machine.committedAttempt(OBJECT)!
    const rows = host.states.rowsOf(attempt)
    if (host.served?.version === version) this.#judgeRows(machine, host.served, attempt, rows)
    host.served = { attempt, version, rows: new Set(rows) }
    this.#write(machine)
  }

  look(): void {
    const { journal, now } = this.#site
    for (const order of this.#orders.filter(({ isOver }) => !isOver)) {
      const { machine } = order
      const hasEnded = order.hasResult === true || machine.process !== order.process
      if (!machine.up || (hasEnded && machine.host.servedVersion(OBJECT) > 0)) order.isOver = true
      else if (now - order.atMs > ENDS_WITHIN_MS)
        journal.report(LAW, `a recovery on ${machine.id} ${hasEnded ? 'leaves the object stopped' : 'does not end'}`)
    }
  }

  /** The operator's commands do not expect their peer to die, so the next one waits until the ambush has struck or is dropped. */
  awaitAmbush(): void {
    const site = this.#site
    const order = this.#orders.at(-1)!
    for (const untilMs = site.now + AMBUSH_MS; order.ambush !== undefined && site.now < untilMs;)
      site.wait(AMBUSH_POLL_MS)
    order.ambush = undefined
    site.wait(AMBUSH_POLL_MS)
  }

  /** Waits until every recovery has ended, or has had the time for it. */
  finish(): void {
    const site = this.#site
    while (site.journal.breaches.length === 0 && this.#orders.some(({ isOver }) => !isOver)) site.wait(POLL_MS)
  }

  backUp(machine: Machine): void {
    this.#backups.set(machine, copyOf(this.#hostOf(machine)))
  }

  /** The operator gives up the writes since the backup. */
  restore(machine: Machine): void {
    this.#hosts.set(machine, copyOf(this.#backups.get(machine)!))
    const isValid = ({ atMs }: Order): boolean => this.#site.now < atMs + VALID_MS
    const undone = this.#orders.filter((one) => one.machine === machine && one.attempts.size > 0)
    if (undone.some(isValid)) this.#site.journal.meet('law 22: a host is restored while its order is valid')
    // The disk has gone back to earlier attempt numbers.
    for (const { attempts } of undone) attempts.clear()
  }

  #hostOf(machine: Machine): Host {
    return this.#hosts.getOrInsertComputed(machine, () => ({ states: new HostStates() }))
  }

  #listOpen(machine: Machine): Order[] {
    return this.#orders.filter((one) => one.machine === machine && one.process === machine.process && !one.hasResult)
  }

  #findOrder(machine: Machine, step: HostCommand | Done): Order | undefined {
    // A `drain` names no attempt.
    if (step.command === 'drain') return this.#listOpen(machine).find(({ attempts }) => attempts.size > 0)
    const attempt = 'keep' in step ? step.keep : 'attempt' in step ? step.attempt : 0
    return this.#orders.find((one) => one.machine === machine && one.attempts.has(attempt))
  }

  #write(machine: Machine): void {
    if (machine.host.servedVersion(OBJECT) === 0) return
    const { states, served } = this.#hostOf(machine)
    states.write(served!.attempt, ++this.#rows)
    served!.rows.add(this.#rows)
  }

  #onDone(machine: Machine, done: Done): void {
    const order = this.#findOrder(machine, done)
    // These writes arrive after the copy was made.
    if (done.command === 'copy' || done.command === 'warm') this.#write(machine)
    if (done.command === 'transform' && done.ok) this.#transform(machine, this.#transforms.get(machine)!)
    if (order !== undefined && !done.ok && done.reason !== 'abandoned') order.mayFail = true
    this.#spring(order, done.command, 'ends')
  }

  #transform(machine: Machine, { attempt, version, from, recovery }: Transform): void {
    const { states } = this.#hostOf(machine)
    const rows = states.rowsOf(from?.attempt)
    const returning = states.earlier.find(({ name }) => name === recovery?.selection.state)?.rows ?? new Set()
    const damages = version !== from?.version && (this.#seed + version) % 2 === 1
    states.build(
      attempt,
      from?.attempt,
      damages ? new Set([...rows].filter((_, at) => at % 2 === 1)) : rows.union(returning)
    )
  }

  /** Strikes right after the step has begun, or while the peer stores what follows from its end. */
  #spring(order: Order | undefined, step: HostCommand['command'], side: RecoveryAmbush['side']): void {
    if (order?.ambush?.step !== step || order.ambush.side !== side) return
    const site = this.#site
    const { machine, ambush } = order
    order.ambush = undefined
    site.after(0, () => {
      if (!machine.up) return
      site.note(`AMBUSH on ${machine.id}: ${JSON.stringify(ambush)}`)
      const isCommitted = order.attempts.has(machine.committedAttempt(OBJECT)!)
      site.journal.meet(`law 22: a ${ambush.kills} is killed ${isCommitted ? 'after' : 'before'} a recovery's commit`)
      if (ambush.kills === 'process') return machine.host.kill(OBJECT)
      site.switchOff([machine], false)
      site.switchOn([machine])
    })
  }

  #judgeStep(machine: Machine, hash: string, { command, attempt }: HostCommand & { attempt: number }): void {
    const site = this.#site
    const order = this.#orders.find((one) => one.hash === hash)!
    const report = (text: string): void => site.journal.report(LAW, `${machine.id} ${text}`)
    site.note(`${machine.id} runs "${command}" for a recovery, in attempt ${attempt}`)
    order.attempts.add(attempt)
    if (order.machine !== machine || order.process !== machine.process) report('obeys the order of another process')
    if (order.version !== storedObject(machine, OBJECT)!.current!.version) report('obeys the order for another version')
    if (command !== 'transform') return
    if (order.hasWritten) report('carries an order out twice')
    order.hasWritten = true
  }

  #judgeCopies(machine: Machine, command: string): void {
    const { journal } = this.#site
    const { states } = this.#hostOf(machine)
    const destroyed = states.listDestroyed()
    if (destroyed.size > 0)
      journal.report(LAW, `"${command}" on ${machine.id} destroys the last copy of ${destroyed.size} writes`)
    if (!states.acknowledged.isSubsetOf(states.rowsOf(machine.committedAttempt(OBJECT))))
      journal.meet('law 22: only an earlier state has a write')
    const isHeld = (state: EarlierState): boolean => this.#listOpen(machine).some((one) => one.state === state)
    while (states.evict(isHeld)) journal.meet('law 22: the limit evicts an earlier state')
  }

  #judgeResult(open: readonly Order[], { recovery, current }: ObjectState): void {
    const order = open.find(({ hash }) => hash === recovery?.order)
    if (order === undefined) return
    const site = this.#site
    const { machine } = order
    const { outcome, reason = '' } = recovery!
    order.hasResult = true
    site.note(`the recovery on ${machine.id} ends: ${outcome} ${reason}`)
    if (outcome === 'done') return
    site.journal.meet('law 22: a recovery fails')
    const hasCause = order.mayFail === true || current!.version !== order.version || site.hasTask(machine)
    if (!hasCause) site.journal.report(LAW, `a recovery on ${machine.id} fails without a cause: ${reason}`)
  }

  #judgeRows(machine: Machine, before: Served, attempt: number, rows: Rows): void {
    const { journal } = this.#site
    const { recovery } = storedObject(machine, OBJECT)!
    const order = this.#orders.find((one) => one.machine === machine && one.attempts.has(attempt))
    const isRecovered = attempt !== before.attempt && order !== undefined
    const expected = isRecovered ? before.rows.union(order.state.rows) : before.rows
    const report = (text: string): void => journal.report(LAW, `${machine.id} ${text}`)
    if (!before.rows.isSubsetOf(rows)) report('has lost later writes')
    if (rows.symmetricDifference(expected).size > 0) report('has a state that is neither as it was nor recovered')
    const isClaimed = recovery?.outcome === 'done' && recovery.order === order?.hash
    if (recovery?.outcome === 'done' && attempt === before.attempt && this.#isUnserved(recovery.order, attempt))
      report('reports a recovery that has not taken place')
    if (isClaimed && rows.size > before.rows.size) journal.meet('law 22: a recovery brings lost writes back')
  }

  /** Whether an order has only built directories that are newer than the one that serves. */
  #isUnserved(hash: string, served: number): boolean {
    const { attempts } = this.#orders.find((one) => one.hash === hash)!
    return attempts.size > 0 && Math.min(...attempts) > served
  }
}
