/**
 * One member of a replicated group (SPEC E4 to E6). It responds to the other members, and decides when it is safe to vote again
 * after a start. All of its network and disk I/O is done through `MemberPort`.
 *
 * After a start, the member recovers rows from the voting members if enough of them respond to overlap with every majority.
 * Otherwise it votes only if its own state is up to date and a majority of the members have state, or if all members are new.
 */
import { CallError } from '../../../src/errors.ts'
import { formatRemedy, option, type RemedyCommand, step, upstart } from '../../../src/remedy.ts'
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

/** For each peer, an upper bound on the ballots that the peer has promised or accepted (E4). */
export type Bounds = Record<string, Ballot>

/**
 * The stage that a member's stored state has reached.
 * - `empty`: the member is new or has lost its disk.
 * - `founding`: the member has seen that all members are empty.
 * - `joined`: the member has voted, or may have voted.
 */
export type Stage = 'empty' | 'founding' | 'joined'

export interface MemberCells<E extends Entry> extends Cells<E> {
  readonly stage: Stage
  enter(stage: Stage): void
  /** The bounds that the other members have reported. */
  readonly bounds: Bounds
  keep(bounds: Bounds): void
}

/** The requests between members that change the receiver's state. */
export type Message<E extends Entry> =
  | { ask: 'prepare'; cell: string; ballot: Ballot }
  | { ask: 'accept'; cell: string; ballot: Ballot; entry: E }
  /** Tells the receiver to reject ballots below this one, because the sender is recovering its rows (E6). */
  | { ask: 'refuse'; ballot: Ballot }
  | { ask: 'bound'; peer: string; ballot: Ballot }

/** The read-only requests between members. */
export type Question =
  | { ask: 'read'; cell: string }
  | { ask: 'page'; query: PageQuery }
  | { ask: 'standing' }
  | { ask: 'news'; query: NewsQuery }
  | { ask: 'rows'; cells: string[] }

/** For each member, the name of its arrival log and a position in that log (E14). */
export type Positions = Record<string, [log: string, position: number]>

export interface NewsQuery {
  prefix: string
  after: Positions
  /** The maximum number of keys in the response. */
  limit: number
}

export interface News {
  peer: string
  votes: boolean
  /**
   * The log name and position for the next request to this member. It is null while the member is still rebuilding its log
   * after a start.
   */
  log: Positions[string] | null
  /**
   * The keys that arrived after the requested position, with their ballots. It is undefined if the member does not recognize
   * the position.
   */
  changed?: [cell: string, ballot: Ballot][]
  /** Whether the limit cut the list short. */
  more: boolean
}

export interface Standing {
  stage: Stage
  votes: boolean
  bounds: Bounds
}

export interface PlacedRows<E extends Entry> {
  peer: string
  /** The name of the member's arrival log, which changes with every restart. */
  log: string
  /** The rows in the requested order, each with its position in the arrival log. Position 0 means that the row is older than the log. */
  rows: [row: Row<E> | null, position: number][]
}

/** A change to this member's stored state. It is durable before the response is sent. */
export type Write<E extends Entry> =
  | Message<E>
  | { ask: 'reserve'; ballot: Ballot }
  | { ask: 'adopt'; rows: [string, Row<E>][] }
  | { ask: 'tidy'; cells: string[] }
  | { ask: 'enter'; stage: Stage; bounds: Bounds }

/**
 * Removes temporary data from entries. Members need not agree on when to remove the data, because no member reads it after it
 * has expired.
 */
export interface Expiry<E extends Entry> {
  readonly afterMs: number
  /** Returns the entry without its expired data, or undefined if nothing has expired. */
  apply(entry: E, now: number): E | undefined
}

export interface MemberPort<E extends Entry> {
  readonly peer: string
  readonly group: string | null
  readonly expiry: Expiry<E>
  /** Returns all members of the group. Throws if they are not known yet. */
  members(): string[]
  send(peer: string, message: Message<E>): Promise<Vote<E>>
  /** @param timeoutMs a timeout to use instead of the default */
  ask(peer: string, question: Question, timeoutMs?: number): Promise<any>
  store(write: Write<E>): Promise<Vote<E>>
}

