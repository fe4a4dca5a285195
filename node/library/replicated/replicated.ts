/**
 * The base class for objects whose state is replicated across a group (SPEC E). A majority of the members agrees on every
 * change of a key. As long as only a minority is down, partitioned or has lost its disk, no acknowledged write is lost and no
 * read is stale.
 *
 * Members of different versions vote through one method, `replicaVote`, which is identical in every version. A class lists
 * itself in `calls` with the oldest version that any member may run, and voters do not need to understand the values that they
 * vote on. Votes must not be translated by simulation objects, because a lossy translation would lose data for the whole group.
 * Instead, each value is stored in the form of every version (see formed-entry.ts).
 */
import { CallError } from '../../../src/errors.ts'
import type { Access } from '../../../src/upgrade/access-control.ts'
import type {
  HostedObject,
  MethodDeclarationInput,
  ObjectContext,
  SimulationContext,
  Value
} from '../../../src/versions/author-api.ts'
import { Acceptor, type Vote } from './acceptor.ts'
import { askAll, membersOf, PEER_TIMEOUT_MS } from './ask.ts'
import { Clock, isBallot } from './ballot.ts'
import { type Form, firstForm } from './form.ts'
import { USES_FORM_KEYS } from './form-keys.ts'
import { withAllForms } from './formed-entry.ts'
import { Member, type MemberPort, type Message, type Question, type Write } from './member.ts'
import { Register } from './register.ts'
import { RosterWatch } from './roster-watch.ts'
import { IDLE_MS, Rounds } from './rounds.ts'
import { StateCells, withoutReservedKeys } from './state-cells.ts'
import {
  absentEntry,
  type Changed,
  type Changes,
  type ChangesQuery,
  expiry,
  type KeyQuery,
  type StoredEntry,
  Values
} from './values.ts'

/**
 * Declarations for methods that read (`observer`) or change (`mutator`) the replicated state. Such methods do not hold the
 * object's lock while they contact other members.
 */
export const observer: MethodDeclarationInput = { kind: 'observer', concurrent: true, idempotent: true }
export const mutator: MethodDeclarationInput = { kind: 'mutator', concurrent: true, idempotent: true }

/** Returns the `access` rules for a class upgrade that allow only the group's own members to call the replication methods. */
export const amongMembers = (className: string): Access =>
  Object.fromEntries(Object.keys(Replicated.methods).map((method) => [method, { classes: [className] }]))

const MAX_KEY_BYTES = 512
const MESSAGES: ReadonlySet<string> = new Set(['prepare', 'accept', 'refuse', 'bound'])
/** The maximum delay between attempts to join. It is kept low because the group is one voter short until this member joins. */
const MAX_JOIN_RETRY_MS = 250
const LOGGED_FAILURE = 20

/**
 * The replication methods of the local member. The current object implements them itself, and a simulation object uses the
 * methods of its delegate.
 */
interface Keeper {
  replicaVote(message: Message<StoredEntry>): Promise<Vote<StoredEntry>>
  replicaLook(question: Question): Promise<unknown>
  replicaStore(write: Write<StoredEntry>): Vote<StoredEntry> | Promise<Vote<StoredEntry>>
  replicaRound(isForPeer?: true): Promise<void>
}

/**
 * The base class for a key-value state that is replicated across a group. Subclasses access it with `read`, `change`, `list`
 * and `changes`.
 */
export abstract class Replicated<State = any> implements HostedObject {
  /** The methods that members call on each other. A subclass adds its own methods to these. */
  static methods: Record<string, MethodDeclarationInput> = {
    replicaVote: mutator,
    replicaLook: observer,
    replicaRound: mutator,
    replicaStore: 'mutator'
  }
  /** The first entry must be the class's own name, with the oldest version that any member of the group may run. */
  static calls: Record<string, number> = {}
  static form: Form = firstForm
  static interchangeable = true

