/**
 * What has changed since a reader asked last (SPEC E14). The reader has a position in the log of each member. A value that the group
 * agreed on was accepted by a majority, so one of any majority that is asked has it after that position.
 */
import { serialize } from 'node:v8'
import { CallError } from '../../../src/errors.ts'
import type { Entry } from './acceptor.ts'
import { type Ballot, higher, NO_BALLOT } from './ballot.ts'
import type { News, NewsQuery, PlacedRows, Positions } from './member.ts'
import { majorityOf, poll } from './quorum.ts'

/** Keys of one answer. */
const MAX_CHANGES = 500
const ROWS_AT_ONCE = 100
/** Of one answer, which callers get as the result of a call. That has 8 MiB at most. */
const MAX_BYTES = 4 * 1024 * 1024
/** The others are waited for so long, so that the reader is up to date with all that run, and any of them may be away next. ms */
const PATIENCE_MS = 50
/** A position takes some 100 bytes for each member. Callers pass on what their own clients sent, so it may be anything. */
const MAX_POSITION_LENGTH = 16 * 1024

export interface ChangesPort<E extends Entry> {
  members(): string[]
  /** Members whose code an earlier release packed answer nothing to this and to the next question. */
  askNews(query: NewsQuery): Promise<News | undefined>[]
  askRows(cells: string[]): Promise<PlacedRows<E> | undefined>[]
  /** @param seen ballot of a row that a member has: the answer is what the group agreed on after it */
  read(cell: string, seen: Ballot): Promise<E | null>
  pause(ms: number): Promise<void>
}

export interface ChangedCells<E extends Entry> {
  /** Undefined: no majority knows the position. */
  cells: [cell: string, entry: E | null][] | undefined
  more: boolean
  after: string
}

type KnownNews = News & Required<Pick<News, 'changed'>>

const isKnown = (news: News | undefined): news is KnownNews => news?.votes === true && news.changed !== undefined
/** Its log is new to the reader. */
const isNew = (news: News | undefined): news is News => hasLog(news) && !isKnown(news)
const hasLog = (news: News | undefined): news is News => news?.votes === true && news.log !== null

/** @param most keys that each member names */
export async function changedCells<E extends Entry>(
  query: { prefix?: string | undefined; after?: string | undefined },
  port: ChangesPort<E>,
  most = MAX_CHANGES
): Promise<ChangedCells<E>> {
  const { prefix = '', after } = query
  const members = port.members()
  const known = positionsIn(after, prefix, members)
  const limit = Math.min(most, Math.max(1, Math.floor(MAX_CHANGES / members.length)))
  const asked = port.askNews({ prefix, after: known, limit })
  const heard: (News | undefined)[] = []
  const all = Promise.allSettled(asked.map(async (one) => heard.push(await one)))
  await Promise.race([all, port.pause(PATIENCE_MS)])
  const { failures } = await poll(asked, isKnown)
  const news = heard.filter(isKnown)
  if (news.length < majorityOf(asked.length)) {
    await poll(asked, hasLog)
    if (heard.length < majorityOf(asked.length))
      throw new CallError('OutcomeUnknown', 'no majority of the group answered; try again', { cause: failures[0] })
    // The reader lists next, which may miss what arrived at one member only. So a known position stays where it is.
    return { cells: undefined, more: false, after: textOf(prefix, { ...known, ...positionsOf(heard.filter(isNew)) }) }
  }
  // Members that answer later may have changes that are not looked at here.
  const others = heard.filter(isNew)
  const cells = await entriesOf(news, known, port)
  // Positions are known only for whole answers of members, so these have to be shorter.
  if (limit > 1 && cells.length > 1 && serialize(cells).length > MAX_BYTES)
    return changedCells(query, port, Math.floor(limit / 2))
  const more = news.some((one) => one.more)
  // The reader has seen all that was agreed on before, so it may also go on at members whose logs are new to it.
  const reached = more ? news : [...news, ...others]
  return { cells, more, after: textOf(prefix, { ...known, ...positionsOf(reached) }) }
}

/** What the group agreed on for the keys that members name, without those that the reader knows from another member. */
async function entriesOf<E extends Entry>(
  news: readonly KnownNews[],
  known: Positions,
  port: ChangesPort<E>
): Promise<[string, E | null][]> {
  const seen = new Map<string, Ballot>()
  for (const { changed } of news)
    for (const [cell, ballot] of changed) seen.set(cell, higher(seen.get(cell) ?? NO_BALLOT, ballot))
  const peers = new Set(news.map(({ peer }) => peer))
  /** Whether the reader has asked this member since the row arrived there. */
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

/** With its prefix, since the reader knows nothing of other keys. */
const textOf = (prefix: string, positions: Positions): string =>
  Buffer.from(JSON.stringify([prefix, positions])).toString('base64url')

function positionsIn(text: string | undefined, prefix: string, members: readonly string[]): Positions {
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
    // An unknown position, as if there were none.
    return {}
  }
}
