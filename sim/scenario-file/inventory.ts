/**
 * Parses an inventory, which lists the peers of a fleet as a spreadsheet export or as the output of `upstart status --json`.
 * Some columns, such as `group` and `up`, have a special meaning. All other columns become labels.
 */

import { z } from 'zod'
import { nearest } from '../../src/did-you-mean.ts'
import type { Refusal } from '../../src/errors.ts'
import { show } from '../../src/field-issues.ts'
import { MAX_GROUP_MEMBERS } from '../../src/names.ts'
import { formatCommand, upstart } from '../../src/remedy.ts'
import { parseDuration } from '../../src/schedule/duration.ts'
import type { ListedPeer } from '../environment.ts'
import { translated } from './foreign-columns.ts'
import { malformed, parseJson } from './input-files.ts'
import { type DecimalSign, decimalSignOf, parseNumber, parseRateUnit, simple } from './inventory-cells.ts'
import { normalText, parseTable, type TableRow } from './table.ts'
import {
  DAYS_FORM,
  dailyOnlineMs,
  isTimeZone,
  noTimeZone,
  onlineTimes,
  parseDays,
  parseTimeOfDay,
  TIME_OF_DAY_FORM
} from './times-of-day.ts'

/** The peers in the order of the file. Labels are named after their columns. */
export interface PeerList {
  peers: ListedPeer[]
  /** The names of all labels. */
  labels: string[]
  /**
   * If a live fleet runs several versions, this lists them in ascending order. Each peer's version is then stored in its
   * `version` label.
   */
  versions?: number[]
}

/** The accepted names of each special column, in lower case and without spaces, hyphens or underscores. */
const MEANINGS = {
  name: ['name', 'peer', 'id', 'host', 'hostname', 'node'],
  group: ['group'],
  up: ['up', 'upload', 'uplink', 'upstream'],
  down: ['down', 'download', 'downlink', 'downstream'],
  timezone: ['timezone', 'tz'],
  on: ['on', 'from', 'opens', 'onlinefrom'],
  off: ['off', 'to', 'closes', 'onlineto'],
  days: ['days'],
  session: ['session', 'onlinefor'],
  capacity: ['capacity'],
  count: ['count']
} as const
type Meaning = keyof typeof MEANINGS

/** The maximum number of peers in one row. A larger count is assumed to be a typo. */
const MAX_COUNT = 10_000_000

interface Column {
  index: number
  name: string
  meaning: Meaning | 'label'
  /** The unit that the header specifies, in bytes per millisecond. */
  unit: number | undefined
}