  protected readonly context: ObjectContext
  readonly #className: string
  readonly #clock: Clock
  readonly #values: Values<State>
  readonly #keeper: Keeper
  readonly #rounds: Rounds | undefined
  readonly #begin: (() => void) | undefined

  constructor(context: ObjectContext) {
    const { calls, form, name } = new.target
    const [className] = Object.keys(calls)
    if (className === undefined) throw new Error(`${name} must list its own class name first in "static calls"`)
    const { state } = context
    // Modify the context in place, because the subclass's constructor has a reference to it too. If it is frozen, extend it
    // instead.
    const guarded = { value: withoutReservedKeys(state), enumerable: true, writable: true, configurable: true }
    this.context = Reflect.defineProperty(context, 'state', guarded)
      ? context
      : Object.create(context, { state: guarded })
    this.#className = className
    this.#clock = new Clock(context.peer, context.version)
    const ask = (message: Message<StoredEntry>) => askAll(context, (peer) => this.#send(peer, message))
    const register = new Register<StoredEntry>(
      this.#clock,
      {
        prepare: (cell, ballot) => ask({ ask: 'prepare', cell, ballot }),
        accept: (cell, ballot, entry) => ask({ ask: 'accept', cell, ballot, entry }),
        read: (cell) => this.#askAll({ ask: 'read', cell })
      },
      absentEntry
    )
    this.#values = new Values<State>(register, form)
    const { delegate } = context as Partial<SimulationContext>
    if (delegate !== undefined) {
      this.#keeper = delegate
      return
    }
    const cells = new StateCells<StoredEntry>(state, context.group, (entry) => withAllForms(entry, form))
    const member = new Member(cells, new Acceptor(cells, this.#clock), this.#clock, this.#port())
    const rosterOf = () => context.members().map(({ peer }) => peer)
    const watch = new RosterWatch(rosterOf, () => Date.now())
    this.#keeper = {
      replicaVote: (message) => member.receive(message),
      replicaLook: async (question) => member.answer(question),
      replicaStore: (write) => member.write(write),
      replicaRound: async (isForPeer) => {
        if (isForPeer) return await member.catchUpWithMajority((cell) => register.agree(cell))
        const isStarting = !member.votes
        await member.join()
        // Operators wait for these two messages, and bundles of earlier releases log them too, so do not reword them.
        if (isStarting) context.log('this member has its newest state, and votes')
        await member.tidy()
        if (await watch.during(() => member.catchUp((cell) => register.agree(cell))))
          context.log('this member has caught up with the latest roster; the next roster may come', {
            members: rosterOf()
          })
      }
    }
    let failures = 0
    this.#rounds = new Rounds(
      async () => {
        await context.self.replicaRound()
        failures = 0
      },
      (error) => {
        failures += 1
        // The first failures are expected, because the object may not be committed yet or other members may still be starting.
        if (failures === LOGGED_FAILURE) context.log('could not catch up with the group', { error: String(error) })
      },
      () => (member.votes ? IDLE_MS : MAX_JOIN_RETRY_MS),
      () => watch.isDue()
    )
    const rounds = this.#rounds
    this.#begin = () => {
      if (cells.stage === 'empty' && cells.others().length > 0)
        context.log(
          'this node is starting with an empty state; its stored values belong to another group, and are kept but not used',
          {
            groups: cells.others()
          }
        )
      if (context.group === null) member.joinAlone()
      else rounds.start()
    }
  }

  start(): Promise<void> | void {
    this.#begin?.()
  }

  stop(): Promise<void> | void {
    this.#rounds?.stop()
  }

  /** Returns the value of a key as of the last acknowledged change, or undefined if the key has no value. */
  protected async read(key: string): Promise<State | undefined> {
    return this.#values.read(checked(key))
  }