/**
 * A member rejects ballots that are more than this far below its bound. So if a copy of the member's state has the latest
 * bound, any votes that are missing from the copy must lie within this distance of the bound.
 */
const HORIZON_MS = RESERVE_MS + 60_000

/**
 * The timeout for the first attempt to join. It is short because running members respond immediately, and this member cannot
 * vote while it waits.
 */
const FIRST_TIMEOUT_MS = 500

const DONE = { yes: true, row: null } as const

const unavailable = (reason: string): CallError => new CallError('Unavailable', reason, { retryAfterMs: 200 })

/**
 * A member's voting state. Before the member votes for a ballot, a majority of the group must have stored a bound for this
 * member that is at least as high as the ballot. After a restart, the member compares those bounds with its local bound to
 * detect whether its disk was lost or restored from an old copy. In either case, the member does not vote until it has
 * recovered the rows from other members.
 */
export class Member<E extends Entry> {
  readonly #cells: MemberCells<E>
  readonly #acceptor: Acceptor<E>
  readonly #clock: Clock
  readonly #port: MemberPort<E>
  readonly #pages: CatchUpPort<E>
  readonly #catchUp: CatchUp<E>
  #votes = false
  /** The highest bound for this member that a majority has stored. */
  #bound: Ballot
  #raising: Promise<void> | undefined
  #attempts = 0
  /** The reason why this member does not vote yet. */
  #notVotingReason = 'it has just started'
  /** Rows with ballots below this one contain no data that can expire. */
  #tidied: Ballot = NO_BALLOT
  readonly #arrivals: Arrivals
  /** Whether the arrival log also covers the rows that this member accepted shortly before it started. */
  #hasRecent = false

  constructor(cells: MemberCells<E>, acceptor: Acceptor<E>, clock: Clock, port: MemberPort<E>) {
    this.#cells = cells
    this.#acceptor = acceptor
    this.#clock = clock
    this.#port = port
    this.#arrivals = new Arrivals(() => clock.now())
    // After a restart the acceptor rejects all lower ballots, so it does not matter whether a majority has stored this bound.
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
      // Raise the bound before promising anything (E4). Loop, because a raise that was already in progress may not be high
      // enough.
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

  /** Returns a row without its temporary data, which readers do not need. */
  #briefRow(cell: string): Row<E> | null {
    const row = this.#acceptor.read(cell)
    const entry = row && this.#port.expiry.apply(row.entry, Number.POSITIVE_INFINITY)
    return entry ? { ...row!, entry } : row
  }

  /** Reports the keys that have arrived since the reader's position (E14). */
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

