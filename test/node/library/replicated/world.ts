/**
 * Simulates a replicated group in virtual time. It runs the real members, acceptors and coordinators on a network with delays,
 * losses and partitions, and on disks that can be lost or restored from backups. All randomness comes from one seed.
 */
import assert from 'node:assert/strict'
import { Acceptor, type Row, type Vote } from '../../../../node/library/replicated/acceptor.ts'
import { type Ballot, Clock, NO_BALLOT } from '../../../../node/library/replicated/ballot.ts'
import { firstForm } from '../../../../node/library/replicated/form.ts'
import {
  type Bounds,
  Member,
  type MemberCells,
  type Question,
  type Stage,
  type Write
} from '../../../../node/library/replicated/member.ts'
import { Register } from '../../../../node/library/replicated/register.ts'
import { RosterWatch } from '../../../../node/library/replicated/roster-watch.ts'
import {
  absentEntry,
  type Changes,
  expiry,
  type StoredEntry,
  Values
} from '../../../../node/library/replicated/values.ts'
import { CallError } from '../../../../src/errors.ts'
import { Generator } from '../../../../src/prng.ts'

const PEER_TIMEOUT_MS = 2_000

export class MemoryCells implements MemberCells<StoredEntry> {
  reserved: Ballot = NO_BALLOT
  stage: Stage = 'empty'
  bounds: Bounds = {}
  rowsByCell = new Map<string, Row<StoredEntry>>()

  /** A shallow copy is enough, because rows and bounds are replaced rather than modified. */
  copy(): MemoryCells {
    const { reserved, stage, bounds, rowsByCell } = this
    return Object.assign(new MemoryCells(), { reserved, stage, bounds, rowsByCell: new Map(rowsByCell) })
  }
  get(cell: string): Row<StoredEntry> | undefined {
    return this.rowsByCell.get(cell)
  }
  put(cell: string, row: Row<StoredEntry>): void {
    this.rowsByCell.set(cell, row)
  }
  rows(prefix: string, after: string): [string, Row<StoredEntry>][] {
    return [...this.rowsByCell].filter(([cell]) => cell.startsWith(prefix) && cell > after).sort()
  }
  reserve(ballot: Ballot): void {
    this.reserved = ballot
  }
  enter(stage: Stage): void {
    this.stage = stage
  }
  keep(bounds: Bounds): void {
    this.bounds = bounds
  }
}

/** A deliberate bug, used to verify that the tests detect it. */
export type Defect =
  'a member votes before it filled itself' | 'a read asks one member' | 'changes are asked of one member'

interface Event {
  at: number
  order: number
  run(): void
  /** For a timeout, whether anything is still waiting for it. */
  isNeeded: () => boolean
}

const isLater = (one: Event, other: Event) => one.at > other.at || (one.at === other.at && one.order > other.order)

/** The replication code that a release's `upstart pack` includes in a bundle. */
export interface Code {
  Acceptor: typeof Acceptor
  Clock: typeof Clock
  Member: typeof Member
  Register: typeof Register
  RosterWatch: typeof RosterWatch
  Values: typeof Values
  absentEntry: typeof absentEntry
  expiry: typeof expiry
  firstForm: typeof firstForm
}
export const PRESENT: Code = { Acceptor, Clock, Member, Register, RosterWatch, Values, absentEntry, expiry, firstForm }

export class World {
  readonly prng: Generator
  readonly nodes: Node[]
  readonly defect: Defect | undefined
  now = 1_000_000
  /** Whether a message between two members is lost. */
  isLost: (from: string, to: string) => boolean = () => false
  /** The fraction of messages that are delayed by up to a second. */
  slowRate = 0.02
  /** Called when a member starts voting. */
  joined: (node: Node) => void = () => undefined
  #queue: Event[] = []
  #order = 0
  #replaced = 10

  constructor(seed: number, size: number, defect?: Defect) {
    this.prng = new Generator(seed)
    this.defect = defect
    const peers = Array.from({ length: size }, (_, index) => `m${index}`)
    this.nodes = peers.map((peer) => new Node(this, peer, peers))
  }

