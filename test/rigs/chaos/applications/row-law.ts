/**
 * Judges law 1 for one application on one host: a row that a client saw acknowledged disappears only after a command that was told to
 * give it up. Each function `givenUpBy…` states what one command may lose. No other command may lose anything.
 */
import type { Breach } from '../breach.ts'
import type { Edition } from './author.ts'

export interface Row {
  table: string
  key: string
  /** The number of the commit whose code has acknowledged the row. */
  edition: number
  /** When the acknowledgement arrived, in Unix milliseconds. */
  atMs: number
}

export type Waiver = (row: Row) => boolean

/** What the application responds when it is asked for its rows. */
export interface Listing {
  edition: number
  format: number
  /** Whether the code works on data of this format. */
  isWritable: boolean
  /** Whether the data lacks a migration of that code. */
  isUnmigrated?: boolean
  rows: string[]
}

/** A restore gives up what was written between the start of its backup and the restore. */
export const givenUpByRestore =
  (backupMs: number, restoreMs: number): Waiver =>
  ({ atMs }) =>
    atMs >= backupMs && atMs <= restoreMs

/**
 * An `undo` with `revert` gives up the tables that the restored commit lacks. A host may take the rollback much later, so the time of
 * a row does not matter. What a later commit writes to the same tables is protected again.
 */
export const givenUpByRevert =
  (restored: Edition, newest: Edition): Waiver =>
  ({ table, edition }) =>
    !restored.tables.includes(table) && edition <= newest.number

/** `undo --restore-data` gives up what a host that it names has written since the named time, until that host runs the restored code. */
export const givenUpByKeptData =
  (restored: Edition, newest: Edition, sinceMs: number, orderMs: number): Waiver =>
  ({ edition, atMs }) =>
    atMs >= sinceMs && (atMs <= orderMs || (edition > restored.number && edition <= newest.number))

export class RowLedger {
  /** The application and its host, such as "Shelf on p1". */
  readonly #place: string
  readonly #rows: Row[] = []
  readonly #waivers: Waiver[] = []

  constructor(place: string) {
    this.#place = place
  }

  add(row: Row): void {
    this.#rows.push(row)
  }

  waive(waiver: Waiver): void {
    this.#waivers.push(waiver)
  }

  /** Returns the rows that a listing must have if it is requested from now on. */
  listOwed(): Row[] {
    return this.#rows.filter((row) => !this.#waivers.some((isWaived) => isWaived(row)))
  }

  /** @param irreversible the formats on which a rehearsal has shown the earlier code to fail, before a host served them */
  judge(owed: readonly Row[], listing: Listing, irreversible: ReadonlySet<number>): Breach | undefined {
    const found = new Set(listing.rows)
    const lost = owed.map(({ table, key }) => `${table}/${key}`).filter((row) => !found.has(row))
    const place = `${this.#place} (edition ${listing.edition})`
    if (lost.length > 0) {
      const text = `${place} lacks ${lost.length} of ${owed.length} acknowledged rows, such as ${lost[0]}`
      return { law: 1, kind: 'rows are lost', text }
    }
    if (listing.isUnmigrated === true)
      return { law: 1, kind: 'rows are unusable', text: `${place} runs on data that lacks one of its migrations` }
    if (listing.isWritable || !irreversible.has(listing.format)) return undefined
    return {
      law: 1,
      kind: 'rows are unusable',
      text: `${place} runs code that a rehearsal has shown to fail on its rows`
    }
  }
}
