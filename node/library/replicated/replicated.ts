/**
 * A class whose state its group keeps: a majority of the members agrees on every change of a key, so nothing that was acknowledged
 * is lost, or read as it was before, while a minority is down, cut off, or has lost its disk (SPEC E).
 *
 * Members of several versions agree by one method, `replicaVote`, which stays as it is in every version: a class names in `calls`,
 * for itself, the oldest version that a member may run, and votes are about values that the voter need not understand. Votes that go
 * through simulation objects would have to be translated, and a translation that loses a detail loses it for the whole group. What
 * differs between versions is in the values, which are written in the form of each (formed-entry.ts).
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

/** Declarations for methods that read and that change what the group keeps. They hold no lock while they ask the others. */
export const observer: MethodDeclarationInput = { kind: 'observer', concurrent: true, idempotent: true }
export const mutator: MethodDeclarationInput = { kind: 'mutator', concurrent: true, idempotent: true }

/** The `access` of a class upgrade by which only the members themselves, and no other caller, can vote and store. */
export const amongMembers = (className: string): Access =>
  Object.fromEntries(Object.keys(Replicated.methods).map((method) => [method, { classes: [className] }]))

const MAX_KEY_BYTES = 512
const MESSAGES: ReadonlySet<string> = new Set(['prepare', 'accept', 'refuse', 'bound'])
/** While a member does not vote the group has one less. */
const MAX_JOIN_RETRY_MS = 250
const LOGGED_FAILURE = 20

/** The members' part of this node: of the object it is its own, of a simulation object that of its delegate. */
interface Keeper {
  replicaVote(message: Message<StoredEntry>): Promise<Vote<StoredEntry>>
  replicaLook(question: Question): Promise<unknown>
  replicaStore(write: Write<StoredEntry>): Vote<StoredEntry> | Promise<Vote<StoredEntry>>
  replicaRound(): Promise<void>
}

export abstract class Replicated<State = any> implements HostedObject {
  /** For the members among themselves. A class adds its own methods to them. */
  static methods: Record<string, MethodDeclarationInput> = {
    replicaVote: mutator,
    replicaLook: observer,
    replicaRound: mutator,
    replicaStore: 'mutator'
  }
  /** First the class itself, by the name and the oldest version that a member of the group may run. */
  static calls: Record<string, number> = {}
  static form: Form = firstForm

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
    if (className === undefined) throw new Error(`${name} has to name itself first in its static calls`)
    const { state } = context
    // The context itself is changed, since the constructor of the author's class holds it, too. A frozen one is extended instead.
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
        read: (cell) => askAll(context, (peer) => this.#askPeer(peer, { ask: 'read', cell }))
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
      replicaRound: async () => {
        const isStarting = !member.votes
        await member.join()
        if (isStarting) context.log('this member has its newest state, and votes')
        await member.tidy()
        if (await watch.during(() => member.catchUp((cell) => register.agree(cell))))
          context.log('this member has what the others of the newest roster have; the next roster may come', {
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
        // The first ones are ordinary: the object is still being proved, or others start, too.
        if (failures === LOGGED_FAILURE) context.log('could not catch up with the group', { error: String(error) })
      },
      () => (member.votes ? IDLE_MS : MAX_JOIN_RETRY_MS),
      () => watch.isDue()
    )
    const rounds = this.#rounds
    this.#begin = () => {
      if (cells.stage === 'empty' && cells.others().length > 0)
        context.log('this node begins without values: those that it has are of another group, and stay aside', {
          groups: cells.others()
        })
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

  /** The value of a key, as the last acknowledged change left it; undefined if there is none. */
  protected async read(key: string): Promise<State | undefined> {
    return this.#values.read(checked(key))
  }

  /**
   * Changes the value of a key into what `change` makes of it, at one instant: no other change comes between. `change` may run several
   * times, and does nothing else. A repetition of the call is recognised by its id, and answered as the first time.
   *
   * @param step where one call changes the same key more than once: a name for each
   */
  protected async change<Result>(
    key: string,
    change: (found: State | undefined) => Changed<State, Result>,
    step: string = ''
  ): Promise<Result> {
    const id = this.context.callId ?? this.#clock.next()
    return this.#values.change(step === '' ? id : `${id}/${step}`, checked(key), change)
  }

  /** Keys that have a value, with it, ascending: at most 500, so go on `after` the last one until none come. Each is read at an instant of its own. */
  protected async list(query: KeyQuery = {}): Promise<[key: string, value: State][]> {
    return this.#values.list(query, (page) =>
      askAll(this.context, (peer) => this.#askPeer(peer, { ask: 'page', query: page }))
    )
  }

  /**
   * The keys that have changed since an earlier answer, with their values, which costs nothing where none has. Without `after`, or with
   * one that is too old, `listAgain` is true: then list the keys, and go on from the `after` of this answer.
   */
  protected async changes(query: ChangesQuery = {}): Promise<Changes<State>> {
    const ask = (question: Question) => askAll(this.context, (peer) => this.#askPeer(peer, question))
    return this.#values.changes(query, {
      members: () => membersOf(this.context),
      askNews: (query) => ask({ ask: 'news', query }),
      askRows: (cells) => ask({ ask: 'rows', cells }),
      pause: (ms) => new Promise((resolve) => setTimeout(resolve, ms))
    })
  }

  async replicaVote(message: Message<StoredEntry>): Promise<Vote<StoredEntry>> {
    if (!MESSAGES.has(message.ask) || !isBallot(message.ballot)) throw new RangeError('this is no message of a member')
    return this.#keeper.replicaVote(message)
  }

  replicaLook(question: Question): Promise<unknown> {
    return this.#keeper.replicaLook(question)
  }

  /** Of the object itself: what it stores in one transaction. */
  replicaStore(write: Write<StoredEntry>): Vote<StoredEntry> | Promise<Vote<StoredEntry>> {
    return this.#keeper.replicaStore(write)
  }

  /** Of the object itself: comes to vote, and fetches what it missed. */
  replicaRound(): Promise<void> {
    return this.#keeper.replicaRound()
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

  #port(): MemberPort<StoredEntry> {
    const { context } = this
    return {
      peer: context.peer,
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
  throw new CallError('ApplicationError', `a key is a text of 1 to ${MAX_KEY_BYTES} bytes in UTF-8`)
}
