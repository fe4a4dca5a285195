/**
 * One member of a replicated group: what it answers to the others, and how it comes to vote after a start (SPEC E4 to E6).
 * It knows neither peers nor disks: `MemberPort` sends, stores and waits.
 */
import { CallError } from '../../../src/errors.ts'
import {
  type Acceptor,
  type Cells,
  type Entry,
  type Page,
  type PageQuery,
  RESERVE_MS,
  type Row,
  type Vote
} from './acceptor.ts'
import { Arrivals } from './arrivals.ts'
import { atTime, type Ballot, type Clock, higher, NO_BALLOT, timeOf } from './ballot.ts'
import { CatchUp, type CatchUpPort, pagesOf, SLACK_MS } from './catch-up.ts'
import { majorityOf, poll } from './quorum.ts'

/** By peer: no ballot above it was promised or accepted there (E4). */
export type Bounds = Record<string, Ballot>

/**
 * The state of a member's disk. `empty`: it is new, or lost its disk. `founding`: all members were seen to be empty.
 * `joined`: it has voted, or may have.
 */
export type Stage = 'empty' | 'founding' | 'joined'

export interface MemberCells<E extends Entry> extends Cells<E> {
  readonly stage: Stage
  enter(stage: Stage): void
  /** Those of the other members, as they told them. */
  readonly bounds: Bounds
  keep(bounds: Bounds): void
}

/** What members send each other to change something. */
export type Message<E extends Entry> =
  | { ask: 'prepare'; cell: string; ballot: Ballot }
  | { ask: 'accept'; cell: string; ballot: Ballot; entry: E }
  /** Accept nothing up to this ballot: another member fills itself (E6). */
  | { ask: 'refuse'; ballot: Ballot }
  | { ask: 'bound'; peer: string; ballot: Ballot }

/** What members only look up. */
export type Question =
  | { ask: 'read'; cell: string }
  | { ask: 'page'; query: PageQuery }
  | { ask: 'standing' }
  | { ask: 'news'; query: NewsQuery }
  | { ask: 'rows'; cells: string[] }

/** By member: the name of its log of arrivals, and a position there (E14). */
export type Positions = Record<string, [log: string, position: number]>

export interface NewsQuery {
  prefix: string
  after: Positions
  /** Of keys in one answer. */
  limit: number
}

export interface News {
  peer: string
  votes: boolean
  /** Where the next question begins here; null while the log is not complete. */
  log: Positions[string] | null
  /** Keys that arrived since, with their ballots; undefined if the position is not known. */
  changed?: [cell: string, ballot: Ballot][]
  /** There are more than the limit allows. */
  more: boolean
}

export interface Standing {
  stage: Stage
  votes: boolean
  bounds: Bounds
}

export interface PlacedRows<E extends Entry> {
  peer: string
  /** The name of its log of arrivals, which is another one if it has just restarted. */
  log: string
  /** In the order of the question, each with its position in the log of arrivals; 0: it is older than the log. */
  rows: [row: Row<E> | null, position: number][]
}

/** A change of what this member stores. It is durable before the answer. */
export type Write<E extends Entry> =
  | Message<E>
  | { ask: 'reserve'; ballot: Ballot }
  | { ask: 'adopt'; rows: [string, Row<E>][] }
  | { ask: 'tidy'; cells: string[] }
  | { ask: 'enter'; stage: Stage; bounds: Bounds }

/** What entries hold for a time only. Members need not agree on its end, since no member looks for it any more. */
export interface Expiry<E extends Entry> {
  readonly afterMs: number
  /** The entry without what has expired; undefined if nothing has. */
  apply(entry: E, now: number): E | undefined
}

export interface MemberPort<E extends Entry> {
  readonly peer: string
  readonly expiry: Expiry<E>
  /** All members of the group; throws while they are not known. */
  members(): string[]
  send(peer: string, message: Message<E>): Promise<Vote<E>>
  /** @param timeoutMs bound on the answer, where the usual one is too long */
  ask(peer: string, question: Question, timeoutMs?: number): Promise<any>
  store(write: Write<E>): Promise<Vote<E>>
}

/**
 * Ballots that lie further behind a member's bound are refused. So of a copy with the newest bound only votes above this can be
 * missing. Milliseconds.
 */
const HORIZON_MS = RESERVE_MS + 60_000

/** Members that run answer at once. While this one asks it does not vote. */
const FIRST_TIMEOUT_MS = 500

const DONE = { yes: true, row: null } as const

const unavailable = (reason: string): CallError => new CallError('Unavailable', reason, { retryAfterMs: 200 })