/** @throws Refusal Malformed, with the row, the column, the cause and a fix */
export function parseInventory(name: string, bytes: Uint8Array): PeerList {
  const text = normalText(name, bytes)
  const list = /^\s*[[{]/.test(text) ? parseStatus(name, text) : parseRows(name, parseTable(name, text))
  if (list.peers.length === 0) throw malformed(name, 'it lists no peers', 'add one row per peer')
  for (const [group, count] of groupSizes(list)) {
    if (count <= MAX_GROUP_MEMBERS) continue
    const fix = 'a group is a set of replicas, so rename the "group" column if it means something else'
    throw malformed(name, `group "${group}" has ${count} members, but the limit is ${MAX_GROUP_MEMBERS}`, fix)
  }
  return list
}

/** Returns the number of members of each group. */
export function groupSizes({ peers }: PeerList): Map<string, number> {
  const sizes = new Map<string, number>()
  for (const { group } of peers) if (group !== null) sizes.set(group, (sizes.get(group) ?? 0) + 1)
  return sizes
}

// ---- tables

function parseRows(name: string, rows: TableRow[]): PeerList {
  const filled = ({ cells }: TableRow) => cells.filter((cell) => cell !== '')
  // Skip any title rows above the header. A title fills only one cell.
  const isWide = rows.some((row) => filled(row).length > 1)
  const head = rows.findIndex((row) => !isWide || filled(row).length > 1 || meaningOf(filled(row)[0]!) !== 'label')
  if (head < 0) return { peers: [], labels: [] }
  const body = rows.slice(head + 1)
  const columns = parseColumns(name, rows[head]!, body)
  checkTitles(name, rows[head]!.number, columns, body)
  const remark = body.findLast((row, index) => isRemark(filled(row), row, isWide ? body[index - 1] : undefined))
  if (remark !== undefined)
    throw malformed(
      name,
      `row ${remark.number}: ${show(filled(remark)[0])} would be counted as a peer`,
      'delete the row'
    )
  const numbers = columns.filter(({ meaning }) => ['up', 'down', 'capacity'].includes(meaning))
  const sign = decimalSignOf(body.flatMap(({ cells }) => numbers.map(({ index }) => cells[index] ?? '')))
  const peers: ListedPeer[] = []
  const rowOf = new Map<string, number>()
  for (const row of body) {
    const reader = new RowReader(name, row, columns, sign)
    const peer = reader.peer()
    const twin = peer.name === null ? undefined : rowOf.get(peer.name)
    if (twin !== undefined) {
      const text = `row ${row.number}: ${show(peer.name)} is already listed in row ${twin}`
      const fix = 'give each peer a unique name, or use one row with a "count" column'
      throw malformed(name, text, fix)
    }
    if (peer.name !== null) rowOf.set(peer.name, row.number)
    for (let left = reader.count(); left > 0; left--) peers.push(peer)
  }
  return { peers, labels: columns.flatMap((one) => (one.meaning === 'label' ? [one.name] : [])) }
}

/** Detects a row of totals or a footer. A footer is a single cell that follows an empty row or lacks the other columns. */
function isRemark([text = '', ...more]: string[], { number, cells }: TableRow, before: TableRow | undefined): boolean {
  if (/^(?:grand )?(?:totals?|sum):?$/i.test(text)) return true
  if (more.length > 0 || before === undefined || before.cells.length === 1) return false
  return number > before.number + 1 || (cells.length === 1 && /\s|^\W+$/.test(text))
}

function meaningOf(title: string): Column['meaning'] {
  const found = Object.entries(MEANINGS).find(([, names]) => (names as readonly string[]).includes(simple(title)))
  return (found?.[0] as Meaning | undefined) ?? 'label'
}

/** Splits a header such as "up (Mbit/s)", "Up [Mbit/s]", "up in Mbit/s" or "up_mbit" into its name and its unit. */
function splitHeader(header: string): [title: string, unit?: string] {
  const found =
    /^(.+?)\s*[([]([^)\]]*)[)\]]$/.exec(header) ??
    /^(.+?)(?:\s+in\s+|[\s_]+)([kmg]?b(?:its?)?(?:\/s|ps)?)$/i.exec(header)
  return found === null ? [header] : [found[1]!, found[2]]
}

function parseColumns(name: string, { number, cells }: TableRow, body: readonly TableRow[]): Column[] {
  const width = Math.max(cells.length, ...body.slice(0, 1000).map((row) => row.cells.length))
  const columns: Column[] = []
  for (let index = 0; index < width; index++) {
    // NFKC converts the full-width brackets and letters that some keyboards produce.
    const written = (cells[index] ?? '').normalize('NFKC')
    if (written === '') {
      const first = body.find((row) => (row.cells[index] ?? '') !== '')
      if (first === undefined) continue
      const text = `column ${index + 1} has no header, but contains ${show(first.cells[index])} in row ${first.number}; add a header in row ${number}`
      throw malformed(name, text)
    }
    const [title, unit] = splitHeader(written)
    const bytesPerMs = unit === undefined ? undefined : parseRateUnit(unit)
    const meaning = meaningOf(title)
    const column = { index, meaning, unit: bytesPerMs, name: written }
    const twin = columns.find((one) =>
      meaning === 'label' ? simple(one.name) === simple(written) : one.meaning === meaning
    )
    if (twin !== undefined) {
      const text = `columns "${twin.name}" and "${written}" ${meaning === 'label' ? 'have the same name' : `both mean "${meaning}"`}`
      throw malformed(name, `row ${number}: ${text}`, 'rename or delete one of them')
    }
    columns.push(column)
  }
  return columns
}