  /** Applies a change to the stored state, synchronously. The change comes from a message or from this member's own background work. */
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
        this.#storeBounds({ [write.peer]: write.ballot })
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
        this.#storeBounds(write.bounds)
        this.#cells.enter(write.stage)
        return DONE
    }
  }

  #accept(cell: string, ballot: Ballot, entry: E): Vote<E> {
    const vote = this.#acceptor.accept(cell, ballot, entry)
    if (vote.yes) this.#arrivals.add(cell)
    return vote
  }

  /** Makes one attempt to become a voting member after a start (E5, E6). If the member cannot vote yet, the error says why. */
  async join(): Promise<void> {
    if (this.#votes) return
    try {
      await this.#join()
    } catch (error) {
      this.#notVotingReason = (error as Error).message
      throw error
    }
  }

  async #join(): Promise<void> {
    const { peer } = this.#port
    const members = this.#port.members()
    if (!members.includes(peer)) throw unavailable(`${peer} is not in the group's latest roster`)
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
    // If no other member has any state, this member's outdated copy is the best state available.
    if (isNewest || (stage === 'joined' && withState.length === 0)) withState.push(peer)
    const helpers = standings.filter(({ votes }) => votes)
    const majority = majorityOf(members.length)
    // Any set of this many members overlaps with every majority that this member was part of (E6).
    const needed = members.length - majority + 1
    if (others.length > 0 && helpers.length >= needed) {
      const since = isNewest ? horizonOf(reserved) : NO_BALLOT
      await this.#recover(helpers, needed, since, higher(told, reserved))
    } else if (isNewest) {
      const copies = withState.length
      // Do not decide on the first attempt. A member that has not responded may merely be slow, and may be the only one that
      // knows of a higher bound.
      if (silent.length > 0 && this.#attempts === 1) throw unavailable(`no response from ${silent.join(', ')}`)
      if (copies < majority)
        throw unavailable(
          `${copies} of ${members.length} members are reachable and have their state, but ${majority} are needed; ${suggestRecovery(this.#port, silent, withState)}`
        )
    } else {
      const isNew = stage !== 'joined' && told === NO_BALLOT
      const isFirstStart = isNew && standings.every((one) => one.stage !== 'joined')
      if (isFirstStart && silent.length > 0)
        throw unavailable(
          `this member has no state and cannot reach ${silent.join(', ')}, which may have state; ${suggestFirstStart(this.#port, silent)}`
        )
      if (!isNew || silent.length > 0 || !(await this.#foundGroup(standings)))
        throw unavailable(
          isFirstStart
            ? 'all members are new and are still forming the group'
            : `this member is new, lost its state, or started from an older copy, so it must recover from ${needed} voting members (available: ${helpers.map((one) => one.peer).join(', ') || 'none'}); ${suggestRecovery(this.#port, silent, withState)}`
        )
    }
    this.#votes = true
  }

  /** Starts voting immediately. It is for a node without a group, which has no other members to compare its state with. */
  joinAlone(): void {
    this.#cells.enter('joined')
    this.#votes = true
    this.#hasRecent = true
  }

  async catchUp(agree: (cell: string) => Promise<unknown>): Promise<void> {
    await this.#catchUp.round(agree)
  }

  async catchUpWithMajority(agree: (cell: string) => Promise<unknown>): Promise<void> {
    this.#mustVote()
    await this.#catchUp.roundWithMajority(agree)
  }

  /** Removes expired data from this member's rows (E11). The first run also adds recent rows to the arrival log (E14). */
  async tidy(): Promise<void> {
    const now = this.#clock.now()
    const recent = atTime(timeOf(this.#cells.reserved) - HORIZON_MS - SLACK_MS)
    for (let after: string | null = ''; after !== null;) {
      const { rows, next } = this.#acceptor.page({ since: this.#tidied, after })
      if (!this.#hasRecent) for (const [cell, { ballot }] of rows) if (ballot > recent) this.#arrivals.add(cell)
      const cells = rows.flatMap(([cell, { entry }]) => (this.#port.expiry.apply(entry, now) ? [cell] : []))
      if (cells.length > 0) await this.#port.store({ ask: 'tidy', cells })
      after = next
      // Yield between pages, so that a large store does not block calls.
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
   * Founds a new group if all of its members are new (E5). Each member first records the stage `founding`, and joins only when
   * all members have recorded that stage. It follows that an empty member that sees a joined member must have lost its state.
   */
  async #foundGroup(others: readonly Standing[]): Promise<boolean> {
    const isBegun = others.some(({ stage }) => stage === 'joined')
    if (this.#cells.stage === 'empty') {
      if (isBegun) return false
      await this.#port.store({ ask: 'enter', stage: 'founding', bounds: {} })
    }
    if (!isBegun && others.some(({ stage }) => stage === 'empty')) return false
    await this.#port.store({ ask: 'enter', stage: 'joined', bounds: {} })
    return true
  }

  async #recover(
    helpers: { peer: string; bounds: Bounds }[],
    needed: number,
    since: Ballot,
    bound: Ballot
  ): Promise<void> {
    const filled = await Promise.allSettled(
      helpers.map(async ({ peer }) => {
        // First make the helper reject every ballot that this member may have voted for before it lost its state. The pages
        // that the helper returns afterwards are complete.
        if (bound !== NO_BALLOT) await this.#port.send(peer, { ask: 'refuse', ballot: bound })
        for await (const { rows, joined } of pagesOf(this.#pages, peer, since)) {
          if (!joined) throw unavailable(`${peer} has stopped voting`)
          if (rows.length > 0) await this.#port.store({ ask: 'adopt', rows })
        }
      })
    )
    const failure = filled.find((one) => one.status === 'rejected')
    if (filled.filter((one) => one.status === 'fulfilled').length < needed)
      throw unavailable(`could not recover the state from enough members: ${(failure as PromiseRejectedResult).reason}`)
    await this.#port.store({ ask: 'refuse', ballot: bound })
    this.#bound = higher(this.#bound, bound)
    const bounds = highestBounds(helpers.map((one) => one.bounds))
    await this.#port.store({ ask: 'enter', stage: 'joined', bounds })
  }

  #raise(ballot: Ballot): Promise<void> {
    this.#raising ??= this.#raiseTo(atTime(timeOf(higher(ballot, this.#clock.latest)) + RESERVE_MS)).finally(() => {
      this.#raising = undefined
    })
    return this.#raising
  }

  /**
   * Stores a new bound, first locally and then on a majority (E4). This order ensures that the member never mistakes its intact
   * state for an outdated copy.
   */
  async #raiseTo(ballot: Ballot): Promise<void> {
    const { peer } = this.#port
    const own = await this.#port.store({ ask: 'reserve', ballot })
    const others = this.#port.members().filter((one) => one !== peer)
    const told = others.map((one) => this.#port.send(one, { ask: 'bound', peer, ballot }))
    const { good, failures } = await poll([Promise.resolve(own), ...told], () => true)
    if (good.length < majorityOf(others.length + 1))
      throw new CallError('Unavailable', 'this member cannot reach a majority of the group', { cause: failures[0] })
    this.#bound = higher(this.#bound, ballot)
  }

  #storeBounds(bounds: Bounds): void {
    const { [this.#port.peer]: _, ...others } = bounds
    if (Object.entries(others).some(([peer, ballot]) => ballot > (this.#cells.bounds[peer] ?? NO_BALLOT)))
      this.#cells.keep(highestBounds([this.#cells.bounds, others]))
  }

  /**
   * Throws unless this member is voting, so that the other members treat a non-voting member as down. This happens after every
   * upgrade, until the member has caught up. The error is therefore NotCommitted, which no release counts as a failure of the
   * version.
   */
  #mustVote(): void {
    if (!this.#votes)
      throw new CallError('NotCommitted', `${this.#port.peer} does not vote yet: ${this.#notVotingReason}`)
  }
}

/** Returns advice for the operator when too few members vote. */
function suggestRecovery(port: RosterPort, silent: readonly string[], withState: readonly string[]): string {
  if (silent.length > 0) return `start ${silent.join(', ')}`
  if (withState.length === 0)
    return 'no member has any state, so restore one member from a backup of its data directory'
  const sign = step('sign a roster with only the members that have state', rosterCommand(port, withState))
  return formatRemedy([option('remove-peer', null, sign, step('add one member at a time'))])
}

/** Returns advice for the operator when a new group cannot form because members are missing. */
function suggestFirstStart(port: RosterPort, silent: readonly string[]): string {
  const present = port.members().filter((peer) => !silent.includes(peer))
  return formatRemedy([
    option('repair', null, step('start the missing members')),
    option(
      'remove-peer',
      'only if the group has never had any state',
      step('sign a roster without them', rosterCommand(port, present, ['--force']))
    )
  ])
}

type RosterPort = Pick<MemberPort<Entry>, 'group' | 'members'>

const rosterCommand = (
  { group }: RosterPort,
  members: readonly string[],
  flags: string[] = []
): RemedyCommand | null =>
  group === null ? null : upstart`roster --group ${group} --members ${members.join()} ${flags}`

const horizonOf = (bound: Ballot): Ballot => (bound === NO_BALLOT ? NO_BALLOT : atTime(timeOf(bound) - HORIZON_MS))

/** Returns the highest bound that any of the lists has for each peer. */
export function highestBounds(lists: readonly Bounds[]): Bounds {
  const all: Bounds = {}
  for (const [peer, ballot] of lists.flatMap(Object.entries)) all[peer] = higher(all[peer] ?? NO_BALLOT, ballot)
  return all
}