export class Member<E extends Entry> {
  readonly #cells: MemberCells<E>
  readonly #acceptor: Acceptor<E>
  readonly #clock: Clock
  readonly #port: MemberPort<E>
  readonly #pages: CatchUpPort<E>
  readonly #catchUp: CatchUp<E>
  #votes = false
  /** The highest bound that a majority has stored. */
  #bound: Ballot
  #raising: Promise<void> | undefined
  #attempts = 0
  /** Why it does not vote yet. */
  #waits = 'it has just started'
  /** Rows with lower ballots have nothing that expires. */
  #tidied: Ballot = NO_BALLOT
  readonly #arrivals: Arrivals
  /** The log also has what this member had accepted shortly before it started. */
  #hasRecent = false

  constructor(cells: MemberCells<E>, acceptor: Acceptor<E>, clock: Clock, port: MemberPort<E>) {
    this.#cells = cells
    this.#acceptor = acceptor
    this.#clock = clock
    this.#port = port
    this.#arrivals = new Arrivals(() => clock.now())
    // Nothing below it is voted for any more, whether a majority has it or not.
    this.#bound = cells.reserved
    this.#pages = {
      others: () => port.members().filter((one) => one !== port.peer),
      page: (peer, query) => port.ask(peer, { ask: 'page', query }),
      ballotOf: (cell) => cells.get(cell)?.ballot ?? NO_BALLOT
    }
    this.#catchUp = new CatchUp(this.#pages)
  }

  get votes(): boolean {
    return this.#votes
  }

  async receive(message: Message<E>): Promise<Vote<E>> {
    if (message.ask !== 'bound') {
      this.#mustVote()
      // E4: raised before anything is promised, and again if another one was faster.
      while (message.ballot > this.#bound) await this.#raise(message.ballot)
    }
    return this.#port.store(message)
  }

  answer(question: Question): Row<E> | null | Page<E> | Standing | News | PlacedRows<E> {
    const { stage, bounds } = this.#cells
    switch (question.ask) {
      case 'standing':
        return { stage, votes: this.#votes, bounds }
      case 'page':
        return { ...this.#acceptor.page(question.query), joined: this.#votes }
      case 'read':
        this.#mustVote()
        return this.#acceptor.read(question.cell)
      case 'rows':
        this.#mustVote()
        return {
          peer: this.#port.peer,
          log: this.#arrivals.name,
          rows: question.cells.map((cell) => [this.#briefRow(cell), this.#arrivals.positionOf(cell)])
        }
      case 'news':
        return this.#newsSince(question.query)
    }
  }

  /** Without what readers do not need. */
  #briefRow(cell: string): Row<E> | null {
    const row = this.#acceptor.read(cell)
    const entry = row && this.#port.expiry.apply(row.entry, Number.POSITIVE_INFINITY)
    return entry ? { ...row!, entry } : row
  }

  /** E14. */
  #newsSince({ prefix, after, limit }: NewsQuery): News {
    const { peer } = this.#port
    const { name, last } = this.#arrivals
    const votes = this.#votes
    if (!this.#hasRecent) return { peer, votes, log: null, more: false }
    const [log, position] = after[peer] ?? []
    const arrivals = log === name ? this.#arrivals.since(position!) : undefined
    if (arrivals === undefined) return { peer, votes, log: [name, this.#arrivals.settled()], more: false }
    const changed: [string, Ballot][] = []
    for (const { cell, position } of arrivals) {
      if (!cell.startsWith(prefix)) continue
      if (changed.length === limit) return { peer, votes, log: [name, position - 1], changed, more: true }
      changed.push([cell, this.#cells.get(cell)?.ballot ?? NO_BALLOT])
    }
    return { peer, votes, log: [name, last], changed, more: false }
  }

  /** The part of a message, or of this member's own work, that changes its disk. It does not wait. */
  write(write: Write<E>): Vote<E> {
    switch (write.ask) {
      case 'prepare':
        return this.#acceptor.prepare(write.cell, write.ballot)
      case 'accept':
        return this.#accept(write.cell, write.ballot, write.entry)
      case 'refuse':
        this.#acceptor.refuse(write.ballot)
        return DONE
      case 'bound':
        this.#keep({ [write.peer]: write.ballot })
        return DONE
      case 'reserve':
        if (write.ballot > this.#cells.reserved) this.#cells.reserve(write.ballot)
        this.#acceptor.refuse(horizonOf(write.ballot))
        return DONE
      case 'adopt':
        this.#acceptor.adopt(write.rows)
        return DONE
      case 'tidy':
        for (const cell of write.cells) this.#tidyCell(cell)
        return DONE
      case 'enter':
        this.#keep(write.bounds)
        this.#cells.enter(write.stage)
        return DONE
    }
  }

  #accept(cell: string, ballot: Ballot, entry: E): Vote<E> {
    const vote = this.#acceptor.accept(cell, ballot, entry)
    if (vote.yes) this.#arrivals.add(cell)
    return vote
  }

  /** E5, E6: one attempt to come to vote after a start. Throws the reason why it does not vote yet. */
  async join(): Promise<void> {
    if (this.#votes) return
    try {
      await this.#join()
    } catch (error) {
      this.#waits = (error as Error).message
      throw error
    }
  }

  async #join(): Promise<void> {
    const { peer } = this.#port
    const members = this.#port.members()
    if (!members.includes(peer)) throw unavailable(`the newest roster of the group does not name ${peer}`)
    const others = members.filter((one) => one !== peer)
    const timeoutMs = ++this.#attempts === 1 ? FIRST_TIMEOUT_MS : undefined
    const asked = await Promise.allSettled(others.map((one) => this.#port.ask(one, { ask: 'standing' }, timeoutMs)))
    const standings = asked.flatMap((one, index) =>
      one.status === 'fulfilled' ? [{ peer: others[index]!, ...(one.value as Standing) }] : []
    )
    const told = standings.map(({ bounds }) => bounds[peer] ?? NO_BALLOT).reduce(higher, NO_BALLOT)
    const silent = others.filter((one) => !standings.some((standing) => standing.peer === one))
    const { stage, reserved } = this.#cells
    const isNewest = stage === 'joined' && told <= reserved
    const withState = standings.filter((one) => one.stage === 'joined').map((one) => one.peer)
    // An older copy is better than none.
    if (isNewest || (stage === 'joined' && withState.length === 0)) withState.push(peer)
    const helpers = standings.filter(({ votes }) => votes)
    const majority = majorityOf(members.length)
    // E6: so many that every majority that this member was part of has one of them.
    const needed = members.length - majority + 1
    if (others.length > 0 && helpers.length >= needed) {
      const since = isNewest ? horizonOf(reserved) : NO_BALLOT
      await this.#fill(helpers, needed, since, higher(told, reserved))
    } else if (isNewest) {
      const copies = withState.length
      // One that is only late may be the one that knows of a later bound.
      if (silent.length > 0 && this.#attempts === 1) throw unavailable(`${silent.join(', ')} does not answer`)
      if (copies < majority)
        throw unavailable(
          `${copies} of ${members.length} members have answered with their state, and ${majority} are needed; ${wayOn(silent, withState)}`
        )
    } else {
      const isNew = stage !== 'joined' && told === NO_BALLOT
      const isFirstStart = isNew && standings.every((one) => one.stage !== 'joined')
      if (isFirstStart && silent.length > 0)
        throw unavailable(
          `this member has no state, and ${silent.join(', ')}, which may have some, does not answer: start it, or, only if the group never had any state, sign a roster without it (upstart roster --members)`
        )
      if (!isNew || silent.length > 0 || !(await this.#found(standings)))
        throw unavailable(
          isFirstStart
            ? 'the members see that all of them are new, and begin their group'
            : `this member is new, lost its state, or began with an older copy of it; ${needed} that vote have to fill it, and ${helpers.map((one) => one.peer).join(', ') || 'none'} can; ${wayOn(silent, withState)}`
        )
    }
    this.#votes = true
  }

  /** A node without a group has no member to compare its state with. */
  joinAlone(): void {
    this.#cells.enter('joined')
    this.#votes = true
    this.#hasRecent = true
  }

  async catchUp(agree: (cell: string) => Promise<unknown>): Promise<void> {
    await this.#catchUp.round(agree)
  }

  /** E11: takes out of this member's own rows what has expired. The first time it also completes the log of arrivals (E14). */
  async tidy(): Promise<void> {
    const now = this.#clock.now()
    const recent = atTime(timeOf(this.#cells.reserved) - HORIZON_MS - SLACK_MS)
    for (let after: string | null = ''; after !== null; ) {
      const { rows, next } = this.#acceptor.page({ since: this.#tidied, after })
      if (!this.#hasRecent) for (const [cell, { ballot }] of rows) if (ballot > recent) this.#arrivals.add(cell)
      const cells = rows.flatMap(([cell, { entry }]) => (this.#port.expiry.apply(entry, now) ? [cell] : []))
      if (cells.length > 0) await this.#port.store({ ask: 'tidy', cells })
      after = next
      // Calls go on between the pages of a large store.
      if (after !== null) await new Promise((turn) => setImmediate(turn))
    }
    this.#hasRecent = true
    this.#tidied = atTime(now - this.#port.expiry.afterMs - RESERVE_MS)
  }

  #tidyCell(cell: string): void {
    const row = this.#cells.get(cell)
    const entry = row && this.#port.expiry.apply(row.entry, this.#clock.now())
    if (entry !== undefined) this.#cells.put(cell, { ...row!, entry })
  }

  /**
   * E5: a group begins when all its members are new. Each first notes that it saw this, and joins once all have noted it: so an empty
   * member that sees another one joined knows that its emptiness is a loss.
   */
  async #found(others: readonly Standing[]): Promise<boolean> {
    const isBegun = others.some(({ stage }) => stage === 'joined')
    if (this.#cells.stage === 'empty') {
      if (isBegun) return false
      await this.#port.store({ ask: 'enter', stage: 'founding', bounds: {} })
    }
    if (!isBegun && others.some(({ stage }) => stage === 'empty')) return false
    await this.#port.store({ ask: 'enter', stage: 'joined', bounds: {} })
    return true
  }

  async #fill(
    helpers: { peer: string; bounds: Bounds }[],
    needed: number,
    since: Ballot,
    bound: Ballot
  ): Promise<void> {
    const filled = await Promise.allSettled(
      helpers.map(async ({ peer }) => {
        // What this member may have voted for, and forgotten, can no longer be accepted there: so the pages are complete.
        if (bound !== NO_BALLOT) await this.#port.send(peer, { ask: 'refuse', ballot: bound })
        for await (const { rows, joined } of pagesOf(this.#pages, peer, since)) {
          if (!joined) throw unavailable(`${peer} has stopped voting`)
          if (rows.length > 0) await this.#port.store({ ask: 'adopt', rows })
        }
      })
    )
    const failure = filled.find((one) => one.status === 'rejected')
    if (filled.filter((one) => one.status === 'fulfilled').length < needed)
      throw unavailable(
        `a member that has to fill this one does not answer: ${(failure as PromiseRejectedResult).reason}`
      )
    await this.#port.store({ ask: 'refuse', ballot: bound })
    this.#bound = higher(this.#bound, bound)
    const bounds = helpers.reduce<Bounds>((all, one) => merged(all, one.bounds), {})
    await this.#port.store({ ask: 'enter', stage: 'joined', bounds })
  }

  #raise(ballot: Ballot): Promise<void> {
    this.#raising ??= this.#raiseTo(atTime(timeOf(higher(ballot, this.#clock.latest)) + RESERVE_MS)).finally(() => {
      this.#raising = undefined
    })
    return this.#raising
  }

  /** E4: its own disk has it first, so that it never takes an undamaged copy for an old one. */
  async #raiseTo(ballot: Ballot): Promise<void> {
    const { peer } = this.#port
    const own = await this.#port.store({ ask: 'reserve', ballot })
    const others = this.#port.members().filter((one) => one !== peer)
    const told = others.map((one) => this.#port.send(one, { ask: 'bound', peer, ballot }))
    const { good, failures } = await poll([Promise.resolve(own), ...told], () => true)
    if (good.length < majorityOf(others.length + 1))
      throw new CallError('Unavailable', 'no majority of the group answers this member', { cause: failures[0] })
    this.#bound = higher(this.#bound, ballot)
  }

  #keep(bounds: Bounds): void {
    const { [this.#port.peer]: _, ...others } = bounds
    if (Object.entries(others).some(([peer, ballot]) => ballot > (this.#cells.bounds[peer] ?? NO_BALLOT)))
      this.#cells.keep(merged(this.#cells.bounds, others))
  }

  /**
   * The other members count it as away. The name of the error is one that peers of every release do not count against the version
   * (SPEC S24): after each upgrade a member refuses votes until it has caught up.
   */
  #mustVote(): void {
    if (!this.#votes) throw new CallError('NotCommitted', `${this.#port.peer} does not vote yet: ${this.#waits}`)
  }
}

/** What an operator can do about too few members that vote. */
function wayOn(silent: readonly string[], withState: readonly string[]): string {
  if (silent.length > 0) return `start ${silent.join(', ')}`
  if (withState.length === 0) return 'no member has state: start one on a copy of its data directory'
  return `sign a roster of those that have state (upstart roster --members ${withState.join()}), then add one member at a time`
}

const horizonOf = (bound: Ballot): Ballot => (bound === NO_BALLOT ? NO_BALLOT : atTime(timeOf(bound) - HORIZON_MS))

const merged = (one: Bounds, other: Bounds): Bounds => {
  const all = { ...one }
  for (const [peer, ballot] of Object.entries(other)) all[peer] = higher(all[peer] ?? NO_BALLOT, ballot)
  return all
}
