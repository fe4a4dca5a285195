/** Pages of keys as the group has them (SPEC E8). */
import { CallError } from '../../../src/errors.ts'
import { compareKeys } from '../../../src/versions/key-order.ts'
import type { Entry, Page, PageQuery, Row } from './acceptor.ts'
import { majorityOf, poll } from './quorum.ts'

const MAX_LISTED = 500

/**
 * Cells after `after` that have a value, in order. Where the members of a majority hold the same row, and it is `plain`,
 * that is the answer; otherwise the key is read as any other. One page of each member reaches only so far: beyond the
 * shortest reach the answer is not known yet, and the next pages are requested.
 */
export async function collect<E extends Entry>(
  query: { prefix?: string; after?: string; limit?: number },
  ask: (query: PageQuery) => Promise<Page<E>>[],
  read: (cell: string) => Promise<E | null>,
  hasValue: (entry: E) => boolean,
  plain: (entry: E) => boolean = () => true
): Promise<[cell: string, entry: E][]> {
  const limit = Math.max(1, Math.min(query.limit ?? MAX_LISTED, MAX_LISTED))
  const found: [string, E][] = []
  for (let after: string | null = query.after ?? ''; after !== null && found.length < limit; ) {
    const pages: Page<E>[] = await majorityOfPages(ask({ prefix: query.prefix ?? '', after }))
    const reach =
      pages
        .map((page) => page.next)
        .filter((next) => next !== null)
        .sort(compareKeys)[0] ?? null
    const rows = new Map<string, Row<E>[]>()
    for (const page of pages) {
      for (const [cell, row] of page.rows) {
        if (reach === null || compareKeys(cell, reach) <= 0) rows.set(cell, [...(rows.get(cell) ?? []), row])
      }
    }
    for (const [cell, held] of [...rows].sort(([a], [b]) => compareKeys(a, b))) {
      if (found.length === limit) break
      const same = held.length === pages.length && held.every((row) => !row.heard && row.ballot === held[0]!.ballot)
      const entry = same && plain(held[0]!.entry) ? held[0]!.entry : await read(cell)
      if (entry && hasValue(entry)) found.push([cell, entry])
    }
    after = reach
  }
  return found
}

async function majorityOfPages<E extends Entry>(answers: Promise<Page<E>>[]): Promise<Page<E>[]> {
  const needed = majorityOf(answers.length)
  const { good, failures } = await poll(answers, ({ joined }) => joined)
  if (good.length >= needed) return good.slice(0, needed)
  throw new CallError('OutcomeUnknown', 'no majority of the group answered; try again', { cause: failures[0] })
}
