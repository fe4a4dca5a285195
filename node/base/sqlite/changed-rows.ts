/**
 * Finds the rows of a database that a later version of its file may have changed, from the pages that differ (SPEC L55).
 *
 * A table is a B-tree, and its rows are in the leaves. A row is unchanged if its leaf has the same bytes, if that leaf is still in the
 * tree, and if none of its overflow pages has changed. The second condition matters, because SQLite need not erase a page that it
 * frees. Only the interior pages are read for this, which are about one in 400.
 */
import type { DatabaseSync } from 'node:sqlite'
import type { DatabasePages } from './database-pages.ts'

/** The rowids above the first number, up to and including the second. Null stands for no limit. */
export type RowidRange = [after: bigint | null, last: bigint | null]

const INTERIOR_INDEX = 2
const INTERIOR_TABLE = 5
/** The first byte of the interior pages and the leaves of tables with rowids. */
const TABLE_PAGES: ReadonlySet<number> = new Set([INTERIOR_TABLE, 13])
/** Indexes and tables without rowids have two further kinds of pages. */
const TREE_PAGES: ReadonlySet<number> = new Set([...TABLE_PAGES, INTERIOR_INDEX, 10])
/** An overflow page begins with a page number. In a larger database, its first byte could be mistaken for one of the above. */
const MAX_TYPED_PAGES = 2 ** 25
/** SQLite refuses deeper trees. */
const MAX_DEPTH = 20

const isInterior = (page: Buffer): boolean => page[0] === INTERIOR_TABLE || page[0] === INTERIOR_INDEX

function listChildren(page: Buffer): number[] {
  if (!isInterior(page)) return []
  // The service is down while this runs for every leaf, and the methods of Buffer take several times as long.
  const view = new DataView(page.buffer, page.byteOffset, page.length)
  const count = view.getUint16(3)
  const children: number[] = []
  for (let number = 0; number < count; number++) children.push(view.getUint32(view.getUint16(12 + 2 * number)))
  children.push(view.getUint32(8))
  return children
}

/** Returns the highest rowid that a child of an interior page can have, unless it is the last child. */
function readKey(page: Buffer, number: number): bigint {
  const start = page.readUInt16BE(12 + 2 * number) + 4
  let key = 0n
  for (let at = start; at < start + 8; at++) {
    key = (key << 7n) | BigInt(page[at]! & 0x7f)
    if (page[at]! < 0x80) return key
  }
  return BigInt.asIntN(64, (key << 8n) | BigInt(page[start + 8]!))
}

/** All leaves of a tree have the same depth. */
function heightOf(pages: DatabasePages, root: number): number {
  let page = root
  for (let height = 0; height < MAX_DEPTH; height++) {
    const [first] = listChildren(pages.read(page))
    if (first === undefined) return height
    page = first
  }
  throw new RangeError('a tree of the database is too deep')
}

/**
 * Returns ascending ranges with the rows of one database whose leaves the other one lacks.
 * @param placed receives the changed pages that are found in the tree
 */
function listRanges(
  root: number,
  own: DatabasePages,
  other: DatabasePages,
  changed: ReadonlySet<number>,
  placed: Set<number>
): RowidRange[] {
  const ranges: RowidRange[] = []
  const add = ([after, last]: RowidRange): void => {
    const previous = ranges.at(-1)
    if (previous?.[1] === after) previous[1] = last
    else ranges.push([after, last])
  }
  // This visits only the pages that are in both trees.
  const visit = (number: number, height: number, range: RowidRange): void => {
    const isChanged = changed.has(number)
    if (isChanged) placed.add(number)
    if (height === 0) return isChanged ? add(range) : undefined
    const page = own.read(number)
    const hasRowids = page[0] === INTERIOR_TABLE
    // A table without rowids has rows in its interior pages too.
    if (isChanged && !hasRowids) return add(range)
    const children = listChildren(page)
    const isIntact = height === 1 && !isChanged && !children.some((child) => changed.has(child))
    if (isIntact) return
    const kept = isChanged ? new Set(listChildren(other.read(number))) : undefined
    for (const [at, child] of children.entries()) {
      const isKept = kept?.has(child) ?? true
      if (isKept && height === 1 && !changed.has(child)) continue
      const after = hasRowids && at > 0 ? readKey(page, at - 1) : range[0]
      const last = hasRowids && at < children.length - 1 ? readKey(page, at) : range[1]
      if (isKept) visit(child, height - 1, [after, last])
      else add([after, last])
    }
  }
  visit(root, heightOf(own, root), [null, null])
  return ranges
}