/** Recognises the values of special columns. This helps to detect a misspelt header, which would silently turn a column into a label. */
const CELLS: Partial<Record<Meaning, (text: string, column: Column) => boolean>> = {
  up: isRate,
  down: isRate,
  timezone: (text) => text.includes('/') && isTimeZone(text),
  on: isClockTime,
  off: isClockTime,
  days: (text) => parseDays(text) !== undefined,
  session: (text) => parseDuration(text.toLowerCase()) !== undefined
}
/** The minimum length of a name for fuzzy matching. Shorter names resemble too many other words. */
const MIN_SIMILAR = 4

/** Returns whether a cell is clearly a time of day. A bare number such as 8 could mean anything. */
function isClockTime(text: string): boolean {
  return !/^\d+$/.test(text) && parseTimeOfDay(text) !== undefined
}

function isRate(text: string, { unit }: Column): boolean {
  const [, own = ''] = /^[\d.,'\s]+(.*)$/.exec(text) ?? []
  return (own === '' ? unit : parseRateUnit(own)) !== undefined
}

/** @throws Refusal Malformed if the name or the values of a label column suggest that it was meant to be a special column */
function checkTitles(name: string, row: number, columns: readonly Column[], body: readonly TableRow[]): void {
  const cellsOf = ({ index }: Column) => body.map(({ cells }) => cells[index] ?? '').filter((text) => text !== '')
  const hasTimes = (column: Column) => cellsOf(column).length > 0 && cellsOf(column).every(isClockTime)
  const times = columns.filter((one) => one.meaning === 'label' && hasTimes(one))
  const lacks = (...meanings: string[]) => meanings.some((one) => !columns.some(({ meaning }) => meaning === one))
  for (const column of columns) {
    if (column.meaning !== 'label') continue
    const [cell] = cellsOf(column)
    if (cell === undefined) continue
    const [title] = splitHeader(column.name)
    const known = translated(title)
    const unknown = `row ${row}: column "${title}" is not recognised`
    if (known !== undefined && lacks(meaningOf(known)))
      throw malformed(name, `${unknown} and would be treated as a label`, `rename it to "${known}"`)
    const refusal = (fix: string) => malformed(name, `${unknown}, and ${show(cell)} does not look like a label`, fix)
    for (const [meaning, fits] of Object.entries(CELLS)) {
      if (!lacks(meaning) || !fits(cell, column)) continue
      const similar = similarName(title, MEANINGS[meaning as Meaning])
      if (similar !== undefined) throw refusal(`did you mean ${similar}?`)
    }
    if (lacks('up', 'down') && isSpeed(cell, column)) throw refusal('rename the column to "up" or "down", or delete it')
    if (lacks('timezone') && CELLS.timezone!(cell, column))
      throw refusal('rename the column to "time zone", or delete it')
    if (lacks('on', 'off') && times.length === 2 && times.includes(column))
      throw refusal('rename the column to "opens" or "closes", or delete it')
    if (lacks('on') && /^\d\d?[:.]\d\d\s*[-–]\s*\d\d?[:.]\d\d$/.test(cell))
      throw refusal('split it into the columns "opens" and "closes"')
  }
}

/** Finds a column name that appears in the title, or that the title misspells. For example, the title "Upload speed" yields "upload". */
function similarName(title: string, names: readonly string[]): string | undefined {
  const words = title.toLowerCase().split(/[^\p{L}]+/u)
  const long = names.filter((one) => one.length >= MIN_SIMILAR)
  return (
    nearest(title, long) ?? names.find((one) => words.includes(one)) ?? long.find((one) => simple(title).includes(one))
  )
}

/** Returns whether the header or the cell has a bandwidth unit. A plain "GB" is a size, not a bandwidth. */
function isSpeed(text: string, column: Column): boolean {
  const [, unit] = splitHeader(column.name)
  const [, own = ''] = /^[\d.,'\s]+(.*)$/.exec(text) ?? []
  return isRate(text, column) && /bit|\/s|ps/i.test(own === '' ? (unit ?? '') : own)
}

/** Reads the cells of one row. */
class RowReader {
  readonly #file: string
  readonly #row: TableRow
  readonly #columns: readonly Column[]
  readonly #sign: DecimalSign

  constructor(file: string, row: TableRow, columns: readonly Column[], sign: DecimalSign) {
    this.#file = file
    this.#row = row
    this.#columns = columns
    this.#sign = sign
  }

  peer(): ListedPeer {
    const labels = this.#columns.flatMap((column) => {
      const value = this.#textOf(column)
      return column.meaning === 'label' && value !== null ? [[column.name, value] as const] : []
    })
    return {
      name: this.#text('name'),
      group: this.#text('group'),
      labels: Object.fromEntries(labels),
      upBytesPerMs: this.#rate('up'),
      downBytesPerMs: this.#rate('down'),
      capacity: this.#capacity(),
      timezone: this.#read('timezone', (text) => (isTimeZone(text) ? text : undefined), noTimeZone),
      online: this.#online()
    }
  }

  count(): number {
    const isCount = (count: number | null) => count === null || (Number.isInteger(count) && count <= MAX_COUNT)
    const count = this.#number('count')
    if (!isCount(count)) throw this.#refusal('count', `${count} is not a valid number of peers; enter a whole number`)
    if ((count ?? 1) > 1 && this.#text('group') !== null)
      throw this.#refusal('count', 'a count cannot be combined with a group; add one row per member')
    return count ?? 1
  }

  #capacity(): number | null {
    const capacity = this.#number('capacity')
    if (capacity === 0)
      throw this.#refusal('capacity', 'the capacity must be greater than 0; leave the cell empty for no limit')
    return capacity
  }

  #online(): ListedPeer['online'] {
    const noTime = (text: string) => `${show(text)} is not ${TIME_OF_DAY_FORM}`
    const from = this.#read('on', parseTimeOfDay, noTime)
    const to = this.#read('off', parseTimeOfDay, noTime)
    const days = this.#read('days', parseDays, (text) => `${show(text)} is not ${DAYS_FORM}`)
    const duration = (text: string) => parseDuration(text.toLowerCase())
    const session = this.#read('session', duration, (text) => `${show(text)} is not a duration like 20m`)
    if ((from === null) !== (to === null)) {
      const [there, missing] = from === null ? (['off', 'on'] as const) : (['on', 'off'] as const)
      throw this.#refusal(
        there,
        `the "${missing}" time is missing; enter both times, or neither if the peer is always online`
      )
    }
    if (from === null && days === null && session === null) return null
    const times = onlineTimes(from ?? undefined, to ?? undefined, days ?? undefined, session ?? undefined)
    if (session !== null && session > dailyOnlineMs(times))
      throw this.#refusal(
        'session',
        "the session is longer than the peer's online hours; leave the cell empty if the peer stays online the whole time"
      )
    return times
  }

  #column(meaning: Meaning): Column | undefined {
    return this.#columns.find((one) => one.meaning === meaning)
  }

  /** Returns the content of a cell, or null if it is empty. */
  #textOf({ index }: Column): string | null {
    // Spreadsheets export a string that looks like a number as ="007".
    const cell = (this.#row.cells[index] ?? '').replace(/^="(.*)"$/, '$1')
    return cell === '' ? null : cell
  }

  #text(meaning: Meaning): string | null {
    const column = this.#column(meaning)
    return column === undefined ? null : this.#textOf(column)
  }

  #read<T>(meaning: Meaning, parse: (text: string) => T | undefined, wrong: (text: string) => string): T | null {
    const text = this.#text(meaning)
    if (text === null) return null
    const value = parse(text)
    if (value === undefined) throw this.#refusal(meaning, wrong(text))
    return value
  }

  #number(meaning: Meaning, text: string | null = this.#text(meaning)): number | null {
    if (text === null) return null
    const number = parseNumber(text, this.#sign)
    if (number === undefined)
      throw this.#refusal(meaning, `${show(text)} is not a number; enter a number, or leave the cell empty`)
    if (Number.isNaN(number)) {
      const [whole, thousands] = text.trim().split(/[.,]/) as [string, string]
      const sign = text.includes('.') ? 'point' : 'comma'
      const both = `${whole}${thousands} or ${Number(`${whole}.${thousands}`)}`
      throw this.#refusal(meaning, `${show(text)} could mean ${both}; write it without the ${sign}`)
    }
    return number
  }

  /** Returns a bandwidth in bytes per millisecond. */
  #rate(meaning: 'up' | 'down'): number | null {
    const text = this.#text(meaning)
    if (text === null) return null
    // NFKC converts the full-width digits that East Asian input methods produce.
    const [, digits = '', unit = ''] = /^([\d.,'\s]*(?:E[+-]?\d+)?)\s*(.*)$/.exec(text.normalize('NFKC'))!
    const column = this.#column(meaning)!
    if (digits === '')
      throw this.#refusal(
        meaning,
        `${show(text)} is not a speed; enter a value such as "50 Mbit/s", or leave the cell empty for no limit`
      )
    const bytesPerMs = unit === '' ? column.unit : parseRateUnit(unit)
    if (bytesPerMs === undefined) {
      const wrong = unit === '' ? `${show(text)} has no unit` : `${show(unit)} is not a unit of speed`
      throw this.#refusal(
        meaning,
        `${wrong}; enter a value such as "50 Mbit/s", or name the column "${meaning} (Mbit/s)"`
      )
    }
    const rate = this.#number(meaning, digits)! * bytesPerMs
    if (rate <= 0)
      throw this.#refusal(meaning, 'the bandwidth must be greater than 0; leave the cell empty for no limit')
    return rate
  }

  #refusal(meaning: Meaning, text: string): Refusal {
    const column = this.#column(meaning)?.name ?? meaning
    return malformed(this.#file, `row ${this.#row.number}, column "${column}": ${text}`)
  }
}

