/** Lists the keys of a group by merging pages from a majority of its members (SPEC E8). */
import { compareKeys } from '../../../src/versions/key-order.ts'
import type { Entry, Page, PageQuery } from './acceptor.ts'
import { majorityOf, NoMajority, poll } from './quorum.ts'
import { untilMajority } from './register.ts'

const MAX_LISTED = 500

/**
 * Returns the cells after `after` that have a value, in key order.
 *
 * If a majority holds the same row and `plain` accepts its entry, that entry is used directly. Otherwise the key is read with
 * `read`. The members' pages may end at different keys. Only keys up to the lowest of those final keys are used, and the next
 * pages start from there.
 * @param retry repeats the request for a page while too few members respond
 */
export async function collect<E extends Entry>(
  query: { prefix?: string; after?: string; limit?: number },
  ask: (query: PageQuery) => Promise<Page<E>>[],
  read: (cell: string) => Promise<E | null>,
  hasValue: (entry: E) => boolean,
  plain: (entry: E) => boolean = () => true,
  retry: <R>(request: () => Promise<R>) => Promise<R> = untilMajority
): Promise<[cell: string, entry: E][]> {
  const limit = Math.max(1, Math.min(query.limit ?? MAX_LISTED, MAX_LISTED))
  const found: [string, E][] = []
  for (let after: string | null = query.after ?? ''; after !== null && found.length < limit;) {
    const asked: PageQuery = { prefix: query.prefix ?? '', after }
    const pages: Page<E>[] = await retry(() => majorityOfPages(ask(asked)))
    const reach =
      pages
        .map((page) => page.next)
        .filter((next) => next !== null)
        .sort(compareKeys)[0] ?? null
    const covered = pages
      .flatMap(({ rows }) => rows)
      .filter(([cell]) => reach === null || compareKeys(cell, reach) <= 0)
    const byCell = Map.groupBy(covered, ([cell]) => cell)
    for (const cell of [...byCell.keys()].sort(compareKeys)) {
      const held = byCell.get(cell)!.map(([, row]) => row)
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
  throw new NoMajority(failures)
}
