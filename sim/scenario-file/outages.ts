/** Parses a trace of when hosts go down and come back, and turns it into the faults of a run. */
import { FieldError, show } from '../../src/field-issues.ts'
import { Generator } from '../../src/prng.ts'
import { listedPeer } from '../inventory.ts'
import type { Fault, Scenario } from '../scenario.ts'
import { malformed } from './input-files.ts'
import type { PeerList } from './inventory.ts'
import type { Document } from './schema.ts'
import type { TableRow } from './table.ts'
import { cellOf, isBlank, MAX_TITLE_ROWS, parseTimedRows, splitUnit, TimedTable, to24Hours } from './timed-table.ts'
import { parseLocalTime } from './times-of-day.ts'

/** The times count from the start of the run. `upMs` is Infinity if the host never returns. */
interface Outage {
  downMs: number
  upMs: number
}

/** The outages of each host, in order and without overlaps. */
export type OutageTrace = Map<string, Outage[]>

/** "start" and "end" are missing on purpose, because many traces use them for the time in which a host is up. */
const COLUMNS = {
  host: /^(host|peer|node|machine|server)(name|id)?$|^name$/,
  down: /^(goes|went)?(down|offline)(at|from|since)?$/,
  up: /^(comes|came)?(up|back|online)(at|again)?$/,
  duration: /^(duration|downfor)$/
}
const IN_UTC = /[ _]\(?utc\)?$/i
const MONTHS = 'jan feb mar apr may jun jul aug sep oct nov dec'.split(' ')
const FORM = 'write one row for each outage, under the header "host,down,up" or "host,down,duration"'
/** No run lasts ten years, so a later time is a Unix time. */
const FIRST_DATE_MS = 10 * 365 * 86_400_000
const LAST_DATE_MS = Date.UTC(2201, 0)
/** As a replacement pattern, this leaves a date unchanged. */
const UNKNOWN_ORDER = '$&'
const OUTAGES_STREAM = 97

function findColumns(file: string, { cells, number }: TableRow): Record<keyof typeof COLUMNS, number> {
  // "down_time" is a point in time, whereas "downtime" is a duration.
  const titles = cells.map((cell) => splitUnit(cell.replace(IN_UTC, '').replace(/[ _]time(stamp)?/i, '')).title)
  const find = (name: keyof typeof COLUMNS): number => {
    const [first = -1, second] = [...titles.keys()].filter((at) => COLUMNS[name].test(titles[at]!))
    if (second === undefined) return first
    throw malformed(
      file,
      `row ${number}: ${show(cells[first])} and ${show(cells[second])} both mean "${name}"`,
      'rename one of them'
    )
  }
  return { host: find('host'), down: find('down'), up: find('up'), duration: find('duration') }
}

/** Returns how to rearrange dates such as 03/04/2026. They stay unreadable unless some date of the file shows which part is the day. */
function findDateOrder(rows: readonly TableRow[]): string {
  const has = (pattern: RegExp): boolean => rows.some(({ cells }) => cells.some((cell) => pattern.test(cell)))
  if (has(/^(1[3-9]|[23]\d)\/\d\d?\/\d{4}/)) return '$3-$2-$1'
  return has(/^\d\d?\/(1[3-9]|[23]\d)\/\d{4}/) ? '$3-$1-$2' : UNKNOWN_ORDER
}

function parseDate(text: string, zone: string, order: string): number | undefined {
  // Most cells without a year are durations, and a trace has millions of cells.
  if (!/\d{4}\D|\D\d{4}/.test(text)) return undefined
  const iso = to24Hours(text)
    .replace(/(?<=\d{4}),? (at )?/, ' ')
    .replace(/^([a-z]{3,})\.? (\d\d?),? /i, '$2 $1 ')
    .replace(/[ -]([a-z]{3})[a-z]*[ -]/i, (_, month: string) => `.${MONTHS.indexOf(month.toLowerCase()) + 1}.`)
    .replace(/^(\d\d?)\.(\d\d?)\.(\d{4})/, '$3-$2-$1')
    .replace(/^(\d\d?)\/(\d\d?)\/(\d{4})/, order)
    .replaceAll('/', '-')
    .replaceAll(/(?<=[ -])\d\b/g, '0$&')
    .replace(/ UTC$/, 'Z')
    .replace(/:\d\d(\.\d+)?[+-]\d\d$/, '$&:00')
  const [fraction = ''] = /(?<=:\d\d:\d\d)\.\d+/.exec(iso) ?? []
  const ms = parseLocalTime(iso.replace(fraction, ''), zone)
  return ms === undefined ? undefined : ms + Number(fraction) * 1000
}

function explainTime(text: string, order: string): [problem: string, fix: string] {
  if (order === UNKNOWN_ORDER && /^\d\d?\/\d\d?\/\d{4}/.test(text))
    return ['may begin with the day or with the month', 'write the dates like 2026-03-14']
  return ['is not an unambiguous time', 'write it like 90s, 1h30m or 2026-03-14 08:00:30']
}