  /**
   * Atomically replaces the value of a key with the value that `change` computes. `change` may run several times, so it must
   * not have side effects. A retry of the call is recognized by its id and returns the original result.
   * @param step a distinct name for each change, if one call changes the same key more than once
   */
  protected async change<Result>(
    key: string,
    change: (found: State | undefined) => Changed<State, Result>,
    step: string = ''
  ): Promise<Result> {
    const id = this.context.callId ?? this.#clock.next()
    return this.#values.change(step === '' ? id : `${id}/${step}`, checked(key), change)
  }

  /**
   * Lists keys and their values in ascending order, at most 500 at a time. To get more, pass the last key as `after` until the
   * result is empty. The listing is not a snapshot, because each key is read separately.
   */
  protected async list(query: KeyQuery = {}): Promise<[key: string, value: State][]> {
    return this.#values.list(query, (page) => this.#askAll({ ask: 'page', query: page }))
  }

  /**
   * Returns the keys that have changed since an earlier response, with their values. It is cheap if nothing has changed. If
   * `after` is missing or too old, `listAgain` is true. In that case, list all keys and then continue from this response's
   * `after`.
   */
  protected async changes(query: ChangesQuery = {}): Promise<Changes<State>> {
    return this.#values.changes(query, {
      members: () => membersOf(this.context),
      askNews: (query) => this.#askAll({ ask: 'news', query }),
      askRows: (cells) => this.#askAll({ ask: 'rows', cells }),
      pause: (ms) => new Promise((resolve) => setTimeout(resolve, ms))
    })
  }

  async replicaVote(message: Message<StoredEntry>): Promise<Vote<StoredEntry>> {
    if (!MESSAGES.has(message.ask) || !isBallot(message.ballot))
      throw new RangeError('the argument is not a valid replication message')
    return this.#keeper.replicaVote(message)
  }

  replicaLook(question: Question): Promise<unknown> {
    return this.#keeper.replicaLook(question)
  }

  /** Internal. The object calls this method on itself to apply a write in one transaction. */
  replicaStore(write: Write<StoredEntry>): Vote<StoredEntry> | Promise<Vote<StoredEntry>> {
    return this.#keeper.replicaStore(write)
  }

  /**
   * Internal. The object calls this method on itself to join the group and to catch up on missed changes. Its peer calls it with
   * `true` to learn whether the next roster may be signed.
   */
  replicaRound(isForPeer?: true): Promise<void> {
    return isForPeer === true ? this.#keeper.replicaRound(true) : this.#keeper.replicaRound()
  }

  #send(peer: string, message: Message<StoredEntry>): Promise<Vote<StoredEntry>> {
    if (peer === this.context.peer) return this.replicaVote(message)
    const target = { to: { peer }, timeoutMs: PEER_TIMEOUT_MS }
    return this.context.call(this.#className, 'replicaVote', [message as unknown as Value], target)
  }

  #askPeer(peer: string, question: Question, timeoutMs: number = PEER_TIMEOUT_MS): Promise<any> {
    if (peer === this.context.peer) return this.replicaLook(question)
    const target = { to: { peer }, timeoutMs }
    return this.context.call(this.#className, 'replicaLook', [question as unknown as Value], target)
  }

  #askAll(question: Question): Promise<any>[] {
    return askAll(this.context, (peer) => this.#askPeer(peer, question))
  }

  #port(): MemberPort<StoredEntry> {
    const { context } = this
    return {
      peer: context.peer,
      group: context.group,
      expiry,
      members: () => membersOf(context),
      send: (peer, message) => this.#send(peer, message),
      ask: (peer, question, timeoutMs) => this.#askPeer(peer, question, timeoutMs),
      store: (write) => context.self.replicaStore(write)
    }
  }
}

Object.defineProperty(Replicated, USES_FORM_KEYS, { value: true })

function checked(key: string): string {
  if (typeof key === 'string' && key.length > 0 && Buffer.byteLength(key) <= MAX_KEY_BYTES && key.isWellFormed())
    return key
  throw new CallError('ApplicationError', `a key must be a string of 1 to ${MAX_KEY_BYTES} bytes in UTF-8`)
}
