/** Searches a service's past output for `upstart logs --since`. A night of output can be large, so the journal is streamed. */
import { Refusal, toRefusal } from '../../../src/errors.ts'
import type { OutputLine } from '../../peer/processes/output-log.ts'
import { findJournalStart, type RunScript, readJournal } from './journal.ts'
import type { HostLine } from './merged-logs.ts'

export interface PastSource {
  /** It is set only if the output of several hosts is merged. */
  host?: string
  object: string
  /** All lines that the peer has stored, including health checks. */
  stored: readonly OutputLine[]
  /** It is undefined if the peer does not run as the host's systemd unit. */
  run: RunScript | undefined
}

/** How far back the output of one host has been searched. */
export interface Reach {
  host?: string
  from: string
  /** Whether that is the time that was asked for. */
  isComplete: boolean
  /** The lines before this time are from the journal. */
  journalUntil?: string
  /** Why the journal could not be searched. */
  journalFailure?: string
}

export interface Past {
  /** It is final only after the lines have been read. */
  readonly reach: Reach
  lines: AsyncIterable<HostLine>
}

/** The journal query overlaps the stored output by this much, to check that the peer copies the service's lines to the journal at all. */
const OVERLAP_MS = 60_000
const NO_COPY = 'the journal has no copy of it from that time; a peer writes none at the log level warn or above'

const toText = (ms: number): string => new Date(ms).toISOString()

export async function openPast(source: PastSource, since: number, hidesChecks: boolean): Promise<Past> {
  const { host, object, stored, run } = source
  const named = host === undefined ? {} : { host }
  const oldest = stored.length === 0 ? Date.now() : Date.parse(stored[0]!.at)
  const start = oldest <= since || run === undefined ? undefined : await findJournalStart(run).catch(toRefusal)
  const usesJournal = typeof start === 'number' && start < oldest
  const from = Math.max(since, usesJournal ? start : oldest)
  let reach: Reach = { ...named, from: toText(from), isComplete: from === since }
  if (usesJournal) reach.journalUntil = toText(oldest)
  if (start instanceof Refusal) reach.journalFailure = start.problem
  async function* readOlder(): AsyncIterable<HostLine> {
    let hasCopy = false
    for await (const line of readJournal(run!, object, { since, until: oldest + OVERLAP_MS })) {
      hasCopy = true
      if (Date.parse(line.at) < oldest) yield { ...line, ...named }
    }
    if (!hasCopy) reach = { ...named, from: toText(oldest), isComplete: false, journalFailure: NO_COPY }
  }
  async function* read(): AsyncIterable<HostLine> {
    if (usesJournal) yield* readOlder()
    for (const line of stored)
      if (Date.parse(line.at) >= since && !(hidesChecks && line.isHealthCheck)) yield { ...line, ...named }
  }
  return {
    get reach(): Reach {
      return reach
    },
    lines: read()
  }
}

const formatUtc = (at: string): string => `${at.slice(0, 19).replace('T', ' ')} UTC`

export function describeReach({ host, from, isComplete, journalUntil, journalFailure }: Reach): string {
  const searched = `the output${host === undefined ? '' : ` of ${host}`} was searched`
  const journal =
    journalUntil === undefined
      ? ''
      : `. Lines before ${formatUtc(journalUntil)} are from the journal, which masks secrets and drops lines of a burst`
  if (isComplete) return `note: ${searched} back to ${formatUtc(from)}${journal}`
  const cause = journalFailure ?? 'neither the peer nor a journal that can be read here has anything older'
  return `warning: ${searched} only back to ${formatUtc(from)}, because ${cause}${journal}`
}

/** Merges the lines of several hosts in the order of their clocks, and holds only one line of each. */
export async function* mergePasts(pasts: readonly Past[]): AsyncIterable<HostLine> {
  const readers = pasts.map(({ lines }) => lines[Symbol.asyncIterator]())
  const heads = new Map<AsyncIterator<HostLine>, HostLine>()
  const advance = async (reader: AsyncIterator<HostLine>): Promise<void> => {
    const { done, value } = await reader.next()
    if (done === true) heads.delete(reader)
    else heads.set(reader, value)
  }
  try {
    await Promise.all(readers.map(advance))
    while (heads.size > 0) {
      const [reader, line] = [...heads].reduce((first, other) => (other[1].at < first[1].at ? other : first))
      yield line
      await advance(reader)
    }
  } finally {
    await Promise.all(readers.map((reader) => reader.return?.()))
  }
}