function readOutages(file: string, rows: readonly TableRow[], zone: string): OutageTrace {
  const head = rows.slice(0, MAX_TITLE_ROWS).findIndex((row) => {
    const { host, down, up, duration } = findColumns(file, row)
    return Math.min(host, down, Math.max(up, duration)) >= 0
  })
  if (head < 0) throw malformed(file, 'it lacks one of the columns "host", "down" and "up"', FORM)
  const { host, down, up, duration } = findColumns(file, rows[head]!)
  const end = up < 0 ? duration : up
  const table = new TimedTable(file, rows.slice(head), [down, end])
  const order = findDateOrder(table.body)
  let hasDates: boolean | undefined
  const readTime = (row: TableRow, column: number): number => {
    const own = IN_UTC.test(cellOf(rows[head]!, column)) ? 'UTC' : zone
    const ms = parseDate(cellOf(row, column), own, order) ?? table.readMs(row, column)
    if (ms === undefined) throw table.refusal(row, column, ...explainTime(cellOf(row, column), order))
    if (ms > LAST_DATE_MS) throw table.refusal(row, column, 'is after the year 2200', 'check its unit')
    hasDates ??= ms >= FIRST_DATE_MS
    if (ms >= FIRST_DATE_MS === (hasDates && column !== duration)) return ms
    throw table.refusal(row, column, 'mixes dates with durations', 'use one form for all times')
  }
  const trace: OutageTrace = new Map()
  for (const row of table.body) {
    const name = cellOf(row, host)
    if (name === '' || row.cells.length === 1) throw table.refusal(row, host, 'is not a host with its times', FORM)
    if (!trace.has(name)) trace.set(name, [])
    const isFinal = isBlank(cellOf(row, end)) || /^(never|inf|infinity)$/i.test(cellOf(row, end))
    if (isFinal && isBlank(cellOf(row, down))) continue
    const downMs = readTime(row, down)
    const upMs = isFinal ? Number.POSITIVE_INFINITY : readTime(row, end) + (up < 0 ? downMs : 0)
    if (upMs < downMs) throw table.refusal(row, end, 'is before the host goes down', FORM)
    trace.get(name)!.push({ downMs, upMs })
  }
  if (trace.size === 0) throw malformed(file, 'it lists no hosts', FORM)
  return trace
}

/**
 * Parses a trace. If it has dates, its first outage becomes the default of `startsAt`, so that windows see the same clock.
 * @throws Refusal Malformed, with the row, the column, the cause and a fix
 */
export function parseOutages(
  file: string,
  bytes: Uint8Array,
  document: Pick<Document, 'startsAt' | 'timezone'>
): OutageTrace {
  const { timezone } = document
  const zone = typeof timezone === 'string' ? timezone : 'UTC'
  const trace = readOutages(file, parseTimedRows(file, bytes), zone)
  const firstMs = [...trace.values()]
    .flat()
    .reduce((least, { downMs }) => Math.min(least, downMs), Number.POSITIVE_INFINITY)
  const hasDates = firstMs >= FIRST_DATE_MS && Number.isFinite(firstMs)
  if (hasDates) document.startsAt ??= new Date(firstMs).toISOString()
  const originMs = hasDates ? parseLocalTime(document.startsAt!, zone)! : 0
  for (const [host, outages] of trace) {
    const goneMs = outages.find(({ upMs }) => !Number.isFinite(upMs))?.downMs ?? Number.POSITIVE_INFINITY
    if (outages.some(({ downMs }) => downMs > goneMs))
      throw malformed(file, `${show(host)} goes down again after an outage without an end`, 'add the missing time')
  }
  return new Map([...trace].map(([host, outages]) => [host, joinOverlaps(outages, originMs)]))
}

/** Also counts the times from `originMs`, and drops what lies before it. */
function joinOverlaps(outages: readonly Outage[], originMs: number): Outage[] {
  const joined: Outage[] = []
  for (const one of outages.toSorted((a, b) => a.downMs - b.downMs)) {
    const downMs = Math.max(0, one.downMs - originMs)
    const upMs = one.upMs - originMs
    const last = joined.at(-1)
    if (last !== undefined && downMs <= last.upMs) last.upMs = Math.max(last.upMs, upMs)
    else if (upMs > 0) joined.push({ downMs, upMs })
  }
  return joined
}

export const arePeerNumbers = (hosts: readonly string[], peers: number): boolean =>
  hosts.every((host) => /^(0|[1-9]\d*)$/.test(host) && Number(host) < peers)

/** Returns the host of the trace that each peer stands for. @throws FieldError */
function assignHosts(hosts: string[], scenario: Scenario, inventory: PeerList | undefined): (string | undefined)[] {
  const names = new Set(inventory?.peers.flatMap(({ name }) => name ?? []))
  if (names.size === 0) {
    if (arePeerNumbers(hosts, scenario.peers)) return Array.from({ length: scenario.peers }, (_, node) => String(node))
    // The order of the file would put all unreliable hosts into the same few groups.
    const places = Array.from({ length: Math.max(hosts.length, scenario.peers) }, (_, at) => hosts[at])
    return new Generator(scenario.seed, OUTAGES_STREAM).shuffle(places).slice(0, scenario.peers)
  }
  const unknown = hosts.find((host) => !names.has(host))
  if (unknown !== undefined)
    throw new FieldError(
      ['outages', 'file'],
      `the inventory has no peer ${show(unknown)}; use the same names in both files`
    )
  return Array.from({ length: scenario.peers }, (_, node) => listedPeer(scenario, node)?.name ?? undefined)
}

/** @param untilMs the time at which the trace is cut off, and all hosts that would ever return do so */
export function replayOutages(
  trace: OutageTrace,
  scenario: Scenario,
  inventory: PeerList | undefined,
  untilMs = Number.POSITIVE_INFINITY
): Fault[] {
  return assignHosts([...trace.keys()].sort(), scenario, inventory).flatMap((host = '', node) =>
    (trace.get(host) ?? [])
      .filter(({ downMs }) => downMs < untilMs)
      .map(
        ({ downMs: atMs, upMs }): Fault =>
          Number.isFinite(upMs)
            ? { atMs, what: 'crash', node, downMs: Math.min(upMs, untilMs) - atMs, isTraced: true }
            : { atMs, what: 'depart', node, isTraced: true }
      )
  )
}