  /** Replaces a lost member with a new one. The other members learn of the change one by one. */
  replace(gone: Node): Node {
    const peer = `m${this.#replaced++}`
    const roster = this.nodes.map((node) => (node === gone ? peer : node.peer))
    const successor = new Node(this, peer, roster)
    this.nodes[this.nodes.indexOf(gone)] = successor
    for (const node of this.nodes) this.after(this.prng.fraction() * 1_000, () => (node.roster = roster))
    return successor
  }

  after(ms: number, run: () => void, isNeeded = () => true): void {
    const event = { at: this.now + ms, order: this.#order++, run, isNeeded }
    // The queue is sorted with the latest event first.
    let index = this.#queue.length
    while (index > 0 && !isLater(this.#queue[index - 1]!, event)) index--
    this.#queue.splice(index, 0, event)
  }

  pause(ms: number): Promise<void> {
    return new Promise((resolve) => this.after(ms, resolve))
  }

  /** Runs events until `work` has finished. */
  async run<Result>(work: Promise<Result>): Promise<Result> {
    let outcome: { result: Result } | { error: unknown } | undefined
    work.then(
      (result) => (outcome = { result }),
      (error) => (outcome = { error })
    )
    for (let events = 0; ; events++) {
      // Let the immediate consequences of an event finish before the next event.
      await new Promise((turn) => setImmediate(turn))
      if (outcome !== undefined) break
      let next = this.#queue.pop()
      while (next?.isNeeded() === false) next = this.#queue.pop()
      assert.ok(next !== undefined, 'the group waits for nothing')
      assert.ok(events < 1_000_000, 'the group comes to no end')
      this.now = Math.max(this.now, next.at)
      next.run()
    }
    if ('error' in outcome) throw outcome.error
    return outcome.result
  }
}

export class Node {
  readonly peer: string
  /** The latest roster that this node knows. */
  roster: readonly string[]
  cells = new MemoryCells()
  /** Backups of the node's disk, oldest first. */
  readonly copies: MemoryCells[] = [this.cells.copy()]
  /** The error message of the last round that failed. */
  failure = ''
  /** The number of roster changes after which this node has caught up. */
  settledRosters = 0
  readonly #world: World
  #life = 0
  #member: Member<StoredEntry> | undefined
  /** The interface through which clients read and change values, or undefined while the node is down. */
  values: Values<string> | undefined
  /** The replication code that was packed with the node's class. */
  code: Code = PRESENT
  /** The function that clients call to follow the changes. */
  changes: ((after: string | undefined) => Promise<Changes<string>>) | undefined
  list: (() => Promise<[key: string, value: string][]>) | undefined

  constructor(world: World, peer: string, roster: readonly string[]) {
    this.#world = world
    this.peer = peer
    this.roster = roster
  }

  get votes(): boolean {
    return this.#member?.votes === true
  }

  start(): void {
    const world = this.#world
    const life = ++this.#life
    const { Acceptor, Clock, Member, Register, Values, absentEntry, expiry, firstForm } = this.code
    const clock = new Clock(this.peer, 1, () => Math.floor(world.now), `${life}`)
    const ask = async (peer: string, question: Question) => {
      const answer = await this.#ask(peer, life, async (to) => to.answer(question))
      if (world.defect !== 'a member votes before it filled itself' || question.ask !== 'standing') return answer
      // Pretend that no member can help with recovery, and that no member knows of any missing votes.
      return { stage: this.cells.stage === 'joined' ? 'joined' : 'founding', votes: false, bounds: {} }
    }
    const member: Member<StoredEntry> = new Member(this.cells, new Acceptor(this.cells, clock), clock, {
      peer: this.peer,
      group: 'g',
      expiry,
      members: () => [...this.roster],
      send: (peer, message) => this.#ask(peer, life, (to) => to.receive(message)),
      ask,
      // The name that earlier releases use.
      ...{ look: ask },
      store: (write) => this.#store(life, member, write)
    })
    const ownFirst = () => [this.peer, ...this.roster.filter((peer) => peer !== this.peer)]
    const all = <Answer>(ask: (to: Member<StoredEntry>) => Promise<Answer>, asked = ownFirst()) =>
      asked.map((peer) => this.#ask(peer, life, ask))
    this.#member = member
    const register = new Register<StoredEntry>(
      clock,
      {
        prepare: (cell, ballot) => all((to) => to.receive({ ask: 'prepare', cell, ballot })),
        accept: (cell, ballot, entry) => all((to) => to.receive({ ask: 'accept', cell, ballot, entry })),
        read: (cell) =>
          all(
            async (to) => to.answer({ ask: 'read', cell }) as Row<StoredEntry> | null,
            world.defect === 'a read asks one member' ? [this.peer] : undefined
          )
      },
      absentEntry,
      (maxMs) => world.pause(world.prng.fraction() * maxMs)
    )
    const values = new Values<string>(register, firstForm)
    this.values = values
    const look = (question: Question) => all(async (to): Promise<any> => to.answer(question))
    this.changes = (after) =>
      values.changes(
        { after },
        {
          members: () => [...this.roster],
          askNews: (query) => {
            const asked = look({ ask: 'news', query })
            return world.defect === 'changes are asked of one member' ? asked.slice(0, 1) : asked
          },
          askRows: (cells) => look({ ask: 'rows', cells }),
          pause: (ms) => world.pause(ms)
        }
      )
    this.list = () => values.list({}, (query) => look({ ask: 'page', query }))
    void this.#rounds(life, member, register)
  }

  /** Kills the node. Code that is still running can no longer reach other members. */
  kill(): void {
    this.#life += 1
    this.#member = undefined
    this.values = undefined
    this.changes = undefined
    // Code that is still running keeps the old disk, so that it cannot write to the new one.
    this.cells = this.cells.copy()
  }

  async #rounds(life: number, member: Member<StoredEntry>, register: Register<StoredEntry>): Promise<void> {
    const watch = new this.code.RosterWatch(
      () => this.roster,
      () => this.#world.now
    )
    for (let retryMs = 100; life === this.#life;) {
      try {
        const isNew = !member.votes
        await member.join()
        if (isNew) this.#world.joined(this)
        await member.tidy()
        if (await watch.during(() => member.catchUp((cell) => register.agree(cell)))) this.settledRosters += 1
        for (let idleMs = 0; idleMs < 60_000 && !watch.isDue(); idleMs += 1_000) await this.#world.pause(1_000)
        retryMs = 100
      } catch (error) {
        assert.ok(['Unavailable', 'OutcomeUnknown'].includes((error as Error).name), error as Error)
        this.failure = (error as Error).message
        await this.#world.pause(retryMs)
        retryMs = Math.min(retryMs * 2, 1_000)
      }
    }
  }

  async #store(life: number, member: Member<StoredEntry>, write: Write<StoredEntry>): Promise<Vote<StoredEntry>> {
    await this.#world.pause(this.#world.prng.fraction())
    if (life !== this.#life) return new Promise(() => undefined)
    return member.write(write)
  }

  /** Sends a message and returns its response, each with its own delay. If either is lost, the call times out. */
  #ask<Answer>(peer: string, life: number, ask: (to: Member<StoredEntry>) => Promise<Answer>): Promise<Answer> {
    const world = this.#world
    const to = world.nodes.find((node) => node.peer === peer)
    const isOwn = to === this
    const delayMs = () =>
      isOwn ? 0 : world.prng.chance(world.slowRate) ? world.prng.fraction() * 1_000 : 0.1 + world.prng.fraction()
    return new Promise((resolve, reject) => {
      let isSettled = false
      const waits = () => !isSettled && life === this.#life
      const answered = (settle: () => void) => {
        if (!isOwn && world.isLost(peer, this.peer)) return
        const end = () => {
          isSettled = true
          settle()
        }
        world.after(delayMs(), end, waits)
      }
      const timedOut = () => reject(new CallError('Unavailable', `${peer} does not answer`))
      if (!isOwn) world.after(PEER_TIMEOUT_MS, timedOut, waits)
      if (!isOwn && world.isLost(this.peer, peer)) return
      world.after(delayMs(), () => {
        if (to === undefined) return
        const member = to.#member
        if (member === undefined) return
        const calledLife = to.#life
        ask(member).then(
          (answer) => calledLife === to.#life && answered(() => resolve(structuredClone(answer))),
          (error) => calledLife === to.#life && answered(() => reject(error))
        )
      })
    })
  }
}
