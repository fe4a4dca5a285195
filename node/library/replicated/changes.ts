/**
 * Finds the keys that have changed since a reader's last request (SPEC E14). The reader holds a position in each member's
 * arrival log. Every agreed value was accepted by a majority, so in any majority at least one member has logged it after the
 * reader's position.
 */
import { serialize } from 'node:v8'
import type { Entry } from './acceptor.ts'
import { type Ballot, higher, NO_BALLOT } from './ballot.ts'
import type { News, NewsQuery, PlacedRows, Positions } from './member.ts'
import { majorityOf, NoMajority, poll } from './quorum.ts'

/** The maximum number of keys in one response. */
const MAX_CHANGES = 500
const ROWS_AT_ONCE = 100
/** The maximum size of one response. It is returned as the result of a call, which is limited to 8 MiB. */
const MAX_BYTES = 4 * 1024 * 1024
/**
 * How long to wait for all members before continuing with only a majority. Waiting gives the reader a current position for
 * every running member, so that it can carry on if any one of them goes down.
 */
const PATIENCE_MS = 50
/**
 * The maximum length of an encoded position, which needs about 100 bytes per member. Callers pass on positions from their own
 * clients, so the input is untrusted.
 */
const MAX_POSITION_LENGTH = 16 * 1024

export interface ChangesPort<E extends Entry> {
  members(): string[]
  /** Members whose code was packed by an earlier release return undefined for `askNews` and `askRows`. */
  askNews(query: NewsQuery): Promise<News | undefined>[]
  askRows(cells: string[]): Promise<PlacedRows<E> | undefined>[]
  /**
   * Reads the agreed entry.
   * @param seen the ballot of a row held by one of the members. The entry is read only after that proposal has been decided.
   */
  read(cell: string, seen: Ballot): Promise<E | null>
  pause(ms: number): Promise<void>
}

export interface ChangedCells<E extends Entry> {
  /** The changed cells, or undefined if fewer than a majority of the members recognize the position. */
  cells: [cell: string, entry: E | null][] | undefined
  more: boolean
  after: string
}

type KnownNews = News & Required<Pick<News, 'changed'>>

const isKnown = (news: News | undefined): news is KnownNews => news?.votes === true && news.changed !== undefined
/** Whether the member has an arrival log in which the reader has no valid position yet. */
const isNew = (news: News | undefined): news is News => hasLog(news) && !isKnown(news)
const hasLog = (news: News | undefined): news is News => news?.votes === true && news.log !== null

/** Returns the cells that have changed since the position `query.after`. @param most the maximum number of keys that each member reports */
export async function changedCells<E extends Entry>(
  query: { prefix?: string | undefined; after?: string | undefined },
  port: ChangesPort<E>,
  most = MAX_CHANGES
): Promise<ChangedCells<E>> {
  const { prefix = '', after } = query
  const members = port.members()
  const known = decodePositions(after, prefix, members)
  const limit = Math.min(most, Math.max(1, Math.floor(MAX_CHANGES / members.length)))
  const asked = port.askNews({ prefix, after: known, limit })
  const heard: (News | undefined)[] = []
  const all = Promise.allSettled(asked.map(async (one) => heard.push(await one)))
  await Promise.race([all, port.pause(PATIENCE_MS)])
  const { failures } = await poll(asked, isKnown)
  const news = heard.filter(isKnown)
  if (news.length < majorityOf(asked.length)) {
    await poll(asked, hasLog)
    const voters = heard.filter((one) => one === undefined || one.votes)
    if (voters.length < majorityOf(asked.length)) throw new NoMajority(failures)
    // The reader will now list all keys, and the listing may miss a value that has reached only one member. Positions that are
    // still valid are therefore not advanced.
    return {
      cells: undefined,
      more: false,
      after: encodePositions(prefix, { ...known, ...positionsOf(heard.filter(isNew)) })
    }
  }
  // Take a snapshot of the responses now, because members that respond later may report changes that this call does not
  // examine.
  const others = heard.filter(isNew)
  const cells = await fetchAgreedEntries(news, known, port)
  // If the response is too large, ask again for fewer keys. The response cannot simply be truncated, because each position
  // covers everything that its member reported.
  if (limit > 1 && cells.length > 1 && serialize(cells).length > MAX_BYTES)
    return changedCells(query, port, Math.floor(limit / 2))
  const more = news.some((one) => one.more)
  // Once the reader has seen every agreed change, it can also be given positions in the logs that it has not read before.
  const reached = more ? news : [...news, ...others]
  return { cells, more, after: encodePositions(prefix, { ...known, ...positionsOf(reached) }) }
}

/**
 * Returns the agreed entries for the keys that the members reported. It omits entries that the reader has already seen through
 * another member.
 */
async function fetchAgreedEntries<E extends Entry>(
  news: readonly KnownNews[],
  known: Positions,
  port: ChangesPort<E>
): Promise<[string, E | null][]> {
  const seen = new Map<string, Ballot>()
  for (const { changed } of news)
    for (const [cell, ballot] of changed) seen.set(cell, higher(seen.get(cell) ?? NO_BALLOT, ballot))
  const peers = new Set(news.map(({ peer }) => peer))
  /** Whether the reader's position in this member's arrival log is already past the row's arrival. */
  const isKnownFrom = ({ peer, log, position }: { peer: string; log: string; position: number }): boolean =>
    peers.has(peer) && log === known[peer]![0] && position <= known[peer]![1]
  const entries: [string, E | null][] = []
  const all = [...seen]
  for (let index = 0; index < all.length; index += ROWS_AT_ONCE) {
    const part = all.slice(index, index + ROWS_AT_ONCE)
    const asked = port.askRows(part.map(([cell]) => cell))
    const { good } = await poll(asked, (answer) => answer !== undefined)
    const entryOf = async ([cell, ballot]: [string, Ballot], at: number): Promise<[string, E | null] | undefined> => {
      const held = good.map((answer) => ({
        peer: answer!.peer,
        log: answer!.log,
        row: answer!.rows[at]![0],
        position: answer!.rows[at]![1]
      }))
      const same = held.filter(({ row }) => row !== null && row.heard !== true && row.ballot === ballot)
      if (same.some(isKnownFrom)) return undefined
      const isAgreed = same.length >= majorityOf(asked.length)
      return [cell, isAgreed ? same[0]!.row!.entry : await port.read(cell, ballot)]
    }
    for (const entry of await Promise.all(part.map(entryOf))) if (entry !== undefined) entries.push(entry)
  }
  return entries
}

const positionsOf = (news: readonly News[]): Positions =>
  Object.fromEntries(news.flatMap(({ peer, log }) => (log === null ? [] : [[peer, log]])))

/** Encodes the positions. The prefix is included because the positions are valid only for keys with that prefix. */
const encodePositions = (prefix: string, positions: Positions): string =>
  Buffer.from(JSON.stringify([prefix, positions])).toString('base64url')

function decodePositions(text: string | undefined, prefix: string, members: readonly string[]): Positions {
  if (typeof text !== 'string' || text.length > MAX_POSITION_LENGTH) return {}
  try {
    const [known, positions] = JSON.parse(Buffer.from(text, 'base64url').toString())
    if (known !== prefix) return {}
    return Object.fromEntries(
      members.flatMap((peer) => {
        const [log, position] = positions[peer] ?? []
        return typeof log === 'string' && Number.isSafeInteger(position) ? [[peer, [log, position]]] : []
      })
    )
  } catch {
    // Treat a malformed position like a missing one.
    return {}
  }
}