// ---- the live fleet

/** The part of the output of `upstart status --json` that is used here. */
const statusSchema = z.object({
  peers: z.array(
    z.object({
      peer: z.string(),
      name: z.string().nullish(),
      group: z.string().nullable(),
      labels: z.record(z.string(), z.string()),
      left: z.boolean().optional(),
      excluded: z.boolean().optional(),
      gone: z.boolean().optional(),
      objects: z.record(z.string(), z.object({ version: z.number() })).default({})
    })
  )
})

function parseStatus(name: string, text: string): PeerList {
  const fix = `specify a CSV file, or a file with the output of "${formatCommand(upstart`status --json`)}"`
  const parsed = statusSchema.safeParse(parseJson(name, text, fix))
  if (!parsed.success) {
    const [issue] = parsed.error.issues
    throw malformed(name, `${issue!.path.join('.') || 'it'}: ${issue!.message}`, fix)
  }
  const there = parsed.data.peers.filter((one) => one.left !== true && one.excluded !== true && one.gone !== true)
  // Each class has its own version, so the fleet is mixed only if a single class runs several versions.
  const names = new Set(there.flatMap(({ objects }) => Object.keys(objects)))
  const versionsOf = (object: string) => new Set(there.flatMap(({ objects }) => objects[object]?.version || []))
  const mixed = [...names].find((object) => versionsOf(object).size > 1)
  const versions = mixed === undefined ? [] : [...versionsOf(mixed)].sort((a, b) => a - b)
  const peers = there.map((one): ListedPeer => {
    const rest = { upBytesPerMs: null, downBytesPerMs: null, capacity: null, timezone: null, online: null }
    const version = mixed === undefined ? 0 : (one.objects[mixed]?.version ?? 0)
    const labels = version === 0 ? one.labels : { version: String(version), ...one.labels }
    return { name: one.name ?? one.peer, group: one.group, labels, ...rest }
  })
  const labels = [...new Set(peers.flatMap((one) => Object.keys(one.labels)))]
  return { peers, labels, ...(mixed === undefined ? {} : { versions }) }
}