type Tree = { name: string; rootpage: number }

export interface ChangedRowsInit {
  /** A connection to the earlier database. */
  database: DatabaseSync
  before: DatabasePages
  after: DatabasePages
  changed: ReadonlySet<number>
}

/** The methods throw if the earlier database is damaged. */
export class ChangedRows {
  readonly #init: ChangedRowsInit
  /** The changed overflow pages whose tree is not known yet, and the trees that have not been searched for them. */
  #search: { pages: Set<number>; trees: Tree[] } | undefined
  /** The roots of the trees in which such a page was found. */
  readonly #overflowing = new Set<number>()
  /** The changed pages that have been found in a tree. */
  readonly #placed = new Set<number>()

  constructor(init: ChangedRowsInit) {
    this.#init = init
  }

  /**
   * Returns for each database the rows that the other one may lack, or undefined if that holds for all rows.
   * @param root the root page of a table in both databases
   */
  of(root: number): { before: RowidRange[]; after: RowidRange[] } | undefined {
    const { before, after, changed } = this.#init
    const mayHaveChanged = this.#mayHaveChangedPages(root)
    const rows = {
      before: mayHaveChanged ? listRanges(root, before, after, changed, this.#placed) : [],
      after: mayHaveChanged ? listRanges(root, after, before, changed, this.#placed) : []
    }
    const isAll = [...rows.before, ...rows.after].some(([first, last]) => first === null && last === null)
    return isAll || this.#hasChangedOverflow(root) ? undefined : rows
  }

  /** Returns the roots of all trees. Asking for the tables in this order spares the large ones a search. */
  listRoots(): number[] {
    return this.#listTrees().map(({ rootpage }) => rootpage)
  }

  /** A page belongs to one tree, so a table is unchanged once all changed pages of tables have been found in others. */
  #mayHaveChangedPages(root: number): boolean {
    const { before, changed } = this.#init
    const isOfTable = (page: number): boolean => TABLE_PAGES.has(before.read(page, 1)[0]!)
    return !isOfTable(root) || changed.values().some((page) => !this.#placed.has(page) && isOfTable(page))
  }

  /** An overflow page does not name its tree. The small trees are searched first, and usually account for all such pages. */
  #hasChangedOverflow(root: number): boolean {
    this.#search ??= { pages: this.#listChangedOverflowPages(), trees: this.#listTrees() }
    const { pages, trees } = this.#search
    while (pages.size > 0 && trees.some(({ rootpage }) => rootpage === root)) {
      const { name, rootpage } = trees.shift()!
      for (const { pageno } of this.#init.database.prepare('SELECT pageno FROM dbstat WHERE name = ?').iterate(name))
        if (pages.delete(Number(pageno))) this.#overflowing.add(rootpage)
    }
    return this.#overflowing.has(root)
  }

  /** The smallest come first. */
  #listTrees(): Tree[] {
    const { database, before } = this.#init
    const query = "SELECT name, rootpage FROM sqlite_schema WHERE rootpage > 0 UNION SELECT 'sqlite_schema', 1"
    const trees = (database.prepare(query).all() as Tree[]).map((tree) => ({
      ...tree,
      height: heightOf(before, tree.rootpage),
      width: listChildren(before.read(tree.rootpage)).length
    }))
    return trees.sort((a, b) => a.height - b.height || a.width - b.width)
  }

  #listChangedOverflowPages(): Set<number> {
    const { before, changed } = this.#init
    const header = before.read(1)
    const count = header.readUInt32BE(28)
    const hasPointerMaps = header.readUInt32BE(52) > 0
    const mapDistance = Math.floor((before.pageBytes - header[20]!) / 5) + 1
    const mayOverflow = (page: number): boolean => {
      if (page === 1 || (hasPointerMaps && page % mapDistance === 2)) return false
      return count >= MAX_TYPED_PAGES || !TREE_PAGES.has(before.read(page, 1)[0]!)
    }
    const pages = new Set([...changed].filter(mayOverflow))
    const trunks = new Set<number>()
    for (let trunk = header.readUInt32BE(32); pages.size > 0 && trunk > 0 && !trunks.has(trunk);) {
      const free = before.read(trunk)
      trunks.add(trunk)
      pages.delete(trunk)
      for (let at = 0; at < free.readUInt32BE(4); at++) pages.delete(free.readUInt32BE(8 + 4 * at))
      trunk = free.readUInt32BE(0)
    }
    return pages
  }
}
